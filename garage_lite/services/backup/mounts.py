"""Remembers the mount point that each of a node's backup folders was under.

That tells a new folder from the empty mount point of an unplugged disk. The record is a small JSON
file in the metadata directory, so that a backup of a stopped node can keep it too. These functions
block.
"""

from __future__ import annotations

import json
import logging
from typing import Final

from garage_lite.core.disk.fs.atomic import read_whole, replace_whole
from garage_lite.core.limits import MIB
from garage_lite.services.backup.host import Host

log = logging.getLogger(__name__)

FILE_NAME: Final = "backup-mounts.json"
FOLDERS_MAX: Final = 32


def known_mounts(host: Host, metadata_dir: str) -> dict[str, str]:
    """Return the mount points by folder, oldest first."""
    path = f"{metadata_dir}/{FILE_NAME}"
    try:
        found = json.loads(read_whole(host.files, path, MIB) or b"{}")
        return {folder: str(mount) for folder, mount in found.items()}
    except (OSError, ValueError, AttributeError) as error:
        log.warning("%s can't be read: %s", path, error)
        return {}


def remember_mount(host: Host, metadata_dir: str, folder: str, mount: str) -> None:
    """Record a folder's mount point. A full or failing disk must not prevent its own backup, so an
    error is only logged."""
    known = list(known_mounts(host, metadata_dir).items())
    if known[-1:] == [(folder, mount)]:
        return
    pairs = [*(pair for pair in known if pair[0] != folder), (folder, mount)][-FOLDERS_MAX:]
    try:
        replace_whole(host.files, metadata_dir, FILE_NAME, json.dumps(dict(pairs)).encode())
        if (user := host.user_for(None, [metadata_dir])) is not None:
            host.give(f"{metadata_dir}/{FILE_NAME}", user, recursive=False)
    except OSError as error:
        log.warning("%s/%s can't be written: %s", metadata_dir, FILE_NAME, error)
