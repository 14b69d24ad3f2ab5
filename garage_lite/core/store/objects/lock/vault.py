"""Applies a vault's lock to a stored version. The rules are in core/model/vault.py.

A version has been noncurrent at least since any newer live version was written, because a removed
version never comes back. The next newer one, its successor, gives the earliest such time.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from garage_lite.core.cluster.agreed_time import AgreedTime
from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.errors import ObjectLocked
from garage_lite.core.model.object_lock.retention import Retention
from garage_lite.core.model.objects import LiveVersionFilter, ObjectVersion
from garage_lite.core.model.rowkeys import object_row, timestamp_of
from garage_lite.core.model.vault import VaultLock
from garage_lite.core.text.message import said

_NEWEST_ROWS: Final = 256
"""A key with more newer versions than this is searched from the version upward."""
_DISTANCES_US: Final = tuple(1000 * 16**power for power in range(10))


async def successor_of(
    tables: TableCoordinator, prefix: bytes, version: ObjectVersion
) -> ObjectVersion | None:
    """Return the next newer live version or delete marker, or None for the current version."""
    stamp, end = version.timestamp, object_row(prefix, version.timestamp)

    async def search(
        start: bytes, rows_max: int | None = None
    ) -> tuple[ObjectVersion | None, bool]:
        found, count, live = None, 0, LiveVersionFilter()
        async for keys, values in tables.scan(start, end):
            count += len(keys)
            if rows_max is not None and count > rows_max:
                return None, False
            for key, value in zip(keys, values, strict=True):
                newer = ObjectVersion.decode(timestamp_of(key), value)
                if live.admit(newer) and not newer.is_tombstone:
                    found = newer
        return found, True

    found, is_complete = await search(prefix, _NEWEST_ROWS)
    if is_complete:
        return found
    for distance_us in _DISTANCES_US:
        above = stamp._replace(clock=stamp.clock + distance_us)
        if (found := (await search(object_row(prefix, above)))[0]) is not None:
            return found
    return (await search(prefix))[0]


def retention_by(time: AgreedTime, lock: VaultLock, since_ms: int | None) -> Retention:
    """Return the earliest end of the lock for a version that is noncurrent since the given time,
    or for a current one."""
    start_ms = lock.start_ms(since_ms)
    if start_ms is None:
        return Retention(lock.mode, time.latest_ms() + lock.period_ms)
    return Retention(lock.mode, time.end_of(start_ms, lock.period_ms))


async def require_ended(time: AgreedTime, locks: Sequence[VaultLock], since_ms: int | None) -> None:
    """Raise ObjectLocked unless all locks have ended. Also raises QuorumNotReached."""
    for lock in locks:
        start_ms = lock.start_ms(since_ms)
        if start_ms is not None:
            end_ms = start_ms + lock.period_ms
            if end_ms <= time.wall_ms() and await time.has_passed(end_ms, start_ms):
                continue
        until = retention_by(time, lock, since_ms).until_text
        raise ObjectLocked(
            said(
                t"Access Denied because the version is protected by Object Lock in"
                t" {lock.mode.value.lower():message} mode until {until}. A vault's days start when"
                t" a version is deleted or overwritten, and pass only while the nodes run."
            )
        )
