"""Deletes a bucket safely by fencing writes before the emptiness check.

Deletion first marks the bucket row, which every node stores, as closing. The mark is sent with the
emptiness scan, and a replica that has it rejects new writes. Read and write quorums intersect, so a
concurrent write is either seen by the scan or fails to reach its quorum.

If the bucket is empty, the deletion is committed. Once a quorum has the commit, the bucket cannot
be reopened. If it is not empty, it is reopened.

The coordinator may crash between these steps. A writer that is still rejected much later therefore
aborts the deletion: it first fences the attempt on a quorum, which prevents the commit, and then
ends it (see `DeletionPhase`).
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from dataclasses import replace
from typing import Final

from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.cluster.table.scan import ReadFolded
from garage_lite.core.errors import (
    CallerError,
    GarageLiteError,
    NoSuchBucket,
    OperationAborted,
    Unavailable,
)
from garage_lite.core.hlc import too_far_ahead
from garage_lite.core.ids import BucketId
from garage_lite.core.model.buckets import DELETION_ID_BYTES, Bucket, DeletionPhase
from garage_lite.core.ports import Clock, Entropy
from garage_lite.core.store.catalog.bucket_rows import bucket_update, stored_bucket
from garage_lite.core.table.preconditions import not_in_deletion_phase
from garage_lite.core.table.schema import Update

ABANDONED_AFTER_US: Final = 60_000_000
"""Age after which a deletion counts as abandoned. An emptiness check takes a fraction of this."""
_CLOCK_BYTES: Final = 8

CheckEmpty = Callable[[BucketId, Sequence[Update]], Awaitable[None]]
"""Callback that raises BucketNotEmpty unless the bucket is empty. The given rows are pushed to each
replica before it responds."""


class FencedScan:
    """Row source for a listing whose scans push the given rows to each replica before it
    responds."""

    def __init__(self, tables: TableCoordinator, rows: Sequence[Update]) -> None:
        self._tables = tables
        self._rows = rows

    def scan(self, start: bytes, end: bytes) -> AsyncIterator[tuple[list[bytes], list[bytes]]]:
        return self._tables.scan(start, end, pushed_rows=self._rows)

    @property
    def single_node(self) -> bool:
        return self._tables.single_node

    def listing_reader(self, wanted: int) -> ReadFolded:
        return self._tables.listing_reader(wanted, self._rows)

    async def versions(
        self, prefix: bytes, named: Iterable[bytes] | None = None
    ) -> list[tuple[bytes, bytes]]:
        return await self._tables.versions(prefix, named)


async def close_for_deletion(
    tables: TableCoordinator, entropy: Entropy, bucket_id: BucketId, check_empty: CheckEmpty
) -> None:
    """Fence the bucket, check that it is empty, and commit to deleting it.

    On return the bucket is empty and stays empty. If `check_empty` raises, the bucket is reopened
    and the error propagates. Also raises NoSuchBucket, OperationAborted or QuorumNotReached.
    """
    await tables.settings.fresh()
    bucket = stored_bucket(tables.latest(), bucket_id)
    began = tables.next_timestamp().to_bytes(_CLOCK_BYTES, "big")
    attempt = began + entropy.token(DELETION_ID_BYTES - _CLOCK_BYTES)
    begun = bucket.with_deletion_phase(attempt, DeletionPhase.STARTED)
    try:
        await _write(tables, begun, attempt)
        await check_empty(bucket_id, [bucket_update(begun)])
    except GarageLiteError:
        with contextlib.suppress(CallerError, Unavailable):
            await _reopen(tables, begun, attempt)
        raise
    committed = bucket.with_deletion_phase(attempt, DeletionPhase.COMMITTED)
    await _write(tables, committed, attempt, DeletionPhase.ABORTING, DeletionPhase.ABORTED)


async def resolve_abandoned_deletion(
    tables: TableCoordinator, clock: Clock, bucket_id: BucketId
) -> None:
    """Finish or roll back deletions of the bucket that their coordinator abandoned long ago.

    A writer calls this after it was rejected with BucketClosing. Raises NoSuchBucket if the
    deletion had already been committed, or QuorumNotReached.
    """
    await tables.settings.refresh()
    bucket = stored_bucket(tables.latest(), bucket_id)
    now_us = clock.now_us()
    for attempt, state in bucket.active_deletions:
        began_us = int.from_bytes(attempt[:_CLOCK_BYTES], "big")
        if began_us > now_us - ABANDONED_AFTER_US and not too_far_ahead(began_us, now_us):
            continue
        if state is not DeletionPhase.COMMITTED:
            try:
                held = bucket.with_deletion_phase(attempt, DeletionPhase.ABORTING)
                await _write(tables, held, attempt, DeletionPhase.COMMITTED)
            except OperationAborted:
                pass
            else:
                await _reopen(tables, bucket, attempt)
                continue
        committed = bucket.with_deletion_phase(attempt, DeletionPhase.COMMITTED)
        await _write(tables, committed, attempt, DeletionPhase.ABORTING, DeletionPhase.ABORTED)
        await _write(tables, replace(committed, deleted=True), attempt, DeletionPhase.ABORTED)
        raise NoSuchBucket


async def _reopen(tables: TableCoordinator, bucket: Bucket, attempt: bytes) -> None:
    """End a deletion attempt that cannot proceed, and propagate that to all reachable nodes."""
    over = bucket_update(bucket.with_deletion_phase(attempt, DeletionPhase.ABORTED))
    await tables.write(
        [over], checks=[not_in_deletion_phase(bucket.id, attempt, DeletionPhase.COMMITTED)]
    )
    await tables.settings.settle([over])


async def _write(
    tables: TableCoordinator, bucket: Bucket, attempt: bytes, *rejected_in: DeletionPhase
) -> None:
    check = not_in_deletion_phase(bucket.id, attempt, *rejected_in)
    await tables.write([bucket_update(bucket)], checks=[check])
