"""What is stored and reported about a job that empties a data directory."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final

from garage_lite.core.codec import decode, encode
from garage_lite.core.records import pack, unpack
from garage_lite.core.text.message import templates_in, with_templates
from garage_lite.core.workers.runtime.job import JobState

LOST_FILES_MAX: Final = 100
"""How many lost files a record names. `loss list` names more."""
_TAG: Final = 1


class Phase(StrEnum):
    COPYING = "copying"
    RETRYING = "retrying"
    HEALING = "healing"


@dataclass(slots=True)
class EmptyingRecord:
    disk: str
    """The id of the directory's disk."""
    path: str
    target: str | None
    """The id of the disk that gets the data as long as it has room."""
    is_gone: bool
    """Whether the owner has given up what is still on the disk."""
    started_ms: int
    state: str = JobState.RUNNING.value
    ended_ms: int | None = None
    error: str | None = None
    done_bytes: int = 0
    total_bytes: int = 0
    needs_healing: bool = False
    needs_search: bool = False
    """Whether blocks may be missing that have not been queued for resync."""
    unreadable_blocks: int = 0
    healed_blocks: int = 0
    lost_blocks: int = 0
    lost_files: list[str] = field(default_factory=list)
    lost_file_count: int = 0
    neighbors: list[str] = field(default_factory=list)
    """The ids of the other directories on the same file system."""

    @property
    def is_running(self) -> bool:
        return self.state == JobState.RUNNING


def encode_records(records: Iterable[EmptyingRecord]) -> bytes:
    packed = map(pack, records)
    return encode(_TAG, [[*each.items(), ("codes", templates_in(each))] for each in packed])


def decode_records(stored: bytes) -> list[EmptyingRecord]:
    packed = map(dict, decode(stored, _TAG))
    return [unpack(EmptyingRecord, with_templates(each, each.pop("codes", {}))) for each in packed]
