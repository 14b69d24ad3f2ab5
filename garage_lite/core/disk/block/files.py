"""The blocks that have a file each, as 0.1.0 (data format 1) stored them.

`core/disk/pack/store.py` looks here for a block that is not in a pack. Every read is verified
against the hash in the name. A file that does not match is quarantined (renamed to `.corrupted`).
It is never served, and never deleted while it is the only copy.

`core/workers/block/convert.py` moves the files into packs. New ones are written only while the node
may not write packs yet, so that a failed update can go back to that release with all its data.
"""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AbstractContextManager, closing, suppress
from functools import partial
from itertools import count, groupby
from typing import Final, TypeVar

from garage_lite.core.block.format import (
    LEAVES,
    LEAVES_PER_FOLDER,
    BlockName,
    StoredBlocks,
    folder_path,
    leaf_of,
    leaf_path,
    parse_name,
)
from garage_lite.core.block.placement import slice_of
from garage_lite.core.block.space import PAGE_BYTES, allocated_bytes
from garage_lite.core.disk.block.blocking_io import BlockCopy, CorruptCopy, UnreadableFolder
from garage_lite.core.disk.block.context import READ_ATTEMPTS, BlockContext, FileCheckResult
from garage_lite.core.disk.block.directories import TEMPORARY, BlockDirectory
from garage_lite.core.disk.block.jobs import not_responding, storage_error
from garage_lite.core.disk.block.locks import BlockLocks
from garage_lite.core.disk.block.usage import FOLDERS, BlockUsage
from garage_lite.core.disk.fs.foreign import is_foreign, remove_if_unused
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
from garage_lite.core.ports import Buffer, Files, OpenMode

log = logging.getLogger(__name__)

T = TypeVar("T")

_WITHOUT_FILES: Final = "directories without single files"
_SAMPLE_FILES: Final = 256
"""Hashes are spread evenly, so the size of all files is estimated from this many."""
_HEX: Final = frozenset("0123456789abcdef")


class SingleFiles:
    """The single files in several data directories. Methods on the loop raise StorageFailed."""

    def __init__(self, context: BlockContext, is_stored: Callable[[BlockHash], bool]) -> None:
        """`is_stored` returns whether the store has a block in either format."""
        self.may_exist = False
        """False while no data directory is known to have single files."""
        self.abandoned: set[BlockDirectory] = set()
        """The directories whose files have been copied elsewhere, and are no longer used."""
        self.locks = BlockLocks()
        """Keeps a block from being deleted while its file is converted or restored."""
        self.usage = BlockUsage()
        self._is_stored = is_stored
        self._context = context
        self._files = context.io.files
        self._serial = count()

    # --- looking up

    async def look(self, state: SmallState, writes_packs: bool) -> None:
        """Find out whether a data directory may have single files.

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
                clean.append(each.id.hex().encode())
        if writes_packs and len(directories) > 1 and (text := b" ".join(sorted(clean))) != stored:
            with suppress(NodeError):  # The health checks report that. The next start tries again.
                await state.set(_WITHOUT_FILES, text)
        self.may_exist = len(clean) < len(directories) or (self.may_exist and not writes_packs)

    def search_order(self, block: BlockHash) -> list[BlockDirectory]:
        """Return the directories that may have a block's files, the most likely one first."""
        io = self._context.io
        primary = io.placement.primary[slice_of(block)]
        used = [each for each in io.used_directories if each not in self.abandoned]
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
            for copy in _candidates(block, directory):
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
            if directory in self.abandoned:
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

    async def read(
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
                if await self.quarantine(error.copy):
                    bad.append(error.copy)
            except NodeError as error:
                if bad and not isinstance(error, DiskUnavailable):
                    raise BlockCorrupt(
                        f"block {block.hex()} was corrupt and has been quarantined"
                    ) from error
                await self._context.note_unreadable(block, error)
                raise
        raise BlockCorrupt(f"block {block.hex()} returns different data on each read")

    async def _read_any(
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

    async def delete(self, block: BlockHash, *, is_packed: bool) -> None:
        """Durably delete every file of this block, except those in directories that are
        configured as read-only or are being emptied.

        If the block is in a pack, no unavailable disk is waited for. The scrub finds a file there.
        """
        context = self._context
        context.small_cache.drop(block)
        async with self.locks.hold(block):
            present = self._is_stored(block)
            for each in context.io.used_directories if self.may_exist else ():
                if not (each.read_only or each.is_leaving or (is_packed and not each.is_available)):
                    job = partial(self.remove_all, block, each)
                    await context.write(job, f"block {block.hex()} was not deleted", each)
        context.counts.deleted += present

    async def recount(self) -> AsyncIterator[None]:
        """Measure all files again for the storage limit, yielding after each short step."""
        context, self.usage.enabled = self._context, True
        for folder in range(FOLDERS):
            used, leaves = context.io.used_directories, partial(self._leaves_in, folder)
            async for _ in self.usage.recount(folder, used, context.look, leaves, self._leaf_bytes):
                yield

    # --- The other methods block, and OSError propagates. See `blocking_io.py` for the rules.

    def size_in(self, block: BlockHash, directory: BlockDirectory) -> int | None:
        """Return the size of a block's file in a directory, or None if it has none."""
        for copy in _candidates(block, directory):
            with suppress(FileNotFoundError, NotADirectoryError):
                return self._files.file_size(copy.path)
        return None

    def fetch(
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
        for copy in _candidates(block, directory):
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
                    return number, self._copies_in(directory, number)
            except OSError as error:
                raise UnreadableFolder(path, number) from error
        return None

    def _copies_in(self, directory: BlockDirectory, leaf: int) -> list[BlockCopy]:
        try:
            names = self._files.names(leaf_path(directory.path, leaf))
        except FileNotFoundError:  # Its last block was just deleted.
            return []
        return [BlockCopy(directory, name) for name in map(parse_name, names) if name is not None]

    def _has_folders(self, directory: BlockDirectory) -> bool:
        """Return whether a data directory has a folder for single files, apart from those that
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
            is_foreign(name) or (_is_folder(name) and self._has_only_foreign(f"{path}/{name[:2]}"))
            for name in names
        )

    # --- changing files

    def write(self, directory: BlockDirectory, blocks: StoredBlocks) -> None:
        """Write a file for each block, or replace it. `may_exist` must be set first.

        A replaced file may hold acknowledged data, so this syncs even with `data_fsync = false`.
        """
        for block, stored in blocks:
            copy, leaf = BlockCopy(directory, BlockName(block, stored.compressed)), leaf_of(block)
            try:
                self._replace(copy, stored.buffers)
                for path in _parents(directory, leaf):
                    self._files.sync_directory(path)
            except OSError as error:
                directory.note_failed_write(error, TEMPORARY)
                raise
            directory.disk.note_write()
            self._context.unreadable.discard(block)
            self._context.counts.stored_bytes += stored.size

    def _replace(self, copy: BlockCopy, buffers: Sequence[Buffer]) -> None:
        """Sync the content under a temporary name, so that no block's name has partial content."""
        directory, leaf = copy.directory, leaf_of(copy.name.block)
        temporary = f"{directory.path}/{TEMPORARY}/{copy.name.block.hex()}-{next(self._serial)}"
        try:
            with closing(self._files.open(temporary, OpenMode.CREATE)) as file:
                file.write_at(0, buffers)
                file.sync()
            with self._changing(directory, leaf, [copy]):
                self._files.make_directory(leaf_path(directory.path, leaf))
                self._files.rename(temporary, copy.path)
        except OSError:
            with suppress(OSError):  # The next start removes it.
                self._files.remove(temporary)
            raise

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
            quarantined = _candidates(block, directory, corrupted=True)
            self.remove(directory, quarantined + _candidates(block, directory))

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
            with self.usage.changing(directory, first, lambda: 0):
                remove_if_unused(self._files, folder_path(directory.path, first))

    # --- counting

    def _changing(
        self, directory: BlockDirectory, leaf: int, copies: Sequence[BlockCopy]
    ) -> AbstractContextManager[None]:
        """Return the context in which only this thread changes a leaf and these files in it."""
        return self.usage.changing(directory, leaf, partial(self._bytes, directory, leaf, copies))

    def discount(self, directory: BlockDirectory, block: BlockHash, size: int) -> None:
        """Stop counting a file that stays on a disk that is being emptied."""
        sizes = iter((allocated_bytes(size), 0))
        with self.usage.changing(directory, leaf_of(block), sizes.__next__):
            return

    def _bytes(self, directory: BlockDirectory, leaf: int, copies: Sequence[BlockCopy]) -> int:
        """Return the space that a leaf directory and these files in it take."""
        size = PAGE_BYTES * self._files.exists(leaf_path(directory.path, leaf))
        for copy in copies:
            with suppress(FileNotFoundError):
                size += allocated_bytes(self._files.file_size(copy.path))
        return size

    def _leaf_bytes(self, directory: BlockDirectory, leaf: int) -> int:
        return self._bytes(directory, leaf, self._copies_in(directory, leaf))

    def _leaves_in(self, folder: int, directory: BlockDirectory) -> list[int]:
        first = folder * LEAVES_PER_FOLDER
        path = folder_path(directory.path, first)
        directory.check_mounted()
        found = folder_numbers(self._files, path) if self._files.exists(path) else []
        return [first + last for last in found]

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


def _candidates(
    block: BlockHash, directory: BlockDirectory, *, corrupted: bool = False
) -> list[BlockCopy]:
    """Return a block's uncompressed and compressed file, whether or not they exist."""
    return [BlockCopy(directory, BlockName(block, each, corrupted)) for each in (False, True)]


def _parents(directory: BlockDirectory, leaf: int) -> tuple[str, str, str]:
    """Return the directories above the files of a leaf, the nearest one first."""
    return leaf_path(directory.path, leaf), folder_path(directory.path, leaf), directory.path


def folder_numbers(files: Files, path: str, least: int = 0) -> list[int]:
    """Return the numbers of the two-digit hexadecimal subdirectories of `path`, from `least` on."""
    numbers = [int(name[:2], 16) for name in files.names(path) if _is_folder(name)]
    return [number for number in numbers if number >= least]


def _is_folder(name: str) -> bool:
    return name[2:] == "/" and _HEX.issuperset(name[:2])
