"""One job that empties a data directory: it copies, waits for healing, and gives up the disk.

An error of a disk does not end the job. It says what is in its way, and tries again. The job fails
only if the new disk does not keep what is copied to it.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from contextlib import closing, suppress
from typing import Final

from garage_lite.core.disk.block.directories import BlockDirectory
from garage_lite.core.disk.fs.files import open_below, real_path
from garage_lite.core.disk.fs.mounts import mount_point
from garage_lite.core.disk.pack.stale import use_stale_packs
from garage_lite.core.errors import DiskUnavailable, NodeError, NotReadBack
from garage_lite.core.health.disks import UNAVAILABLE, Cause, DiskEvent, DiskState
from garage_lite.core.text.message import coded
from garage_lite.core.workers.block.emptying.copying import DirectoryCopy
from garage_lite.core.workers.block.emptying.healing import Healers, heal
from garage_lite.core.workers.block.emptying.record import EmptyingRecord, Phase

log = logging.getLogger(__name__)

RETRY_SECONDS: Final = 5.0
CLOSE_SECONDS: Final = 600
"""How long the job waits for the node to close its files in the emptied directory."""


class Emptying:
    def __init__(
        self,
        healers: Healers,
        source: BlockDirectory,
        record: EmptyingRecord,
        save: Callable[[], Awaitable[None]],
    ) -> None:
        self.source, self.record = source, record
        self.freed = ""
        """The real path below which the node should have nothing open after the job."""
        self._healers, self._save = healers, save
        self._store, self._blocks = healers.queue.store, healers.queue.store.files
        self._copy: DirectoryCopy | None = None
        self._is_copied = record.is_gone or source.disk.state is DiskState.EMPTIED
        self._obstacle: str | None = None

    @property
    def phase(self) -> Phase:
        if self._is_copied:
            return Phase.HEALING
        return self._copy.phase if self._copy else Phase.COPYING

    @property
    def done_bytes(self) -> int:
        return self.record.done_bytes + (self._copy.partial_bytes if self._copy else 0)

    @property
    def obstacle(self) -> str | None:
        """Why the job is waiting, or None if it is not."""
        if not self._is_copied:
            for each in filter(None, (self.source, self._copy.target if self._copy else None)):
                if each.disk.state is DiskState.NOT_RESPONDING:
                    return each.disk.not_responding().message
            if self.source.disk.state is DiskState.MISSING:
                return coded(
                    "disk.job.missing",
                    t"The disk of {self.source.path} is missing. Connect it, or confirm that it is"
                    t" gone.",
                    names="path",
                )
        return self._missing_copies() or self._obstacle

    def _report(self, obstacle: str | None) -> None:
        if obstacle is not None and self._obstacle is None:
            log.warning("Emptying %s has to wait: %s", self.source.path, obstacle)
        self._obstacle = obstacle

    def _note_progress(self) -> None:
        self._report(None)
        if self.record.needs_healing:
            self._healers.queue.notify()

    async def run(self) -> None:
        while not await self._run_once():
            log.warning("Another disk was given up, so %s is looked at again.", self.source.path)
            self.source.is_copied = self._is_copied = False
        if not self.record.is_gone:
            await self._wait_until_closed()

    async def _wait_until_closed(self) -> None:
        """A download may be reading there, and a backup gives up its cache at its next query."""
        disk, folder = self.source.disk, self.source.path
        with suppress(NodeError):  # The disk hangs.
            folder = await disk.run(real_path, folder)
        mount = mount_point(self._blocks.disks.files, folder)
        self.freed = folder if self.record.neighbors or mount == "/" else mount
        for _ in range(CLOSE_SECONDS):
            if not (paths := open_below(folder)):
                return
            self._report(
                coded("disk.job.open", t"The node still has {paths[0]} open.", names="path")
            )
            await asyncio.sleep(1)

    async def _run_once(self) -> bool:
        """Return False if a directory that may have had some of the copies is no longer used."""
        used = self._blocks.packs.io.used_directories
        copy = DirectoryCopy(self._store, self.source, self.record, self._save, self._note_progress)
        with closing(copy):
            self._copy = copy
            while True:
                try:
                    await self._advance(copy)
                    return await self._give_up_disk(used)
                except NotReadBack:
                    raise
                except NodeError as error:
                    self._report(error.message)
                await asyncio.sleep(RETRY_SECONDS)

    async def _advance(self, copy: DirectoryCopy) -> None:
        record, disk, disks = self.record, self.source.disk, self._blocks.disks
        if not self._is_copied:
            if Cause.EMPTYING not in disk.health.causes:
                disk.note(DiskEvent.EMPTYING_STARTED)
            await disks.save()
            await copy.run()
            self._is_copied, record.done_bytes = True, record.total_bytes
            self._report(None)
        if record.is_gone:  # Until then, its blocks are only out of reach.
            await self._give_up_disk(())
        if record.needs_healing:
            await heal(self._healers, record, self._report)

    def _missing_copies(self) -> str | None:
        """Name a disk that has some of the copies and is out of reach."""
        pins, last = self._blocks.packs.io.pins, self._copy.target if self._copy else None
        for each in () if self.record.is_gone else self._blocks.directories:
            is_away = each is not self.source and each.disk.state in UNAVAILABLE
            if is_away and (each is last or each.id in map(pins.get, pins.packs())):
                return coded(
                    "disk.job.target_away",
                    t"The disk of {each.path} has some of the copies, and can't be read.",
                    names="path",
                )
        return None

    async def _give_up_disk(self, used: Sequence[BlockDirectory]) -> bool:
        """Change nothing, and return False, if one of the `used` directories has been given up."""
        blocks, disk = self._blocks, self.source.disk
        if disk.state is not DiskState.EMPTIED:
            await blocks.disks.examine()
            is_known = disk.space.device is not None and not self.record.is_gone
            self.record.neighbors = [
                other.id
                for other in blocks.disks
                if is_known and other is not disk and other.space.device == disk.space.device
            ]
            await self._save()
            if not self.record.is_gone:
                if any(each.is_emptied for each in used):
                    return False
                if (reason := self._missing_copies()) is not None:
                    raise DiskUnavailable(reason)
            disk.note(DiskEvent.EMPTYING_FINISHED)
        await blocks.disks.save()
        if self.record.is_gone:
            await use_stale_packs(blocks, self.source)
        blocks.packs.io.pins.is_cleanup_due = True
        blocks.space.count_again()
        return True
