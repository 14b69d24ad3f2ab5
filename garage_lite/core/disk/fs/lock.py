"""An exclusive lock that allows only one process at a time in a metadata directory."""

from __future__ import annotations

import contextlib
import errno
import fcntl
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.fs.mount_points import require_mounted
from garage_lite.core.errors import DataDirError
from garage_lite.core.text.message import coded, said

_NO_LOCKS: Final = frozenset({errno.ENOLCK, errno.EOPNOTSUPP, errno.ENOSYS, errno.EBADF})
"""NFS answers EBADF for an exclusive lock on a directory."""


@contextlib.contextmanager
def locked(directory: str, *, to_write: bool = True, to_serve: bool = False) -> Iterator[None]:
    """Lock the directory for this process. The kernel releases the lock when the process exits.

    Raises DataDirError if another process holds the lock, or the directory can't be written or
    locked, or would be new in an empty mount point.

    With `to_write=False`, a read-only file system is accepted without a lock, because no
    other process can modify it either. With `to_serve`, it is accepted if an earlier node has left
    its lock file.
    """
    path = Path(directory) / "lock"
    files = LocalFiles()
    if not any(files.exists(f"{directory}/{name}") for name in ("lock", "metalog")):
        require_mounted(files, directory)
    try:
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        file = path.open("a")
    except OSError as error:
        if error.errno == errno.EROFS and not to_write:
            yield
            return
        if not (error.errno == errno.EROFS and to_serve and path.exists()):
            why = error.strerror
            raise DataDirError(
                said(t"can't write to metadata_dir {directory}: {why:message}")
            ) from error
        file = path.open()
    with file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise DataDirError(
                said(
                    t"another node is running on {directory}: stop it first, or give this one its"
                    t" own metadata_dir"
                )
            ) from None
        except OSError as error:
            raise DataDirError(
                coded(
                    "path.no_locks",
                    t"{directory} can't be locked ({error.strerror or str(error):message}), and"
                    t" without a lock two nodes could damage it. Use a local disk for"
                    t" metadata_dir, or a mount that supports flock",
                    names="path why",
                )
            ) from None
        yield


def is_locked(directory: str) -> bool:
    """Return whether a process is in `locked` for the directory. Raises OSError."""
    try:
        with (Path(directory) / "lock").open("rb") as file:
            return not try_lock(file.fileno(), shared=True)
    except FileNotFoundError, NotADirectoryError:
        return False


def wait_for_lock(descriptor: int) -> None:
    """Lock an open file or directory until it is closed, if its file system has such locks."""
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
    except OSError as error:
        if error.errno not in _NO_LOCKS:
            raise


def try_lock(descriptor: int, *, shared: bool) -> bool:
    """Lock an open file or directory until it is closed. Return False if another process has a
    conflicting lock. A file system that has no such locks counts as unlocked."""
    try:
        fcntl.flock(descriptor, (fcntl.LOCK_SH if shared else fcntl.LOCK_EX) | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    except OSError as error:
        if error.errno not in _NO_LOCKS:
            raise
    return True
