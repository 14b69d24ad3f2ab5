"""Atomic replacement of small files, and durable creation of directories.

Small files are read and replaced as a whole, so a reader never sees partial content. Directories
are created so that they survive a power cut.
"""

from __future__ import annotations

from garage_lite.core.ports import Files, OpenMode


def read_whole(files: Files, path: str, size_max: int) -> bytes | None:
    """Return the first `size_max` bytes of a file, or None if it does not exist. Raises OSError."""
    try:
        file = files.open(path, OpenMode.READ)
    # Only these errors mean that the file is missing. A caller would replace a file that was
    # wrongly reported missing.
    except (FileNotFoundError, NotADirectoryError):
        return None
    try:
        return file.read_at(0, size_max)
    finally:
        file.close()


def replace_whole(files: Files, directory: str, name: str, content: bytes) -> None:
    """Replace a file atomically and return once it is durable.

    The content is written to a temporary file (mode 0600) in the same directory, which is synced
    and renamed. The directory is then synced. Only one writer may use a name at a time. Raises
    OSError.
    """
    temporary, target = f"{directory}/{name}.new", f"{directory}/{name}"
    if files.exists(temporary):
        files.remove(temporary)
    file = files.open(temporary, OpenMode.CREATE)
    try:
        file.write_at(0, [content])
        file.sync()
    finally:
        file.close()
    files.rename(temporary, target)
    files.sync_directory(directory)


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
