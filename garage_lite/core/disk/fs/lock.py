"""An exclusive lock that allows only one process at a time in a metadata directory."""

from __future__ import annotations

import contextlib
import errno
import fcntl
from collections.abc import Iterator
from pathlib import Path

from garage_lite.core.errors import DataDirError


@contextlib.contextmanager
def locked(directory: str, *, to_write: bool = True) -> Iterator[None]:
    """Lock the directory for this process. The kernel releases the lock when the process exits.

    Raises DataDirError if another process holds the lock or the directory is not writable. With
    `to_write=False`, a read-only file system is accepted without a lock, because no other process
    can modify it either.
    """
    try:
        Path(directory).mkdir(mode=0o700, parents=True, exist_ok=True)
        file = (Path(directory) / "lock").open("a")
    except OSError as error:
        if error.errno == errno.EROFS and not to_write:
            yield
            return
        raise DataDirError(f"can't write to metadata_dir {directory}: {error.strerror}") from error
    with file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise DataDirError(
                f"another node is running on {directory}: stop it first, or give this one its own "
                "metadata_dir"
            ) from None
        yield


def try_lock(descriptor: int, *, shared: bool) -> bool:
    """Lock an open file or directory until it is closed. Return False if another process has a
    conflicting lock. A file system that has no such locks counts as unlocked."""
    try:
        fcntl.flock(descriptor, (fcntl.LOCK_SH if shared else fcntl.LOCK_EX) | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    except OSError as error:
        # NFS answers EBADF for an exclusive lock on a directory.
        if error.errno not in (errno.ENOLCK, errno.EOPNOTSUPP, errno.EBADF):
            raise
    return True
