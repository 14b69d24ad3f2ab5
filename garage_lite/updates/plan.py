"""The state machine of an update, and the action that each startup takes. No I/O.

    waiting   the new version is verified and stored next to the program
    tried     a node was started from it, and the outcome is not yet known
    works     it ran a node successfully and only remains to be promoted
    failed    it failed, and the old version keeps running

The record is one sector that is overwritten in place. A user without write access to the program's
directory can therefore update it, and the disk writes it atomically.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from enum import Enum
from typing import Final

from garage_lite.core.records import dumps, loads, pack, stored, unpack
from garage_lite.core.text.message import shortened

TRIES_MAX: Final = 2
"""Number of trials that may be interrupted, for example by a power failure, before the update is
abandoned. The new version may be what crashes the machine."""
RECORD_BYTES: Final = 512
_WHY_CHARS_MAX: Final = 200


class UpdateStage(Enum):
    WAITING = "waiting"
    TRIED = "tried"
    WORKS = "works"
    FAILED = "failed"


class StartupAction(Enum):
    """The action that the program takes when it is started from its regular path."""

    RUN_CURRENT = "run itself"
    CLEAN_UP = "forget"
    """The record describes the running version: remove the leftovers and run."""
    GIVE_UP = "give up"
    TRY = "try"
    RUN_NEW = "run the new"


class TrialState(Enum):
    """The state of an update, for a new version that runs below a launcher."""

    RUNNING = "running"
    """The old version can still come back."""
    ABANDONED = "abandoned"
    """The launcher took a signal as a request to stop, and will neither promote nor roll back.
    A node that was started with SIGINT ignored misses that signal until it sets its handlers."""
    FINAL = "final"


@stored("stage")
@dataclass(frozen=True, slots=True)
class UpdateRecord:
    version: str
    stage: UpdateStage = UpdateStage.WAITING
    tries: int = 0
    why: str = ""
    """The reason why the update failed."""
    by_command: bool = False
    """Whether an `update` command, run by a user other than the node's, waits to promote the new
    version."""

    def tried(self) -> UpdateRecord:
        return replace(self, stage=UpdateStage.TRIED, tries=self.tries + 1)

    def untried(self) -> UpdateRecord:
        """Return the record without the current trial, which was stopped on request and proves
        nothing."""
        return replace(self, stage=UpdateStage.WAITING, tries=self.tries - 1)

    def works(self) -> UpdateRecord:
        return replace(self, stage=UpdateStage.WORKS)

    def failed(self, why: str) -> UpdateRecord:
        return replace(self, stage=UpdateStage.FAILED, why=why)


def startup_action(record: UpdateRecord | None, version: str) -> StartupAction:
    """Return the action for a start of the program with this version, given the stored record."""
    if record is None or record.stage is UpdateStage.FAILED:
        return StartupAction.RUN_CURRENT
    if record.version == version:
        return StartupAction.CLEAN_UP
    if record.stage is UpdateStage.WORKS:
        return StartupAction.RUN_NEW
    return StartupAction.TRY if record.tries < TRIES_MAX else StartupAction.GIVE_UP


def trial_state(record: UpdateRecord | None, version: str, *, is_promoted: bool) -> TrialState:
    """Return the state of the update to `version`.

    `is_promoted` says whether that version is at the program's path. Its record is removed only
    after that is durable.
    """
    if record is None or record.version != version:
        return TrialState.FINAL if is_promoted else TrialState.RUNNING
    return TrialState.ABANDONED if record.stage is UpdateStage.WAITING else TrialState.RUNNING


def encode(record: UpdateRecord) -> bytes:
    """Encode a record as one sector."""
    why = shortened(record.why, _WHY_CHARS_MAX)
    while len(text := dumps(pack(replace(record, why=why)))) >= RECORD_BYTES and why:
        why = why[:-20]  # JSON escapes each non-ASCII letter to 6 bytes.
    return text.ljust(RECORD_BYTES - 1) + b"\n"


def decode(data: bytes) -> UpdateRecord | None:
    """Decode a record. Return None if it is missing or invalid."""
    try:
        return unpack(UpdateRecord, loads(data))
    except ValueError:
        return None
