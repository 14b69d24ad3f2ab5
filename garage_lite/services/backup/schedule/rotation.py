"""Follows backup disks that take turns, in one folder or in several.

The record of a folder describes the backup that was seen there last. Each backup that has a turn
keeps its own time in `BackupSchedule.disks`, and its own passphrase in the secret file.
"""

from __future__ import annotations

import logging
from typing import Final

from garage_lite.core.errors import GarageLiteError
from garage_lite.core.health.backups import BackupRecord, BackupSchedule, PassphraseRequired
from garage_lite.services.backup.location import Location, disk_key
from garage_lite.services.backup.schedule.destinations import Destinations
lazy from garage_lite.services.backup.repository.root import Root

log = logging.getLogger(__name__)

DISKS_MAX: Final = 8


def with_disk(address: str, root: Root, now_ms: int, record: BackupRecord) -> BackupRecord:
    """Record which backup a folder holds. If it is another one, forget the last one's state."""
    old = record.find(address)
    if old is None or not old.is_folder or not root.id:
        return record
    times = dict(old.disks)
    first_ms = times.pop(root.id, now_ms)
    good_ms = next((e.summary.made_ms for e in root.generations if e.is_complete), first_ms)
    disks = ((root.id, good_ms), *times.items())[: DISKS_MAX if old.is_rotated else 1]
    record = record.changed(address, disks=disks)
    if not old.disks or old.disks[0][0] == root.id:
        return record
    is_pending = old.is_retention_chosen and old.retention != root.retention
    return record.changed(
        address,
        generations=len(root.generations),
        failure=None,
        verification=None,
        check=None,
        is_retention_pending=is_pending,
    )


def secret_keys(record: BackupRecord) -> list[str]:
    """Return the names in the secret file of the passphrases of rotated disks."""
    rotated = (each for each in record.destinations if each.is_rotated)
    return [disk_key(each.address, backup) for each in rotated for backup, _ in each.disks]


async def remember_passphrase(known: Destinations, address: str) -> None:
    """Keep the folder's passphrase for the disk that was seen last. Raises StorageFailed."""
    schedule, secrets = known.record.find(address), known.secrets.of(address)
    if schedule is not None and schedule.disks and secrets.passphrase is not None:
        await known.secrets.set(disk_key(address, schedule.disks[0][0]), secrets)


class Rotation:
    """Watches one rotated folder. It reads the disk only after its root file has changed."""

    def __init__(self, known: Destinations, address: str) -> None:
        self._known, self._address = known, address
        self._stamp: object = None

    async def note_if_away(self) -> bool:
        """Return whether the disk is rotated and unplugged. One that hangs or fails is not away."""
        known, address = self._known, self._address
        schedule = known.record.find(address)
        if schedule is None or not schedule.is_rotated:
            return False
        folder = await known.open(Location(address, on=known.disks.of(address)))
        if await folder.is_folder_there() or not known.disks.is_missing(address):
            return False
        self._stamp = None
        await known.note_fields(address, is_away=True, failure=None)
        return True

    async def note_return(self, schedule: BackupSchedule) -> bool:
        """Look at a disk that is not away. Return whether it has come back, or is another one."""
        known, address = self._known, self._address
        folder = await known.open(Location(address, on=known.disks.of(address)))
        stamp, root = await folder.root_stamp(), None
        if stamp is not None and stamp != self._stamp:
            self._stamp = stamp
            try:
                root = await self._root(schedule)
            except GarageLiteError as error:  # A run reports it.
                log.info("%s can't be read: %s", address, error.message)
        is_other = root is not None and bool(schedule.disks) and schedule.disks[0][0] != root.id
        if root is not None:
            now_ms = known.host.clock.now_ms()
            await known.note(lambda record: with_disk(address, root, now_ms, record))
            await remember_passphrase(known, address)
        if is_other:
            known.disks.forget(address)
        await known.note_fields(address, is_away=False)
        return schedule.is_away or is_other

    async def _root(self, schedule: BackupSchedule) -> Root | None:
        """Open the backup, and make the passphrase that opens it that of the folder."""
        known, address = self._known, self._address
        keys = [address, *(disk_key(address, backup) for backup, _ in schedule.disks)]
        tried: set[str | None] = set()
        for secrets in map(known.secrets.of, keys):
            if secrets.passphrase in tried:
                continue
            tried.add(secrets.passphrase)
            try:
                found = await (await known.open(known.location_of(schedule, secrets))).describe()
            except PassphraseRequired:
                continue
            if len(tried) > 1 and secrets.passphrase is not None:
                await remember_passphrase(known, address)  # It may just have been changed.
                await known.secrets.set(address, secrets)
            return None if found is None else found.root
        return None
