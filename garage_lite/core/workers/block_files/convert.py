"""Moves the block files of each data directory into its packs.

The job keeps no state: the files that are left are its queue, so it continues after a restart.
Files in read-only directories, and quarantined or unreadable ones, stay where they are. The job
is not done before it has been through the directories that can't be changed at the moment.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Sequence
from functools import partial
from typing import Final

from garage_lite.core.block.format import StoredBlock
from garage_lite.core.block.pacing import Tranquilizer
from garage_lite.core.block.pack_format import Location, PackRecord
from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.disk.block.blocking_io import BlockCopy, CorruptCopy, UnreadableFolder
from garage_lite.core.disk.block.directories import BlockDirectory
from garage_lite.core.disk.pack.compaction import STEP_BYTES
from garage_lite.core.disk.pack.store import PackedBlocks
from garage_lite.core.disk.pack.writes import is_good
from garage_lite.core.ids import BlockHash
from garage_lite.core.text.message import said
from garage_lite.core.text.plurals import format_count
from garage_lite.core.workers.runtime.runner import (
    DONE,
    IDLE,
    StepResult,
    WorkerProgress,
    WorkerState,
)
from garage_lite.core.workers.runtime.variables import SCRUB_TRANQUILITY, LiveVariables

log = logging.getLogger(__name__)

STEP_FILES_MAX: Final = 64
POLL_SECONDS: Final = 5.0


async def convert(
    store: PackedBlocks, directory: BlockDirectory, copies: Sequence[BlockCopy]
) -> int:
    """Move some block files of a directory into its open pack, and return how many.

    A file is removed after its record and location are durable. A corrupt file is quarantined,
    and an unreadable one stays. Raises DiskFull, StorageFailed.
    """
    packs, changes = store.packs, store.unindexed.changes
    corrupt: list[BlockCopy] = []
    done: list[BlockCopy] = []
    new: dict[BlockHash, StoredBlock] = {}

    def read(known: Sequence[Location | None]) -> None:
        for copy, at in zip(copies, known, strict=True):
            block = copy.name.block
            try:
                is_here = at is not None and packs.io.directory_of(at.pack) is directory
                if at is None or not is_here or not is_good(packs, PackRecord(block, at)):
                    new[block] = store.context.io.read_stored(copy)
            except CorruptCopy:
                corrupt.append(copy)
            except FileNotFoundError:
                continue
            except OSError as error:
                log.warning("%s is not converted: %s", copy.path, error.strerror)
            else:
                done.append(copy)

    async with changes.locks.hold(*(copy.name.block for copy in copies)):
        await store.context.read(
            partial(read, [store.index.location(c.name.block) for c in copies]), directory
        )
        with store.begin_write() as write:
            await write.copy(directory, list(new.items()))
            await store.index.write(write.rows())
        directory.check_writable()
        await packs.run(partial(changes.remove, directory, done), directory)
    for copy in corrupt:
        await changes.quarantine(copy)
    return len(done)


async def finish_conversion(store: PackedBlocks) -> None:
    """Remove the folders that the block files have left empty. Raises StorageFailed."""
    for directory in store.directories:
        if directory.writable:
            await store.packs.run(
                partial(store.unindexed.changes.remove_empty_folders, directory), directory
            )
    await store.look_for_unindexed()


def _can_change(directory: BlockDirectory) -> bool:
    return directory.writable and directory.has_current_format


class ConversionWorker:
    """Converts a few files per step, at the pace of the scrub."""

    name = "Pack conversion worker"

    def __init__(self, store: BlockStore, blocks: PackedBlocks, variables: LiveVariables) -> None:
        self._store = store
        self._blocks = blocks
        self._variables = variables
        self._pace = Tranquilizer()
        self._steps: AsyncIterator[None] | None = None
        self._converted = 0
        self._failure: str | None = None
        self._left = [each for each in blocks.directories if not each.read_only]
        """The directories whose files have not all been seen."""

    async def work(self) -> StepResult:
        # A copy of the data directory could miss a block that moves.
        if self._store.leases.holds_all_blocks:
            return IDLE
        clock = self._store.clock
        begun_us = clock.monotonic_us()
        steps, self._steps = self._steps or self._convert_all(), None  # an error starts anew
        try:
            await anext(steps)
        except StopAsyncIteration:
            if not all(each.is_emptied for each in self._left):
                return IDLE
            await finish_conversion(self._blocks)
            await self._look_for_files_left()
            if self._converted:
                log.info("Moved %d block files into packs.", self._converted)
            return DONE
        self._steps = steps
        took_us = clock.monotonic_us() - begun_us
        rest_us = self._pace.rest_us(took_us, self._variables[SCRUB_TRANQUILITY])
        return StepResult(WorkerState.THROTTLED, rest_us)

    async def _look_for_files_left(self) -> None:
        for directory in self._blocks.directories:
            async for copy in self._files_in(directory):
                self._failure = f"{copy.path} and perhaps other files could not be converted."
                return

    async def _convert_all(self) -> AsyncIterator[None]:
        for directory in list(self._left):
            batch: list[BlockCopy] = []
            size = 0
            async for copy in self._files_in(directory):
                batch.append(copy)
                size += self._blocks.stored_size(copy.name.block) or 0
                if size >= STEP_BYTES or len(batch) >= STEP_FILES_MAX:
                    self._converted += await convert(self._blocks, directory, batch)
                    batch, size = [], 0
                    yield
            if batch:
                self._converted += await convert(self._blocks, directory, batch)
                yield
            if _can_change(directory):
                self._left.remove(directory)

    async def _files_in(self, directory: BlockDirectory) -> AsyncIterator[BlockCopy]:
        files, leaf = self._blocks.unindexed, 0
        while _can_change(directory):
            try:
                found = await files.next_leaf(directory, leaf)
            except UnreadableFolder as error:
                log.warning("Not converted: %s", error.message)
                leaf, self._failure = error.leaf + 1, error.message
                continue
            if found is None:
                return
            number, copies = found
            leaf = number + 1
            # Version 0.1.0 (data format 1) kept the empty directories.
            if not copies and directory.writable:
                job = partial(files.changes.remove_from_leaf, directory, number)
                await self._blocks.packs.run(job, directory)
            for copy in copies:
                if not copy.name.corrupted:
                    yield copy

    async def wait(self) -> None:
        await asyncio.sleep(POLL_SECONDS)

    def progress(self) -> WorkerProgress:
        lines = [said(t"{format_count(self._converted, 'block file')} moved into packs")]
        if waiting := [each for each in self._left if not (_can_change(each) or each.is_emptied)]:
            lines.append(f"waiting until {waiting[0].path} can be changed")
        tranquility = self._variables[SCRUB_TRANQUILITY]
        return WorkerProgress(tranquility=tranquility, freeform=lines, failure=self._failure)
