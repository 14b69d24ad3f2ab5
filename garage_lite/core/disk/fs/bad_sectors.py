"""Reads files from a disk that has unreadable sectors.

The readable part of a file is still useful, so reading continues past bad sectors. Every page is
read once before it is memory-mapped, because touching an unreadable mapped page kills the process.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from garage_lite.core.limits import MIB
from garage_lite.core.lsm.wal import PAGE_BYTES
from garage_lite.core.ports import Buffer, File, Files, OpenMode

_PIECE_BYTES: Final = MIB


def read_skipping_bad_pages(files: Files, path: str) -> tuple[Buffer, list[int]]:
    """Return the content of a file and the numbers of its unreadable pages.

    Unreadable pages are replaced by zeros. A file without any is memory-mapped rather than copied
    into memory. Raises OSError if the file cannot be opened.
    """
    file = files.open(path, OpenMode.READ)
    try:
        return _read_skipping_bad_pages(file)
    finally:
        file.close()


def _read_skipping_bad_pages(file: File) -> tuple[Buffer, list[int]]:
    holes = [
        page
        for start in range(0, file.size(), _PIECE_BYTES)
        for page in _unreadable_pages(file, start)
    ]
    if not holes:
        return file.map(0, file.size()), holes
    content = bytearray(file.size())
    bad = set(holes)
    for offset in range(0, len(content), PAGE_BYTES):
        if offset // PAGE_BYTES not in bad:
            data = file.read_at(offset, PAGE_BYTES)
            content[offset : offset + len(data)] = data
    return content, holes


def _unreadable_pages(file: File, start: int) -> Iterator[int]:
    """Yield the numbers of the unreadable pages in the chunk that begins at `start`."""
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
