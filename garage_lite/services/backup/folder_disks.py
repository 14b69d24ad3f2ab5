"""The disks of a node's backup folders. The scheduled ones are listed in `node.disks`.

Such a disk is asked nothing but what the schedule needs, so it can sleep or be unplugged.
"""

from __future__ import annotations

from collections.abc import Collection
from functools import partial

from garage_lite.core.disk.monitor import Disk, Disks
from garage_lite.core.disk.monitored_files import MonitoredFiles
from garage_lite.core.health.disks import Cause, DiskEvent, DiskRole
from garage_lite.services.backup.location import FolderDisk
from garage_lite.services.backup.repository.backend import KEY_FILE, ROOT, ROOT_COPY


class FolderDisks:
    def __init__(self, disks: Disks) -> None:
        self._disks = disks
        self._scheduled: dict[str, Disk] = {}
        self._others: dict[str, Disk] = {}
        """The disks of folders that are being set up, or that hang and are no longer scheduled.
        Remembering the latter keeps further attempts from taking more threads."""

    def of(self, address: str) -> FolderDisk | None:
        """Return None unless the address is that of a folder."""
        if not address.startswith("/"):
            return None
        disks, disk = self._disks, self._scheduled.get(address) or self._others.get(address)
        if disk is None:
            disk = Disk(disks.files, disks.clock, DiskRole.BACKUP, address, _id(address))
            self._others[address] = disk
        return FolderDisk(disk, MonitoredFiles(disks, only=disk))

    def keep_only(self, addresses: Collection[str]) -> None:
        """List the disks of these destinations, and no other backup disk."""
        for address in [each for each in self._scheduled if each not in addresses]:
            self._others[address] = self._scheduled.pop(address)
            self._disks.remove(self._others[address])
        self._others = {path: disk for path, disk in self._others.items() if disk.operations}
        for address in addresses:
            if address.startswith("/") and address not in self._scheduled:
                disk = self._disks.add(DiskRole.BACKUP, address, _id(address))
                disk.is_present = partial(self._has_root, address)
                self._scheduled[address] = disk

    def forget(self, address: str) -> None:
        """Forget the state of a folder's disk, because another one has taken its place."""
        addresses = list(self._scheduled)
        self.keep_only([each for each in addresses if each != address])
        self.keep_only(addresses)

    def is_missing(self, address: str) -> bool:
        """Return whether the disk of a scheduled folder was absent when it was last looked at."""
        disk = self._scheduled.get(address)
        return disk is not None and Cause.MISSING in disk.health.causes

    def note_verification(self, address: str, is_intact: bool) -> None:
        """Count a command's verification of a scheduled folder as a scrub of its disk."""
        if (disk := self._scheduled.get(address)) is not None:
            disk.note(DiskEvent.SCRUB_FINISHED if is_intact else DiskEvent.SCRUB_STARTED)

    def refuses_writes(self, address: str) -> bool:
        """Return whether the disk of a scheduled folder is known to be full or read-only."""
        disk = self._scheduled.get(address)
        return disk is not None and bool({Cause.NO_SPACE, Cause.READ_ONLY} & {*disk.health.causes})

    def _has_root(self, address: str) -> bool:
        return any(
            self._disks.files.exists(f"{address}/{name}") for name in (ROOT, ROOT_COPY, KEY_FILE)
        )


def _id(address: str) -> str:
    return f"backup:{address}"
