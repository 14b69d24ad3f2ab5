"""Remembers the mount point that each of a node's backup folders was under, and the root that it
last wrote to each destination.

The first tells a new folder from the empty mount point of an unplugged disk. The second reveals a
destination that was rolled back. Each record is a small JSON file in the metadata directory, so
that a backup of a stopped node can keep it too. These functions block.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Callable, Mapping
from typing import Any, Final

from garage_lite.core.disk.fs.atomic import read_whole, replace_whole
from garage_lite.core.limits import MIB
from garage_lite.services.backup.host import Host
from garage_lite.services.backup.location import Seen, disk_key

log = logging.getLogger(__name__)

FILE_NAME: Final = "backup-mounts.json"
ROOTS_NAME: Final = "backup-roots.json"
FOLDERS_MAX: Final = 32


def known_mounts(host: Host, metadata_dir: str) -> dict[str, str]:
    """Return the mount points by folder, oldest first."""
    return _read(host, f"{metadata_dir}/{FILE_NAME}", str)


def remember_mount(host: Host, metadata_dir: str, folder: str, mount: str) -> None:
    _remember(host, metadata_dir, FILE_NAME, known_mounts(host, metadata_dir), folder, mount)


def known_roots(host: Host, metadata_dir: str) -> dict[str, Seen]:
    """Return the value of `Claimant.seen`."""

    def parse(value: Any) -> Seen:
        name, sequence, is_encrypted = value
        return Seen(str(name), int(sequence), bool(is_encrypted))

    return _read(host, f"{metadata_dir}/{ROOTS_NAME}", parse)


def remember_root(host: Host, metadata_dir: str, address: str, seen: Seen) -> None:
    """Record `Repository.seen` after a commit."""
    known = known_roots(host, metadata_dir)
    last = known.get(address)
    if last is not None and last.id != seen[0] and address.startswith("/"):  # disks take turns
        known.pop(disk_key(address, seen[0]), None)
        known[disk_key(address, last.id)] = last
    _remember(host, metadata_dir, ROOTS_NAME, known, address, Seen(*seen))


def forget_root(host: Host, metadata_dir: str, address: str) -> None:
    """Forget a destination that the owner has given up, so that its address can be used anew."""
    known = known_roots(host, metadata_dir)
    if known.pop(address, None) is not None:
        _write(host, metadata_dir, ROOTS_NAME, known)


def _read[T](host: Host, path: str, parse: Callable[[Any], T]) -> dict[str, T]:
    try:
        found = json.loads(read_whole(host.files, path, MIB) or b"{}")
        return {address: parse(value) for address, value in found.items()}
    except (OSError, ValueError, TypeError, AttributeError, OverflowError) as error:
        log.warning("%s can't be read: %s", path, error)
        return {}


def _remember[T](
    host: Host, metadata_dir: str, name: str, known: Mapping[str, T], address: str, value: T
) -> None:
    if list(known.items())[-1:] != [(address, value)]:
        pairs = [*(pair for pair in known.items() if pair[0] != address), (address, value)]
        _write(host, metadata_dir, name, dict(pairs[-FOLDERS_MAX:]))


def _write(host: Host, metadata_dir: str, name: str, record: Mapping[str, object]) -> None:
    """A full or failing disk must not prevent its own backup, so an error is only logged."""
    try:
        replace_whole(host.files, metadata_dir, name, json.dumps(record).encode())
        if (user := host.user_for(None, [metadata_dir])) is not None:
            host.give(f"{metadata_dir}/{name}", user, recursive=False)
    except OSError as error:
        log.warning("%s/%s can't be written: %s", metadata_dir, name, error)
