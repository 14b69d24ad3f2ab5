"""Small files that are read whole and replaced whole: a name never shows half of a content.

Directories that a power cut does not take back.
"""

from __future__ import annotations

from garage_lite.core.ports import Files, OpenMode


def read_whole(files: Files, path: str, size_max: int) -> bytes | None:
    """The first `size_max` bytes; None if there is no such file. Raises OSError."""
    try:
        file = files.open(path, OpenMode.READ)
    except (FileNotFoundError, NotADirectoryError):  # and nothing else: who takes a file for
        return None  # missing makes a new one in its place
    try:
        return file.read_at(0, size_max)
    finally:
        file.close()


def replace_whole(files: Files, directory: str, name: str, content: bytes) -> None:
    """Write beside (mode 0600), sync, rename, sync the directory: durable on return. One writer
    of a name at a time. Raises OSError."""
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


def make_durably(files: Files, path: str) -> None:
    """Make a directory so that neither it nor a parent made with it is lost in a power cut.

    Every ancestor is synced, whoever made it: an earlier attempt may have died between making one
    and syncing it. One that we may not even read is none that we made. Raises OSError.
    """
    files.make_directory(path)
    ancestor = path
    while ancestor not in ("", "/"):
        ancestor = ancestor.rpartition("/")[0] or "/"
        try:
            files.sync_directory(ancestor)
        except PermissionError:
            return
