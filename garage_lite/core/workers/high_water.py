"""Checks the high-water marks of `core/disk/high_water.py` at startup, and keeps them current."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import Final

from garage_lite.core.block.markers import POSITION_NAME, DataDirectory
from garage_lite.core.disk.block.context import BlockCounts
from garage_lite.core.disk.block.directories import BlockDirectory, knows_directories
from garage_lite.core.disk.block.survey import DirectorySurvey
from garage_lite.core.disk.high_water import (
    EPOCH_BYTES,
    Mark,
    Position,
    older_metadata,
    ran_last,
    reached,
    read_epoch,
    read_mark,
    unknown_block_files,
    unknown_packs,
    write_mark,
)
from garage_lite.core.disk.losses import LossRecord, read_losses
from garage_lite.core.disk.lsm.reserve import Reserve
from garage_lite.core.disk.lsm.store import MetadataStore
from garage_lite.core.disk.monitor import SmallState
from garage_lite.core.disk.pack.index import PackIndex
from garage_lite.core.errors import DamagedRow, DiskNotResponding, NodeError
from garage_lite.core.health.disks import SLOW_SECONDS, STALL_SECONDS
from garage_lite.core.health.losses import LossKind
from garage_lite.core.ports import Files
from garage_lite.core.tasks import in_background

log = logging.getLogger(__name__)

POLL_SECONDS: Final = 1.0


class HighWaterMarks:
    """The marks of a node. A data disk is written to only if blocks change, so it can sleep."""

    def __init__(self, files: Files, metadata_dir: str, store: MetadataStore) -> None:
        self.epoch = b""
        """That of the last run, unless the rows may have changed without this code."""
        self.older: str | None = None
        """Why the metadata is out of date, if `check` has found that."""
        self.reached: Position | None = None
        """The position of the newer metadata, if the marks show it."""
        self._files = files
        self._metadata_dir = metadata_dir
        self._data_dirs: list[_DataMark] = []
        self._store = store
        self._is_writing = False

    async def check(
        self,
        index: PackIndex,
        state: SmallState,
        data_dirs: Sequence[DataDirectory],
        survey: DirectorySurvey,
        *,
        was_snapshot: bool,
        now_us: int,
    ) -> None:
        """Set `older` and `epoch`. Call it before the data directories index their new packs."""
        files = self._files
        # A disk that hangs does so here, where that is expected.
        paths = (each.path for each in data_dirs if not each.read_only)
        directories = list(await survey.run(paths, partial(read_mark, files)))
        position = self._store.position[0], self._store.opened_at
        is_new = not knows_directories(state)
        try:
            is_sealed = {pack: each.sealed for pack, each in index.states()}
        except DamagedRow:  # which is a loss of its own
            is_sealed = None

        def find() -> str | None:
            found = older_metadata(files, self._metadata_dir, directories, position)
            if found is not None or ran_last(files, self._metadata_dir, position):
                return found
            if was_snapshot:
                return "the metadata is a snapshot"
            found = unknown_block_files(files, directories) if is_new else None
            if found is not None or is_sealed is None or self._store.recorded_damage:
                return found
            return unknown_packs(files, directories, is_sealed)

        self.older = await asyncio.to_thread(find)
        if self.older is not None:
            self.reached = await asyncio.to_thread(
                reached, files, self._metadata_dir, directories, position
            )
        elif not self._store.recorded_damage:
            self.epoch = await asyncio.to_thread(self._last_epoch, position)
        self.epoch = self.epoch or now_us.to_bytes(EPOCH_BYTES)

    def _last_epoch(self, position: Position) -> bytes:
        # A doctor that has dropped only derived rows leaves no other trace, in any release.
        if LossKind.REPAIRED in {one.kind for one in read_losses(self._files, self._metadata_dir)}:
            return b""
        try:
            has_run_last = ran_last(self._files, self._metadata_dir, position)
            return read_epoch(self._files, self._metadata_dir) if has_run_last else b""
        except OSError:  # `read_mark` has logged it
            return b""

    @asynccontextmanager
    async def running(
        self, losses: LossRecord, blocks: BlockCounts, directories: Sequence[BlockDirectory]
    ) -> AsyncIterator[None]:
        """Maintain the marks. They keep showing older metadata until that loss is durable."""
        self._data_dirs = [_DataMark(each) for each in directories if not each.read_only]
        await self._begin(losses)
        async with in_background(self._follow(losses, blocks)):
            yield

    async def _begin(self, losses: LossRecord) -> None:
        if not self._is_writing and (self.older is None or losses.is_saved):
            self._is_writing = True
            await self.advance(create=True)

    async def advance(self, *, create: bool = False) -> None:
        """Move the marks beyond every copy of the metadata that exists now."""
        try:
            await self._store.commit([], reserve=Reserve.DELETION)
        except NodeError as error:
            log.debug("the marks stay at the last record: %s", error.message)
        await self._write(self._data_dirs, create=create, sync=True)

    async def stopped(self) -> None:
        """Record the final position. Call it after the store has been closed."""
        await self._write(self._data_dirs, sync=True, has_stopped=True)

    async def _follow(self, losses: LossRecord, blocks: BlockCounts) -> None:
        position, changes = self._store.position, 0
        while True:
            await asyncio.sleep(POLL_SECONDS)
            await self._begin(losses)
            if position != self._store.position:
                position, before = self._store.position, changes
                changes = blocks.written + blocks.deleted
                await self._write(self._data_dirs if changes != before else ())

    async def _write(
        self,
        data_dirs: Sequence[_DataMark],
        *,
        create: bool = False,
        sync: bool = False,
        has_stopped: bool = False,
    ) -> None:
        mark = Mark(*self._store.position, has_stopped)
        if self._is_writing:
            write = partial(write_mark, create=create, sync=sync, epoch=self.epoch)
            await asyncio.to_thread(write, self._files, self._metadata_dir, mark)
            await asyncio.gather(*(each.write(mark, sync=sync) for each in data_dirs))


class _DataMark:
    """The mark in one data directory. It is written on the threads of that disk."""

    def __init__(self, directory: BlockDirectory) -> None:
        self._directory = directory

    async def write(self, mark: Mark, *, sync: bool) -> None:
        """Skip a disk that is missing or emptied, or that does not respond."""
        if not self._directory.is_available:
            return
        job = partial(self._write, mark, sync=sync)
        writing = self._directory.disk.run(job)
        is_patient = sync and not (mark.has_stopped and self._directory.disk.is_slow)
        with suppress(TimeoutError, DiskNotResponding):
            await asyncio.wait_for(writing, STALL_SECONDS if is_patient else SLOW_SECONDS)

    def _write(self, mark: Mark, *, sync: bool) -> None:
        directory, files = self._directory, self._directory.files
        try:
            if not directory.has_own_marker():
                return
            if not files.exists(f"{directory.path}/{POSITION_NAME}"):
                directory.create_file(POSITION_NAME)
        except OSError as error:
            log.debug("%s has no mark: %s", directory.path, error)
        else:
            write_mark(files, directory.path, mark, create=False, sync=sync)
