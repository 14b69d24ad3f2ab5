"""Atomic replacement of small files, and durable creation of directories.

Small files are read and replaced as a whole, so a reader never sees partial content. Directories
are created so that they survive a power cut.
"""

from __future__ import annotations

import errno
from contextlib import closing
from typing import Final

from garage_lite.core.limits import MIB
from garage_lite.core.ports import Files, OpenMode

NEW_SUFFIX: Final = ".new"
NO_LINK_ERRNOS: Final = frozenset(
    {errno.EXDEV, errno.EPERM, errno.EMLINK, errno.EOPNOTSUPP, errno.ENOSYS}
)
"""The errors of a hard link that is not possible, although a copy is."""


def read_file(files: Files, path: str, size_max: int | None = None) -> bytes:
    """Return a file's content, or its first `size_max` bytes. Raises OSError."""
    with closing(files.open(path, OpenMode.READ)) as file:
        return file.read_at(0, file.size() if size_max is None else size_max)


def read_whole(files: Files, path: str, size_max: int | None = None) -> bytes | None:
    """Like `read_file`, but return None if the file does not exist."""
    try:
        return read_file(files, path, size_max)
    # Only these errors mean that the file is missing. A caller would replace a file that was
    # wrongly reported missing.
    except FileNotFoundError, NotADirectoryError:
        return None


def replace_whole(files: Files, directory: str, name: str, content: bytes) -> None:
    """Like `write_and_rename`, but return once the new file is durable."""
    write_and_rename(files, f"{directory}/{name}", content)
    files.sync_directory(directory)


def write_and_rename(files: Files, path: str, content: bytes) -> None:
    """Replace a file atomically. The change is durable once the caller has synced the directory.

    The content is written to a temporary file (mode 0600) in the same directory, which is synced
    and renamed. Only one writer may use a name at a time. Raises OSError.
    """
    temporary = path + NEW_SUFFIX
    if files.exists(temporary):
        files.remove(temporary)
    with closing(files.open(temporary, OpenMode.CREATE)) as file:
        file.write_at(0, [content])
        file.sync()
    files.rename(temporary, path)


def copy_file(files: Files, source: str, target: str, length: int | None = None) -> None:
    """Copy a file, or its first `length` bytes, to a new one, and sync that. Raises OSError."""
    with (
        closing(files.open(source, OpenMode.READ)) as reader,
        closing(files.open(target, OpenMode.CREATE)) as writer,
    ):
        end = reader.size() if length is None else length
        for offset in range(0, end, MIB):
            writer.write_at(offset, [reader.read_at(offset, min(MIB, end - offset))])
        writer.sync()


def make_directory_durably(files: Files, path: str) -> None:
    """Create a directory and any missing parents so that they survive a power cut.

    Every ancestor is synced, even if it already existed, because an earlier attempt may have
    crashed between creating and syncing it. An ancestor that this process may not read was not
    created by it, so syncing stops there. Raises OSError.
    """
    files.make_directory(path)
    ancestor = path
    while ancestor not in ("", "/"):
        ancestor = ancestor.rpartition("/")[0] or "/"
        try:
            files.sync_directory(ancestor)
        except PermissionError:
            return
