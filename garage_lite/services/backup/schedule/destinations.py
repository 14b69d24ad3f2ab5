"""A running node's record of its scheduled destinations, and what it needs to reach them.

Every node imports this module, so it imports the rest of the package only when that is needed.
"""

from __future__ import annotations

import asyncio
import logging
from collections import defaultdict
from collections.abc import Callable, Collection, Sequence
from contextlib import AbstractAsyncContextManager, AbstractContextManager, suppress
from functools import partial
from typing import Any, Final

from garage_lite.core.block.pacing import TokenBucket
from garage_lite.core.disk.monitor import Disk, Disks
from garage_lite.core.disk.monitored_files import MonitoredFiles
from garage_lite.core.errors import (
    DiskNotResponding,
    GarageLiteError,
    InvalidArgument,
    NotAllowedHere,
)
from garage_lite.core.health.backups import (
    FRIEND_PREFIX,
    IS_TRIAL,
    BackupRecord,
    BackupSchedule,
    FailedRun,
)
from garage_lite.core.health.disks import Cause, DiskEvent, DiskRole
from garage_lite.core.limits import (
    BACKUP_BORROWED_BYTES,
    BLOCKS_IN_FLIGHT_PER_REQUEST,
    BODY_BYTES_KEPT,
)
from garage_lite.core.text.message import said, shortened
from garage_lite.node import Node
from garage_lite.services.backup.host import Host, import_in_thread
from garage_lite.services.backup.location import FolderDisk, Location, normal_address
from garage_lite.services.backup.repository.backend import KEY_FILE, ROOT, ROOT_COPY, Backend
from garage_lite.services.backup.repository.caches import node_caches
from garage_lite.services.backup.secret_file import SecretFile, Secrets
lazy from garage_lite.services.backup.repository.readers import Readers
lazy from garage_lite.services.backup.schedule.scheduled import Destination
lazy from garage_lite.services.transfer.mirror.bandwidth import Limit

log = logging.getLogger(__name__)

Change = Callable[[BackupRecord], BackupRecord]
Connect = Callable[[], AbstractAsyncContextManager[Backend]]

MESSAGE_CHARS_MAX: Final = 1000


class Destinations:
    def __init__(self, host: Host, node: Node) -> None:
        self.host, self.node = host, node
        self.record = BackupRecord.load(node.state.get)
        self.secrets = SecretFile(host.files, node.config.metadata_dir)
        self.connect_friend: Callable[[str], Connect] | None = None
        """Returns the way to reach the box of the friend with this name."""
        self.offsite_limits: Sequence[Limit] = ()
        """The node's own bandwidth limits."""
        self.caches = node_caches(host, node)
        self._read_buckets: defaultdict[str | int, TokenBucket] = defaultdict(TokenBucket)
        """By the address of a scheduled destination, or by the index in `offsite_limits`."""
        self.disks = FolderDisks(node.disks)
        self.disks.keep_only(self.addresses())
        self._readers: dict[str, Readers] = {}
        self._recording = asyncio.Lock()

    def refuse_in_trial(self) -> None:
        """Raise CallerError if this node is a trial restore, whose jobs are off."""
        if self.node.platform.is_trial_restore:
            raise NotAllowedHere(IS_TRIAL)

    # --- the record

    def addresses(self) -> list[str]:
        return [each.address for each in self.record.destinations]

    def scheduled(self, address: str) -> BackupSchedule:
        """Raises InvalidArgument."""
        found = self.record.find(address) or self.record.find(normal_address(address))
        if found is None:
            raise InvalidArgument(
                said(
                    t"No backups into {normal_address(address)[:300]} are scheduled. `garage-lite"
                    t" backup status` shows the destinations."
                )
            )
        return found

    def chosen(self, address: str | None) -> list[str]:
        """Return the address of one destination, or of all. Raises CallerError."""
        if address is not None:
            return [self.scheduled(address).address]
        if not self.record.destinations:
            raise NotAllowedHere(
                "No backup folder is set. Set one with `garage-lite backup schedule`."
            )
        return self.addresses()

    async def store(self, change: Change) -> None:
        """Change the record durably. Raises GarageLiteError, and nothing has changed then."""
        async with self._recording:
            changed = change(self.record)
            await self.node.state.set_together(changed.rows())
            self.record = changed
            self.disks.keep_only(self.addresses())
            known = self._readers.items()
            self._readers = {a: each for a, each in known if changed.find(a) or not each.is_idle}

    async def note(self, change: Change) -> None:
        """Change the record. A node whose metadata takes no writes must still be backed up, so
        the change then lasts only until the node stops."""
        async with self._recording:
            before, self.record = self.record, change(self.record)
            if self.record is before:
                return
            try:
                await self.node.state.set_together(self.record.rows())
            except GarageLiteError as error:
                log.warning("The record of backups can't be saved: %s", error.message)

    async def note_fields(self, address: str, **fields: Any) -> None:
        await self.note(lambda record: record.changed(address, **fields))

    async def note_failure(self, address: str, message: str) -> None:
        failure = FailedRun(self.host.clock.now_ms(), shortened(message, MESSAGE_CHARS_MAX))
        await self.note(lambda record: record.failed(address, failure))

    # --- reaching a destination

    def readers(self, address: str) -> Readers:
        found = self._readers.get(address) or Readers(address)
        if self.record.find(address) is not None:
            self._readers[address] = found
        return found

    def _borrow_memory(self) -> AbstractContextManager[None]:
        storage = self.node.storage
        request_bytes = BLOCKS_IN_FLIGHT_PER_REQUEST * storage.options.block_bytes
        return storage.budget.lending(BACKUP_BORROWED_BYTES, max(BODY_BYTES_KEPT, request_bytes))

    def location_of(self, schedule: BackupSchedule, secrets: Secrets | None = None) -> Location:
        address, connect = schedule.address, None
        secrets = secrets or self.secrets.of(address)
        if address.startswith(FRIEND_PREFIX) and self.connect_friend is not None:
            connect = self.connect_friend(address.removeprefix(FRIEND_PREFIX))
        limits, buckets = () if schedule.is_folder else self.offsite_limits, self._read_buckets
        return Location(
            address,
            passphrase=secrets.passphrase,
            former_passphrases=secrets.former,
            encrypt=schedule.is_encrypted,
            credentials=secrets.credentials,
            region=schedule.region,
            bandwidth=schedule.bandwidth,
            connect=connect,
            limits=limits,
            borrow_memory=self._borrow_memory,
            read_limits=[(rate, buckets[index]) for index, (rate, _) in enumerate(limits)],
            read_bucket=buckets[address] if self.record.find(address) else None,
            on=self.disks.of(address),
            cache=self.caches,
            readers=self.readers(address),
            request_check=lambda: self.note_fields(address, is_check_requested=True),
        )

    async def location(self, address: str) -> Location:
        """Return all that is needed to open a scheduled destination. Raises InvalidArgument."""
        schedule = self.scheduled(address)
        if schedule.is_encrypted and self.secrets.of(schedule.address).passphrase is None:
            raise InvalidArgument(
                said(
                    t"This node no longer has the passphrase of the backup in {schedule.address}."
                    t" Set the schedule again, with the passphrase."
                )
            )
        return self.location_of(schedule)

    async def open(self, location: Location) -> Destination:
        await import_in_thread("schedule.scheduled")
        return Destination(self.host, self.node, location)


class FolderDisks:
    """The disks of a node's backup folders. The scheduled ones are listed in `node.disks`.

    Such a disk is asked nothing but what the schedule needs, so it can sleep or be unplugged.
    """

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
            disk = Disk(disks.files, disks.clock, DiskRole.BACKUP, address, _disk_id(address))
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
                disk = self._disks.add(DiskRole.BACKUP, address, _disk_id(address))
                disk.is_present = partial(self._has_root, address)
                self._scheduled[address] = disk

    def forget(self, address: str) -> None:
        """Forget the state of a folder's disk, because another one has taken its place."""
        addresses = list(self._scheduled)
        self.keep_only([each for each in addresses if each != address])
        self.keep_only(addresses)

    async def measure_once(self, address: str) -> None:
        """Find out which disk a scheduled folder is on, even if it is busy or paused for weeks."""
        if (disk := self._scheduled.get(address)) is not None and disk.space.device is None:
            with suppress(OSError, DiskNotResponding):  # A run reports the failing disk.
                await disk.run(disk.look)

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


def _disk_id(address: str) -> str:
    return f"backup:{address}"
