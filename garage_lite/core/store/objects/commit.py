"""Finds the current version of a key and commits new versions.

Readers see only durable rows. On a single node, conditions and quotas are evaluated in the guard of
the write, against the writers' view, so they hold at the moment the write is ordered.

In a cluster no single replica knows the current version. Quotas are checked before the write, and a
version is committed in one of three ways:

- A small write is blind. It gets a timestamp from this node's clock, is sent to all replicas, and
  succeeds once a quorum has received it on time. If it is late at too many replicas, a Paxos round
  finishes it.
- A long write reads the newest timestamp from a quorum while it runs, and uses a higher one. It is
  then ordered after every write that had ended before that read, so it succeeds on any quorum, late
  or not.
- A conditional write is a Paxos compare-and-set. So is a write that other coordinators may be
  making under the same id with different content, of which only one may succeed.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from dataclasses import replace
from typing import Final, NamedTuple, Protocol

from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.cluster.table.quorum_io import WrittenLate
from garage_lite.core.disk.replica import Guard
from garage_lite.core.errors import (
    BucketClosing,
    CallerError,
    InvariantBroken,
    KeyIsDeleted,
    NoSuchKey,
    NoSuchVersion,
    QuotaExceeded,
    VersioningChanged,
)
from garage_lite.core.ids import BucketId, VersionId
from garage_lite.core.model.buckets import Bucket, BucketState, Versioning
from garage_lite.core.model.counters import Counters
from garage_lite.core.model.objects import ObjectVersion, Supersedes, live_versions
from garage_lite.core.model.rowkeys import (
    VersionTimestamp,
    bucket_state_row,
    counter_row,
    object_prefix,
    object_row,
    timestamp_from_text,
    timestamp_of,
)
from garage_lite.core.paxos import Prepared, Rows
from garage_lite.core.store.catalog.bucket_deletion import resolve_abandoned_deletion
from garage_lite.core.store.catalog.bucket_rows import bucket_update, stored_bucket
from garage_lite.core.store.objects.requests import WriteCondition, check_write
from garage_lite.core.store.objects.writer import Storage, WriteFunction
from garage_lite.core.table.cas import CasFunction, conditional_write, resolve_late_write
from garage_lite.core.table.preconditions import Precondition, bucket_exists, versioning_known
from garage_lite.core.table.schema import Change, Update, View
from garage_lite.core.table.version_history import rows_that_decide

CompanionRows = Callable[[VersionTimestamp], Sequence[Change]]
"""Function from a version's timestamp to the rows that are written with the version."""


class CommitFunction(Protocol):
    """Commits the final write of an upload, on the precondition that the upload was not aborted.

    `by` replaces the default writer, `TableCoordinator.write`. `new` is passed to the default
    writer.
    """

    def __call__(
        self,
        changes: Sequence[Change],
        guard: Guard | None,
        /,
        *,
        checks: Sequence[Precondition],
        by: WriteFunction | None = None,
        new: bool = True,
    ) -> Awaitable[None]: ...


class Outdated(VersioningChanged):
    """The bucket's versioning was changed meanwhile. Try again."""

    def __init__(self, sent: VersionTimestamp | None = None) -> None:
        """`sent` is the timestamp under which a few replicas may have stored the write anyway."""
        super().__init__()
        self.sent = sent


async def newest_clock(tables: TableCoordinator, prefix: bytes) -> int:
    """Return the clock value of the key's newest version on a quorum, or 0 if there is none."""
    rows = await tables.versions(prefix)
    return timestamp_of(rows[0][0]).clock if rows else 0


@contextlib.asynccontextmanager
async def prefetch_newest_clock(
    tables: TableCoordinator, prefix: bytes
) -> AsyncIterator[Awaitable[int] | None]:
    """Run `newest_clock` concurrently with a long write. Yield its task, or None on a single
    node."""
    if tables.single_node:
        yield None
        return
    task = asyncio.create_task(newest_clock(tables, prefix))
    try:
        yield task
    finally:
        task.cancel()
        await asyncio.wait([task])


class ExclusiveCommit(NamedTuple):
    """Marks a commit that may race with different versions under the same id. Only one may
    succeed."""

    prepared: Prepared | None
    """Result of the Paxos prepare phase on the key's register, if it has already run."""
    conditions: Sequence[Precondition]
    """Preconditions of the proposal. They also apply when another proposer finishes it."""


class VersionCommit(NamedTuple):
    """A version that is ready to be committed, with one method for each commit protocol.

    `version` already says which versions it supersedes, but has no timestamp yet. In addition to
    the errors they list, all methods raise `Outdated` if the bucket's versioning has changed.
    """

    tables: TableCoordinator
    prefix: bytes
    version: ObjectVersion
    companions: CompanionRows
    checks: Sequence[Precondition]
    commit: CommitFunction | None = None
    """None if this write does not end an upload."""
    once: ExclusiveCommit | None = None

    @property
    def needs_paxos(self) -> bool:
        """Whether the commit needs Paxos even without a condition."""
        return self.once is not None and self.tables.registers.linearizable

    def _with_timestamp(self, stamp: VersionTimestamp) -> tuple[ObjectVersion, list[Change]]:
        placed = self.version._replace(timestamp=stamp)
        row = Update(object_row(self.prefix, stamp), placed.encode())
        return placed, [row, *self.companions(stamp)]

    async def write_blind(self) -> ObjectVersion:
        """Commit by a blind write. Raises QuorumNotReached and the errors of the preconditions."""
        placed, changes = self._with_timestamp(
            VersionTimestamp(self.tables.next_timestamp(), 0, self.version.id)
        )
        try:
            await (self.commit or self.tables.write)(changes, None, checks=self.checks)
        except WrittenLate as late:
            companions = self._rows(placed)
            return await finish_late_write(
                self.tables, self.prefix, placed, companions, late.clock, self.checks
            )
        except VersioningChanged as changed:
            raise Outdated(placed.timestamp) from changed
        return placed

    async def write_above(self, clock: int, stamp: VersionTimestamp | None = None) -> ObjectVersion:
        """Commit with a timestamp above `clock`, or with `stamp` if given.

        `clock` must come from a `newest_clock` read that started after this write began, and
        `stamp` must be above such a value. Raises the errors of `write_blind`.
        """
        stamp = stamp or VersionTimestamp(self.tables.next_timestamp(clock), 0, self.version.id)
        placed, changes = self._with_timestamp(stamp)
        try:
            await (self.commit or self.tables.write)(changes, None, checks=self.checks, new=False)
        except VersioningChanged as changed:
            raise Outdated(placed.timestamp) from changed
        return placed

    async def compare_and_set(self, check_allowed: CasFunction) -> ObjectVersion:
        """Commit by a Paxos compare-and-set, if `check_allowed` does not raise.

        Raises the errors of `check_allowed` and of the register's `decide`. Also raises
        OperationAborted if another coordinator created the version with this id, or if this version
        cannot be committed.
        """
        prepared, conditions = self.once or (None, None)
        cas_function = conditional_write(
            self.prefix, self.version, check_allowed, self._rows, conditions
        )
        result: list[ObjectVersion] = []

        async def decide(
            changes: Sequence[Change], guard: Guard | None, /, *, checks: Sequence[Precondition]
        ) -> None:
            decided = await self.tables.registers.decide(
                self.prefix, cas_function, checks, prepared
            )
            if isinstance(decided, CallerError):
                raise decided
            result.append(decided)

        try:
            if self.commit is None:
                await decide((), None, checks=self.checks)
            else:
                await self.commit((), None, checks=self.checks, by=decide)
        except VersioningChanged as changed:
            raise Outdated from changed
        return result[0]

    def _rows(self, placed: ObjectVersion) -> Rows:
        return tuple(_row(change) for change in self.companions(placed.timestamp))


def _row(change: Change) -> tuple[bytes, bytes]:
    if not isinstance(change, Update):
        raise InvariantBroken("only rows ride with a version")
    return change.key, change.value


async def finish_late_write(
    tables: TableCoordinator,
    prefix: bytes,
    late: ObjectVersion,
    companions: Rows,
    clock: int,
    checks: Sequence[Precondition] = (),
) -> ObjectVersion:
    """Finish a blind write that was late at too many replicas.

    On return, the write or a replacement with the same id is committed. `clock` is the highest
    clock value seen, and `checks` are the write's preconditions. Raises `Outdated` and the errors
    of the register's `decide`.
    """
    if tables.registers.linearizable:
        cas_function = resolve_late_write(prefix, late, late.id, companions)
        try:
            return await tables.registers.decide(prefix, cas_function, checks)
        except VersioningChanged as changed:
            raise Outdated(late.timestamp) from changed
    stamp = VersionTimestamp(tables.next_timestamp(clock), 0, late.id)
    placed = late._replace(timestamp=stamp, replaces=late.timestamp)
    row = Update(object_row(prefix, stamp), placed.encode())
    try:
        await tables.write(
            [row, *(Update(*companion) for companion in companions)], checks=checks, new=False
        )
    except VersioningChanged as changed:
        raise Outdated(stamp) from changed
    return placed


SUPERSEDES_BY_VERSIONING: Final[dict[int, Supersedes]] = {
    Versioning.OFF: Supersedes.ALL,
    Versioning.SUSPENDED: Supersedes.NULL,
    Versioning.ENABLED: Supersedes.NONE,
}
"""The older versions that a new version supersedes, by the bucket's versioning state."""


class WriteConflict(Exception):
    """Another write came between a decision and its write. The caller must decide again."""


def placeholder_timestamp(version: VersionId) -> VersionTimestamp:
    """Return the placeholder timestamp of a version that `commit_version` has not ordered yet."""
    return VersionTimestamp(0, 0, version)


def decode_versions(rows: Iterable[tuple[bytes, bytes]]) -> list[ObjectVersion]:
    """Decode the rows of one key into versions, newest first."""
    return [ObjectVersion.decode(timestamp_of(key), value) for key, value in rows]


def newest_live_version(rows: Sequence[tuple[bytes, bytes]]) -> ObjectVersion | None:
    """Return the newest live version among the rows of one key. It may be a delete marker."""
    alive = live_versions(decode_versions(rows))
    return alive[0] if alive else None


def live_version_by_id(
    rows: Sequence[tuple[bytes, bytes]], version_id: str
) -> ObjectVersion | None:
    """Return the live version with the S3 version id `version_id`, or None."""
    return version_by_id(live_versions(decode_versions(rows)), version_id)


def version_by_id(versions: Iterable[ObjectVersion], version_id: str) -> ObjectVersion | None:
    """Return the version with the S3 version id `version_id`. Tombstones are invisible to clients
    and never match."""
    for version in versions:
        if version.version_id == version_id and not version.is_tombstone:
            return version
    return None


def version_row_keys(prefix: bytes, version_id: str) -> list[bytes]:
    """Return the row key for an S3 version id, as a list of at most one element.

    The list is empty for an invalid id and for "null", which does not identify a row.
    """
    stamp = timestamp_from_text(version_id)
    return [] if stamp is None else [object_row(prefix, stamp)]


async def find(
    tables: TableCoordinator, bucket: BucketId, key: bytes, version_id: str | None = None
) -> ObjectVersion:
    """Return the current version, or the one with the given id.

    Raises NoSuchKey (KeyIsDeleted for a delete marker) or NoSuchVersion.
    """
    prefix = object_prefix(bucket, key)
    if version_id is None:
        version = tables.cached_version(prefix)
        if version is None:
            turn = tables.version_cache.generation
            version = newest_live_version(await tables.versions(prefix))
            if version is not None:
                tables.version_cache.put(prefix, version, turn)
    else:
        version = live_version_by_id(
            await tables.versions(prefix, version_row_keys(prefix, version_id)), version_id
        )
        if version is None:
            raise NoSuchVersion
    if version is None or version.is_tombstone:
        raise NoSuchKey
    if not version.has_data:
        raise KeyIsDeleted(version.version_id, version.mtime_ms)
    return version


def current(view: View, bucket: BucketId, key: bytes) -> ObjectVersion | None:
    """Return the current version in a view, or None if there is none or it is a delete marker."""
    version = newest_live_version(rows_that_decide(view, object_prefix(bucket, key)))
    return version if version is not None and version.has_data else None


def has_quotas(bucket: Bucket) -> bool:
    limits = bucket.quotas.value
    return limits is not None and (limits[0] is not None or limits[1] is not None)


async def read_counters(tables: TableCoordinator, bucket: BucketId) -> Counters:
    """Return the bucket's usage, as counted by its replicas."""
    row = await tables.get(counter_row(bucket))
    return Counters() if row is None else Counters.decode(row)


def check_quota(
    bucket: Bucket, usage: Counters, alive: Sequence[ObjectVersion], new: ObjectVersion
) -> None:
    """Raise QuotaExceeded if storing `new` would exceed the bucket's quota.

    `usage` is the bucket's current usage and `alive` the live versions of the key. Versions that
    `new` supersedes are subtracted. Only an increase is rejected, so that a bucket above a lowered
    quota can still be shrunk by overwriting.
    """
    if not has_quotas(bucket):
        return
    size_max, objects_max = bucket.quotas.value
    freed = sum(
        version.size
        for version in alive
        if new.supersedes is Supersedes.ALL or (new.supersedes is Supersedes.NULL and version.null)
    )
    more = new.size - freed
    if size_max is not None and more > 0 and usage.total_bytes + more > size_max:
        raise QuotaExceeded(f"The bucket may hold {size_max} bytes; this would exceed it.")
    is_new = not (alive and alive[0].has_data)
    if objects_max is not None and is_new and usage.objects + 1 > objects_max:
        raise QuotaExceeded(f"The bucket may hold {objects_max} objects; this would exceed it.")


async def commit_version(
    storage: Storage,
    bucket: Bucket,
    key: bytes,
    version: ObjectVersion,
    companions: CompanionRows = lambda stamp: (),
    *,
    commit: CommitFunction | None = None,
    condition: WriteCondition | None = None,
    checks: Sequence[Precondition] = (),
    guard: Guard | None = None,
    above: Awaitable[int] | None = None,
    stamp: VersionTimestamp | None = None,
    once: ExclusiveCommit | None = None,
) -> ObjectVersion:
    """Make `version`, which has a placeholder timestamp, current. It is durable on return.

    The bucket's versioning state at commit time determines which older versions are superseded. A
    blind write is ordered by its timestamp alone. A write that depends on existing versions is
    ordered after them.

    `companions` returns the rows to write with the version. `checks` are preconditions that every
    replica evaluates before it applies the write. `guard` is an additional check for a single node.
    A long write passes its own `commit` or `checks`. In a cluster it also passes either `above`, a
    `newest_clock` read that started after the write began, or a `stamp` above such a clock value.

    Raises PreconditionFailed, NoSuchKey, QuotaExceeded, and the errors of `commit`, `checks` and
    `guard`; in these cases no quorum has the version. A long write raises NoSuchBucket if the
    bucket was deleted in the meantime, or BucketClosing if it may be. Unavailable means that the
    outcome is unknown. With `once`, OperationAborted means that the write did not take effect.
    """
    tables, prefix = storage.tables, object_prefix(bucket.id, key)
    if not tables.single_node or commit is not None or checks:
        checks = [*checks, bucket_exists(bucket.id)]

    async def take(version: ObjectVersion, stamp: VersionTimestamp | None) -> ObjectVersion:
        versioned = _versioned(version, bucket)
        required = [*checks, *versioning_preconditions(bucket)]
        version_commit = VersionCommit(
            tables, prefix, versioned, companions, required, commit, once
        )
        if tables.single_node:
            return await _commit_single_node(version_commit, bucket, condition, guard, stamp)
        return await _commit_in_cluster(version_commit, bucket, condition, above, stamp)

    try:
        try:
            return await take(version, stamp)
        except Outdated as outdated:
            bucket = await reload_versioning(tables, bucket)
            if await was_stored(tables, prefix, outdated.sent):
                bucket = as_if_suspended(bucket)
            if stamp is not None:
                stamp = VersionTimestamp(tables.next_timestamp(stamp.clock), 0, version.id)
            return await take(version._replace(replaces=outdated.sent), stamp)
    except BucketClosing:
        await resolve_abandoned_deletion(tables, storage.clock, bucket.id)
        raise


def _versioned(version: ObjectVersion, bucket: Bucket) -> ObjectVersion:
    """Set the version's null flag and what it supersedes from the locally known versioning
    state."""
    versioning = bucket.versioning.value
    return version._replace(
        null=versioning != Versioning.ENABLED, supersedes=SUPERSEDES_BY_VERSIONING[versioning]
    )


def versioning_preconditions(bucket: Bucket) -> list[Precondition]:
    """Return the preconditions that a write needs if the bucket's versioning state supersedes
    versions."""
    removes = SUPERSEDES_BY_VERSIONING[bucket.versioning.value] is not Supersedes.NONE
    return [versioning_known(bucket)] if removes else []


async def reload_versioning(tables: TableCoordinator, bucket: Bucket) -> Bucket:
    """Return the bucket with its current versioning state, after replicas reported a change.

    This also works if the coordinator of that change stopped before it updated the bucket row.
    Raises NoSuchBucket or QuorumNotReached.
    """
    row = await tables.get(bucket_state_row(bucket.id))
    state = BucketState() if row is None else BucketState.decode(row)
    known = stored_bucket(tables.latest(), bucket.id)
    changed = replace(known, versioning=known.versioning.merge(state.versioning))
    if changed != known:
        await tables.write([bucket_update(changed)])
    return changed


async def was_stored(
    tables: TableCoordinator, prefix: bytes, sent: VersionTimestamp | None
) -> bool:
    """Return whether a replica stored the write `sent` before it learned of the versioning change.

    That replica may have pruned the null version already, and other replicas may have done so for
    other writes. If every such write were then discarded, the key would have no null version left.
    Raises QuorumNotReached.
    """
    return sent is not None and await tables.get(object_row(prefix, sent)) is not None


def as_if_suspended(bucket: Bucket) -> Bucket:
    """Return the bucket as seen by a write that must finish as if it preceded the versioning
    change.

    Such a write replaces the null version, but no version created since the change.
    """
    known = bucket.versioning
    return replace(bucket, versioning=replace(known, value=int(Versioning.SUSPENDED)))


async def _commit_in_cluster(
    version_commit: VersionCommit,
    bucket: Bucket,
    condition: WriteCondition | None,
    above: Awaitable[int] | None,
    stamp: VersionTimestamp | None,
) -> ObjectVersion:
    tables = version_commit.tables
    limited = version_commit.version.has_data and has_quotas(bucket)
    usage = await read_counters(tables, bucket.id) if limited else Counters()

    def check_allowed(alive: Sequence[ObjectVersion], placed: ObjectVersion) -> None:
        check_write(condition, alive[0] if alive else None)
        if limited:
            check_quota(bucket, usage, alive, placed)

    if condition is not None or version_commit.needs_paxos:
        return await version_commit.compare_and_set(check_allowed)
    if limited:
        check_allowed(
            live_versions(decode_versions(await tables.versions(version_commit.prefix, ()))),
            version_commit.version,
        )
    if stamp is not None:
        return await version_commit.write_above(0, stamp)
    return await (
        version_commit.write_blind() if above is None else version_commit.write_above(await above)
    )


async def _commit_single_node(
    version_commit: VersionCommit,
    bucket: Bucket,
    condition: WriteCondition | None,
    guard: Guard | None,
    stamp: VersionTimestamp | None,
) -> ObjectVersion:
    """Commit on a single node. If another write overtakes the decision, retry with a new
    timestamp."""
    tables, version = version_commit.tables, version_commit.version
    needs_checks = condition is not None or (version.has_data and has_quotas(bucket))
    while True:
        placed = version._replace(
            timestamp=stamp or VersionTimestamp(tables.next_timestamp(), 0, version.id)
        )
        stamp = None

        def check(placed: ObjectVersion = placed) -> None:
            if guard is not None:
                guard()
            if needs_checks:
                _check_condition_and_quota(
                    tables.latest(), version_commit.prefix, bucket, condition, placed
                )

        row = Update(object_row(version_commit.prefix, placed.timestamp), placed.encode())
        changes = [row, *version_commit.companions(placed.timestamp)]
        required = check if needs_checks or guard else None
        try:
            await (version_commit.commit or tables.write)(
                changes, required, checks=version_commit.checks
            )
        except WriteConflict:
            continue
        except VersioningChanged as changed:
            raise Outdated from changed
        return placed


def _check_condition_and_quota(
    view: View,
    prefix: bytes,
    bucket: Bucket,
    condition: WriteCondition | None,
    placed: ObjectVersion,
) -> None:
    versions = decode_versions(rows_that_decide(view, prefix, ()))
    if versions and versions[0].timestamp >= placed.timestamp:
        raise WriteConflict
    alive = live_versions(versions)
    check_write(condition, alive[0] if alive else None)
    stored = view.get(counter_row(bucket.id))
    usage = Counters() if stored is None else Counters.decode(stored)
    check_quota(bucket, usage, alive, placed)
