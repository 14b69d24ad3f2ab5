"""Scans one bucket against its lifecycle rules in bounded steps, and deletes what has expired.

The scan reads this node's own rows, which needs no network traffic. Versions are evaluated as their
rows stream by, so a key may have any number of them.

A deletion removes exactly the version that was evaluated, or nothing. The scan read that version
from one replica some time ago. A current version is therefore deleted on the condition that it is
still current, and other versions only after a quorum read has confirmed their state, and the newer
versions from which their age and position were taken. The bucket's settings are confirmed last,
because those reads can take any length of time.

A rule that the console has made keeps a file's last content, as emptying the bin does.

In a bucket with Object Lock, the wall clock only selects the candidates. `AgreedTime` must then
confirm that a date has passed, and that a noncurrent version has been so for the rule's days.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Sequence, Set
from contextlib import suppress
from typing import Final, NamedTuple

from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.disk.lsm.loop_reads import RowScan
from garage_lite.core.errors import CallerError, NoSuchBucket, NoSuchUpload, QuorumNotReached
from garage_lite.core.hlc import MAX_LEAD_US, too_far_ahead
from garage_lite.core.model.authors import NODE, recorded_in
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.lifecycle import (
    NONCURRENT_SINCE,
    Calendar,
    KeyEvaluator,
    LifecycleAction,
    LifecycleDocument,
    LifecycleRule,
    VersionSummary,
    expiry,
    rules_for,
    upload_expiry,
)
from garage_lite.core.model.notifications.rules import rules_of
from garage_lite.core.model.object_lock.configuration import may_hold_locks
from garage_lite.core.model.objects import LiveVersionFilter, ObjectVersion, live_versions
from garage_lite.core.model.rowkeys import (
    OBJECT_PREFIX,
    Table,
    VersionTimestamp,
    after_prefix,
    escape,
    in_bucket,
    object_name_of,
    object_prefix,
    object_row,
    table_of,
    timestamp_of,
    upload_id_of,
    upload_name_of,
)
from garage_lite.core.model.tags import from_attributes
from garage_lite.core.model.uploads import Upload, UploadState
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.store.listing.pages import VersionEntry, version_entry
from garage_lite.core.store.multipart.service import Uploads
from garage_lite.core.store.objects.delete import DeleteKey
from garage_lite.core.store.objects.requests import WriteCondition
from garage_lite.core.store.objects.service import Objects
from garage_lite.core.store.versions.last_content import History, read_last_contents
from garage_lite.core.table.version_history import decode_versions
from garage_lite.core.tasks import map_bounded


async def expire_current(
    objects: Objects, bucket: Bucket, expired: Sequence[tuple[bytes, ObjectVersion]]
) -> int:
    """Delete each key as a client would, if the given version is still current and has the same
    tags.

    Return the number of keys deleted.
    """
    writer = recorded_in(bucket, NODE)
    wanted = [
        DeleteKey(key, None, WriteCondition(if_version=version), writer=writer)
        for key, version in expired
    ]
    results = await objects.delete_many(bucket, wanted, expired=True)
    return sum(not isinstance(result, CallerError) for result in results)


async def remove_noncurrent(
    store: LifecycleServices,
    bucket: Bucket,
    key: bytes,
    expired: Iterable[ObjectVersion],
    noncurrent_ms: int = 0,
    may_delete: Callable[[], Awaitable[bool]] | None = None,
    newer: Set[VersionTimestamp] = frozenset(),
) -> int:
    """Permanently delete the given versions of a key, and return the number deleted.

    A version is deleted only if it still exists, is noncurrent, has the same tags and is not
    locked. With Object Lock, it must also have been noncurrent for `noncurrent_ms`. Nothing is
    deleted unless the `newer` versions still exist.
    """
    prefix = object_prefix(bucket.id, key)
    wanted = {version.timestamp: version.attributes for version in expired}

    def is_expired(alive: Sequence[ObjectVersion], version: ObjectVersion) -> bool:
        return version is not alive[0] and wanted.get(version.timestamp) == version.attributes

    named = [object_row(prefix, stamp) for stamp in (*wanted, *sorted(newer))]
    alive = live_versions(decode_versions(await store.tables.versions(prefix, named)))
    if not newer <= {version.timestamp for version in alive}:
        return 0
    gone = [version for version in reversed(alive) if is_expired(alive, version)]
    if may_delete is not None and not await may_delete():
        return 0
    return await store.objects.remove_expired(bucket, key, gone, is_expired, noncurrent_ms)


STEP_ROWS: Final = 1000
STEP_DELETIONS: Final = 100
"""Approximate limits on the rows read and the deletions made in one step."""


class LifecycleServices(NamedTuple):
    """The services that the scan uses to read and delete."""

    tables: TableCoordinator
    objects: Objects
    uploads: Uploads


class ScanResult(NamedTuple):
    """The result of one step."""

    next: bytes | None
    """Row key to resume from, also after an error or a restart. Evaluation of a key restarts at its
    newest version. None if the scan is complete."""
    expired: int = 0
    """Number of versions hidden or deleted, plus delete markers removed."""
    aborted: int = 0
    """Number of multipart uploads aborted."""


class _Key:
    """Evaluation state of the key whose versions are being scanned."""

    def __init__(self, stem: bytes, name: bytes, evaluator: KeyEvaluator, counted: int) -> None:
        self.stem = stem
        self.name = name
        self.evaluator = evaluator
        self.newer = LiveVersionFilter()
        self.newest: ObjectVersion | None = None
        self.has_content = False
        """Whether a version that is not empty has been evaluated."""
        self.previous: ObjectVersion | None = None
        self.staying: deque[VersionTimestamp] = deque(maxlen=1 + counted)
        """The last versions that are not removed: a successor, and those that a rule counts."""


_Groups = dict[tuple[bytes, int], list[ObjectVersion]]
"""Noncurrent versions by key and by the days of the rule."""


class _Expired:
    def __init__(self) -> None:
        self.current: list[tuple[bytes, ObjectVersion]] = []
        self.due_ms: list[int] = []
        """When each of `current` expired, in a bucket with Object Lock."""
        self.noncurrent: _Groups = {}
        self.newer: dict[bytes, set[VersionTimestamp]] = {}
        """By key, the versions because of which those have expired."""
        self.newest_contents: list[History] = []
        """For each key whose newest content has expired but may have to stay, its current version
        and that content."""
        self.markers: list[tuple[bytes, VersionTimestamp]] = []
        self.count = 0


def _without(expired: _Groups, kept: Iterable[VersionEntry]) -> _Groups:
    """Return the expired versions except those that are kept."""
    spared = {(entry.key, entry.timestamp) for entry in kept}
    return {
        (key, days): [each for each in versions if (key, each.timestamp) not in spared]
        for (key, days), versions in expired.items()
    }


def _common_prefix(first: bytes, last: bytes) -> bytes:
    """Return the common prefix of two strings, which all strings between them also share."""
    at = 0
    while at < len(first) and first[at : at + 1] == last[at : at + 1]:
        at += 1
    return first[:at]


class LifecycleScan:
    """The lifecycle scan of one bucket. It deletes nothing once the bucket's settings change."""

    def __init__(
        self,
        store: LifecycleServices,
        catalog: CatalogCache,
        bucket: Bucket,
        calendar: Calendar,
        future: Sequence[int] = (),
    ) -> None:
        """`future` has the newest timestamp at each daily run since the clock was ahead."""
        self._store, self._catalog = store, catalog
        self._is_outdated = False
        # Only a single node's timestamps are in the order of its writes. Locks keep their dates.
        self._future = future if store.tables.single_node and not may_hold_locks(bucket) else ()
        self._bucket = bucket
        self._calendar = calendar
        document: LifecycleDocument = bucket.lifecycle.value
        self._document = document
        enabled = [rule for rule in document["rules"] if rule["enabled"]]
        self._counted = max((rule.get("newer_noncurrent", 0) for rule in enabled), default=0)
        self._starts = {
            Table.OBJECT: self._start(Table.OBJECT, enabled),
            Table.UPLOAD: self._start(
                Table.UPLOAD, [rule for rule in enabled if "abort_days" in rule]
            ),
        }
        self._key: _Key | None = None
        self._at = b""
        """The row of `_key` from which to continue."""
        self._passed_ms = 0
        """A time that `AgreedTime` has confirmed."""

    def _start(self, table: Table, rules: Sequence[LifecycleRule]) -> bytes:
        """Return the row key prefix shared by all rows that a rule may match, or empty bytes if
        there are no rules."""
        if not rules:
            return b""
        prefixes = [rule.get("prefix", "").encode() for rule in rules]
        return in_bucket(table, self._bucket.id) + escape(
            _common_prefix(min(prefixes), max(prefixes))
        )

    async def step(self, at: bytes | None, now_ms: int) -> ScanResult:
        """Run one step from the position that the previous step returned, or from the start if `at`
        is None.

        After an error or a change of the settings, the rows of that step are evaluated again.
        """
        table = Table.UPLOAD if at is not None and table_of(at) == Table.UPLOAD else Table.OBJECT
        start = self._starts[table]
        if start:
            step = self._uploads if table is Table.UPLOAD else self._objects
            try:
                done = await step(max(at or start, start), after_prefix(start), now_ms)
            except BaseException:
                self._key = None
                raise
            if self._is_outdated:
                return done._replace(next=at or in_bucket(table, self._bucket.id))
            if done.next is not None:
                return done
        else:
            done = ScanResult(None)
        if table is Table.OBJECT:
            return done._replace(next=in_bucket(Table.UPLOAD, self._bucket.id))
        return done

    async def _may_delete(self) -> bool:
        """Return whether the scan's settings are still in force. Raises QuorumNotReached."""
        try:
            bucket = await self._catalog.confirmed_bucket(self._bucket.id, for_rules=True)
        except NoSuchBucket:
            bucket = None
        self._is_outdated |= bucket != self._bucket
        return not self._is_outdated

    # --- objects

    async def _objects(self, at: bytes, end: bytes, now_ms: int) -> ScanResult:
        found = _Expired()
        rows, more = 0, False
        if self._key is None or self._key.stem != at:
            self._key, self._at = None, at
        async for keys, values in RowScan(self._store.tables.durable().scan, self._at, end):
            for key, value in zip(keys, values, strict=True):
                self._evaluate_row(key, value, now_ms, found)
                self._at = key + b"\x00"
            rows += len(keys)
            more = rows >= STEP_ROWS or found.count >= STEP_DELETIONS
            if more:
                break
        here = self._key.stem if more and self._key is not None else None
        if here is None:
            self._end_key(found)
        return ScanResult(here, await self._delete(found))

    def _evaluate_row(self, key: bytes, value: bytes, now_ms: int, found: _Expired) -> None:
        stem = key[OBJECT_PREFIX]
        if self._key is None or self._key.stem != stem:
            self._end_key(found)
            name = object_name_of(key)
            rules = rules_for(self._document, name)
            self._key = _Key(stem, name, KeyEvaluator(rules, now_ms, self._calendar), self._counted)
        one = self._key
        version = ObjectVersion.decode(timestamp_of(key), value)
        if not one.newer.admit(version) or version.is_tombstone:
            return
        one.newest = one.newest or version
        tags = from_attributes(version.attributes)
        newer, one.previous = one.previous, version
        since_ms = self._noncurrent_ms(version, newer, now_ms) if newer else 0
        mtime_ms = version.mtime_ms
        if self._future and mtime_ms > now_ms:
            stamp = max(version.timestamp.clock, 1000 * mtime_ms - MAX_LEAD_US)
            mtime_ms = self._latest_ms(stamp, now_ms)
        seen = VersionSummary(version.size, mtime_ms, not version.has_data, tags, since_ms)
        verdict = one.evaluator.evaluate(seen)
        if verdict is LifecycleAction.EXPIRE:
            found.current.append((one.name, version))
            if may_hold_locks(self._bucket):
                due = expiry(rules_for(self._document, one.name), seen, self._calendar)
                found.due_ms.append(now_ms if due is None else due.at_ms)
        elif verdict is LifecycleAction.REMOVE:
            group = one.name, one.evaluator.noncurrent_days
            found.noncurrent.setdefault(group, []).append(version)
            found.newer.setdefault(one.name, set()).update(one.staying)
            if version.size > 0 and not one.has_content and one.evaluator.spares_last_content:
                current = version_entry(one.name, one.newest, is_latest=True)
                content = version_entry(one.name, version, is_latest=False)
                found.newest_contents.append([current, content])
        one.has_content |= version.size > 0
        if verdict is not LifecycleAction.REMOVE:
            one.staying.append(version.timestamp)
        found.count += verdict is not LifecycleAction.KEEP

    def _latest_ms(self, stamp: int, now_ms: int) -> int:
        """Return the latest time at which a timestamp that is in the future was issued."""
        runs = len(self._future) - bisect_left(self._future, stamp)
        return now_ms - max(runs - 1, 0) * self._calendar.day_ms

    def _noncurrent_ms(self, version: ObjectVersion, newer: ObjectVersion, now_ms: int) -> int:
        """Return when a version was replaced, or 0 if the date of its successor tells that.

        A clock that was behind may have given that date. Timestamps never go back, but they stay
        in the future after a clock was ahead, and then count only if the date can't be right.
        """
        stamp, since_ms = newer.timestamp.clock if newer.mtime_ms < version.mtime_ms else 0, 0
        if renamed := version.attributes.entries.get(NONCURRENT_SINCE):
            stamp, since_ms = max(stamp, renamed.timestamp_us), renamed.value or 0
        if stamp <= 1000 * now_ms:
            return max(since_ms, stamp // 1000)
        is_early = too_far_ahead(1000 * version.mtime_ms, 1000 * max(since_ms, newer.mtime_ms))
        is_wrong = since_ms > now_ms or (is_early and version.mtime_ms <= now_ms)
        return self._latest_ms(stamp, now_ms) if is_wrong else since_ms

    def _end_key(self, found: _Expired) -> None:
        one, self._key = self._key, None
        if one is not None and one.newest is not None and one.evaluator.has_expired_marker:
            found.markers.append((one.name, one.newest.timestamp))
            found.count += 1

    async def _delete(self, found: _Expired) -> int:
        bucket, count = self._bucket, 0
        if found.due_ms:
            await self._confirm(found.due_ms)
            pairs = zip(found.current, found.due_ms, strict=True)
            found.current = [one for one, due_ms in pairs if due_ms <= self._passed_ms]
        if found.current and await self._may_delete():
            count += await expire_current(self._store.objects, bucket, found.current)
        kept = await read_last_contents(self._store.objects, bucket.id, found.newest_contents)
        removable = _without(found.noncurrent, kept)
        noncurrent = [(by, some, found.newer[by[0]]) for by, some in removable.items() if some]
        count += sum([gone async for gone in map_bounded(self._remove_noncurrent, noncurrent)])
        count += sum([gone async for gone in map_bounded(self._remove_marker, found.markers)])
        return count

    async def _confirm(self, moments_ms: Iterable[int]) -> None:
        """Raise `_passed_ms` to the latest of the moments that has certainly passed."""
        time = self._store.tables.agreed_time
        for moment_ms in sorted(set(moments_ms), reverse=True):
            with suppress(QuorumNotReached):  # unconfirmed, so it waits for the next run
                if moment_ms > self._passed_ms and await time.has_passed(moment_ms):
                    self._passed_ms = moment_ms

    async def _remove_noncurrent(
        self,
        group: tuple[bytes, int],
        expired: Sequence[ObjectVersion],
        newer: Set[VersionTimestamp],
    ) -> int:
        key, days = group
        period_ms = days * self._calendar.day_ms
        count = await remove_noncurrent(
            self._store, self._bucket, key, expired, period_ms, self._may_delete, newer
        )
        if count and rules_of(self._bucket):
            if count < len(expired):
                prefix = object_prefix(self._bucket.id, key)
                named = [object_row(prefix, version.timestamp) for version in expired]
                rows = await self._store.tables.versions(prefix, named)
                kept = {version.timestamp for version in live_versions(decode_versions(rows))}
                expired = [version for version in expired if version.timestamp not in kept]
            ids = [version.version_id for version in expired]
            await self._store.objects.report_expired(self._bucket, key, ids)
        return count

    async def _remove_marker(self, key: bytes, stamp: VersionTimestamp) -> int:
        """Remove a delete marker if it is the key's only live version. Return 1 if it is gone."""
        objects, bucket = self._store.objects, self._bucket
        rows = await self._store.tables.with_prefix(object_prefix(bucket.id, key))
        alive = live_versions(decode_versions(rows))
        is_alone = len(alive) == 1 and alive[0].timestamp == stamp and not alive[0].has_data
        if not (is_alone and await self._may_delete()):
            return 0
        gone = await objects.remove_expired(bucket, key, alive, lambda now, _: len(now) == 1)
        if gone and rules_of(bucket):
            await objects.report_expired(bucket, key, [alive[0].version_id])
        return gone

    # --- uploads

    async def _uploads(self, at: bytes, end: bytes, now_ms: int) -> ScanResult:
        due: list[bytes] = []
        rows, next_row = 0, None
        async for keys, values in RowScan(self._store.tables.durable().scan, at, end):
            due += [
                key
                for key, value in zip(keys, values, strict=True)
                if value and self._is_due(key, Upload.decode(value), now_ms)
            ]
            rows += len(keys)
            if keys and (rows >= STEP_ROWS or len(due) >= STEP_DELETIONS):
                next_row = keys[-1] + b"\x00"
                break
        aborted = 0
        for key in due:
            if not await self._may_delete():
                break
            try:
                await self._store.uploads.abort(
                    self._bucket.id, upload_name_of(key), upload_id_of(key)
                )
                aborted += 1
            except NoSuchUpload:
                continue  # completed or aborted concurrently
        return ScanResult(next_row, aborted=aborted)

    def _is_due(self, key: bytes, upload: Upload, now_ms: int) -> bool:
        if upload.state > UploadState.FENCED:
            return False
        rules = rules_for(self._document, upload_name_of(key))
        due = upload_expiry(rules, upload.started_ms, self._calendar)
        return due is not None and due.at_ms <= now_ms
