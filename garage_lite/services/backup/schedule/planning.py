"""The part of setting a schedule that is about its buckets, its space and its rotation."""

from __future__ import annotations

import asyncio
import logging
from typing import Any, Final

from garage_lite.core.errors import GarageLiteError, InvalidArgument
from garage_lite.core.health.backups import BackupRecord, BackupSchedule, ScheduleOptions
from garage_lite.services.backup.left_out import BucketChanges, choose, last_choice, own_buckets
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.opening.connect import free_bytes
from garage_lite.services.backup.repository.root import Root
from garage_lite.services.backup.schedule.destinations import Destinations
from garage_lite.services.backup.schedule.rotation import remember_passphrase, with_disk
from garage_lite.services.backup.schedule.sizes import bucket_sizes

log = logging.getLogger(__name__)

ADVICE_SECONDS: Final = 10.0
"""Time for what only serves as advice. A run finds it out again."""


class Plan:
    def __init__(self, known: Destinations, address: str, options: ScheduleOptions) -> None:
        """Check the options, before the destination is touched. Raises InvalidArgument."""
        self._known, self._address = known, address
        self._old = known.record.find(address)
        self._buckets = own_buckets(known.node.catalog.buckets())
        self._changes = BucketChanges(options.leave_out, options.include)
        choose(self._buckets, self._old.left_out if self._old else (), self._changes)
        other = options.rotated_with
        self._rotated = [] if other is None else [known.scheduled(other).address]
        if self._rotated and options.is_rotated is False:
            raise InvalidArgument("A folder that rotates with another is rotated itself.")
        was_rotated = self._old is not None and self._old.is_rotated
        is_rotated = was_rotated if options.is_rotated is None else options.is_rotated
        self._rotated += [address] if is_rotated or self._rotated else []
        if not all(each.startswith("/") for each in self._rotated):
            raise InvalidArgument("Only disks and folders can be rotated.")
        self._fields: dict[str, Any] = {}
        self._root: Root | None = None

    async def begin(self) -> None:
        """Call this before the destination's passphrase is replaced. Raises StorageFailed."""
        if self._address in self._rotated:
            await remember_passphrase(self._known, self._address)

    async def examine(self, location: Location, root: Root) -> None:
        """Look at the prepared destination. Raises InvalidArgument."""
        old, self._root = self._old, root
        before = last_choice(root) if old is None else old.left_out
        left_out = choose(self._buckets, before, self._changes)
        self._fields = {
            "left_out": tuple(sorted(left_out)),
            "shortage": (),
            "old_versions": old and old.old_versions,
            "disks": old.disks if old else (),
        }
        try:
            async with asyncio.timeout(ADVICE_SECONDS):
                destination = await self._known.open(location)
                self._fields["old_versions"] = await destination.expire_old_versions()
                self._fields["shortage"] = await self._shortage(location, root, set(left_out))
        except (GarageLiteError, TimeoutError) as error:
            log.warning("The space in %s can't be examined: %s", self._address, error)

    async def _shortage(self, location: Location, root: Root, out: set[bytes]) -> tuple[int, ...]:
        if (free := await free_bytes(self._known.host, location)) is None:
            return ()
        ids = (each.id for each in self._buckets if each.id not in out)
        size = sum((await bucket_sizes(self._known.node.buckets, ids)).values())
        size -= max((each.summary.object_bytes for each in root.generations), default=0)
        return (size, free) if size > free else ()

    def changes_buckets(self, schedule: BackupSchedule | None) -> bool:
        return schedule is not None and {*schedule.left_out} != {*self._fields["left_out"]}

    def applied(self, record: BackupRecord, now_ms: int) -> BackupRecord:
        """Complete a record in which the destination is scheduled."""
        record = record.changed(self._address, is_rotated=False, is_away=False, **self._fields)
        for address in self._rotated:
            record = record.changed(address, is_rotated=True)
        assert self._root is not None
        return with_disk(self._address, self._root, now_ms, record)
