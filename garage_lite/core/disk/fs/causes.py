"""Finds out why a directory or file can't be used, for the errors that keep a node from starting.

An error number alone misleads: a dangling link gives "File exists", and a missing permission is
often that of a parent. These functions examine the real file system, and block.
"""

from __future__ import annotations

import errno
import os
import re
import shlex
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from typing import Final

from garage_lite.core.errors import ConfigError, DataDirError, DiskFull, GarageLiteError
from garage_lite.core.text.message import coded

_NO_SPACE: Final = frozenset({errno.ENOSPC, errno.EDQUOT})
_NOT_ON_WINDOWS: Final = re.compile(r'[:*?"<>|\\]|[. ]$|^(con|prn|aux|nul|com\d|lpt\d)(\.|$)', re.I)


@contextmanager
def explaining(directory: str = "") -> Iterator[None]:
    """Turn an OSError, or an error that one has caused, into a DataDirError with path and cause.

    `directory` is named if the error has no path. Errors of other kinds pass unchanged.
    """
    try:
        yield
    except (GarageLiteError, OSError) as error:
        if text := _explanation(error, directory):
            raise DataDirError(text) from None
        raise


def _explanation(error: GarageLiteError | OSError, directory: str) -> str | None:
    cause: BaseException | None = error
    while cause is not None and not isinstance(cause, OSError):
        cause = cause.__cause__
    if cause is not None and isinstance(cause.filename, str):
        path = os.path.abspath(cause.filename)
        return _cause(cause.errno, path) or (_unusable(path, cause) if cause is error else None)
    number = errno.ENOSPC if isinstance(error, DiskFull) else getattr(cause, "errno", None)
    if number not in (*_NO_SPACE, errno.EROFS):
        return None
    if isinstance(error, (DataDirError, ConfigError)):  # These name their path.
        return None
    return _cause(number, directory) if directory else None


def describe(error: OSError, path: str) -> str:
    """Return the path and the cause of an error. `path` is named if the error has none."""
    path = os.path.abspath(error.filename if isinstance(error.filename, str) else path)
    return _cause(error.errno, path) or _unusable(path, error)


def _unusable(path: str, error: OSError) -> str:
    why = error.strerror or str(error)
    return coded("path.unusable", t"{path} can't be used: {why:message}")


def why_unreadable(*paths: str | None) -> str | None:
    """Describe the first of these files that can't be opened, for errors that name no file."""
    for path in filter(None, paths):
        try:
            os.close(os.open(path, os.O_RDONLY | os.O_NONBLOCK))
        except OSError as error:
            return describe(error, path)
        if os.path.isdir(path):
            return _cause(errno.EISDIR, path)
    return None


def why_unwritable(directory: str) -> str | None:
    """Describe why no file can be created in a directory, which may be missing, or return None."""
    try:
        check_directory(directory)
        found = _last_existing(directory)
        if os.access(found, os.W_OK | os.X_OK, effective_ids=True):
            return None
        is_read_only = os.statvfs(found).f_flag & os.ST_RDONLY
    except OSError as error:
        return describe(error, directory)
    return _cause(errno.EROFS if is_read_only else errno.EACCES, directory)


def describe_denied(path: str, count: int, directories: Iterable[str]) -> str:
    """Describe `count` files of the node that this user may not open, of which `path` is one."""
    status = os.stat(path if os.path.exists(path) else _last_existing(os.path.dirname(path)))
    user = f"{os.geteuid()}:{os.getegid()}"
    owner, mode = _owner_and_mode(status)
    remedy = ("chmod", "-R", "u+rwX") if status.st_uid == os.geteuid() else ("chown", "-RH", user)
    command = shlex.join([*remedy, *directories])
    return coded(
        "path.denied_files",
        t"the node runs as user {user} and lacks permission for {count} of its files. For example,"
        t" {path} has owner {owner} and mode {mode}. This is no sign of damage. To correct it, run"
        t" `{command}` as root",
    )


def _owner_and_mode(status: os.stat_result) -> tuple[str, str]:
    return f"{status.st_uid}:{status.st_gid}", f"{status.st_mode & 0o777:o}"


def check_directory(path: str) -> None:
    """Raise OSError if `path` is neither a readable directory nor missing.

    Code that only asks whether a file exists would take such a directory for an empty one.
    """
    try:
        os.scandir(f"{path}/.").close()
    except OSError as error:
        if error.errno != errno.ENOENT or os.path.islink(_deepest_unresolved(path)):
            raise OSError(error.errno, error.strerror, path) from None


def _deepest_unresolved(path: str) -> str:
    """Return the last existing entry on the way to `path` if it leads nowhere, and else ""."""
    found = _last_existing(path)
    return "" if os.path.exists(found) else found


def _last_existing(path: str) -> str:
    while not os.path.lexists(path) and os.path.dirname(path) != path:
        path = os.path.dirname(path)
    return path


def _cause(number: int | None, path: str) -> str | None:
    found = _last_existing(path)
    if number == errno.ENOSPC and _lacks_inodes(found):
        return coded(
            "path.no_inodes",
            t"{path} can't be written: its file system has no free inodes. Delete some files"
            t" there, or use another disk",
        )
    if number in _NO_SPACE:
        return coded(
            "path.full",
            t"{path} can't be written: its disk is full, or a quota is used up. Free some space",
        )
    if number == errno.EROFS:
        return coded(
            "path.read_only",
            t"{path} can't be written: {found} is on a read-only file system. Mount it writable",
        )
    if number == errno.EPERM and found != path and _is_empty(found):  # as after `chattr +i`
        return coded(
            "path.protected",
            t"{path} can't be created: {found} is empty and write-protected. Is its disk mounted?",
        )
    if number in (errno.EACCES, errno.EPERM):
        return _no_permission(path, found)
    if number in (errno.ENOENT, errno.EEXIST, errno.ELOOP) and _deepest_unresolved(path):
        return coded(
            "path.dangling",
            t"{found} is a symbolic link to {os.readlink(found)}, which leads nowhere. Mount its"
            t" disk, or correct the link",
            names="path target",
        )
    if number in (errno.ENOTDIR, errno.EEXIST) and (file := _file_in_the_way(number, path, found)):
        return coded(
            "path.not_directory",
            t"{file} is a file, but the node needs a directory there. Move it away",
            names="path",
        )
    if number == errno.EISDIR:
        return coded(
            "path.not_file", t"{path} is a directory, but the node needs a file there. Move it away"
        )
    name = os.path.relpath(path, found).partition("/")[0]
    if number == errno.EINVAL and found != path and _NOT_ON_WINDOWS.search(name):
        return coded(
            "path.bad_name",
            t"{path} can't be created: its file system does not accept the name {name}",
        )
    return None


def _is_empty(directory: str) -> bool:
    try:
        return not os.listdir(directory)
    except OSError:
        return False


def _lacks_inodes(path: str) -> bool:
    try:
        volume = os.statvfs(path)
    except OSError:
        return False
    return volume.f_files > 0 and volume.f_favail == 0


def _file_in_the_way(number: int, path: str, found: str) -> str | None:
    """EEXIST is also the error of a new file whose name is taken, which has no such cause."""
    is_expected = number == errno.ENOTDIR or found == path
    return found if is_expected and not os.path.isdir(found) else None


def _no_permission(path: str, found: str) -> str | None:
    """Name the entry whose mode refuses this user: the path, or else a directory above it."""
    found = _last_existing(os.path.realpath(found))
    for each in (found, os.path.dirname(found)):
        needed = os.R_OK | os.W_OK | (os.X_OK if os.path.isdir(each) else 0)
        with suppress(OSError):
            status = os.stat(each)
            if not os.access(each, needed, effective_ids=True):
                user = f"{os.geteuid()}:{os.getegid()}"
                owner, mode = _owner_and_mode(status)
                return coded(
                    "path.permission",
                    t"the node runs as user {user} and lacks permission for {path}: {each} has"
                    t" owner {owner} and mode {mode}. Give that user access to it, or run the node"
                    t" as its owner",
                    names="user path found owner mode",
                )
    return None
