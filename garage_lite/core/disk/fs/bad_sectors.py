"""Files on a disk that can no longer read all of them.

What remains readable is worth having, so nothing here gives up at the first bad sector. Nor may a
page be mapped before it was read once: to touch one that the disk can't read ends the process.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from garage_lite.core.limits import MIB
from garage_lite.core.lsm.wal import PAGE_BYTES
from garage_lite.core.ports import Buffer, File, Files, OpenMode

_PIECE_BYTES: Final = MIB


def read_around(files: Files, path: str) -> tuple[Buffer, list[int]]:
    """The whole content of a file, and the numbers of its pages that can't be read: zeros stand in
    for them. One without any is mapped, not held in memory. Raises OSError where it can't even be
    opened."""
    file = files.open(path, OpenMode.READ)
    try:
        return _read_around(file)
    finally:
        file.close()


def _read_around(file: File) -> tuple[Buffer, list[int]]:
    holes = [page for start in range(0, file.size(), _PIECE_BYTES) for page in _holes(file, start)]
    if not holes:
        return file.map(0, file.size()), holes
    content = bytearray(file.size())
    bad = set(holes)
    for offset in range(0, len(content), PAGE_BYTES):
        if offset // PAGE_BYTES not in bad:
            data = file.read_at(offset, PAGE_BYTES)
            content[offset : offset + len(data)] = data
    return content, holes


def _holes(file: File, start: int) -> Iterator[int]:
    """The pages that can't be read in the piece that begins at `start`."""
    if _is_readable(file, start, _PIECE_BYTES):
        return
    for offset in range(start, min(start + _PIECE_BYTES, file.size()), PAGE_BYTES):
        if not _is_readable(file, offset, PAGE_BYTES):
            yield offset // PAGE_BYTES


def _is_readable(file: File, offset: int, length: int) -> bool:
    try:
        file.read_at(offset, length)
    except OSError:
        return False
    return True
