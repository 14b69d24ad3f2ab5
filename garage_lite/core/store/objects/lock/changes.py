"""Changes the lock of a version, and removes versions from buckets that may hold locks.

Each is a compare-and-set on the version's row, so the rules of core/model/object_lock/ are checked
against the state that the change replaces. Whether a retention has ended is established first, for
the date that a read found. A retention that was extended in between therefore still holds. A
vault's lock is established for the successor that a read found, which must then still be live.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import Final

from garage_lite.core.cluster.agreed_time import AgreedTime
from garage_lite.core.cluster.table.version_changes import UpdateVersion, Versions
from garage_lite.core.errors import (
    InvalidArgument,
    NoSuchVersion,
    NotAllowedHere,
    ObjectLocked,
    QuorumNotReached,
)
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.object_lock.configuration import LockMode, is_lock_enabled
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
from garage_lite.core.model.rowkeys import TIMESTAMP_BYTES, bucket_of, object_prefix, object_row
from garage_lite.core.model.vault import (
    VaultLock,
    noncurrent_since_ms,
    strongest,
    vault_locks,
    written_ms,
)
from garage_lite.core.store.catalog.bucket_rows import stored_bucket
from garage_lite.core.store.objects.lock.vault import require_ended, retention_by, successor_of
from garage_lite.core.store.objects.lookup import find
from garage_lite.core.store.objects.writer import Storage
from garage_lite.core.table.cas import VersionUpdate, update_name
from garage_lite.core.table.preconditions import version_included
from garage_lite.core.text.message import said

_SUCCESSOR_TRIES: Final = 64
"""As many as a request removes versions at once."""

LockCheck = Callable[[VersionLock, int], None]
"""Raises ObjectLocked if a version with this lock forbids a change at the given time."""


class _SuccessorRemoved(ObjectLocked):
    """The version may have been current since it was read."""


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
    require_future(retention, storage.clock.now_ms())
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


async def effective_lock(
    storage: Storage, bucket: Bucket, key: bytes, version: ObjectVersion, is_current: bool
) -> VersionLock:
    """See `Objects.effective_lock`."""
    stored, locks = lock_of(version.attributes), vault_locks(bucket)
    if not locks:
        return stored
    time, prefix = storage.tables.agreed_time, object_prefix(bucket.id, key)
    successor = None if is_current else await successor_of(storage.tables, prefix, version)
    since_ms = successor and noncurrent_since_ms(version, successor)
    found = [retention_by(time, lock, since_ms) for lock in locks]
    if stored.retention is not None:
        found.append(stored.retention)
    return stored._replace(retention=strongest(found, time.wall_ms()))


async def check_removable(
    storage: Storage, prefix: bytes, version: ObjectVersion, *, bypass: bool = False
) -> None:
    """Raise ObjectLocked if the version, as it was read, may not be removed.

    `prefix` is the object prefix of its key. Also raises QuorumNotReached.
    """
    await _time_of_removal(storage, version, bypass)
    if locks := await _binding_locks(storage, prefix, version, bypass):
        successor = await successor_of(storage.tables, prefix, version)
        since_ms = successor and noncurrent_since_ms(version, successor)
        await require_ended(storage.tables.agreed_time, locks, since_ms)


async def remove_unless_locked(
    storage: Storage,
    prefix: bytes,
    found: ObjectVersion,
    is_wanted: Callable[[Versions, ObjectVersion], bool],
    *,
    bypass: bool = False,
    noncurrent_ms: int = 0,
) -> bool:
    """Remove a version that a read found, if `is_wanted(live versions, version)` is still true.

    A lifecycle rule passes `noncurrent_ms`. The version is then left unless that period and its
    retention have passed in running time, which a wrong clock at a restart does not shorten.
    Return whether this call removed it. Raises ObjectLocked, the errors of `is_wanted`, and those
    of `Tables.compare_and_set`.
    """
    for _ in range(_SUCCESSOR_TRIES):
        with suppress(_SuccessorRemoved):
            return await _remove(storage, prefix, found, is_wanted, bypass, noncurrent_ms)
    raise ObjectLocked(
        "Access Denied because newer versions of the object are being removed. Try again."
    )


async def _remove(
    storage: Storage,
    prefix: bytes,
    found: ObjectVersion,
    is_wanted: Callable[[Versions, ObjectVersion], bool],
    bypass: bool,
    noncurrent_ms: int,
) -> bool:
    locks, successor = await _binding_locks(storage, prefix, found, bypass), None
    if locks or noncurrent_ms:
        successor = await successor_of(storage.tables, prefix, found)
    time = storage.tables.agreed_time
    try:
        now_ms = await _time_of_removal(storage, found, bypass)
        await require_ended(time, locks, successor and noncurrent_since_ms(found, successor))
        if noncurrent_ms and not await _has_expired(time, found, successor, noncurrent_ms):
            return False
    except QuorumNotReached:
        if not noncurrent_ms:
            raise
        return False  # The nodes that are up disagree. That must not hold up the lifecycle run.

    def update(alive: Versions, version: ObjectVersion) -> ObjectVersion | None:
        if not is_wanted(alive, version):
            return None
        check_removal(lock_of(version.attributes), now_ms, bypass=bypass)
        if successor is not None and all(one.timestamp != successor.timestamp for one in alive):
            raise _SuccessorRemoved
        removal = version.as_removed()
        return removal._replace(attributes=as_released(removal.attributes))

    removed = await _update(storage, prefix, found, update, deletes_only=True, also=successor)
    return removed is not None


async def _has_expired(
    time: AgreedTime, version: ObjectVersion, successor: ObjectVersion | None, noncurrent_ms: int
) -> bool:
    """Return whether the nodes have run through both the version's retention and the period."""
    if successor is None:
        return False
    retention = lock_of(version.attributes).retention
    since_ms = noncurrent_since_ms(version, successor)
    return await time.has_passed(since_ms + noncurrent_ms, since_ms) and (
        retention is None or await time.has_passed(retention.until_ms, written_ms(version))
    )


async def _binding_locks(
    storage: Storage, prefix: bytes, version: ObjectVersion, bypass: bool
) -> list[VaultLock]:
    """Return the vault's locks by the present settings, which a long job may not have seen."""
    if not version.has_data:
        return []
    await storage.tables.settings.fresh()
    locks = vault_locks(stored_bucket(storage.tables.latest(), bucket_of(prefix)))
    return [lock for lock in locks if not bypass or lock.mode is LockMode.COMPLIANCE]


async def _time_of_removal(storage: Storage, version: ObjectVersion, bypass: bool) -> int:
    return await _confirmed_time(
        storage, version, lambda lock, now_ms: check_removal(lock, now_ms, bypass=bypass)
    )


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
            said(
                t"{locked.message:message} This node's clock is past that date, but it was set"
                t" forward or other nodes disagree. If the clock is right, restart the nodes whose"
                t" clocks were set."
            )
        ) from None
    return 0


async def _update(
    storage: Storage,
    prefix: bytes,
    found: ObjectVersion,
    update: VersionUpdate,
    deletes_only: bool = False,
    also: ObjectVersion | None = None,
) -> ObjectVersion | None:
    """`also` is another version that `update` looks for among the live ones."""
    rows = tuple(object_row(prefix, one.timestamp) for one in (found, also) if one is not None)
    name = update_name(rows[0], storage.entropy.token(TIMESTAMP_BYTES))
    function = UpdateVersion(name, rows, update, deletes_only)
    checks = [version_included(row) for row in rows]
    return await storage.tables.active.compare_and_set(prefix, function, checks)


def _existing(version: ObjectVersion | None) -> ObjectVersion:
    if version is None:
        raise NoSuchVersion
    return version
