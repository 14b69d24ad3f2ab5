"""Finds the files of a node that this user may not open, as after a run as root. This blocks.

Such files are intact, but code that only fails to read them would take them for damaged or lost.
"""

from __future__ import annotations

import errno
import os
import re
from collections.abc import Iterator, Sequence
from typing import Final

from garage_lite.core.disk.fs.foreign import is_foreign

ANY_NAME: Final = re.compile(".*", re.DOTALL)
Levels = Sequence[re.Pattern[str]]
"""The names to examine in a directory, then in the folders found there, and so on."""


def denied_paths(
    directory: str, levels: Levels, written: re.Pattern[str] | None = None
) -> Iterator[str]:
    """Yield the entries that can't be read, or that match `written` and can't be written.

    It takes one system call for each usable entry. Only a missing permission counts: other errors
    are left to the code that uses the file.
    """
    entries: list[os.DirEntry[str]] = []
    try:
        with os.scandir(directory) as found:
            entries = [e for e in found if levels[0].fullmatch(e.name) and not is_foreign(e.name)]
        entries.sort(key=os.DirEntry.inode)  # A hard disk then reads the inodes in one pass.
    except OSError as error:
        if error.errno == errno.EACCES and os.path.isdir(directory):
            yield directory
    for entry in entries:
        if _is_denied(entry.path, bool(written and written.fullmatch(entry.name))):
            yield entry.path
        elif len(levels) > 1:
            yield from denied_paths(entry.path, levels[1:], written)


def _is_denied(path: str, to_write: bool) -> bool:
    if os.access(path, os.R_OK | (os.W_OK if to_write else 0), effective_ids=True):
        return False
    # `access` gives no reason, and also fails on a bad sector or a read-only file system.
    for flags in (os.O_RDONLY, os.O_RDWR)[: 1 + to_write]:
        try:
            os.close(os.open(path, flags | os.O_NONBLOCK))
        except OSError as error:
            return error.errno == errno.EACCES
    return False
