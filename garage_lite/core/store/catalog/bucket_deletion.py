"""A bucket is closed before it is deleted: so that nothing is put into it after it was seen empty.

That it is being closed is said in its row, which every node holds. Whoever is asked whether the
bucket is empty is told so before, and takes nothing into it from then on. What is acknowledged is
at a quorum, of which one at least is among those who were asked: it had that before, and says so,
or it refuses.

Is the bucket empty, it goes: once a quorum knows that, nobody can open it again. Else it is opened.
Whoever closed it may die in between. So who is refused long after that gives the attempt up: first
a quorum must hold it, which lets it go no further; then it is over (`Closing`).
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from dataclasses import replace
from typing import Final

from garage_lite.core.cluster.table.coordinator import Tables
from garage_lite.core.errors import (
    CallerError,
    GarageLiteError,
    NoSuchBucket,
    OperationAborted,
    Unavailable,
)
from garage_lite.core.ids import BucketId
from garage_lite.core.model.buckets import CLOSING_BYTES, Bucket, Closing
from garage_lite.core.store.catalog.bucket_rows import bucket_update, stored_bucket
from garage_lite.core.table.preconditions import closing_not
from garage_lite.core.table.prefix_skip import Fold, Run
from garage_lite.core.table.schema import Update

GIVEN_UP_US: Final = 60_000_000
"""Several times what it takes to see whether a bucket is empty."""
_CLOCK_BYTES: Final = 8

CheckEmpty = Callable[[BucketId, Sequence[Update]], Awaitable[None]]
"""Raises BucketNotEmpty. Who answers is told these rows before."""


class Told:
    """Tables as a listing reads them, of replicas that are told some rows before they answer."""

    def __init__(self, tables: Tables, rows: Sequence[Update]) -> None:
        self._tables = tables
        self._rows = rows

    @property
    def alone(self) -> bool:
        return self._tables.alone

    def scan(self, start: bytes, end: bytes) -> AsyncIterator[tuple[list[bytes], list[bytes]]]:
        return self._tables.scan(start, end, told=self._rows)

    async def folded(self, start: bytes, end: bytes, fold: Fold, most: int) -> list[Run]:
        return await self._tables.folded(start, end, fold, most)

    async def versions(
        self, prefix: bytes, named: Iterable[bytes] | None = None
    ) -> list[tuple[bytes, bytes]]:
        return await self._tables.versions(prefix, named)


async def close(tables: Tables, bucket_id: BucketId, check_empty: CheckEmpty) -> None:
    """The bucket is empty, stays so, and goes. Raises what `check_empty` raises: then it is open
    again; NoSuchBucket, OperationAborted, QuorumNotReached."""
    await tables.settings.fresh()
    bucket = stored_bucket(tables.latest(), bucket_id)
    began = tables.stamp().to_bytes(_CLOCK_BYTES, "big")
    attempt = began + tables.entropy.token(CLOSING_BYTES - _CLOCK_BYTES)
    begun = bucket.closed(attempt, Closing.BEGUN)
    try:
        await _write(tables, begun, attempt)
        await check_empty(bucket_id, [bucket_update(begun)])
    except GarageLiteError:
        with contextlib.suppress(CallerError, Unavailable):
            await _open(tables, begun, attempt)
        raise
    going = bucket.closed(attempt, Closing.GOING)
    await _write(tables, going, attempt, Closing.HELD, Closing.OVER)


async def end_abandoned(tables: Tables, bucket_id: BucketId) -> None:
    """For who was refused by BucketClosing: where the bucket was left closed long ago, by somebody
    who is gone, its deletion is ended, one way or the other. Raises NoSuchBucket where it had got
    so far that the bucket goes, QuorumNotReached."""
    await tables.settings.look()
    bucket = stored_bucket(tables.latest(), bucket_id)
    before_us = tables.clock.now_us() - GIVEN_UP_US
    for attempt, state in bucket.closing:
        if int.from_bytes(attempt[:_CLOCK_BYTES], "big") > before_us:
            continue
        if state is not Closing.GOING:
            try:
                held = bucket.closed(attempt, Closing.HELD)
                await _write(tables, held, attempt, Closing.GOING)
            except OperationAborted:
                pass
            else:
                await _open(tables, bucket, attempt)
                continue
        going = bucket.closed(attempt, Closing.GOING)
        await _write(tables, going, attempt, Closing.HELD, Closing.OVER)
        await _write(tables, replace(going, deleted=True), attempt, Closing.OVER)
        raise NoSuchBucket


async def _open(tables: Tables, bucket: Bucket, attempt: bytes) -> None:
    """An attempt that will not get further is over, as far as all nodes that can be told know."""
    over = bucket_update(bucket.closed(attempt, Closing.OVER))
    await tables.write([over], checks=[closing_not(bucket.id, attempt, Closing.GOING)])
    await tables.settings.settle([over])


async def _write(tables: Tables, bucket: Bucket, attempt: bytes, *refused_by: Closing) -> None:
    check = closing_not(bucket.id, attempt, *refused_by)
    await tables.write([bucket_update(bucket)], checks=[check])
