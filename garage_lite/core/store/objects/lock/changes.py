"""Changes the lock of a version, and removes versions from buckets that may hold locks.

Each is a compare-and-set on the version's row, so the rules of core/model/object_lock/ are checked
against the state that the change replaces. Whether a retention has ended is established first, for
the date that a read found. A retention that was extended in between therefore still holds.
"""

from __future__ import annotations

from collections.abc import Callable

from garage_lite.core.cluster.table.version_changes import UpdateVersion, Versions
from garage_lite.core.errors import InvalidArgument, NoSuchVersion, NotAllowedHere, ObjectLocked
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.object_lock.configuration import is_lock_enabled
from garage_lite.core.model.object_lock.retention import (
    Retention,
    VersionLock,
    as_released,
    check_change,
    check_removal,
    lock_of,
    with_legal_hold,
    with_retention,
)
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.rowkeys import TIMESTAMP_BYTES, object_prefix, object_row
from garage_lite.core.store.objects.commit import find
from garage_lite.core.store.objects.writer import Storage
from garage_lite.core.table.cas import VersionUpdate, update_name
from garage_lite.core.table.preconditions import version_included

LockCheck = Callable[[VersionLock, int], None]
"""Raises ObjectLocked if a version with this lock forbids a change at the given time."""


def require_lock(bucket: Bucket) -> None:
    """Raise NotAllowedHere unless the bucket has Object Lock."""
    if not is_lock_enabled(bucket):
        raise NotAllowedHere("Bucket is missing Object Lock Configuration")


def require_future(retention: Retention | None, now_ms: int) -> None:
    """Raise InvalidArgument if a requested retention has already ended."""
    if retention is not None and retention.until_ms <= now_ms:
        raise InvalidArgument("The retain until date must be in the future!")


async def set_retention(
    storage: Storage,
    bucket: Bucket,
    key: bytes,
    version_id: str | None,
    retention: Retention | None,
    bypass: bool,
) -> ObjectVersion:
    """See `Objects.set_retention`."""
    require_lock(bucket)
    require_future(retention, storage.now_ms())
    found = await find(storage.tables, bucket.id, key, version_id)

    def check(lock: VersionLock, now_ms: int) -> None:
        check_change(lock.retention, retention, now_ms, bypass=bypass)

    now_ms = await _confirmed_time(storage, found, check)

    def update(alive: Versions, version: ObjectVersion) -> ObjectVersion:
        check(lock_of(version.attributes), now_ms)
        return version._replace(attributes=with_retention(version.attributes, retention))

    return _existing(await _update(storage, object_prefix(bucket.id, key), found, update))


async def set_legal_hold(
    storage: Storage, bucket: Bucket, key: bytes, version_id: str | None, is_on: bool
) -> ObjectVersion:
    """See `Objects.set_legal_hold`."""
    require_lock(bucket)
    found = await find(storage.tables, bucket.id, key, version_id)

    def update(alive: Versions, version: ObjectVersion) -> ObjectVersion:
        return version._replace(attributes=with_legal_hold(version.attributes, is_on))

    return _existing(await _update(storage, object_prefix(bucket.id, key), found, update))


async def check_removable(storage: Storage, version: ObjectVersion, *, bypass: bool = False) -> int:
    """Raise ObjectLocked if the version, as it was read, may not be removed.

    Return a time that has certainly passed. Also raises QuorumNotReached.
    """
    return await _confirmed_time(
        storage, version, lambda lock, now_ms: check_removal(lock, now_ms, bypass=bypass)
    )


async def remove_unless_locked(
    storage: Storage,
    prefix: bytes,
    found: ObjectVersion,
    is_wanted: Callable[[Versions, ObjectVersion], bool],
    *,
    bypass: bool = False,
) -> bool:
    """Remove a version that a read found, if `is_wanted(live versions, version)` is still true.

    Return whether this call removed it. Raises ObjectLocked, the errors of `is_wanted`, and those
    of `TableCoordinator.compare_and_set`.
    """
    now_ms = await check_removable(storage, found, bypass=bypass)

    def update(alive: Versions, version: ObjectVersion) -> ObjectVersion | None:
        if not is_wanted(alive, version):
            return None
        check_removal(lock_of(version.attributes), now_ms, bypass=bypass)
        removal = version.as_removed()
        return removal._replace(attributes=as_released(removal.attributes))

    return await _update(storage, prefix, found, update, deletes_only=True) is not None


async def _confirmed_time(storage: Storage, found: ObjectVersion, check: LockCheck) -> int:
    """Return a time that has certainly passed and at which `check` allows the change.

    The other nodes are asked only if the change depends on the end of the retention.
    """
    lock, time = lock_of(found.attributes), storage.tables.agreed_time
    check(lock, time.wall_ms())
    try:
        check(lock, 0)
    except ObjectLocked as locked:
        assert lock.retention is not None
        if await time.has_passed(lock.retention.until_ms):
            return lock.retention.until_ms
        raise ObjectLocked(
            f"{locked.message} This node's clock is past that date, but it was set forward or"
            " other nodes disagree. If the clock is right, restart the nodes whose clocks were set."
        ) from None
    return 0


async def _update(
    storage: Storage,
    prefix: bytes,
    found: ObjectVersion,
    update: VersionUpdate,
    deletes_only: bool = False,
) -> ObjectVersion | None:
    row = object_row(prefix, found.timestamp)
    name = update_name(row, storage.entropy.token(TIMESTAMP_BYTES))
    function = UpdateVersion(name, (row,), update, deletes_only)
    return await storage.tables.compare_and_set(prefix, function, [version_included(row)])


def _existing(version: ObjectVersion | None) -> ObjectVersion:
    if version is None:
        raise NoSuchVersion
    return version
