"""Reads the cluster keys from backups, for a node that has its data but has lost a key."""

from __future__ import annotations

from collections.abc import Callable, Sequence, Set
from contextlib import AbstractAsyncContextManager

from garage_lite.config.key_path import CLUSTER_KEYS_NAME
from garage_lite.core.errors import GarageLiteError, InvalidArgument
from garage_lite.core.health.backups import BackupSchedule
from garage_lite.core.store.keyring.key_file import decode_key_file
from garage_lite.core.store.keyring.keys import ClusterKeys
from garage_lite.services.backup.generations import reader_of
from garage_lite.services.backup.host import Host
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.opening.connect import Repository, open_repository
from garage_lite.services.backup.repository.backend import BackupDamaged
from garage_lite.services.backup.sources.settings import saved_files


async def keys_in(repository: Repository, name: str) -> tuple[ClusterKeys, BackupDamaged | None]:
    """Return the keys of all generations, and why one of them was skipped, if any was."""
    keys, damage = ClusterKeys(), None
    for generation in repository.root.generations:
        try:
            settings = await reader_of(repository, generation).settings()
        except BackupDamaged as error:
            damage = error
            continue
        content = saved_files(settings).get(CLUSTER_KEYS_NAME, b"")
        keys.add(decode_key_file(content, name).keys.secrets())
    return keys, damage


async def find_keys(
    host: Host,
    schedules: Sequence[BackupSchedule],
    browsing: Callable[[str], AbstractAsyncContextManager[Location]],
    wanted: Set[str],
) -> list[bytes]:
    """Return those of the wanted keys that the scheduled destinations have, folders first.

    If there is none, raises the error of the first one that can't be read, or InvalidArgument.
    """
    found, errors = ClusterKeys(), list[GarageLiteError]()
    for schedule in sorted(schedules, key=lambda each: not each.is_folder):
        if found.ids() == wanted:
            break
        try:
            async with (
                browsing(schedule.address) as location,
                open_repository(host, location, trust_cache=True) as repository,
            ):
                keys, damage = await keys_in(repository, schedule.address)
        except GarageLiteError as error:
            errors.append(error)
            continue
        found.add(keys.secrets(wanted))
        errors += filter(None, [damage])
    if wanted and not found.ids():
        raise errors[0] if errors else InvalidArgument("No scheduled backup has the missing key.")
    return found.secrets()
