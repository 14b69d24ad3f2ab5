"""Sets the owner, mode or date of a file on disks that may not allow it.

On exFAT, FAT and many shares, the mount's options fix the owner and mode of every file. A user who
is not that owner may write files, but can't set their dates. These functions block.
"""

from __future__ import annotations

import errno
import os
import stat
from typing import Final

_REFUSED_ERRNOS: Final = frozenset({errno.EPERM, errno.EACCES, errno.EOPNOTSUPP, errno.ENOSYS})
_OPEN_TO_ALL: Final = stat.S_IROTH | stat.S_IWOTH


def may_write(directory: str) -> bool:
    return os.access(directory, os.W_OK | os.X_OK)


def give_to(
    path: str, user: int, group: int, *, dir_fd: int | None = None, follow_symlinks: bool = True
) -> None:
    """Change a file's owner. A refusal raises OSError only if `user` can't use the file anyway."""
    try:
        os.chown(path, user, group, dir_fd=dir_fd, follow_symlinks=follow_symlinks)
    except OSError as error:
        if error.errno not in _REFUSED_ERRNOS:
            raise
        found = os.stat(path, dir_fd=dir_fd, follow_symlinks=follow_symlinks)
        if found.st_uid != user and found.st_mode & _OPEN_TO_ALL != _OPEN_TO_ALL:
            raise


def set_mode(path: str, mode: int) -> None:
    """Change a file's mode, unless it has that mode already. Raises OSError."""
    if stat.S_IMODE(os.stat(path).st_mode) != mode:
        os.chmod(path, mode)


def set_date_if_allowed(descriptor: int, time_ns: int) -> None:
    """Set a file's date. Raises OSError for a failure, but not for a refusal."""
    try:
        os.utime(descriptor, ns=(time_ns, time_ns))
    except OverflowError:  # A time_t of 32 bits refuses dates after 2038.
        return
    except OSError as error:
        if error.errno not in _REFUSED_ERRNOS:
            raise
