"""Blocking operations on a block's copy, whether it is a pack record or a block file.

Every method blocks and runs on a pool thread. The caller serializes operations on the same block.
Operations on different blocks run concurrently, so shared state is only accessed by calls that are
atomic in the interpreter. OSError propagates, and `jobs.py` translates it.
"""

from __future__ import annotations

import errno
import threading
from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, closing, contextmanager, nullcontext
from typing import Final, NamedTuple
from weakref import WeakValueDictionary

import zstandard

from garage_lite.core.block.format import (
    BlockName,
    StoredBlock,
    compressed,
    content,
    matches,
    plain_content,
)
from garage_lite.core.block.pack_format import STORED_BYTES_MAX, Location, pack_path
from garage_lite.core.block.placement import Placement
from garage_lite.core.disk.block.directories import BlockDirectory
from garage_lite.core.errors import BlockCorrupt, StorageFailed
from garage_lite.core.health.disks import DiskState
from garage_lite.core.ids import BlockHash
from garage_lite.core.ports import Buffer, File, Files, OpenMode

_QUICK_LEVEL_MAX: Final = 3
_QUICK_BYTES_MAX: Final = 32 * 1024
_ORDERED_READ_BYTES: Final = 256 * 1024
"""The kernel may split a read of this size into several requests to the disk."""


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
    """Blocking operations on the blocks in several data directories."""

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
        self.files = files
        self.fsync = fsync
        self._level = level
        self._compressors: deque[zstandard.ZstdCompressor] = deque()
        self._decompressors: deque[zstandard.ZstdDecompressor] = deque()
        self._read_locks: WeakValueDictionary[str, threading.Lock] = WeakValueDictionary()
        """The packs from which a large record is being read, by path."""
        self.read_bytes = 0
        """Bytes read from files since startup. Threads update it without a lock, since a lost
        update affects only a statistic."""

    @property
    def used_directories(self) -> list[BlockDirectory]:
        """The directories that have not been emptied."""
        found = self.directories.values()
        return [each for each in found if each.disk.state is not DiskState.EMPTIED]

    def open_cached(self, directory: BlockDirectory, path: str) -> File:
        """Open a file for reading, or raise BlockingIOError. This never blocks."""
        disk = directory.disk
        if disk.is_closed or not (disk.space.total and disk.space.volume.is_local):
            raise BlockingIOError(errno.EAGAIN, "opening it may need the disk", path)
        return self.files.open(path, OpenMode.CACHED)

    def cached_size(self, directory: BlockDirectory, path: str) -> int | None:
        """Return the size of a file, or None if it is missing. Raises like `open_cached`."""
        try:
            file = self.open_cached(directory, path)
        except FileNotFoundError, NotADirectoryError:
            return None
        try:
            return file.size()
        finally:
            file.close()

    # --- reading

    def read(self, copy: BlockCopy) -> bytes:
        """Return the verified content. Raises CorruptCopy, FileNotFoundError, OSError."""
        return self._verified(copy, self.read_unverified(copy))

    def read_stored(self, copy: BlockCopy) -> StoredBlock:
        """Return the stored bytes after verifying them. Raises the same errors as `read`."""
        stored = self.read_unverified(copy)
        self._verified(copy, stored)
        return StoredBlock(copy.name.compressed, [stored])

    def read_unverified(self, copy: BlockCopy) -> bytes:
        with self._read_lock(copy), closing(self.files.open(copy.path, OpenMode.READ)) as file:
            if (at := copy.location) is None:
                # A longer file is read only this far and then found corrupt.
                stored = file.read_at(0, min(file.size(), STORED_BYTES_MAX))
            elif len(stored := file.read_at(at.start, at.length)) < at.length:
                raise FileNotFoundError(errno.ENOENT, "the pack ends before the block", copy.path)
            self.read_bytes += len(stored)
        return stored

    def _read_lock(self, copy: BlockCopy) -> AbstractContextManager[object]:
        """Return the lock that makes threads read the large records of one pack one at a time.

        A download reads adjacent records in several threads. If those reads overlapped, a spinning
        disk would seek between them and lose half its speed. Verification needs no lock, so one
        thread reads while the others hash.
        """
        if copy.location is None or copy.location.length < _ORDERED_READ_BYTES:
            return nullcontext()
        return self._read_locks.setdefault(copy.path, threading.Lock())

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

    def compresses_quickly(self, size: int) -> bool:
        """Return whether `prepare` takes less time than a hand-off to a thread."""
        return self._level is None or (self._level <= _QUICK_LEVEL_MAX and size <= _QUICK_BYTES_MAX)

    def prepare(self, parts: Sequence[Buffer], *, compress: bool) -> StoredBlock:
        """Return the block in the form in which every node stores it, compressed if that is
        worthwhile."""
        if not compress or self._level is None:
            return StoredBlock(False, parts)
        try:
            compressor = self._compressors.pop()
        except IndexError:
            compressor = zstandard.ZstdCompressor(level=self._level)
        frame = compressed(parts, sum(map(len, parts)), compressor)
        self._compressors.append(compressor)
        return StoredBlock(frame is not None, parts if frame is None else frame)

    def verify(self, block: BlockHash, stored: StoredBlock) -> None:
        """Raise BlockCorrupt unless a received block matches its hash."""
        if stored.compressed:
            self.expand(block, stored)
        elif not matches(block, stored.buffers):
            raise BlockCorrupt(f"the content received for block {block.hex()} does not match it")
