"""Garbage-collects the data of deleted versions, parts and uploads, in bounded batches.

A row of the CASCADE table is written in the same WAL record as the deletion that causes it, so a
crash loses no work. Every batch is idempotent, and may serve many cascades.

In a cluster, each replica of the deleted row has the cascade. The first replica runs it for all of
them, and the others check later that it was done.

A cascade runs only once its cause is on a quorum and nothing else needs the data. A replica that is
the only one to know of a deletion may be wrong, because the deletion may have failed to reach a
quorum. A quorum read spreads the replica's rows to the others by read repair, and the worker acts
only on what still holds after that.

Outside the consistent mode, any single replica may hold a completion that the others do not know.
The data of a replaced or unlisted part is then kept until every replica has responded.
"""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import replace
from enum import Enum
from functools import partial
from typing import Final

from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.disk.block.locks import BlockLeases
from garage_lite.core.errors import CallerError, DamagedRow, NoSuchUpload, Unavailable
from garage_lite.core.ids import BucketId, DataId, VersionId
from garage_lite.core.model import rowkeys
from garage_lite.core.model.block_lists import (
    BlockRef,
    Pending,
    PendingState,
    decode_page,
    decode_part_list,
)
from garage_lite.core.model.objects import ObjectVersion, live_versions
from garage_lite.core.model.rowkeys import CascadeKind, Table
from garage_lite.core.model.uploads import Upload, UploadPart, UploadState
from garage_lite.core.ports import Clock
from garage_lite.core.table.preconditions import Precondition, PreconditionKind
from garage_lite.core.table.schema import Change, Update, bounded_parts, row_bytes
from garage_lite.core.tasks import TimeSlice, gather_or_cancel, wait_for_event
from garage_lite.core.text.message import said
from garage_lite.core.workers.runtime.runner import BUSY, IDLE, StepResult, WorkerProgress

log = logging.getLogger(__name__)

CONFIRMED: Final = b"\x01"
"""Value of a cascade row that was created by a cascade whose cause was already on a quorum. Any
other value is the row key of the cause."""


class CascadeAction(Enum):
    DELETE = "eat"
    DROP = "drop"
    """Discard the cascade, because the data must not be deleted after all."""
    WAIT = "wait"
    """The cascade cannot be decided yet."""


async def check_cause(tables: TableCoordinator, key: bytes) -> CascadeAction:
    """Check the cause of a local cascade row and return what to do. Raises Unavailable or
    StorageFailed."""
    cause = tables.durable().get(key)
    if cause is None:
        return CascadeAction.DROP
    if tables.single_node or cause == CONFIRMED:
        return CascadeAction.DELETE
    bucket, removed, kind = rowkeys.cascade_of(key)
    if rowkeys.table_of(cause) == Table.OBJECT:
        return await _check_version(tables, cause, removed)
    if rowkeys.table_of(cause) == Table.PENDING:
        row = await tables.get(cause)
        gone = row is None or Pending.decode(row).state is PendingState.REMOVED
        return CascadeAction.DELETE if gone else CascadeAction.DROP
    if rowkeys.table_of(cause) == Table.PART:
        return await _check_part(tables, bucket, cause, DataId(removed))
    return await _check_upload(tables, bucket, cause, kind)


async def decide_fence(tables: TableCoordinator, key: bytes) -> CascadeAction:
    """Resolve pending data or an upload that is fenced on this node.

    If a quorum accepts the fence, the data or upload is removed. If so many replicas reject it that
    no quorum is possible, the commit has won and this node drops its fence. Raises StorageFailed.
    """
    cause = tables.durable().get(key)
    row = tables.durable().get(cause) if cause is not None else None
    if cause is None or row is None:
        return CascadeAction.DROP
    if rowkeys.table_of(cause) == Table.PENDING:
        pending = Pending.decode(row)
        fenced, rule = pending.state is PendingState.FENCED, PreconditionKind.NOT_DONE
        removed = replace(pending, state=PendingState.REMOVED).encode()
    else:
        upload = Upload.decode(row)
        fenced, rule = upload.state is UploadState.FENCED, PreconditionKind.NOT_COMPLETED
        removed = replace(upload, state=UploadState.REMOVED).encode()
    if not fenced:
        return CascadeAction.DROP
    checks, guard = [Precondition(rule, cause)], partial(tables.require_own, cause)
    try:
        await tables.write([Update(cause, row)], guard, checks=checks, deletes_only=True)
        await tables.write([Update(cause, removed)], checks=checks, deletes_only=True)
    except CallerError:
        await tables.rows.drop(cause)
    except Unavailable:
        return CascadeAction.WAIT
    return CascadeAction.DROP


async def settle(tables: TableCoordinator, key: bytes) -> None:
    """Mark the versions that supersede the cascade's version as confirmed by a quorum.

    Reading them has brought them to a quorum, so they can no longer be aborted. The mark lets each
    replica drop the versions that they supersede. Raises Unavailable or StorageFailed.
    """
    cause = tables.durable().get(key)
    if cause is None or tables.durable().get(cause) is None:
        return  # another replica has already done this
    rows = await tables.versions(rowkeys.object_prefix_of(cause), [cause])
    confirmations: list[Update] = []
    for row, value in rows:
        version = ObjectVersion.decode(rowkeys.timestamp_of(row), value)
        if row < cause and version.may_be_aborted:
            confirmations.append(Update(row, version._replace(quorum_confirmed=True).encode()))

    def check_still_replica() -> None:
        # With a read quorum of one, a removed node may have read a write that only it has.
        if not tables.active.stores(rowkeys.partition_of_row(cause)):
            raise Unavailable("this node no longer stores the version")

    for part in bounded_parts(confirmations, row_bytes):
        await tables.write(part, check_still_replica, deletes_only=True, new=False)


async def _check_version(tables: TableCoordinator, cause: bytes, removed: bytes) -> CascadeAction:
    """Allow the deletion if neither the version nor another version with the same data is live."""
    rows = await tables.versions(rowkeys.object_prefix_of(cause), [cause])
    versions = [ObjectVersion.decode(rowkeys.timestamp_of(key), value) for key, value in rows]
    alive = any(removed in version.owned_ids for version in live_versions(versions))
    return CascadeAction.DROP if alive else CascadeAction.DELETE


async def _check_upload(
    tables: TableCoordinator, bucket: BucketId, cause: bytes, kind: bytes
) -> CascadeAction:
    row = await tables.get(cause)
    upload = None if row is None else Upload.decode(row)
    if kind == CascadeKind.UPLOAD:
        gone = upload is None or upload.state is UploadState.REMOVED
        return CascadeAction.DELETE if gone else CascadeAction.DROP
    if upload is None or upload.completed is None:
        return CascadeAction.DELETE
    # Parts that the version refers to are kept, so its complete part list must be known first.
    named = await _listed_data_ids(tables, bucket, rowkeys.upload_id_of(cause))
    if len(named) >= upload.completed.parts:
        return CascadeAction.DELETE
    prefix = rowkeys.object_prefix(bucket, rowkeys.upload_name_of(cause))
    stamp = upload.completed.timestamp
    rows = await tables.versions(prefix, [rowkeys.object_row(prefix, stamp)])
    versions = [ObjectVersion.decode(rowkeys.timestamp_of(key), value) for key, value in rows]
    met = any(version.timestamp >= stamp for version in versions)
    alive = any(version.id == stamp.id for version in live_versions(versions))
    return CascadeAction.DELETE if met and not alive else CascadeAction.WAIT


async def _check_part(
    tables: TableCoordinator, bucket: BucketId, cause: bytes, data: DataId
) -> CascadeAction:
    """Decide whether to delete the data of a part that was replaced by a newer part, `cause`.

    Once the newer part is on a quorum, it and a completion that names the replaced part are
    mutually exclusive. A part that turned out to be aborted replaced nothing. As in an abort, a
    second write then marks the part as removed, so that its data is never deleted unnoticed by a
    replica that may still vote for that completion.
    """
    upload = rowkeys.version_id_of(cause)
    lists = rowkeys.part_lists_prefix(bucket, upload)
    newer = tables.durable().get(cause)
    if any(value for _, value in rows_of_data(tables, cause, data)):
        cause, newer = next(row for row in rows_of_number(tables, cause) if row[1])
        if UploadPart.decode(newer).data == data:
            return CascadeAction.DROP

    async def listed() -> set[DataId]:
        if tables.linearizable:
            return await _listed_data_ids(tables, bucket, upload)
        closing = [Update(cause, newer)] if newer else []
        return await listed_on_any_replica(tables, bucket, upload, closing)

    if not newer:
        return CascadeAction.DROP if data in await listed() else CascadeAction.DELETE
    checks = [Precondition(PreconditionKind.NO_PART_LISTS, lists)]
    try:
        await tables.write([Update(cause, newer)], checks=checks, deletes_only=True)
        if data in await listed():
            return CascadeAction.DROP
        if tombstones := [Update(row, b"") for row, _ in rows_of_data(tables, cause, data)]:
            await tables.write(tombstones, checks=checks, deletes_only=True)
    except NoSuchUpload:
        named = await listed()
        if not named:
            return CascadeAction.WAIT
        if data in named:
            return CascadeAction.DROP
    return CascadeAction.DELETE


def rows_of_number(tables: TableCoordinator, row: bytes) -> list[tuple[bytes, bytes]]:
    """Return the local rows and tombstones with the same part number as `row`, newest first."""
    number = rowkeys.part_number_prefix_of(row)
    batches = tables.durable().scan(number, rowkeys.after_prefix(number))
    return [each for batch in batches for each in zip(*batch, strict=True)]


def rows_of_data(tables: TableCoordinator, row: bytes, data: bytes) -> list[tuple[bytes, bytes]]:
    """Return those `rows_of_number` that belong to `data`, whose id is part of their key."""
    rows = rows_of_number(tables, row)
    return [(key, value) for key, value in rows if rowkeys.timestamp_of(key).id == data]


async def _listed_data_ids(
    tables: TableCoordinator, bucket: BucketId, version: VersionId
) -> set[DataId]:
    """Return the data ids that the part lists of a version refer to."""
    prefix = rowkeys.part_lists_prefix(bucket, version)
    named: set[DataId] = set()
    async for _, values in tables.scan(prefix, rowkeys.after_prefix(prefix)):
        for value in values:
            named.update(part.data for part in decode_part_list(value))
    return named


async def listed_on_any_replica(
    tables: TableCoordinator, bucket: BucketId, upload: VersionId, closing: Sequence[Update]
) -> set[DataId]:
    """Return the data ids that any completion of the upload lists. Raises Unavailable.

    Each replica first stores `closing`, the rows that make it reject further completions.
    """
    prefix = rowkeys.part_lists_prefix(bucket, upload)
    rows = await tables.active.scan_all_replicas(prefix, rowkeys.after_prefix(prefix), closing)
    return {part.data for _, value in rows if value for part in decode_part_list(value)}


BATCH_CHANGES: Final = 256
"""Rows changed per WAL record. Their derived changes are computed without yielding, so this bounds
how long the event loop is blocked."""
STEP_CASCADES: Final = 120
"""Cascades per step. Those of one block each fit into one batch."""
CONCURRENCY_MIN: Final = 8
CONCURRENCY_MAX: Final = 32
"""Bounds on the number of concurrent cascades in a cluster, where each waits for several round
trips. Concurrency lets the worker keep up over slow links with clients that overwrite and delete
many objects at once. A batch is about 20 KB."""
ROUND_TRIP_PER_TASK_SECONDS: Final = 0.005
"""One concurrent cascade is allowed per this much round-trip time. On fast links, more would only
take CPU time from clients."""
LEASE_SECONDS: Final = 5.0
"""Delay before retrying data that a reader has leased."""
TAKEOVER_AFTER_US: Final = 30_000_000
"""Time that the first replica has to run a cascade before the other replicas do."""
RETRY_AFTER_US: Final = 10_000_000
"""Delay before retrying a cascade that cannot be decided yet."""
_START: Final = bytes((Table.CASCADE,))
_END: Final = bytes((Table.CASCADE + 1,))


class CascadeWorker:
    """Runs one batch of cascades per step."""

    name = "Cascade worker"

    def __init__(
        self,
        tables: TableCoordinator,
        leases: BlockLeases,
        clock: Clock,
        round_trip: Callable[[], float] = lambda: 0.0,
    ) -> None:
        """Data under one of the read `leases` is not deleted until the lease is released.

        `round_trip()` returns the round-trip time to the nearest peer, in seconds.
        """
        self._round_trip = round_trip
        self._tables = tables
        self._clock = clock
        self._leases = leases
        self._completed_count = 0
        self._position = _START
        """Where the next step begins, so that it does not read past the rows just deleted."""
        self._waiting = False
        """Whether some cascade is left, because its data is being read or it is not due yet."""

    async def work(self) -> StepResult:
        self._waiting = False
        start, self._position = self._position, _START
        keys = await self._due_cascades(start)
        if not keys and start != _START:
            keys = await self._due_cascades(_START)
        if not keys:
            return IDLE
        self._position = keys[-1] + b"\x00"
        concurrency = max(
            CONCURRENCY_MIN,
            int(min(self._round_trip() / ROUND_TRIP_PER_TASK_SECONDS, CONCURRENCY_MAX)),
        )
        tasks = 1 if self._tables.single_node else min(concurrency, len(keys))
        await gather_or_cancel(self._process(keys[first::tasks]) for first in range(tasks))
        return BUSY

    async def wait(self) -> None:
        queued = self._tables.replica.cascades
        if await wait_for_event(queued, LEASE_SECONDS if self._waiting else None):
            queued.clear()

    def progress(self) -> WorkerProgress:
        return WorkerProgress(freeform=(said(t"{self._completed_count} since the start"),))

    async def _due_cascades(self, start: bytes) -> list[bytes]:
        """Return the next cascades that are due on this node, earliest first."""
        now_us, due = self._clock.now_us(), list[bytes]()
        async for keys, _ in self._tables.scan(start, _END):
            due += (key for key in keys if self._is_due(key, now_us))
            self._waiting = self._waiting or bool(keys)
            if len(due) >= STEP_CASCADES or (keys and rowkeys.due_us_of(keys[-1]) > now_us):
                break
        return due[:STEP_CASCADES]

    def _is_due(self, key: bytes, now_us: int) -> bool:
        if self._leases.held(rowkeys.cascade_of(key)[1]):
            return False
        since_us = now_us - rowkeys.due_us_of(key)
        return since_us >= TAKEOVER_AFTER_US or (since_us >= 0 and self.is_first_replica(key))

    def is_first_replica(self, key: bytes) -> bool:
        """Return whether this node is the one that should run a cascade."""
        return self._tables.is_first_replica(_row_of(key))

    async def complete(self, *keys: bytes) -> None:
        """Run and remove confirmed cascades. Raises Unavailable or StorageFailed."""
        batch: list[Change] = []
        ended: list[Change] = []
        time_slice, count = TimeSlice(), 0
        for key in keys:
            await time_slice.wait()
            if self.is_first_replica(key) or self._may_have_data(key):
                count += 1
                async for changes in self._deletions(key):
                    batch += changes
                    if len(batch) >= BATCH_CHANGES:
                        await self._write(batch, ended)
                        batch, ended = [], []
            ended.append(Update(key, b""))
        await self._write(batch, ended)
        self._completed_count += count

    async def _process(self, keys: Sequence[bytes]) -> None:
        actions = {key: await self._decide(key) for key in keys}
        confirmed = [key for key in keys if actions[key] is CascadeAction.DELETE]
        changes = [Update(key, b"") for key in keys if actions[key] is CascadeAction.DROP]
        waiting = [key for key in keys if actions[key] is CascadeAction.WAIT]
        later_us = self._clock.now_us() + RETRY_AFTER_US
        for key in waiting + await self._unfinished(confirmed):
            if cause := self._tables.durable().get(key):
                later = rowkeys.cascade_row(*rowkeys.cascade_of(key), later_us)
                changes += [Update(key, b""), Update(later, cause)]
        if changes:
            await self._tables.write(changes, deletes_only=True)

    async def _decide(self, key: bytes) -> CascadeAction:
        try:
            if rowkeys.cascade_of(key)[2] == CascadeKind.SUPERSEDED:
                await settle(self._tables, key)
                return CascadeAction.DROP
            if rowkeys.cascade_of(key)[2] == CascadeKind.FENCE:
                return await decide_fence(self._tables, key)
            return await check_cause(self._tables, key)
        except (Unavailable, DamagedRow) as error:
            log.debug("a cascade waits: %s", error)
            return CascadeAction.WAIT

    async def _unfinished(self, keys: list[bytes]) -> list[bytes]:
        """Run confirmed cascades together, or else one by one. Return those that must wait."""
        try:
            await self.complete(*keys)
        except (Unavailable, DamagedRow) as error:
            log.debug("a cascade waits: %s", error)
            return keys if len(keys) == 1 else [k for k in keys if await self._unfinished([k])]
        return []

    def _may_have_data(self, key: bytes) -> bool:
        """Return whether, judging by local rows, some of the cascade's data may still exist.

        Only tombstones prove that the work is done. If there are no rows at all, this node may have
        handed the bucket over to nodes that never saw the cause and so have no cascade.
        """
        bucket, removed, kind = rowkeys.cascade_of(key)
        start, here = _OWNED[kind](bucket, removed), self._tables.durable()
        has_tombstones = False
        for _, values in here.scan(start, rowkeys.after_prefix(start)):
            if any(values):
                return True
            has_tombstones = has_tombstones or bool(values)
        cause = here.get(key) or CONFIRMED
        if rowkeys.table_of(cause) == Table.PART and not rows_of_data(self._tables, cause, removed):
            # Only a part's rows show whether it was replaced. Its data is collected anyway when the
            # upload ends.
            return False
        return not has_tombstones

    def _deletions(self, key: bytes) -> AsyncIterator[list[Change]]:
        bucket, removed, kind = rowkeys.cascade_of(key)
        by_kind: dict[bytes, Callable[[BucketId, bytes], AsyncIterator[list[Change]]]] = {
            CascadeKind.DATA: self._data,
            CascadeKind.PARTS: self._part_lists,
            CascadeKind.UPLOAD: self._upload,
            CascadeKind.COMPLETED: partial(self._completed, key),
        }
        return by_kind[kind](bucket, removed)

    async def _write(self, batch: list[Change], last: Sequence[Change]) -> None:
        """Write a batch of changes in key order, followed by `last`.

        On a single node this is one WAL record. In a cluster, whatever a row refers to is deleted
        before the row itself, and the cascade row is deleted last.
        """
        batch.sort()
        await self._tables.replica.preload_references(batch)
        if self._tables.single_node and (batch or last):
            await self._tables.write([*batch, *last], deletes_only=True)
            return
        first = (Table.BLOCK_REF, Table.CASCADE)
        named = [one for one in batch if rowkeys.table_of(one.key) in first]
        rest = [one for one in batch if rowkeys.table_of(one.key) not in first]
        for changes in (named, rest, last):
            if changes:
                await self._tables.write(changes, deletes_only=True)

    async def _data(self, bucket: BucketId, removed: bytes) -> AsyncIterator[list[Change]]:
        data = DataId(removed)
        dead = BlockRef(bucket, deleted=True).encode()
        async for key, value in self._rows(rowkeys.pages_prefix(bucket, data)):
            refs = {rowkeys.block_ref_row(block.hash, data) for block in decode_page(value)}
            yield [*(Update(ref, dead) for ref in refs), Update(key, b"")]

    async def _part_lists(self, bucket: BucketId, removed: bytes) -> AsyncIterator[list[Change]]:
        async for key, value in self._rows(rowkeys.part_lists_prefix(bucket, VersionId(removed))):
            parts = decode_part_list(value)
            yield [*(_cascade_data(bucket, part.data) for part in parts), Update(key, b"")]

    async def _upload(self, bucket: BucketId, removed: bytes) -> AsyncIterator[list[Change]]:
        async for key, value in self._rows(rowkeys.parts_prefix(bucket, VersionId(removed))):
            yield [_cascade_data(bucket, UploadPart.decode(value).data), Update(key, b"")]

    async def _completed(
        self, cascade: bytes, bucket: BucketId, removed: bytes
    ) -> AsyncIterator[list[Change]]:
        version = VersionId(removed)
        named: set[DataId] = set()
        async for _, value in self._rows(rowkeys.part_lists_prefix(bucket, version)):
            named.update(part.data for part in decode_part_list(value))
        is_final = self._tables.linearizable
        async for key, value in self._rows(rowkeys.parts_prefix(bucket, version)):
            data = UploadPart.decode(value).data
            if data not in named and not is_final:
                closing = self._cause_rows(cascade)
                named |= await listed_on_any_replica(self._tables, bucket, version, closing)
                is_final = True
            unused = [] if data in named else [_cascade_data(bucket, data)]
            yield [*unused, Update(key, b"")]

    def _cause_rows(self, cascade: bytes) -> list[Update]:
        """Return the row that caused a cascade, if this node still has it."""
        cause = self._tables.durable().get(cascade) or CONFIRMED
        value = None if cause == CONFIRMED else self._tables.durable().get(cause)
        return [Update(cause, value)] if value else []

    async def _rows(self, prefix: bytes) -> AsyncIterator[tuple[bytes, bytes]]:
        async for keys, values in self._tables.scan(prefix, rowkeys.after_prefix(prefix)):
            for key, value in zip(keys, values, strict=True):
                yield key, value


def _cascade_data(bucket: BucketId, data: DataId) -> Update:
    return Update(rowkeys.cascade_row(bucket, data, CascadeKind.DATA), CONFIRMED)


def _row_of(key: bytes) -> bytes:
    """Return an arbitrary row key in the cascade's bucket."""
    return rowkeys.in_bucket(Table.OBJECT, rowkeys.cascade_of(key)[0])


_OWNED: Final[dict[bytes, Callable[[BucketId, bytes], bytes]]] = {
    CascadeKind.DATA: lambda bucket, data: rowkeys.pages_prefix(bucket, DataId(data)),
    CascadeKind.PARTS: lambda bucket, id_: rowkeys.part_lists_prefix(bucket, VersionId(id_)),
    CascadeKind.UPLOAD: lambda bucket, id_: rowkeys.parts_prefix(bucket, VersionId(id_)),
    CascadeKind.COMPLETED: lambda bucket, id_: rowkeys.parts_prefix(bucket, VersionId(id_)),
}
