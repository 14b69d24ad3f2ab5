"""Sets a stopped node's directory aside, and finds, measures and deletes such folders.

    DIRECTORY.old-node-NAME     the renamed directory
    DIRECTORY/.old-node-NAME    its content, if the directory itself has to stay, as a mount point

NAME is the start of the node's id, with a number if that name was taken. A node ignores the second
form, because it begins with a dot. All functions block, raise OSError, and can be repeated after an
interruption. This module does not know which folders may be touched.
"""

from __future__ import annotations

import errno
import re
from collections.abc import Callable, Iterator
from typing import Final

from garage_lite.appliance.data_locations import SET_ASIDE
from garage_lite.appliance.disk_room import stored_bytes
from garage_lite.core.block.markers import MARKER_NAME, readable_id
from garage_lite.core.block.pack_format import FOLDER as PACKS
from garage_lite.core.disk.block.directories import read_marker
from garage_lite.core.disk.fs.files import is_link
from garage_lite.core.disk.fs.foreign import NOT_EMPTY_ERRNOS, is_foreign, own_names
from garage_lite.core.net.rpc.identity import PUBLIC_NAME, read_node_id
from garage_lite.core.ports import Files
from garage_lite.services.backup.host import parent_of

_NAME: Final = re.compile(rf"{re.escape(SET_ASIDE)}([0-9a-f]{{16}}(?:-[0-9]+)?)\Z")
_BLOCK_FOLDER: Final = re.compile(rf"({PACKS}|[0-9a-f]{{2}})/")
_STAYS_ERRNOS: Final = frozenset({errno.EBUSY, errno.EACCES, errno.EPERM, errno.EROFS})
"""The directory is a mount point, or its parent can't be changed."""


def name_in(path: str) -> str | None:
    """Return the NAME of a set-aside folder, or None for any other path."""
    match = _NAME.search(path)
    return None if match is None else match[1]


def possible_paths(directory: str, name: str) -> tuple[str, str]:
    """Return where a directory is after it was renamed, and where its content is otherwise."""
    return f"{directory}{SET_ASIDE}{name}", f"{directory}/{SET_ASIDE}{name}"


def identity_of(files: Files, directory: str) -> str:
    """Return the id of a data directory or of a metadata directory's node, or "" if it has none."""
    found = readable_id(read_marker(files, directory).marker) or read_node_id(files, directory)
    return found.hex() if found else ""


def set_aside(files: Files, directory: str, name: str) -> None:
    """Move a directory to one of its `possible_paths`, durably."""
    beside, inside = possible_paths(directory, name)
    # Renaming a link would leave the data where it is, without the name that marks it.
    if not files.exists(inside) and not is_link(directory):
        try:
            files.rename(directory, beside)
        except OSError as error:
            if error.errno not in _STAYS_ERRNOS:
                raise
        else:
            files.sync_directory(parent_of(directory))
            return
    files.make_directory(inside)
    files.sync_directory(directory)
    entries = [each.removesuffix("/") for each in own_names(files, directory)]
    # The directory keeps its identity to the end, so that an interrupted move is recognized.
    identifying = [each for each in (PUBLIC_NAME, MARKER_NAME) if each in entries]
    for batch in ([each for each in entries if each not in identifying], identifying):
        for entry in batch:
            files.rename(f"{directory}/{entry}", f"{inside}/{entry}")
        files.sync_directory(inside)
        files.sync_directory(directory)


def folders_in(files: Files, directory: str) -> Iterator[str]:
    """Yield the set-aside folders directly below a directory, which need not exist."""
    try:
        names = files.names(directory)
    except FileNotFoundError, NotADirectoryError:
        return
    for name in names:
        if name.endswith("/") and name_in(name[:-1]):
            yield f"{directory.rstrip('/')}/{name[:-1]}"


def size_of(files: Files, folder: str) -> int:
    """Estimate the space that a folder uses. Millions of block files are only sampled."""
    others = (name for name in files.names(folder) if not _BLOCK_FOLDER.fullmatch(name))
    return stored_bytes(files, folder) + sum(_entry_bytes(files, folder, name) for name in others)


def _entry_bytes(files: Files, directory: str, name: str) -> int:
    path = f"{directory}/{name.removesuffix('/')}"
    if is_foreign(name) or is_link(path):
        return 0
    if name.endswith("/"):
        return sum(_entry_bytes(files, path, each) for each in files.names(path))
    return files.allocated_bytes(path)


def delete_folder(files: Files, folder: str, check_canceled: Callable[[], None]) -> None:
    """Delete a folder durably. Links are not followed, and a mount point in it is an error."""
    _delete(files, folder, check_canceled)
    files.sync_directory(parent_of(folder))
    files.sync_file_system(parent_of(folder))  # Only then does btrfs count the space as free.


def _delete(files: Files, path: str, check_canceled: Callable[[], None]) -> None:
    check_canceled()
    try:
        files.remove(path)
    except IsADirectoryError:
        _delete_directory(files, path, check_canceled)


def _delete_directory(files: Files, path: str, check_canceled: Callable[[], None]) -> None:
    try:
        files.remove_directory(path)  # For a mount point, this fails before anything in it is gone.
    except OSError as error:
        if error.errno not in NOT_EMPTY_ERRNOS:
            raise
        for name in files.names(path):
            _delete(files, f"{path}/{name.removesuffix('/')}", check_canceled)
        files.remove_directory(path)
