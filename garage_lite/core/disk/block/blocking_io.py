"""Blocking I/O on block files: the synchronous half of local block storage.

Every method blocks and runs on a pool thread. The caller serializes operations on the same block.
Operations on different blocks run concurrently, so shared state is only accessed by calls that are
atomic in the interpreter. OSError propagates, and `files.py` translates it.
"""

from __future__ import annotations

import errno
import logging
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from itertools import count
from typing import Final, NamedTuple, TypeVar

import zstandard

from garage_lite.core.block.format import (
    LEAVES_PER_FOLDER,
    BlockName,
    StoredBlock,
    compressed,
    content,
    folder_path,
    leaf_of,
    leaf_path,
    matches,
    parse_name,
    plain_content,
)
from garage_lite.core.block.pack_format import STORED_BYTES_MAX, Location, pack_path
from garage_lite.core.block.placement import Placement
from garage_lite.core.block.space import PAGE_BYTES, allocated_bytes
from garage_lite.core.disk.block.directories import BlockDirectory
from garage_lite.core.disk.block.usage import BlockUsage
from garage_lite.core.errors import BlockCorrupt, BlockMissing, DiskFull, StorageFailed
from garage_lite.core.ids import BlockHash
from garage_lite.core.ports import Buffer, Files, OpenMode

log = logging.getLogger(__name__)
T = TypeVar("T")

CACHED_FILES_MAX: Final = 32
"""Number of newly written files left in the page cache, since uploads are often read back at
once."""
_RECOUNT_LEAVES: Final = 16
"""Leaves measured per job of a recount, so that it does not keep a thread from reads for long."""
DISK_ERRNOS: Final = frozenset({errno.EIO, errno.EUCLEAN, errno.EBADMSG})
"""Errors that mean that the disk or its file system is damaged."""


class BlockCopy(NamedTuple):
    """The location of one file or pack record of a block, whether or not it exists."""

    directory: BlockDirectory
    name: BlockName
    location: Location | None = None
    """Where the block is in a pack, or None if it has a file of its own."""

    @property
    def path(self) -> str:
        if self.location is not None:
            return pack_path(self.directory.path, self.location.pack)
        return self.name.path_in(self.directory.path)


class UnsyncedChange(NamedTuple):
    """A change that becomes durable once the directories in `paths` are synced."""

    directory: BlockDirectory
    paths: list[str]
    leaf: int
    stored_bytes: int = 0
    is_removal: bool = False
    """Another removal may delete the leaf directory before it is synced."""


class CorruptCopy(BlockCorrupt):
    """A file that does not match its name; it is still in its place."""

    def __init__(self, copy: BlockCopy) -> None:
        what = copy.path if copy.location is None else f"{copy.name.block.hex()} in {copy.path}"
        super().__init__(f"{what} does not match its hash")
        self.copy = copy


class UnreadableFolder(StorageFailed):
    """A folder of blocks can't be listed."""

    def __init__(self, path: str, leaf: int) -> None:
        super().__init__(f"the folder {path} can't be read")
        self.leaf = leaf
        """Number of the last leaf within the unreadable directory."""


class BlockIo:
    """Blocking operations on the block files in several data directories."""

    def __init__(
        self,
        files: Files,
        directories: Sequence[BlockDirectory],
        placement: Placement,
        *,
        fsync: bool,
        level: int | None,
    ) -> None:
        self.directories = {directory.id: directory for directory in directories}
        self.placement = placement
        self.usage = BlockUsage()
        self._files = files
        self._fsync = fsync
        self._level = level
        self._compressors: deque[zstandard.ZstdCompressor] = deque()
        self._decompressors: deque[zstandard.ZstdDecompressor] = deque()
        self._serial = count()
        self.read_bytes = 0
        """Bytes read from files since startup. Threads update it without a lock, since a lost
        update affects only a statistic."""
        self._cached: deque[str] = deque()
        """Paths of recently written files, oldest first."""

    # --- lookup

    def candidates(self, block: BlockHash) -> Iterator[BlockCopy]:
        """Yield the possible locations of a block's files, most likely first."""
        for id in self.placement.search_order(block, self.directories):
            directory = self.directories[id]
            yield BlockCopy(directory, BlockName(block))
            yield BlockCopy(directory, BlockName(block, compressed=True))

    def copies(self, block: BlockHash) -> list[BlockCopy]:
        return [copy for copy in self.candidates(block) if self._files.exists(copy.path)]

    def check_mounted(self) -> None:
        """Raise StorageFailed if a directory's disk is unmounted, so that no block is reported
        missing."""
        for directory in self.directories.values():
            directory.check_mounted()

    # --- reading

    def read(self, copy: BlockCopy) -> bytes:
        """Return the verified content. Raises CorruptCopy, FileNotFoundError, OSError."""
        return self._verified(copy, self.read_unverified(copy, sync=False))

    def read_stored(self, copy: BlockCopy) -> StoredBlock:
        """Return the file's stored bytes after verifying them. Raises the same errors as `read`."""
        stored = self.read_unverified(copy, sync=False)
        self._verified(copy, stored)
        return StoredBlock(copy.name.compressed, [stored])

    def fetch(
        self, block: BlockHash, read: Callable[[BlockCopy], T], skip: Sequence[BlockCopy] = ()
    ) -> T:
        """Return the result of `read` for the first readable copy that is not in `skip`.

        The search runs twice, because one pass can miss a block that is being moved. Raises
        CorruptCopy for the first corrupt copy, BlockMissing, StorageFailed (a directory is
        unmounted), OSError.
        """
        unreadable: OSError | None = None
        for _ in range(2):
            for copy in self.candidates(block):
                if copy in skip:
                    continue
                try:
                    return read(copy)
                except FileNotFoundError:
                    continue
                except OSError as error:
                    unreadable = error
        if unreadable is not None:
            raise unreadable
        self.check_mounted()
        raise BlockMissing(f"block {block.hex()} is not on this node")

    def read_unverified(self, copy: BlockCopy, *, sync: bool) -> bytes:
        file = self._files.open(copy.path, OpenMode.READ)
        try:
            if (at := copy.location) is None:
                # A longer file is read only this far and then found corrupt.
                stored = file.read_at(0, min(file.size(), STORED_BYTES_MAX))
            elif len(stored := file.read_at(at.start, at.length)) < at.length:
                raise FileNotFoundError(errno.ENOENT, "the pack ends before the block", copy.path)
            self.read_bytes += len(stored)
            if sync:
                file.sync()
        finally:
            file.close()
        return stored

    def _verified(self, copy: BlockCopy, stored: bytes) -> bytes:
        try:
            with self._decompressor(copy.name.compressed) as decompressor:
                return content(copy.name, stored, decompressor)
        except BlockCorrupt as error:
            raise CorruptCopy(copy) from error

    def expand(self, block: BlockHash, stored: StoredBlock) -> bytes:
        """Return the verified, uncompressed content of a block from another node. Raises
        BlockCorrupt."""
        with self._decompressor(stored.compressed) as decompressor:
            return plain_content(block, stored, decompressor)

    @contextmanager
    def _decompressor(self, wanted: bool) -> Iterator[zstandard.ZstdDecompressor | None]:
        if not wanted:
            yield None
            return
        try:
            decompressor = self._decompressors.pop()
        except IndexError:
            decompressor = zstandard.ZstdDecompressor()
        try:
            yield decompressor
        finally:
            self._decompressors.append(decompressor)

    # --- writing

    def put(self, block: BlockHash, parts: Sequence[Buffer], *, compress: bool) -> UnsyncedChange:
        """Ensure that a good, synced copy exists. The caller must still sync its directories.

        Raises DiskFull, StorageFailed, OSError.
        """
        present = self._good_copy(block)
        if present is not None:
            return self._unsynced(present.directory, block, 0)
        size = sum(len(part) for part in parts)
        directory = self.choose_directory(block, size)
        frame = self._compressed(parts, size) if compress else None
        copy = BlockCopy(directory, BlockName(block, compressed=frame is not None))
        return self.write(copy, parts if frame is None else frame)

    def prepare(self, parts: Sequence[Buffer], *, compress: bool) -> StoredBlock:
        """Return the block in the form in which every node stores it, compressed if that is
        worthwhile."""
        frame = self._compressed(parts, sum(map(len, parts))) if compress else None
        return StoredBlock(frame is not None, parts if frame is None else frame)

    def verify(self, block: BlockHash, stored: StoredBlock) -> None:
        """Raise BlockCorrupt unless a received block matches its hash."""
        if stored.compressed:
            self.expand(block, stored)
        elif not matches(block, stored.buffers):
            raise BlockCorrupt(f"the content received for block {block.hex()} does not match it")

    def put_stored(self, block: BlockHash, stored: StoredBlock, *, verify: bool) -> UnsyncedChange:
        """Like `put`, for a block that was prepared on this or another node."""
        if verify:
            self.verify(block, stored)
        present = self._good_copy(block)
        if present is not None:
            return self._unsynced(present.directory, block, 0)
        directory = self.choose_directory(block, stored.size)
        return self.write(
            BlockCopy(directory, BlockName(block, compressed=stored.compressed)), stored.buffers
        )

    def write(self, copy: BlockCopy, buffers: Sequence[Buffer]) -> UnsyncedChange:
        """Write the stored bytes to a temporary file and rename it into place."""
        try:
            change = self._write(copy, buffers)
        except OSError as error:
            if error.errno in DISK_ERRNOS:
                copy.directory.write_error = error.strerror
            raise
        copy.directory.write_error = None
        return change

    def _write(self, copy: BlockCopy, buffers: Sequence[Buffer]) -> UnsyncedChange:
        block = copy.name.block
        leaf = leaf_of(block)
        temporary = f"{copy.directory.temporary_path}/{block.hex()}-{next(self._serial)}"
        file = self._files.open(temporary, OpenMode.CREATE)
        try:
            try:
                file.write_at(0, buffers)
                if self._fsync:
                    file.sync()
            finally:
                file.close()
            with self._changing(copy):
                copy.directory.make_leaf(leaf)
                self._files.rename(temporary, copy.path)
        except OSError:
            copy.directory.invalidate_leaf(leaf)
            self._discard(temporary)
            raise
        if self._fsync:
            self._keep_cached(copy.path)
        return self._unsynced(copy.directory, block, sum(len(buffer) for buffer in buffers))

    def _keep_cached(self, path: str) -> None:
        """Keep only the last few written files in the page cache.

        Otherwise a backup would fill the memory of a small board with data that is unlikely to be
        read soon, and evict frequently read metadata. The released pages are also reused for the
        next blocks while they are still warm.

        On a virtual machine whose host reclaims free memory, writing and syncing files was measured
        at 0.5 to 1.2 CPU-s/GB with this eviction and 1.8 to 3.2 without. In exchange, a block that
        is first read after its eviction comes from the disk, which costs 0.2 CPU-s/GB.
        """
        self._cached.append(path)
        if len(self._cached) > CACHED_FILES_MAX:
            with suppress(OSError):  # only a hint, and the file may have been deleted
                self._files.uncache(self._cached.popleft())

    def _discard(self, temporary: str) -> None:
        try:
            self._files.remove(temporary)
        except OSError as error:
            log.warning("%s can't be removed until the next start: %s", temporary, error.strerror)

    def _unsynced(self, directory: BlockDirectory, block: BlockHash, stored: int) -> UnsyncedChange:
        leaf = leaf_of(block)
        if not self._fsync:
            return UnsyncedChange(directory, [], leaf, stored)
        paths = [leaf_path(directory.path, leaf), *directory.unsynced_parents(leaf)]
        return UnsyncedChange(directory, paths, leaf, stored)

    def _good_copy(self, block: BlockHash) -> BlockCopy | None:
        """Return a copy that has just been read, verified and synced, or None. Quarantine corrupt
        copies."""
        for copy in self.copies(block):
            if copy.directory.failed is not None:
                continue
            try:
                self._verified(copy, self.read_unverified(copy, sync=self._fsync))
            except CorruptCopy:
                self.quarantine(copy)
            except OSError:
                # The copy cannot be read or synced, so the new write replaces it.
                continue
            else:
                return copy
        return None

    def check_room(self, size: int = 0) -> None:
        """Raise DiskFull if no directory that takes blocks has room for `size` bytes."""
        usable = [each for each in self.directories.values() if each.writable and each.mounted()]
        if usable and not any(each.has_room(size) for each in usable):
            raise DiskFull(f"disk full: {usable[0].path} has only its reserved space left")

    def is_low(self) -> bool:
        """Return whether a directory that takes blocks is short of space."""
        return any(each.writable and each.is_low() for each in self.directories.values())

    def choose_directory(self, block: BlockHash, size: int) -> BlockDirectory:
        """Return the directory for a new block: its home, or another one while the home is full."""
        full: BlockDirectory | None = None
        broken: str | None = None
        for id in self.placement.search_order(block, self.directories):
            directory = self.directories[id]
            if directory.read_only:
                continue
            if directory.failed is not None:
                broken = directory.failed
            elif not directory.mounted():
                broken = f"the data of {directory.path} is missing; is its disk mounted?"
            elif directory.has_room(size):
                return directory
            else:
                full = directory
        if full is not None:
            raise DiskFull(f"disk full: {full.path} has only its reserved space left")
        raise StorageFailed(broken or "no data directory is writable")

    def _compressed(self, parts: Sequence[Buffer], size: int) -> list[bytes] | None:
        if self._level is None:
            return None
        try:
            compressor = self._compressors.pop()
        except IndexError:
            compressor = zstandard.ZstdCompressor(level=self._level)
        frame = compressed(parts, size, compressor)
        self._compressors.append(compressor)
        return frame

    # --- quarantining, moving, removing

    def quarantine(self, copy: BlockCopy) -> bool:
        """Read a copy again and quarantine it if it is still corrupt.

        Return False if it is good, missing or in a read-only directory.
        """
        try:
            self.read(copy)
        except FileNotFoundError:
            return False
        except CorruptCopy:
            pass
        else:
            return False
        if copy.directory.read_only:
            return False
        quarantined = BlockCopy(copy.directory, copy.name._replace(corrupted=True))
        with self._changing(copy, quarantined):
            self._files.rename(copy.path, quarantined.path)
        return True

    def restore(self, copy: BlockCopy) -> bool:
        """Read a quarantined file again and restore it if it matches its hash. Return whether it
        did."""
        try:
            self.read(copy)
        except CorruptCopy:
            return False
        restored = BlockCopy(copy.directory, copy.name._replace(corrupted=False))
        with self._changing(copy, restored):
            self._files.rename(copy.path, restored.path)
        return True

    def copy_to(self, source: BlockCopy, target: BlockDirectory) -> UnsyncedChange:
        """Verify a copy and write its stored bytes to another directory."""
        stored = self.read_unverified(source, sync=False)
        self._verified(source, stored)
        return self.write(BlockCopy(target, source.name), [stored])

    def remove(self, *copies: BlockCopy) -> UnsyncedChange:
        """Remove those of a block's files in one directory that exist, and then an empty leaf.

        A directory must be synced either way, because an earlier removal may have stopped before
        the sync.
        """
        directory, leaf = copies[0].directory, leaf_of(copies[0].name.block)
        with self._changing(*copies):
            for copy in copies:
                with suppress(FileNotFoundError):
                    self._files.remove(copy.path)
            is_gone = directory.remove_leaf_if_empty(leaf)
        changed = (folder_path if is_gone else leaf_path)(directory.path, leaf)
        return UnsyncedChange(directory, [changed] if self._fsync else [], leaf, is_removal=True)

    def remove_all(self, block: BlockHash) -> list[UnsyncedChange]:
        """Remove every file of a block, including quarantined ones, except in read-only
        directories."""
        self.check_mounted()
        names = [
            BlockName(block, compressed=is_compressed, corrupted=is_corrupted)
            for is_compressed in (False, True)
            for is_corrupted in (True, False)
        ]
        return [
            self.remove(*(BlockCopy(directory, name) for name in names))
            for directory in self.directories.values()
            if not directory.read_only
            and self._files.exists(folder_path(directory.path, leaf_of(block)))
        ]

    def remove_empty_leaf(self, directory: BlockDirectory, leaf: int) -> None:
        """Remove a leaf directory if it is empty. The removal need not be durable."""

        def measure() -> int:
            return PAGE_BYTES * self._files.exists(leaf_path(directory.path, leaf))

        with self.usage.changing(leaf, measure):
            directory.remove_leaf_if_empty(leaf)

    def has_folders(self) -> bool:
        """Return whether any data directory has a folder for single files."""
        return any(self._subdirectory_numbers(each.path, 0) for each in self.directories.values())

    def remove_empty_folders(self, directory: BlockDirectory) -> None:
        """Remove the first-level folders that are empty. The removal need not be durable."""
        for folder in self._subdirectory_numbers(directory.path, 0):
            first = folder * LEAVES_PER_FOLDER
            with self.usage.changing(first, lambda: 0):
                if not self._files.names(folder_path(directory.path, first)):
                    self._files.remove_directory(folder_path(directory.path, first))
                    directory.invalidate_leaf(first)

    # --- walking

    def next_leaf(self, directory: BlockDirectory, leaf: int) -> tuple[int, list[BlockCopy]] | None:
        """Return the number and block files of the first leaf directory at or after `leaf`.

        Raises UnreadableFolder, StorageFailed (the data directory is unmounted), OSError.
        """
        directory.check_mounted()
        for folder in self._subdirectory_numbers(directory.path, leaf // LEAVES_PER_FOLDER):
            first = folder * LEAVES_PER_FOLDER
            number = first + LEAVES_PER_FOLDER - 1
            path = folder_path(directory.path, first)
            try:
                for last in self._subdirectory_numbers(path, max(leaf - first, 0)):
                    number = first + last
                    path = leaf_path(directory.path, number)
                    parsed = [parse_name(text) for text in self._names_in_leaf(path)]
                    return number, [
                        BlockCopy(directory, name) for name in parsed if name is not None
                    ]
            except OSError as error:
                raise UnreadableFolder(path, number) from error
        return None

    def _names_in_leaf(self, path: str) -> list[str]:
        try:
            return self._files.names(path)
        except FileNotFoundError:  # Its last block was just deleted.
            return []

    def _subdirectory_numbers(self, path: str, least: int) -> list[int]:
        """Return the numbers of the two-digit hexadecimal subdirectories of `path`, from `least`
        on."""
        folders = [name[:2] for name in self._files.names(path) if len(name) == 3]
        numbers = [int(digits, 16) for digits in folders if _is_folder(digits)]
        return [number for number in numbers if number >= least]

    # --- counting

    def _changing(self, *copies: BlockCopy) -> AbstractContextManager[None]:
        """Return the context in which files of one leaf, and the leaf itself, may be changed."""
        leaf = leaf_of(copies[0].name.block)

        def measure() -> int:
            if not self._files.exists(leaf_path(copies[0].directory.path, leaf)):
                return 0
            return PAGE_BYTES + sum(self._allocated(copy.path) for copy in copies)

        return self.usage.changing(leaf, measure)

    def _allocated(self, path: str) -> int:
        try:
            return allocated_bytes(self._files.file_size(path))
        except FileNotFoundError:
            return 0

    def begin_recount(self, folder: int) -> None:
        """Start to recount a top-level folder in all directories. Raises StorageFailed, OSError."""
        first = folder * LEAVES_PER_FOLDER
        paths = [folder_path(each.path, first) for each in self.directories.values()]

        def leaves() -> Iterator[int]:
            for path in filter(self._files.exists, paths):
                yield from (first + last for last in self._subdirectory_numbers(path, 0))

        self.check_mounted()
        self.usage.begin_recount(folder, leaves)

    def continue_recount(self) -> bool:
        """Measure some more leaves, and return whether the folder is done. Raises OSError."""
        return any(self.usage.continue_recount(self._leaf_bytes) for _ in range(_RECOUNT_LEAVES))

    def _leaf_bytes(self, leaf: int) -> int:
        paths = [leaf_path(each.path, leaf) for each in self.directories.values()]
        return sum(
            PAGE_BYTES + sum(self._allocated(f"{path}/{name}") for name in self._files.names(path))
            for path in filter(self._files.exists, paths)
        )


def _is_folder(digits: str) -> bool:
    return all(digit in "0123456789abcdef" for digit in digits)
