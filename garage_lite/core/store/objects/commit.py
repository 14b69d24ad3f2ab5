"""Commits new versions of a key.

A version is committed in one of two ways:

- A plain write reads the newest timestamp from a quorum, takes a higher one, and writes to a
  quorum. It is thus ordered after every write and read that had ended before it began, whatever
  the clocks say, and concurrent writes cannot make it fail. A long write reads while its data is
  sent. A single node issued all timestamps itself and does not read.
- A conditional write is a compare-and-set. So is a write that other requests may be making under
  the same id with different content, of which only one may succeed.

A write keeps its place in the order of its key. Readers may have seen it as soon as one replica
has it, so with a later timestamp it would take effect twice.

core/store/objects/quotas.py admits a write to a bucket that has a quota.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from functools import partial
from typing import Final, NamedTuple, Protocol

from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.cluster.table.version_changes import (
    AddVersion,
    CompanionRows,
    no_companions,
)
from garage_lite.core.disk.replica import Guard
from garage_lite.core.errors import (
    BucketClosing,
    VersioningChanged,
)
from garage_lite.core.ids import VersionId
from garage_lite.core.model.buckets import Bucket, BucketState, Versioning
from garage_lite.core.model.compatibility import check_addressable
from garage_lite.core.model.object_lock.configuration import default_retention, may_hold_locks
from garage_lite.core.model.object_lock.retention import with_default
from garage_lite.core.model.objects import ObjectVersion, Supersedes, live_versions
from garage_lite.core.model.quotas import Growth, growth_of_version
from garage_lite.core.model.rowkeys import (
    VersionTimestamp,
    bucket_state_row,
    object_prefix,
    object_row,
)
from garage_lite.core.model.vault import with_written
from garage_lite.core.paxos import Prepared
from garage_lite.core.store.catalog.bucket_deletion import resolve_abandoned_deletion
from garage_lite.core.store.catalog.bucket_rows import bucket_update, stored_bucket
from garage_lite.core.store.objects.quotas import Reservation
from garage_lite.core.store.objects.requests import WriteCondition, check_write
from garage_lite.core.store.objects.writer import Storage, WriteFunction
from garage_lite.core.table.cas import CasFunction, rewritten_timestamp
from garage_lite.core.table.preconditions import (
    Checks,
    Precondition,
    bucket_exists,
    versioning_known,
)
from garage_lite.core.table.schema import Update
from garage_lite.core.table.version_history import decode_versions


class CommitFunction(Protocol):
    """Commits the final write of an upload, on the precondition that the upload was not aborted.

    `by` replaces the default writer, `TableCoordinator.write`. On a single node, the changes that
    it receives include the rows of the upload's last blocks.
    """

    def __call__(
        self,
        changes: Sequence[Update],
        guard: Guard | None,
        /,
        *,
        checks: Sequence[Precondition],
        by: WriteFunction | None = None,
    ) -> Awaitable[None]: ...


SharedWrite = Callable[[Callable[[VersionTimestamp], Sequence[Update]], Checks], Awaitable[bool]]
"""Takes the rows of a plain write as a function of its timestamp, and its preconditions. Writes
them together with those of other requests, or else returns False."""


class Outdated(VersioningChanged):
    """The bucket's versioning was changed meanwhile. Try again."""

    def __init__(self, sent: VersionTimestamp | None = None) -> None:
        """`sent` is the timestamp under which a few replicas may have stored the write anyway."""
        super().__init__()
        self.sent = sent


class ExclusiveCommit(NamedTuple):
    """Marks a commit that may race with different versions under the same id. Only one may
    succeed."""

    prepared: Prepared | None
    """Result of `Tables.prepare` for the key, if it has already run."""
    conditions: Sequence[Precondition]
    """Preconditions of the proposal. They also apply when another proposer finishes it."""


class VersionCommit:
    """A version that is ready to be committed, with one method for each way to commit it.

    `version` already says which versions it supersedes, but has no timestamp yet. In addition to
    the errors they list, all methods raise `Outdated` if the bucket's versioning has changed.
    """

    __slots__ = ("_checks", "_commit", "_companions", "_prefix", "_tables", "_version")

    def __init__(
        self,
        tables: TableCoordinator,
        prefix: bytes,
        version: ObjectVersion,
        companions: CompanionRows,
        checks: Checks,
        commit: CommitFunction | None,
    ) -> None:
        """`commit` is None if this write does not end an upload."""
        self._tables = tables
        self._prefix = prefix
        self._version = version
        self._companions = companions
        self._checks = checks
        self._commit = commit

    def _rows_at(self, stamp: VersionTimestamp) -> list[Update]:
        """Give the version its timestamp, and return its row and its companions."""
        self._version = placed = ObjectVersion._make((stamp, *self._version[1:]))
        return [Update(object_row(self._prefix, stamp), placed.encode()), *self._companions(stamp)]

    def _outdated(self) -> Outdated:
        sent = self._version.timestamp
        is_absent = self._tables.active.known_absent(object_row(self._prefix, sent))
        return Outdated(None if is_absent else sent)

    async def write(self, above: asyncio.Task[int] | None) -> ObjectVersion:
        """Commit by a plain write. Raises QuorumNotReached and the errors of the preconditions.

        `above` is a `clock_to_exceed` that started after this write began, if there is one.
        """
        tables = self._tables
        if above is None and self._commit is None:
            id_ = self._version.timestamp.id
            try:
                await tables.active.write_small(self._prefix, id_, self._rows_at, self._checks)
            except VersioningChanged as changed:
                raise self._outdated() from changed
            return self._version
        newest = await (above or tables.clock_to_exceed(self._prefix))
        return await self.write_at(tables.active.version_timestamp(newest, self._version.id))

    async def write_shared(self, shared: SharedWrite) -> ObjectVersion | None:
        """Commit like `write`, or return None if nothing was written."""
        return self._version if await shared(self._rows_at, self._checks) else None

    async def write_at(self, stamp: VersionTimestamp) -> ObjectVersion:
        """Commit like `write`, with a timestamp that the write has already been given."""
        write = self._commit or self._tables.write
        try:
            await write(self._rows_at(stamp), None, checks=self._checks)
        except VersioningChanged as changed:
            raise self._outdated() from changed
        return self._version

    async def compare_and_set(
        self, check: CasFunction, once: ExclusiveCommit | None
    ) -> ObjectVersion:
        """Commit by a compare-and-set, if `check` does not raise.

        Raises the errors of `Tables.compare_and_set`. Also raises OperationAborted if
        another coordinator created the version with this id, or if it cannot be committed.
        """
        prepared, conditions = once or (None, None)

        async def decide(
            changes: Sequence[Update], guard: Guard | None, /, *, checks: Sequence[Precondition]
        ) -> None:
            def companions(stamp: VersionTimestamp) -> list[Update]:
                return [*self._companions(stamp), *changes]

            function = AddVersion(self._version, check, companions, conditions)
            self._version = await self._tables.active.compare_and_set(
                self._prefix, function, checks, prepared
            )

        try:
            if self._commit is None:
                await decide((), None, checks=self._checks)
            else:
                await self._commit((), None, checks=self._checks, by=decide)
        except VersioningChanged as changed:
            raise Outdated from changed
        return self._version


SUPERSEDES_BY_VERSIONING: Final[dict[int, Supersedes]] = {
    Versioning.OFF: Supersedes.ALL,
    Versioning.SUSPENDED: Supersedes.NULL,
    Versioning.ENABLED: Supersedes.NONE,
}
"""The older versions that a new version supersedes, by the bucket's versioning state."""


def placeholder_timestamp(version: VersionId) -> VersionTimestamp:
    """Return the placeholder timestamp of a version that `commit_version` has not ordered yet."""
    return VersionTimestamp(0, 0, version)


async def growth_by(tables: TableCoordinator, prefix: bytes, version: ObjectVersion) -> Growth:
    """Return what a new version of a key adds to its bucket's usage."""
    alive = live_versions(decode_versions(await tables.versions(prefix, ())))
    return growth_of_version(prefix, version, alive)


async def commit_version(
    storage: Storage,
    bucket: Bucket,
    key: bytes,
    version: ObjectVersion,
    companions: CompanionRows = no_companions,
    *,
    commit: CommitFunction | None = None,
    condition: WriteCondition | None = None,
    checks: Sequence[Precondition] = (),
    above: asyncio.Task[int] | None = None,
    stamp: VersionTimestamp | None = None,
    once: ExclusiveCommit | None = None,
    reservation: Reservation | None = None,
    shared: SharedWrite | None = None,
) -> ObjectVersion:
    """Make `version`, which has a placeholder timestamp, current. It is durable on return.

    The bucket's versioning state at commit time determines which older versions are superseded. A
    version without a retention gets the bucket's default.

    `companions` returns the rows to write with the version. `checks` are preconditions that every
    replica evaluates before it applies the write. A long write passes its own `commit` or `checks`.
    To save a round trip, it also passes either `above`, from a `prefetch_clock` that started after
    the write began, or a `stamp` above such a result. The `reservation` of a write
    to a bucket with a quota is set to what the version adds. A plain write tries `shared` first.

    Raises PreconditionFailed, NoSuchKey, QuotaExceeded, and the errors of `commit` and `checks`; in
    these cases no quorum has the version. Raises NoSuchBucket if the bucket was deleted in the
    meantime, or BucketClosing if it may be. Unavailable means that the outcome is unknown. With
    `once`, OperationAborted means that the write did not take effect.
    """
    check_addressable(bucket, key)
    tables, prefix = storage.tables, object_prefix(bucket.id, key)
    is_retry = False
    while True:
        supersedes = SUPERSEDES_BY_VERSIONING[bucket.versioning.value]
        if version.supersedes is not supersedes or version.null is not bool(supersedes):
            version = version._replace(null=bool(supersedes), supersedes=supersedes)
        if not supersedes and may_hold_locks(bucket):
            version = _with_locks(bucket, version, await tables.agreed_time.start_period())
        required = (*checks, bucket_exists(bucket.id))
        if supersedes:
            required += (versioning_known(bucket),)
        attempt = VersionCommit(tables, prefix, version, companions, required, commit)
        try:
            if reservation is not None and not is_retry:
                above = await _reserve(tables, reservation, prefix, version, above)
            if condition is not None or once is not None:
                return await attempt.compare_and_set(_rule(condition), once)
            if shared is not None and (stored := await attempt.write_shared(shared)) is not None:
                return stored
            return await (attempt.write(above) if stamp is None else attempt.write_at(stamp))
        except Outdated as outdated:
            if is_retry:
                raise
            sent = outdated.sent
        except BucketClosing:
            await resolve_abandoned_deletion(tables, storage.clock, bucket.id)
            raise
        bucket = await reload_versioning(tables, bucket)
        if sent is not None:
            if await was_stored(tables, bucket, prefix, sent):
                # The write preceded the change. Repeating it ends the upload that it belongs to.
                again = VersionCommit(tables, prefix, version, companions, (*checks,), commit)
                return await again.write_at(sent)
            stamp = rewritten_timestamp(sent)
        version, is_retry = version._replace(replaces=sent), True


def _with_locks(bucket: Bucket, version: ObjectVersion, now_ms: int) -> ObjectVersion:
    """Return a new version of a locked bucket with its time and the default retention."""
    if version.has_data and (default := default_retention(bucket)) is not None:
        version = version._replace(attributes=with_default(version.attributes, default, now_ms))
    return with_written(version, now_ms)


async def _reserve(
    tables: TableCoordinator,
    reservation: Reservation,
    prefix: bytes,
    version: ObjectVersion,
    above: asyncio.Task[int] | None,
) -> asyncio.Task[int] | None:
    """Reserve the version's part of the quota.

    Return `above`, or in a cluster a finished `clock_to_exceed` that shared the round trip.
    """
    reserving = reservation.set(partial(growth_by, tables, prefix, version))
    newest = above or tables.active.read_ahead(partial(tables.clock_to_exceed, prefix))
    await (reserving if newest is None else asyncio.gather(reserving, newest))
    return newest


def _rule(condition: WriteCondition | None) -> CasFunction:
    """Return the check of a new version against the client's condition."""
    return lambda alive, new: check_write(condition, alive[0] if alive else None)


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
    tables: TableCoordinator, bucket: Bucket, prefix: bytes, sent: VersionTimestamp
) -> bool:
    """Return whether a replica stored the write `sent` before it learned the state of `bucket`.

    If so, the write has replaced the null version, and is on all replicas on return. If not, none
    will accept it any more. Raises QuorumNotReached unless every replica responds, because clients
    may come to see a write that a single replica holds.
    """
    row = object_row(prefix, sent)
    state = Update(bucket_state_row(bucket.id), BucketState(bucket.versioning).encode())
    return bool(await tables.active.scan_all_replicas(row, row + b"\x00", [state]))
