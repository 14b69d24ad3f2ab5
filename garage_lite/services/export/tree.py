"""Blocking file operations below one directory.

Every path is resolved one component at a time from the directory's descriptor, without following
symbolic links. Names are written as UTF-8 whatever the locale is.
"""

from __future__ import annotations

import contextlib
import errno
import os
import re
import unicodedata
from collections.abc import Iterator, Sequence
from typing import Final

from garage_lite.core.disk.fs.files import NO_DIRECTORY_SYNC_ERRNOS
from garage_lite.core.model.file_paths import Component, KeyPath, is_portable

_DIRECTORY: Final = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW
_NO_DIRECTORY: Final = frozenset({errno.ENOENT, errno.ENOTDIR, errno.ELOOP})
_REFUSED: Final = frozenset(
    {errno.EINVAL, errno.ENAMETOOLONG, errno.EILSEQ, errno.ENOENT, errno.EPERM, errno.EACCES}
)
"""The errors with which file systems refuse a name."""
_PLAIN: Final = re.compile(r"[\w.][\w .,()+=@~-]{0,120}", re.ASCII)


def open_directory(parent: int, name: str, *, create: bool = False) -> int:
    """Open a subdirectory and return its descriptor. With `create`, a missing one is created
    durably."""
    try:
        return os.open(name.encode(), _DIRECTORY, dir_fd=parent)
    except FileNotFoundError:
        if not create:
            raise
    os.mkdir(name.encode(), dir_fd=parent)
    sync_directory(parent)
    return os.open(name.encode(), _DIRECTORY, dir_fd=parent)


def sync_directory(descriptor: int) -> None:
    try:
        os.fsync(descriptor)
    except OSError as error:
        if error.errno not in NO_DIRECTORY_SYNC_ERRNOS:
            raise


def stat_entry(directory: int, name: str) -> os.stat_result | None:
    """Return the status of a directory entry itself, or None if there is none."""
    try:
        return os.stat(name.encode(), dir_fd=directory, follow_symlinks=False)
    except FileNotFoundError:
        return None


class Tree:
    def __init__(self, root: int, scratch: int) -> None:
        """`scratch` is an empty directory on the same file system, in which names are tested."""
        self._root = root
        self._scratch = scratch

    @contextlib.contextmanager
    def directory(self, names: Sequence[str]) -> Iterator[int]:
        """Open an existing directory, given as its components."""
        current = os.dup(self._root)
        try:
            for name in names:
                if name in ("", ".", "..") or "\0" in name:
                    raise FileNotFoundError(errno.ENOENT, "The path is not valid")
                parent, current = current, open_directory(current, name)
                os.close(parent)
            yield current
        finally:
            os.close(current)

    def stat(self, path: str) -> os.stat_result | None:
        """Return the status of a relative path, or None if it does not exist."""
        *parents, name = path.split("/")
        try:
            with self.directory(parents) as directory:
                return stat_entry(directory, name)
        except ValueError:  # The name is not valid, so it comes from an edited manifest.
            return None
        except OSError as error:
            if error.errno in _NO_DIRECTORY or error.errno in (errno.EINVAL, errno.ENAMETOOLONG):
                return None
            raise

    def prepare(self, wanted: KeyPath) -> str:
        """Create the directories of a path, and return the best path that is still unused.

        The path of a folder marker ends with a slash.
        """
        current, names = os.dup(self._root), []
        try:
            for component in wanted.directories:
                name, child = self._enter(current, component)
                os.close(current)
                current = child
                names.append(name)
            last = "" if wanted.file is None else self._unused(current, wanted.file)
            return "/".join([*names, last])
        finally:
            os.close(current)

    def _enter(self, parent: int, component: Component) -> tuple[str, int]:
        for name in filter(self._accepts, component.names()):
            try:
                return name, open_directory(parent, name, create=True)
            except OSError as error:
                if error.errno not in (errno.ENOTDIR, errno.ELOOP):
                    raise
        raise FileExistsError(errno.EEXIST, "All possible names of a directory are taken")

    def _unused(self, directory: int, component: Component) -> str:
        for name in filter(self._accepts, component.names()):
            if stat_entry(directory, name) is None:
                return name
        raise FileExistsError(errno.EEXIST, "All possible names of a file are taken")

    def _accepts(self, name: str) -> bool:
        """Return whether the file system stores a name unchanged, apart from normalization."""
        if _PLAIN.fullmatch(name) and is_portable(name):
            return True
        flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL
        try:
            os.close(os.open(name.encode(), flags, 0o600, dir_fd=self._scratch))
        except FileExistsError:  # other software has created a file of this name
            return True
        except OSError as error:
            if error.errno in _REFUSED:
                return False
            raise
        stored = [os.fsencode(each).decode(errors="replace") for each in os.listdir(self._scratch)]
        os.unlink(name.encode(), dir_fd=self._scratch)
        return unicodedata.normalize("NFC", name) in [
            unicodedata.normalize("NFC", each) for each in stored
        ]
