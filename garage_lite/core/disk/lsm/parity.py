"""Reads SSTables through their parity files, verifies both kinds of file, and repairs them.

core/lsm/parity.py has the format. Everything here blocks. The generators yield between small steps.

A reconstructed page is written back in place. That needs no free space, makes the drive replace a
bad sector, and also repairs the snapshots that share the file. A power cut during that write leaves
the same page damaged. If the page is still bad afterwards, the SSTable is copied to a new file.
"""

from __future__ import annotations

import errno
from collections.abc import Generator, Iterable, Iterator
from contextlib import closing
from enum import Enum
from typing import Final

from garage_lite.core.disk.fs.atomic import NEW_SUFFIX
from garage_lite.core.disk.lsm.wal_writer import NO_SPACE_ERRNOS
from garage_lite.core.errors import DamagedRow
from garage_lite.core.limits import MIB
from garage_lite.core.lsm.parity import (
    HEADER_BYTES,
    Group,
    Header,
    decode_header,
    encode_parity,
    group_of,
    is_intact,
    parity_bytes,
    reconstruct,
)
from garage_lite.core.lsm.sstable import Readable, read_trailer, verified_pieces
from garage_lite.core.lsm.wal import PAGE_BYTES
from garage_lite.core.ports import File, Files, OpenMode

PARITY_PREFIX: Final = "parity-"
"""Marks a file that is being written, and is then renamed."""
NOT_DAMAGE_ERRNOS: Final = frozenset({errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.EACCES})
"""Errors that say nothing about the file that could not be read."""
_PAGES_KEPT_MAX: Final = 16
FREE_BYTES_MIN: Final = MIB
"""Free space that a new file must leave for the manifest, without which nothing can be deleted."""
_SYNC_BYTES: Final = 8 * MIB


class ParityState(Enum):
    GOOD = "good"
    ABSENT = "absent"
    """The file does not exist, or belongs to another SSTable."""
    DAMAGED = "damaged"


def read_header(files: Files, path: str) -> Header | None:
    """Return the header of a parity file, or None if it is missing or damaged."""
    return decode_header(_read(files, path, 0, HEADER_BYTES))


def _read(files: Files, path: str, offset: int, length: int) -> bytes:
    try:
        with closing(files.open(path, OpenMode.READ)) as file:
            return file.read_at(offset, length)
    except OSError:
        return b""  # No checksum matches this.


class RepairingReader:
    """A view of an SSTable in which damaged pages are replaced by their reconstruction.

    A page that cannot be reconstructed is returned as it is, or as zeros, and the SSTable's own
    checksums then reject the blocks that it affects. Any thread may read.
    """

    def __init__(self, files: Files, file: File | None, parity_path: str, size: int) -> None:
        """`file` is None if the SSTable cannot be opened."""
        self._files = files
        self._file = file
        self._parity_path = parity_path
        self._size = size
        self._record = Group(0, 0), b""
        self._kept: dict[int, bytes] = {}
        """Reconstructed pages. A drive can take seconds to give up on a bad sector."""
        self.bad_pages: set[int] = set()
        """The pages that had to be reconstructed."""

    def size(self) -> int:
        return self._size

    def read_at(self, offset: int, length: int) -> bytes:
        end = min(offset + length, self._size)
        first = offset // PAGE_BYTES
        data = b"".join([self._page(page) for page in range(first, -(-end // PAGE_BYTES))])
        return data[offset - first * PAGE_BYTES : end - first * PAGE_BYTES]

    def _page(self, page: int) -> bytes:
        if page in self._kept:
            return self._kept[page]
        group, record = self._record
        if not record or not group.first <= page < group.first + group.pages:
            group = group_of(page, self._size)
            record = _read(self._files, self._parity_path, group.offset, group.length)
            self._record = group, record
        data = self._stored(page)
        is_whole = len(data) == min(PAGE_BYTES, self._size - page * PAGE_BYTES)
        if not (is_whole and is_intact(group, record, page, data)):
            made = reconstruct(group, record, page, self._stored)
            if made is not None:
                self.bad_pages.add(page)
                if len(self._kept) < _PAGES_KEPT_MAX:
                    self._kept[page] = made
                return made
        return data.ljust(PAGE_BYTES, b"\0")

    def _stored(self, page: int) -> bytes:
        offset = page * PAGE_BYTES
        try:
            length = min(PAGE_BYTES, self._size - offset)
            return b"" if self._file is None else self._file.read_at(offset, length)
        except OSError:
            return b""


def verify(source: Readable, number: int) -> Generator[None, None, bool]:
    """Return whether every byte of an SSTable is readable and matches its checksums."""
    try:
        for _ in verified_pieces(source, number):
            yield
    except DamagedRow, OSError:
        return False
    return True


def verify_file(files: Files, path: str, number: int) -> Generator[None, None, bool]:
    """Like `verify`, but for a path. Raises OSError if the result is unknown."""
    try:
        file = files.open(path, OpenMode.READ)
    except OSError as error:
        if error.errno in NOT_DAMAGE_ERRNOS:
            raise
        return False
    with closing(file):
        return (yield from verify(file, number))


def _parity_of(source: Readable, number: int) -> Iterator[bytes]:
    header = Header(number, source.size(), read_trailer(source)[1])
    return encode_parity(header, verified_pieces(source, number))


def check_parity(
    files: Files, path: str, source: Readable, number: int
) -> Generator[None, None, ParityState]:
    """Verify an SSTable and its parity file at `path` in one pass.

    Raises DamagedRow or OSError if the SSTable is damaged.
    """
    expected = _parity_of(source, number)
    header, stored = next(expected), read_header(files, path)
    if stored is None:
        state = ParityState.DAMAGED if files.exists(path) else ParityState.ABSENT
    else:
        state = ParityState.GOOD if stored.encode() == header else ParityState.ABSENT
    offset = len(header)
    for piece in expected:
        if piece and state is ParityState.GOOD and _read(files, path, offset, len(piece)) != piece:
            state = ParityState.DAMAGED
        offset += len(piece)
        yield
    return state


def write_parity(
    files: Files, path: str, source: Readable, number: int
) -> Generator[None, None, bool]:
    """Create or replace the parity file of an SSTable. Return False if there is no space for it.

    The parity is computed from the very bytes that pass the SSTable's checksums. Raises DamagedRow
    or OSError. The caller syncs the directory.
    """
    size = parity_bytes(source.size())
    return (yield from _replace(files, path, size, _parity_of(source, number)))


def write_back(
    files: Files, path: str, reader: RepairingReader, number: int
) -> Generator[None, None, bool]:
    """Repair an SSTable on disk, after `reader` has passed `verify`.

    Return False if there is no space. Raises DamagedRow or OSError.
    """
    try:
        with closing(files.open(path, OpenMode.UPDATE)) as file:
            for page in sorted(reader.bad_pages):
                file.write_at(page * PAGE_BYTES, [reader.read_at(page * PAGE_BYTES, PAGE_BYTES)])
            if file.size() != reader.size():
                file.truncate(reader.size())
            file.sync()
        files.uncache(path)
        if (yield from verify_file(files, path, number)):
            return True
    except OSError:
        pass  # A new file may still work, and its errors are raised.
    if not (yield from _replace(files, path, reader.size(), verified_pieces(reader, number))):
        return False
    files.sync_directory(path.rpartition("/")[0])
    return True


def _replace(
    files: Files, path: str, size: int, pieces: Iterable[bytes]
) -> Generator[None, None, bool]:
    """Replace a file atomically. Return False if there is no space for `size` bytes."""
    if files.free_bytes(path.rpartition("/")[0]) < size + FREE_BYTES_MIN:
        return False
    new = path + NEW_SUFFIX
    try:
        yield from write_file(files, new, pieces)
        files.rename(new, path)
    except OSError as error:
        if error.errno not in NO_SPACE_ERRNOS:
            raise
        return False
    finally:
        if files.exists(new):
            files.remove(new)
    return True


def write_file(files: Files, path: str, pieces: Iterable[bytes]) -> Generator[None]:
    """Write a file with durable content. One that has this name is removed first."""
    if files.exists(path):
        files.remove(path)
    with closing(files.open(path, OpenMode.CREATE)) as file:
        offset = synced = 0
        for piece in pieces:
            if piece:
                file.write_at(offset, [piece])
                offset += len(piece)
            if offset - synced >= _SYNC_BYTES:  # so that the last sync does not stall the WAL
                file.sync()
                synced = offset
            yield
        file.sync()


def finish[T](steps: Generator[None, None, T]) -> T:
    """Run all steps without a pause, and return their result."""
    while True:
        try:
            next(steps)
        except StopIteration as end:
            result: T = end.value
            return result
