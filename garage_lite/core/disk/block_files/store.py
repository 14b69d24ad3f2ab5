"""The block files of a running node.

`core/disk/pack/store.py` looks here for a block that its index does not list. Every read is
verified against the hash in the name. A file that does not match is quarantined (renamed to
`.corrupted`). It is never served, and never deleted while it is the only copy.

A node without block files makes no system call here to store, look up, read or delete a block that
it has. It asks its disks only before it reports a block as missing, and when it lists all blocks.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import suppress
from functools import cached_property, partial
from typing import Final

from garage_lite.core.block.format import (
    LEAVES,
    LEAVES_PER_FOLDER,
    folder_path,
    leaf_path,
)
from garage_lite.core.block.placement import slice_of
from garage_lite.core.disk.block.blocking_io import BlockCopy, CorruptCopy, UnreadableFolder
from garage_lite.core.disk.block.context import READ_ATTEMPTS, BlockContext, FileCheckResult
from garage_lite.core.disk.block.directories import BlockDirectory
from garage_lite.core.disk.block.jobs import not_responding, storage_error
from garage_lite.core.disk.block.usage import BlockUsage
from garage_lite.core.disk.block_files.folders import (
    candidates,
    copies_in,
    folder_numbers,
    is_folder,
)
from garage_lite.core.disk.fs.foreign import is_foreign
from garage_lite.core.disk.monitor import SmallState
from garage_lite.core.errors import (
    BlockCorrupt,
    BlockMissing,
    DiskUnavailable,
    NodeError,
    StorageFailed,
)
from garage_lite.core.health.disks import DiskState
from garage_lite.core.ids import BlockHash
lazy from garage_lite.core.disk.block_files.changes import FileChanges

_WITHOUT_FILES: Final = "directories without single files"
_SAMPLE_FILES: Final = 256
"""Hashes are spread evenly, so the size of all files is estimated from this many."""


class BlockFiles:
    """The block files in several data directories. Methods on the loop raise StorageFailed."""

    def __init__(self, context: BlockContext, is_stored: Callable[[BlockHash], bool]) -> None:
        """`is_stored` returns whether the store has a block in either format."""
        self.may_exist = False
        """False while no data directory is known to have block files."""
        self.usage = BlockUsage()
        self._is_stored = is_stored
        self._context = context
        self._files = context.io.files

    @cached_property
    def changes(self) -> FileChanges:
        return FileChanges(self._context, self.usage, self._is_stored)

    @property
    def directories(self) -> list[BlockDirectory]:
        """The data directories that may have files."""
        return list(self._context.io.directories.values()) if self.may_exist else []

    # --- looking up

    async def look(self, state: SmallState) -> None:
        """Find out whether a data directory may have block files.

        `state` remembers those that have none, for the time in which their disks are missing.
        """
        context, stored = self._context, state.get(_WITHOUT_FILES) or b""
        directories, clean = context.io.used_directories, []
        for each in directories:
            has_none = each.id.hex().encode() in stored.split()
            with suppress(DiskUnavailable):
                has_some = await context.read(partial(self._has_folders, each), each)
                has_none = not has_some if context.is_available(each) else has_none
            if has_none:
                clean.append(each)
        # While its format is old, another program may still add files to a directory.
        final = (each for each in clean if each.has_current_format or each.read_only)
        text = b" ".join(sorted(each.id.hex().encode() for each in final))
        if len(directories) > 1 and text != stored:
            with suppress(NodeError):  # The health checks report that. The next start tries again.
                await state.set(_WITHOUT_FILES, text)
        self.may_exist = len(clean) < len(directories)

    def search_order(self, block: BlockHash) -> list[BlockDirectory]:
        """Return the directories that may have a block's files, the most likely one first."""
        io = self._context.io
        primary = io.placement.primary[slice_of(block)]
        used = [each for each in io.used_directories if not each.is_copied]
        return sorted(used, key=lambda each: each.id != primary)

    def stored_size(self, block: BlockHash) -> int | None:
        """Raises DiskUnavailable if only a disk that is slow or unavailable may have the block."""
        if not self.may_exist:
            return None
        unknown: list[BlockDirectory] = []
        for directory in self.search_order(block):
            try:
                if not self._context.is_available(directory):
                    unknown.append(directory)
                elif (size := self._size_at_once(block, directory)) is not None:
                    return size
            except DiskUnavailable:
                unknown.append(directory)
            except OSError as error:
                raise storage_error(error, f"block {block.hex()} can't be looked up") from error
        if unknown and unknown[0].disk.is_closed:
            unknown[0].check_mounted()  # this raises without a system call
        if unknown:
            raise not_responding(unknown[0].disk)
        return None

    def _size_at_once(self, block: BlockHash, directory: BlockDirectory) -> int | None:
        """No index lists the files, so the event loop may have to wait a moment for the disk."""
        try:
            for copy in candidates(block, directory):
                if (size := self._context.io.cached_size(directory, copy.path)) is not None:
                    return size
        except BlockingIOError:
            return directory.disk.call_briefly(partial(self.size_in, block, directory))
        return None

    async def absent(self, blocks: Sequence[BlockHash], *, wait_if_slow: bool) -> list[BlockHash]:
        """Return the blocks that have no file. Raises DiskUnavailable if a disk may have some."""

        def look(directory: BlockDirectory, sought: Sequence[BlockHash]) -> list[BlockHash]:
            found = [block for block in sought if self.size_in(block, directory) is None]
            if found:
                directory.check_mounted()
            return found

        left = list(blocks)
        for directory in self._context.io.used_directories:
            if directory.is_copied:
                continue
            if left and (self.may_exist or not self._is_hung(directory)):
                job = partial(look, directory, left)
                left = await self._context.look(job, directory, wait_if_slow=wait_if_slow)
        return left

    def _is_hung(self, directory: BlockDirectory) -> bool:
        return directory.disk.is_slow or self._context.jobs_of(directory).is_stalled

    async def next_leaf(
        self, directory: BlockDirectory, leaf: int
    ) -> tuple[int, list[BlockCopy]] | None:
        """Return the number and block files of the first leaf directory at or after `leaf`.

        Return None after the last one. Raises UnreadableFolder, StorageFailed.
        """
        if directory.disk.state is DiskState.EMPTIED:
            return None
        found = await self._context.look(partial(self.list_leaf, directory, leaf), directory)
        self.may_exist |= bool(found and found[1])
        return found

    # --- reading, checking and deleting

    async def read[T](
        self, block: BlockHash, read: Callable[[BlockCopy], T], *, wait_if_slow: bool = True
    ) -> T:
        """Return the result of `read` for the first good file, and quarantine the corrupt ones."""
        bad: list[BlockCopy] = []
        for _ in range(READ_ATTEMPTS):
            try:
                content = await self._read_any(block, read, tuple(bad), wait_if_slow)
                self._context.unreadable.discard(block)
                return content
            except CorruptCopy as error:
                if await self.changes.quarantine(error.copy):
                    bad.append(error.copy)
            except NodeError as error:
                if bad and not isinstance(error, DiskUnavailable):
                    raise BlockCorrupt(
                        f"block {block.hex()} was corrupt and has been quarantined"
                    ) from error
                await self._context.note_unreadable(block, error)
                raise
        raise BlockCorrupt(f"block {block.hex()} returns different data on each read")

    async def _read_any[T](
        self,
        block: BlockHash,
        read: Callable[[BlockCopy], T],
        skip: Sequence[BlockCopy],
        wait_if_slow: bool,
    ) -> T:
        """Ask each disk on its own threads, slow ones last."""
        context, order = self._context, sorted(self.search_order(block), key=self._is_hung)
        failure: StorageFailed = BlockMissing(f"block {block.hex()} is not on this node")
        try:
            for directory in [each for each in order if self.may_exist or not self._is_hung(each)]:
                job = partial(self.fetch, block, directory, read, skip)
                try:
                    found = await context.read_blocks(job, directory, wait_if_slow=wait_if_slow)
                except CorruptCopy:
                    raise
                except BlockMissing:
                    continue
                except StorageFailed as error:
                    failure = error
                else:
                    self.may_exist = True
                    return found
            raise failure
        finally:
            del failure  # it would keep the callers and their blocks in a cycle

    async def check(self, copy: BlockCopy) -> FileCheckResult:
        """Verify one file. Quarantine it if it is corrupt, or restore it if it is good again."""
        return await self.changes.check(copy)

    async def delete(self, block: BlockHash, *, is_packed: bool) -> None:
        """Durably delete every file of this block, except those in directories that are
        configured as read-only or are being emptied.

        If the block is in a pack, no unavailable disk is waited for. The scrub finds a file there.
        """
        if not self.may_exist:
            return
        async with self.changes.locks.hold(block):
            for each in self._context.io.used_directories:
                if not (each.read_only or each.is_leaving or (is_packed and not each.is_available)):
                    job = partial(self.changes.remove_all, block, each)
                    await self._context.write(job, f"block {block.hex()} was not deleted", each)

    async def recount(self) -> AsyncIterator[None]:
        """Measure all files again for the storage limit, yielding after each short step."""
        if not self.may_exist:
            self.usage.disable()  # which forgets the files that there were
        self.usage.enabled = True
        if self.may_exist:
            async for _ in self.changes.recount():
                yield

    # --- The other methods block, and OSError propagates. See `block/blocking_io.py`.

    def size_in(self, block: BlockHash, directory: BlockDirectory) -> int | None:
        """Return the size of a block's file in a directory, or None if it has none."""
        for copy in candidates(block, directory):
            with suppress(FileNotFoundError, NotADirectoryError):
                return self._files.file_size(copy.path)
        return None

    def fetch[T](
        self,
        block: BlockHash,
        directory: BlockDirectory,
        read: Callable[[BlockCopy], T],
        skip: Sequence[BlockCopy] = (),
    ) -> T:
        """Return the result of `read` for a directory's first readable copy that is not in `skip`.

        Also raises CorruptCopy for the first corrupt copy, BlockMissing, DiskUnavailable.
        """
        unreadable: OSError | None = None
        for copy in candidates(block, directory):
            try:
                if copy not in skip:
                    return read(copy)
            except FileNotFoundError:
                continue
            except OSError as error:
                unreadable = error
        if unreadable is not None:
            raise unreadable
        directory.check_mounted()
        raise BlockMissing(f"block {block.hex()} is not on this node")

    def list_leaf(self, directory: BlockDirectory, leaf: int) -> tuple[int, list[BlockCopy]] | None:
        """The blocking part of `next_leaf`."""
        directory.check_mounted()
        for folder in folder_numbers(self._files, directory.path, leaf // LEAVES_PER_FOLDER):
            first = folder * LEAVES_PER_FOLDER
            number = first + LEAVES_PER_FOLDER - 1
            path = folder_path(directory.path, first)
            try:
                for last in folder_numbers(self._files, path, max(leaf - first, 0)):
                    number = first + last
                    path = leaf_path(directory.path, number)
                    return number, copies_in(self._files, directory, number)
            except OSError as error:
                raise UnreadableFolder(path, number) from error
        return None

    def _has_folders(self, directory: BlockDirectory) -> bool:
        """Return whether a data directory has a folder for block files, apart from those that
        only foreign entries keep from being removed."""
        return any(
            not self._has_only_foreign(folder_path(directory.path, folder * LEAVES_PER_FOLDER))
            for folder in folder_numbers(self._files, directory.path)
        )

    def _has_only_foreign(self, path: str) -> bool:
        try:
            names = self._files.names(path)
        except OSError:  # It may hold blocks. The walk over its files reports the error.
            return False
        return bool(names) and all(
            is_foreign(name) or (is_folder(name) and self._has_only_foreign(f"{path}/{name[:2]}"))
            for name in names
        )

    def estimated_bytes(self, directory: BlockDirectory) -> int:
        """Estimate the size of a directory's files."""
        leaf = files = size = 0
        while self.may_exist and files < _SAMPLE_FILES:
            try:
                if (found := self.list_leaf(directory, leaf)) is None:
                    return size
                leaf, files = found[0] + 1, files + len(found[1])
                size += sum(self._files.file_size(copy.path) for copy in found[1])
            except UnreadableFolder as error:
                leaf, files = error.leaf + 1, files + 1
            except OSError:
                files += 1  # Copying finds out what is wrong.
        return size * LEAVES // max(leaf, 1)
