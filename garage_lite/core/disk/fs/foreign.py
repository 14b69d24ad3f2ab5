"""Directory entries that other software creates: a NAS, a desktop or the file system's driver.

They can appear in any directory at any time, and are often unreadable. Code that knows the pattern
of its file names matches that pattern. This module is for code that must look at all entries.
"""

from __future__ import annotations

import errno
import logging
import re
from contextlib import suppress
from typing import Final

from garage_lite.core.ports import Files

log = logging.getLogger(__name__)

_SYSTEM_ENTRY: Final = re.compile(
    # Linux, NFS, FUSE and SMB
    r"lost\+found|\.Trash.*|\.nfs[0-9a-f]+|\.fuse_hidden.*|\.__smb.*|\.zfs|\.snapshots?"
    r"|a?quota\.(user|group)"
    # WD My Cloud and Syncthing
    r"|\.wdmc|\.stfolder|\.stignore|\.stversions"
    # Synology, QNAP, Samba and Netatalk
    r"|[@#].*|\.@.*|\.Syno.*|\.recycle|\.streams|\.Apple.*|Network Trash Folder|Temporary Items"
    # macOS
    r"|\._.*|\.DS_Store.*|\.fseventsd|\.Spotlight-V100|\.TemporaryItems|\.DocumentRevisions-V100"
    r"|\.VolumeIcon\.icns|\.localized|\.metadata_never_index|Icon\r"
    # Windows, Android and KDE
    r"|System Volume Information|\$RECYCLE\.BIN|RECYCLER|(eh)?Thumbs\.db|desktop\.ini"
    r"|FOUND\.\d{3}|LOST\.DIR|\.directory",
    re.IGNORECASE | re.DOTALL,
)
_NEVER_FIRST: Final = (".", "@", "#", "$", "~")
"""The node begins no name with one of these."""
NOT_EMPTY_ERRNOS: Final = frozenset({errno.ENOTEMPTY, errno.EEXIST})


def is_system_entry(name: str) -> bool:
    """Return whether a folder that has only this entry looks empty to its owner."""
    return _SYSTEM_ENTRY.fullmatch(name.removesuffix("/")) is not None


def is_foreign(name: str) -> bool:
    """Return whether an entry in one of the node's directories was certainly not made by it."""
    return name.startswith(_NEVER_FIRST) or is_system_entry(name)


def own_names(files: Files, directory: str) -> list[str]:
    """Like `Files.names`, but without foreign entries."""
    return [name for name in files.names(directory) if not is_foreign(name)]


def remove_if_unused(files: Files, directory: str) -> bool:
    """Remove one of the node's directories if all its entries are foreign, and those with it.

    Return whether it is gone. It stays if a foreign entry can't be removed. Raises OSError.
    """
    if _remove_if_empty(files, directory):
        return True
    names = files.names(directory)
    if not all(map(is_foreign, names)):
        return False
    for name in names:
        try:
            _remove_entry(files, f"{directory}/{name}")
        except OSError as error:
            log.debug("%s stays, because of another program's file: %s", directory, error)
    return _remove_if_empty(files, directory)


def remove_tree(files: Files, path: str) -> None:
    """Remove a file or directory of the node, if it exists. Links are not followed.

    A foreign entry that can't be removed stays, with the directories above it. Raises OSError.
    """
    if files.exists(path) and not _unlink(files, path):
        for name in own_names(files, path):
            remove_tree(files, f"{path}/{name.removesuffix('/')}")
        remove_if_unused(files, path)


def _remove_entry(files: Files, entry: str) -> None:
    path = entry.removesuffix("/")
    if not _unlink(files, path):
        for name in files.names(path):
            _remove_entry(files, f"{path}/{name}")
        files.remove_directory(path)


def _unlink(files: Files, path: str) -> bool:
    """Remove a file or a link. Return False for a directory."""
    try:
        with suppress(FileNotFoundError):
            files.remove(path)
    except IsADirectoryError:
        return False
    return True


def _remove_if_empty(files: Files, directory: str) -> bool:
    try:
        files.remove_directory(directory)
    except OSError as error:
        if error.errno in NOT_EMPTY_ERRNOS:
            return False
        if error.errno != errno.ENOENT:
            raise
    return True
