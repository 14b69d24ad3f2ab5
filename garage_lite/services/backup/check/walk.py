"""Reads the files of a backup in the order of their names, and continues where it has stopped.

Names are random, so packs, metadata and index files are mixed, and new files spread over the whole
pass. One that a run adds behind the position waits for the next pass. The position is saved in the
cache after each file, and less often in the node's record, which stands in for a lost cache.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Any, Final

import msgpack

from garage_lite.core import records
from garage_lite.core.health.backups import CheckPass
from garage_lite.services.backup.check.suspects import named_suspects, read_claimed, unread_suspects
from garage_lite.services.backup.opening.connect import Repository
from garage_lite.services.backup.opening.damage_note import DamageNote, read_note, write_note
from garage_lite.services.backup.readers.damage import Meter
from garage_lite.services.backup.repository import pack
from garage_lite.services.backup.repository.backend import BackupFailed, ReportsDamage
from garage_lite.services.backup.repository.blobs import Checked
from garage_lite.services.backup.repository.index import id_of

log = logging.getLogger(__name__)

SAVE_SECONDS: Final = 300
SUSPECTS_MIN: Final = 32
"""A daily check reads so many suspect files besides its share, or as much again if that is more."""
_DAILY, _FULL = "daily check", "verification"
_KNOWN: Final = "FROM packs WHERE kind NOTNULL"


@dataclass(frozen=True, slots=True)
class Resumable:
    """What a node adds to a verification so that it can be continued."""

    recorded: CheckPass | None
    """What `save` was last given."""
    save: Callable[[CheckPass], Awaitable[None]]
    share: Callable[[int], int] | None = None
    """For the daily check: returns how many bytes to read of a backup of this size."""
    reported: Sequence[bytes] = ()
    """For the daily check: the names of packs that are said to be damaged."""


def latest(backup: str, *passes: CheckPass | None) -> CheckPass | None:
    """Return the most advanced of the saved states that belong to this backup."""
    own = [each for each in passes if each is not None and each.backup == backup]
    return max(own, key=lambda each: each.step, default=None)


class Walk:
    """One job's part of a pass. The methods raise BackupFailed."""

    def __init__(self, repository: Repository, meter: Meter, resumable: Resumable | None) -> None:
        self._repository, self._blobs = repository, repository.blobs
        self._clock = repository.host.clock
        self._meter, self._resumable = meter, resumable
        self._share = None if resumable is None else resumable.share
        self._name = _FULL if self._share is None else _DAILY
        self._state = CheckPass(repository.root.id, self._clock.now_ms())
        self._saved_us = self._clock.monotonic_us()
        self._read_early: dict[int, Checked] = {}
        self._is_note_due = False
        self.is_resumed = False
        """Whether some files of the pass were read by an earlier job."""

    async def read(self) -> None:
        """Read today's share, or else the rest of the pass. The cache gets what is found."""
        await self._begin()
        self._meter.advance(0, 0)
        if self._share is not None:
            await self._read_suspects()
        statement = f"SELECT id {_KNOWN} AND id > ? ORDER BY id LIMIT 1"
        while self._state.position is not None:
            rows = await self._blobs.scratch.query(statement, self._position())
            if not rows:
                self._change(position=None, due=0, ended_ms=self._clock.now_ms())
            elif self._share is not None and not self._state.due:
                break
            else:
                await self._step(rows[0][0])
        if self._share is None:  # A reader may have failed behind the position.
            for number in await unread_suspects(self._blobs, SUSPECTS_MIN):
                await self._check(number)

    async def finish(self) -> None:
        """Call this once the damage that was found has been noted."""
        await self._put(self._name)
        if self._resumable is not None and self._share is None:
            # All has been read, so the daily check starts a new pass.
            daily = await self._cached(_DAILY)
            self._change(step=max(self._state.step, daily.step if daily else 0) + 1)
            await self._put(_DAILY)
        await self._save()

    def _change(self, **fields: Any) -> None:
        self._state = self._state._replace(**{"step": self._state.step + 1, **fields})

    def _position(self) -> int:
        return id_of(self._state.position) if self._state.position else -1

    async def _cached(self, name: str) -> CheckPass | None:
        data = await self._blobs.cache.get(name)
        return records.unpack(CheckPass, msgpack.unpackb(data)) if data else None

    async def _put(self, name: str) -> None:
        if self._resumable is not None:
            await self._blobs.cache.put(name, msgpack.packb(records.pack(self._state)))

    async def _save(self) -> None:
        self._saved_us = self._clock.monotonic_us()
        if self._resumable is not None:
            await self._resumable.save(self._state)

    async def _earlier(self) -> CheckPass | None:
        if self._resumable is None:
            return None
        backup, recorded = self._state.backup, self._resumable.recorded
        if self._share is not None:
            return latest(backup, await self._cached(_DAILY), recorded)
        # The cache may have the position of a verification that was given up long ago.
        cached = await self._cached(_FULL)
        if cached and recorded and cached[:2] == recorded[:2]:
            return latest(backup, cached, recorded)
        if recorded is not None and not recorded.is_clean:
            # What it has found was lost with the cache, unless the note names it.
            note = await read_note(self._blobs) or DamageNote()
            if not note.is_complete:
                return None
            await read_claimed(await named_suspects(self._blobs, note.paths), self._check)
        return latest(backup, recorded)

    async def _begin(self) -> None:
        scratch, meter, earlier = self._blobs.scratch, self._meter, await self._earlier()
        if earlier is not None and self._share is not None and earlier.position is None:
            self._state = self._state._replace(step=earlier.step, ended_ms=earlier.ended_ms)
        elif earlier is not None:
            self._state, self.is_resumed = earlier, earlier.position != b""
        state = self._state
        ((size, ahead),) = await scratch.query(
            f"SELECT total(size), total(size * (id > ?)) {_KNOWN}", self._position()
        )
        ahead = 0 if state.position is None else int(ahead)
        due = state.due or (0 if self._share is None else self._share(int(size)))
        self._change(total=state.checked + ahead, due=due)
        if self._share is None:
            ((total, behind),) = await scratch.query(
                f"SELECT total(n), total(n * (id <= ?)) FROM"
                f" (SELECT id, length(data) / {pack.ENTRY_BYTES} AS n FROM contents)",
                self._position(),
            )
            unconverted = self._repository.root.generations[0].summary.blocks
            meter.total, meter.done = int(total) or unconverted, int(behind)
            meter.size, meter.total_size = state.checked, self._state.total
        else:
            meter.total_size = min(due, ahead)
        if not self.is_resumed:
            await self._put(self._name)
            await self._save()

    async def _check(self, number: int) -> Checked:
        found = await self._blobs.check_pack(number, self._meter.advance)
        if found.is_news:
            self._change(is_clean=False)
            self._is_note_due = True
        return found

    async def _step(self, number: int) -> None:
        found = self._read_early.pop(number, None) or await self._check(number)
        checked, due = self._state.checked + found.size, max(self._state.due - found.size, 0)
        self._change(position=found.name, checked=checked, due=due)
        await self._put(self._name)
        if self._clock.monotonic_us() - self._saved_us >= SAVE_SECONDS * 10**6:
            if self._is_note_due:
                # The record must not pass damage that only the cache knows. A destination that is
                # read-only or full takes no note, and is verified all the same.
                with contextlib.suppress(BackupFailed):
                    await write_note(self._blobs)
                    self._is_note_due = False
            if not self._is_note_due:
                await self._save()
            self._saved_us = self._clock.monotonic_us()

    async def _read_suspects(self) -> None:
        """The pass counts these files only if it reaches them today."""

        async def check(number: int) -> Checked:
            found = self._read_early[number] = await self._check(number)
            return found

        most = max(SUSPECTS_MIN, self._state.due // pack.TARGET_BYTES[pack.Kind.DATA])
        for number in await unread_suspects(self._blobs, most):
            await check(number)
        names = self._resumable.reported if self._resumable else ()
        paths = [pack.path_of(pack.Kind.DATA, name) for name in names]
        reported = await named_suspects(self._blobs, [*paths, *await self._reported()])
        await read_claimed(reported[: most - len(self._read_early)], check)

    async def _reported(self) -> list[str]:
        """Return the files that the destination itself says are damaged."""
        location = self._repository.location
        if location.connect is not None:
            try:
                async with location.connect() as backend:
                    if isinstance(backend, ReportsDamage):
                        return list(await backend.damaged_files())
            except BackupFailed as error:
                log.warning("%s gives no report of damage: %s", location.address, error.message)
        return []
