"""Prepares a run to repair a backup: finds the damaged blobs, so that it sends them again.

A lost pack needs nothing here, because the listing shows it. What is read is recorded in the cache
pack by pack, so no later run reads it again. Pruning then removes the damaged packs.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Awaitable, Callable
from typing import Final

from garage_lite.core.health.backups import FRIEND_PREFIX, Progress
from garage_lite.services.backup.check.suspects import named_suspects, read_claimed, unread_suspects
from garage_lite.services.backup.check.verdicts import note_written
from garage_lite.services.backup.opening.connect import Repository
from garage_lite.services.backup.opening.damage_note import (
    NAMES_MAX,
    DamageNote,
    read_note,
    remove_note,
)
from garage_lite.services.backup.repository.backend import DestinationFull
from garage_lite.services.backup.repository.blobs import BlobWriter, Checked
from garage_lite.services.backup.repository.pack import Kind

log = logging.getLogger(__name__)

VerifyLater = Callable[[], Awaitable[None]]
"""Durably requests a full verification."""
FRIEND_PAUSE_MS: Final = 30 * 86_400_000
"""A host could forge a note before each run, so its notes start a verification only this often."""
_REQUESTED: Final = "verification requested"


class Repair:
    """The methods raise BackupFailed."""

    def __init__(
        self,
        repository: Repository,
        report: Callable[[Progress], None],
        verify_later: VerifyLater | None = None,
    ) -> None:
        """Without `verify_later`, damage in unknown files makes `find_damage` read everything."""
        self._repository, self._blobs = repository, repository.blobs
        self._report, self._verify_later = report, verify_later
        self._done = self._size = self._losses = 0
        self._is_all_known = True
        self._note: DamageNote | None = None

    def _advance(self, blobs: int, size: int) -> None:
        self._done, self._size = self._done + blobs, self._size + size
        self._report(Progress("verify", self._done, 0, self._size))

    async def find_damage(self, *, check_all: bool = False) -> None:
        """Call this before anything is staged."""
        blobs = self._blobs
        self._note = await read_note(blobs)
        note = self._note or DamageNote()
        if check_all or not (note.is_complete or self._verify_later):
            await blobs.check(self._advance, everything=True)
        else:
            is_read = await read_claimed(await named_suspects(blobs, note.paths), self._salvage)
            suspects = await unread_suspects(blobs, NAMES_MAX + 1)
            await self.read_suspects()
            self._is_all_known = is_read and note.is_complete and len(suspects) <= NAMES_MAX
            if not (self._is_all_known or self._verify_later):
                await blobs.check(self._advance, everything=True)
        self._losses = await blobs.scratch.run(blobs.index.losses)

    async def read_suspects(self) -> None:
        """Read every pack whose damage is not known exactly, so that no run relies on it."""
        await self._blobs.check(self._advance, everything=False)

    async def _salvage(self, number: int) -> Checked:
        """Check a pack. If it is damaged, store its good blobs, or pruning would read it again."""
        blobs = self._blobs
        found = await blobs.check_pack(number, self._advance, keep=True)
        if found.kind == Kind.DATA and not found.is_intact:
            writer = BlobWriter(blobs, self._repository.host.entropy.token)
            try:
                async with contextlib.aclosing(writer):
                    while found.good:
                        blob, stored = found.good.pop(0)
                        if not await blobs.scratch.run(blobs.index.has_sound_copy, blob):
                            await writer.add(Kind.DATA, blob, stored)
                    await writer.flush()
            except DestinationFull as error:
                log.warning("A damaged file of the backup stays for now: %s", error.message)
        return found

    async def committed(self) -> None:
        """Call this once the new generation is in the root."""
        blobs, request_check = self._blobs, self._repository.location.request_check
        await note_written(blobs, self._repository.root, self._losses, request_check)
        if self._verify_later is not None and not self._is_all_known:
            now_ms = self._repository.host.clock.now_ms()
            last_ms = int(await blobs.cache.get(_REQUESTED) or -FRIEND_PAUSE_MS)
            is_friend = self._repository.location.address.startswith(FRIEND_PREFIX)
            if is_friend and 0 <= now_ms - last_ms < FRIEND_PAUSE_MS:
                return
            await self._verify_later()
            await blobs.cache.put(_REQUESTED, b"%d" % now_ms)
        # A command may have verified the backup meanwhile, and noted more.
        if await read_note(blobs) in (self._note, DamageNote()):
            await remove_note(blobs)
