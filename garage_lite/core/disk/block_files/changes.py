"""Quarantines, restores and removes block files, and keeps their count for the storage limit."""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AbstractContextManager, suppress
from functools import partial
from itertools import groupby

from garage_lite.core.block.format import (
    LEAVES_PER_FOLDER,
    folder_path,
    leaf_of,
    leaf_path,
)
from garage_lite.core.block.space import PAGE_BYTES, allocated_bytes
from garage_lite.core.disk.block.blocking_io import BlockCopy, CorruptCopy
from garage_lite.core.disk.block.context import BlockContext, FileCheckResult
from garage_lite.core.disk.block.directories import BlockDirectory
from garage_lite.core.disk.block.locks import BlockLocks
from garage_lite.core.disk.block.usage import FOLDERS, BlockUsage
from garage_lite.core.disk.block_files.folders import candidates, copies_in, folder_numbers
from garage_lite.core.disk.fs.foreign import remove_if_unused
from garage_lite.core.errors import (
    StorageFailed,
)
from garage_lite.core.ids import BlockHash

log = logging.getLogger(__name__)


class FileChanges:
    """The changes to the block files of a node. Methods on the loop raise StorageFailed."""

    def __init__(
        self, context: BlockContext, usage: BlockUsage, is_stored: Callable[[BlockHash], bool]
    ) -> None:
        """`is_stored` returns whether the store has a block in either format."""
        self.locks = BlockLocks()
        """Keeps a block from being deleted while its file is converted or restored."""
        self._context, self._files = context, context.io.files
        self._usage, self._is_stored = usage, is_stored

    async def check(self, copy: BlockCopy) -> FileCheckResult:
        """Verify one file. Quarantine it if it is corrupt, or restore it if it is good again."""
        if copy.name.corrupted:
            return await self._check_quarantined(copy)
        try:
            await self._context.look(partial(self._context.io.read, copy), copy.directory)
        except CorruptCopy:
            return FileCheckResult.CORRUPT if await self.quarantine(copy) else FileCheckResult.GOOD
        except StorageFailed as error:
            if isinstance(error.__cause__, FileNotFoundError):
                return FileCheckResult.GONE
            await self._context.note_unreadable(copy.name.block, error)
            raise
        self._context.unreadable.discard(copy.name.block)
        return FileCheckResult.GOOD

    async def _check_quarantined(self, copy: BlockCopy) -> FileCheckResult:
        block, directory, write = copy.name.block, copy.directory, self._context.write
        if not directory.writable:
            return FileCheckResult.QUARANTINED
        async with self.locks.hold(block):
            if self._is_stored(block):
                await write(partial(self.remove, directory, [copy]), "not removed", directory)
            elif not await write(partial(self._correct_name, copy), "not restored", directory):
                return FileCheckResult.QUARANTINED
        return FileCheckResult.HEALED

    async def quarantine(self, copy: BlockCopy) -> bool:
        """Quarantine a corrupt file and report it, unless its directory may not be changed.

        Return False if it turns out to be good or missing.
        """
        context = self._context
        context.small_cache.drop(copy.name.block)
        if not copy.directory.writable:
            return True
        job, what = partial(self._correct_name, copy), f"{copy.path} could not be removed"
        if not await context.write(job, what, copy.directory):
            return False
        context.counts.corrupted += 1
        log.error("%s does not match its hash; it was renamed to .corrupted", copy.path)
        await context.report_corrupt(copy.name.block)
        return True

    async def recount(self) -> AsyncIterator[None]:
        """Measure all files again, yielding after each short step."""
        context, usage = self._context, self._usage
        for folder in range(FOLDERS):
            used, leaves = context.io.used_directories, partial(self._leaves_in, folder)
            async for _ in usage.recount(folder, used, context.look, leaves, self._leaf_bytes):
                yield

    # --- The other methods block, and OSError propagates.

    def _correct_name(self, copy: BlockCopy) -> bool:
        """Read a file again, and rename it if it is corrupt but not quarantined, or the reverse.

        Return whether it was renamed.
        """
        other = copy._replace(name=copy.name._replace(corrupted=not copy.name.corrupted))
        with self._changing(copy.directory, leaf_of(copy.name.block), [copy, other]):
            is_corrupt = False
            try:
                self._context.io.read(copy)
            except FileNotFoundError:
                return False
            except CorruptCopy:
                is_corrupt = True
            if is_corrupt == copy.name.corrupted:
                return False
            self._files.rename(copy.path, other.path)
        return True

    def remove_all(self, block: BlockHash, directory: BlockDirectory) -> None:
        """Durably remove every file of a block in a directory, including quarantined ones."""
        directory.check_mounted()
        if self._files.exists(folder_path(directory.path, leaf_of(block))):
            quarantined = candidates(block, directory, corrupted=True)
            self.remove(directory, quarantined + candidates(block, directory))

    def remove(self, directory: BlockDirectory, copies: Sequence[BlockCopy]) -> None:
        """Durably remove those of a directory's files that exist, and the leaves that get empty.

        The folders are synced either way, because an earlier removal may have stopped before that.
        """
        leaves = []
        for leaf, some in groupby(copies, lambda copy: leaf_of(copy.name.block)):
            self.remove_from_leaf(directory, leaf, list(some))
            leaves.append(leaf)
        for leaf in leaves if self._context.io.fsync else ():
            for path in _parents(directory, leaf):
                try:
                    self._files.sync_directory(path)
                    break
                except FileNotFoundError:
                    continue  # It was empty, so its parent has changed.
                except OSError as error:
                    directory.disk.note_failed_write(error)
                    raise

    def remove_from_leaf(
        self, directory: BlockDirectory, leaf: int, copies: Sequence[BlockCopy] = ()
    ) -> None:
        """Remove some files, and their leaf directory if it is then empty. Nothing is synced."""
        with self._changing(directory, leaf, copies):
            for copy in copies:
                with suppress(FileNotFoundError):
                    self._files.remove(copy.path)
            remove_if_unused(self._files, leaf_path(directory.path, leaf))

    def remove_empty_folders(self, directory: BlockDirectory) -> None:
        """Remove the first-level folders that are empty. Nothing is synced."""
        for folder in folder_numbers(self._files, directory.path):
            first = folder * LEAVES_PER_FOLDER
            with self._usage.changing(directory, first, lambda: 0):
                remove_if_unused(self._files, folder_path(directory.path, first))

    # --- counting

    def _changing(
        self, directory: BlockDirectory, leaf: int, copies: Sequence[BlockCopy]
    ) -> AbstractContextManager[None]:
        """Return the context in which only this thread changes a leaf and these files in it."""
        return self._usage.changing(directory, leaf, partial(self._bytes, directory, leaf, copies))

    def discount(self, directory: BlockDirectory, block: BlockHash, size: int) -> None:
        """Stop counting a file that stays on a disk that is being emptied."""
        sizes = iter((allocated_bytes(size), 0))
        with self._usage.changing(directory, leaf_of(block), sizes.__next__):
            return

    def _bytes(self, directory: BlockDirectory, leaf: int, copies: Sequence[BlockCopy]) -> int:
        """Return the space that a leaf directory and these files in it take."""
        size = PAGE_BYTES * self._files.exists(leaf_path(directory.path, leaf))
        for copy in copies:
            with suppress(FileNotFoundError):
                size += allocated_bytes(self._files.file_size(copy.path))
        return size

    def _leaf_bytes(self, directory: BlockDirectory, leaf: int) -> int:
        return self._bytes(directory, leaf, copies_in(self._files, directory, leaf))

    def _leaves_in(self, folder: int, directory: BlockDirectory) -> list[int]:
        first = folder * LEAVES_PER_FOLDER
        path = folder_path(directory.path, first)
        directory.check_mounted()
        found = folder_numbers(self._files, path) if self._files.exists(path) else []
        return [first + last for last in found]


def _parents(directory: BlockDirectory, leaf: int) -> tuple[str, str, str]:
    """Return the directories above the files of a leaf, the nearest one first."""
    return leaf_path(directory.path, leaf), folder_path(directory.path, leaf), directory.path
