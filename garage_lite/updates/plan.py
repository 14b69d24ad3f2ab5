"""The state machine of an update, and the action that each startup takes. No I/O.

    waiting   the new version is verified and stored next to the program
    tried     a node was started from it, and the outcome is not yet known
    works     it ran a node successfully and only remains to be promoted
    failed    it failed, and the old version keeps running

The record is one sector that is overwritten in place. A user without write access to the program's
directory can therefore update it, and the disk writes it atomically.
"""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass, replace
from enum import Enum
from typing import Final

TRIES_MAX: Final = 2
"""Number of trials that may be interrupted, for example by a power failure, before the update is
abandoned. The new version may be what crashes the machine."""
RECORD_BYTES: Final = 512
_WHY_CHARS_MAX: Final = 200


class Stage(Enum):
    WAITING = "waiting"
    TRIED = "tried"
    WORKS = "works"
    FAILED = "failed"


class Step(Enum):
    """The action that the program takes when it is started from its regular path."""

    RUN_ITSELF = "run itself"
    FORGET = "forget"
    """The record describes the running version: remove the leftovers and run."""
    GIVE_UP = "give up"
    TRY = "try"
    RUN_THE_NEW = "run the new"


@dataclass(frozen=True, slots=True)
class Record:
    version: str
    stage: Stage = Stage.WAITING
    tries: int = 0
    why: str = ""
    """The reason why the update failed."""
    by_command: bool = False
    """Whether an `update` command, run by a user other than the node's, waits to promote the new
    version."""

    def tried(self) -> Record:
        return replace(self, stage=Stage.TRIED, tries=self.tries + 1)

    def untried(self) -> Record:
        """Return the record without the current trial, which was stopped on request and proves
        nothing."""
        return replace(self, stage=Stage.WAITING, tries=self.tries - 1)

    def works(self) -> Record:
        return replace(self, stage=Stage.WORKS)

    def failed(self, why: str) -> Record:
        return replace(self, stage=Stage.FAILED, why=why)


def next_step(record: Record | None, version: str) -> Step:
    """Return the action for a start of the program with this version, given the stored record."""
    if record is None or record.stage is Stage.FAILED:
        return Step.RUN_ITSELF
    if record.version == version:
        return Step.FORGET
    if record.stage is Stage.WORKS:
        return Step.RUN_THE_NEW
    return Step.TRY if record.tries < TRIES_MAX else Step.GIVE_UP


def encode(record: Record) -> bytes:
    """Encode a record as one sector."""
    fields = asdict(record) | {"stage": record.stage.value, "why": record.why[:_WHY_CHARS_MAX]}
    text = json.dumps(fields).encode()
    while len(text) >= RECORD_BYTES:  # JSON escapes each non-ASCII letter to 6 bytes
        fields["why"] = str(fields["why"])[:-20]
        text = json.dumps(fields).encode()
    return text.ljust(RECORD_BYTES - 1) + b"\n"


def decode(data: bytes) -> Record | None:
    """Decode a record. Return None if it is missing or invalid."""
    try:
        fields = json.loads(data)
        return Record(**(fields | {"stage": Stage(fields["stage"])}))
    except (ValueError, TypeError, KeyError):
        return None
