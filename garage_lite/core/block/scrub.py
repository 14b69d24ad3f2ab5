"""The state of the scrub: its position, its schedule, and the operator's commands.

All blocks are read and verified every 25 to 35 days, as in Garage. The random part keeps nodes
from scrubbing at the same time. The state is one small row, saved every minute so that the scrub
resumes after a restart. `TRANSITIONS` defines the commands.

A run reads the block files of each directory, and then each pack from its start to its end, so
that a hard disk does not seek for every block.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from enum import IntEnum
from typing import Final, NamedTuple

from garage_lite.core.block.format import LEAVES
from garage_lite.core.block.placement import ID_BYTES
from garage_lite.core.codec import decode, encode
from garage_lite.core.records import pack, stored, unpack
from garage_lite.core.text.message import said

TAG = 1
DAY_US: Final = 86_400_000_000
INTERVAL_US: Final = 25 * DAY_US
INTERVAL_SPREAD_US: Final = 10 * DAY_US
PAUSE_US: Final = DAY_US
CHECKPOINT_US: Final = 60_000_000
RANDOM_BYTES: Final = 4
AFTER_PACKS: Final = b"\xff" * 16
"""The `pack` of a run that looks for orphans. Its `leaf` is then the beginning of the next hash.
No id is greater."""
_IN_PACKS: Final = bytes(ID_BYTES)
"""Precedes a pack's id in place of a directory's."""


class ScrubPhase(IntEnum):
    WAITING = 0
    RUNNING = 1
    PAUSED = 2


TRANSITIONS: Final[dict[tuple[ScrubPhase, str], ScrubPhase]] = {
    (ScrubPhase.WAITING, "start"): ScrubPhase.RUNNING,
    (ScrubPhase.RUNNING, "pause"): ScrubPhase.PAUSED,
    (ScrubPhase.PAUSED, "pause"): ScrubPhase.PAUSED,
    (ScrubPhase.PAUSED, "resume"): ScrubPhase.RUNNING,
    (ScrubPhase.RUNNING, "cancel"): ScrubPhase.WAITING,
    (ScrubPhase.PAUSED, "cancel"): ScrubPhase.WAITING,
    # These do nothing, so a script that pauses the scrub every morning need not check whether one
    # is running.
    (ScrubPhase.WAITING, "pause"): ScrubPhase.WAITING,
    (ScrubPhase.WAITING, "resume"): ScrubPhase.WAITING,
    (ScrubPhase.WAITING, "cancel"): ScrubPhase.WAITING,
    (ScrubPhase.RUNNING, "start"): ScrubPhase.RUNNING,
    (ScrubPhase.RUNNING, "resume"): ScrubPhase.RUNNING,
}
"""Commands not listed here are rejected."""


class ScrubGaps(NamedTuple):
    """What the current or last run has not checked. It has its own row."""

    unreadable: int = 0
    disk: bool = False
    metadata: bool = False
    existence: bool = False
    canceled: bool = False

    def encode(self) -> bytes:
        return encode(TAG, pack(self))

    @classmethod
    def decode(cls, data: bytes | None) -> ScrubGaps:
        return cls() if data is None else unpack(cls, decode(data, TAG))

    def describe(self) -> list[str]:
        texts = (
            said(t"{self.unreadable} blocks or folders could not be read"),
            "a disk that was missing or not responding was left out",
            "some metadata files could not be verified or repaired",
            "not every block could be looked up",
            "the run was canceled",
        )
        return [text for text, has_gap in zip(texts, self, strict=True) if has_gap]


@stored("directory leaf completed_us corruptions", as_array=True)
@dataclass(frozen=True, slots=True)
class ScrubState:
    """The scrub state that persists across restarts."""

    phase: ScrubPhase
    due_us: int
    """In WAITING, the start of the next run. In PAUSED, the time at which the run resumes
    automatically."""
    directory: bytes = b""
    """In RUNNING and PAUSED, the id of the current directory. Directories with smaller ids are
    done. See also `pack`."""
    leaf: int = 0
    """The first folder in that directory that is not done, or the offset reached in `pack`."""
    completed_us: int = 0
    """The end of the last complete run, or 0 if there was none."""
    corruptions: int = 0
    """Number of corrupt blocks found since the node was created."""

    def encode(self) -> bytes:
        return encode(TAG, pack(self))

    @classmethod
    def decode(cls, data: bytes) -> ScrubState:
        return unpack(cls, decode(data, TAG))

    @property
    def pack(self) -> bytes | None:
        """The current pack, or None while block files are read. Smaller ids are done."""
        is_pack = len(self.directory) > ID_BYTES and self.directory.startswith(_IN_PACKS)
        return self.directory[ID_BYTES:] if is_pack else None

    def at(self, pack: bytes, offset: int) -> ScrubState:
        return replace(self, directory=_IN_PACKS + pack, leaf=offset)

    def after(self, command: str, now_us: int, random: bytes) -> ScrubState | None:
        """Return the state after an operator's command, or None if the command is invalid in this
        phase."""
        phase = TRANSITIONS.get((self.phase, command))
        if phase is None:
            return None
        if phase is self.phase and phase is not ScrubPhase.PAUSED:
            return self
        match command:
            case "start":
                return self._started()
            case "pause":
                return replace(self, phase=phase, due_us=now_us + PAUSE_US)
            case "cancel":
                return self._waiting(now_us, random)
        return replace(self, phase=phase, due_us=0)

    def is_too_far_ahead(self, now_us: int) -> bool:
        is_paused = self.phase is ScrubPhase.PAUSED
        return self.due_us > now_us + (PAUSE_US if is_paused else INTERVAL_US + INTERVAL_SPREAD_US)

    def advanced(self, now_us: int) -> ScrubState:
        """Return the state at `now_us`, starting a run or ending a pause if that is due."""
        if self.phase is ScrubPhase.RUNNING or now_us < self.due_us:
            return self
        return (
            self._started()
            if self.phase is ScrubPhase.WAITING
            else replace(self, phase=ScrubPhase.RUNNING)
        )

    def completed(self, now_us: int, random: bytes) -> ScrubState:
        return replace(self._waiting(now_us, random), completed_us=now_us)

    def ended(self, gaps: ScrubGaps, now_us: int, random: bytes) -> ScrubState:
        """Return the state after a run, which counts as completed only if it has no gaps."""
        return self._waiting(now_us, random) if any(gaps) else self.completed(now_us, random)

    def _started(self) -> ScrubState:
        return replace(self, phase=ScrubPhase.RUNNING, due_us=0, directory=b"", leaf=0)

    def _waiting(self, now_us: int, random: bytes) -> ScrubState:
        due_us = next_run_us(now_us, random)
        return replace(self, phase=ScrubPhase.WAITING, due_us=due_us, directory=b"", leaf=0)

    def progress(self, ids: Sequence[bytes], packs: Mapping[bytes, int]) -> float:
        """Return the completed fraction of the run, from 0 to 1.

        `ids` are the directories that may have block files, and `packs` has the size of each pack.
        Each of the directories counts as much as all packs together.
        """
        total = sum(packs.values())
        parts = len(ids) + bool(total)
        if self.phase is ScrubPhase.WAITING or not parts:
            return 0.0
        if self.pack is None:
            done = sum(id < self.directory for id in ids)
            inside = self.leaf / LEAVES if self.directory in ids else 0.0
        else:
            before = sum(size for pack, size in packs.items() if pack < self.pack)
            done, inside = len(ids), (before + self.leaf) / max(total, 1)
        return min((done + inside) / parts, 1.0)


def first_state(now_us: int, random: bytes) -> ScrubState:
    """Return the state of a new node, whose first run starts after a full interval."""
    return ScrubState(ScrubPhase.WAITING, next_run_us(now_us, random))


def next_run_us(now_us: int, random: bytes) -> int:
    """Return a time 25 to 35 days from now, chosen with RANDOM_BYTES bytes of `random`."""
    spread = int.from_bytes(random, "big") * INTERVAL_SPREAD_US >> (8 * RANDOM_BYTES)
    return now_us + INTERVAL_US + spread
