"""Admits writes to buckets that have a quota. The rules are in core/model/quotas.py.

A write reserves what it adds before it stores anything, and until it is durable. Writes through one
node therefore never exceed a quota together. In a cluster, a node does not know the reservations of
the others, so a long write is checked once more before it commits.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, asynccontextmanager, contextmanager
from dataclasses import dataclass, field
from functools import lru_cache, partial
from typing import Final, NamedTuple

from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.errors import QuotaExceeded, Unavailable
from garage_lite.core.ids import BucketId
from garage_lite.core.limits import KIB, MIB
from garage_lite.core.model.accounts import CREATOR, Account, row_name
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.counters import Counters
from garage_lite.core.model.objects import Checksum
from garage_lite.core.model.quotas import (
    Growth,
    RefusedUpload,
    Usage,
    account_advice,
    check_growth,
    check_total,
    has_quotas,
    highest_usage,
)
from garage_lite.core.model.rowkeys import Table, catalog_row, counter_row
from garage_lite.core.store.catalog.account_rows import account_row, created_buckets
from garage_lite.core.store.objects.requests import Body
lazy from garage_lite.core.model.access.identity import Identity

WAIT_SECONDS: Final = 10.0
"""How long a write waits for others whose reservations are in its way. They may fail, or may be
counted twice because they are just ending."""
_CLUSTER_PAUSES_S: Final = (0.5, 0.5, 1.0, 1.0, 2.0)
"""In a cluster, an upload that does not fit is checked again after each of these. The usage is
too high during another node's rename, and while a replica has not yet stored a removal."""
_WRITTEN_BYTES_MIN: Final = 16 * MIB
"""Concurrent overwrites may together write this much, or else as much as the quota."""
_METER_BYTES: Final = 256 * KIB
_REFUSED_MAX: Final = 1000

Measure = Callable[[], Awaitable[Growth]]
"""Returns what a write adds, from a read of what it replaces."""


async def read_counters(tables: TableCoordinator, bucket: BucketId) -> Counters:
    """Return the bucket's counters, as its replicas have them."""
    row = await tables.get(counter_row(bucket))
    return Counters() if row is None else Counters.decode(row)


@lru_cache(maxsize=8)
def _if_limited(bucket_id: BucketId, row: bytes) -> Bucket | None:
    bucket = Bucket.decode(bucket_id, row)
    return bucket if has_quotas(bucket) else None


def _sum(one: Growth, other: Growth, sign: int = 1) -> Growth:
    return Growth(
        one.content_bytes + sign * max(other.content_bytes, 0),
        one.metadata_bytes + sign * max(other.metadata_bytes, 0),
        one.entries + sign * other.entries,
        one.written_bytes + sign * other.written_bytes,
    )


@dataclass(slots=True)
class _Writes:
    """The writes under one quota that are in progress on this node."""

    count: int = 0
    renames: int = 0
    reserved: Growth = Growth()
    released: Growth = Growth()
    """The sum of all reservations that have ended."""
    changed: asyncio.Event = field(default_factory=asyncio.Event)


class _Limit(NamedTuple):
    """The quotas of a bucket, or the quota of an account."""

    name: str
    """The id of the account, or that of the bucket in hex."""
    buckets: Sequence[BucketId]
    size_max: int | None
    check: Callable[[Usage, Growth, Growth], None]


class Quotas:
    def __init__(self, tables: TableCoordinator) -> None:
        self._tables = tables
        self._writes: dict[str, _Writes] = {}
        self.refused: dict[str, RefusedUpload] = {}
        """By the name of the quota, for as long as the upload would be refused again."""

    def limited(self, bucket: BucketId) -> Bucket | None:
        """Return the bucket from this node's catalog if it has a quota."""
        row = self._tables.durable().get(catalog_row(Table.BUCKET, bucket))
        return None if row is None else _if_limited(bucket, row)

    def may_overcount(self, name: str, usage: Usage) -> bool:
        """A usage with which this quota has already refused an upload is taken as correct."""
        known = self.refused.get(name)
        return not (self._tables.single_node or (known and known.used == usage.version_bytes))

    async def usage(self, bucket: BucketId) -> Usage:
        """Return what counts against the bucket's quotas. Raises QuorumNotReached."""
        tables = self._tables
        if tables.single_node:
            return await tables.usage.local(bucket)
        replicas = tables.active.replicas(counter_row(bucket))
        counters, reports, own = await asyncio.gather(
            read_counters(tables, bucket),
            tables.usage.of_majority(bucket, replicas),
            tables.usage.local(bucket),
        )
        reports.append(Usage(item_bytes=own.item_bytes))
        reports.append(Usage(counters.total_bytes, objects=counters.objects))
        if len(reports) == 2:
            reports[-1] = reports[-1]._replace(
                part_bytes=counters.part_bytes, uploads=counters.uploads
            )
        return highest_usage(reports)

    async def total_usage(self, buckets: Sequence[BucketId]) -> Usage:
        if len(buckets) == 1:
            return await self.usage(buckets[0])
        parts = await asyncio.gather(*map(self.usage, buckets))
        return Usage._make(map(sum, zip(Usage(), *parts, strict=True)))

    async def room(self, bucket: Bucket, factor: int = 1) -> list[int]:
        """Return the bytes that are left under each size quota that covers the bucket."""
        found = []
        for _, buckets, size_max, _ in list(self._limits(bucket, factor)):
            if size_max is not None:
                usage = await self.total_usage(buckets)
                used = usage.version_bytes + usage.part_bytes + usage.overhead_bytes(size_max)
                found.append(max(size_max - used, 0))
        return found

    async def review_refusals(self, now_ms: int) -> None:
        """Forget the refusals of the quotas that have room again. Raises QuorumNotReached."""
        for name in list(self.refused):
            if (refused := self.refused.get(name)) is None:
                continue
            refused = self.refused[name] = refused._replace(at_ms=refused.at_ms or now_ms)
            if await self._has_room(name, refused, now_ms) and self.refused.get(name) is refused:
                del self.refused[name]

    async def _has_room(self, name: str, refused: RefusedUpload, now_ms: int) -> bool:
        bucket = self.limited(refused.bucket)
        limits = self._limits(bucket) if bucket and not bucket.deleted else ()
        if (limit := next((each for each in limits if each.name == name), None)) is None:
            return True
        usage = (await self.total_usage(limit.buckets))._replace(part_bytes=0)
        try:
            limit.check(usage, refused.still_needs(limit.size_max, now_ms), Growth())
        except QuotaExceeded:
            return False
        return True

    async def usage_beside(
        self, buckets: Sequence[BucketId], measure: Measure
    ) -> tuple[Usage, Growth]:
        """Return `total_usage` and `measure()`. They share a round trip, if they need one."""
        if self._tables.single_node:
            return await self.total_usage(buckets), await measure()
        return await asyncio.gather(self.total_usage(buckets), measure())

    @asynccontextmanager
    async def reserving(
        self, bucket: Bucket | None, measure: Measure, *, is_upload: bool = False, factor: int = 1
    ) -> AsyncIterator[None]:
        """Hold a reservation of `measure()` if the bucket has a quota. See `Reservation.set`."""
        if bucket is None or not has_quotas(bucket):
            yield
            return
        with self.reservation(bucket, is_upload=is_upload, factor=factor) as reservation:
            await reservation.set(measure)
            yield

    @contextmanager
    def reservation(
        self, bucket: Bucket, *, is_upload: bool = True, factor: int = 1
    ) -> Iterator[Reservation]:
        """Provide an empty reservation in a bucket that has a quota, and release it at the end."""
        share = partial(self._share, upload_to=bucket.id if is_upload else None)
        with ExitStack() as stack:
            yield Reservation(
                [stack.enter_context(share(each)) for each in self._limits(bucket, factor)]
            )

    @contextmanager
    def renaming(self, bucket: Bucket) -> Iterator[None]:
        """Make the writes that don't fit wait for a rename, during which a file counts twice."""
        with ExitStack() as stack:
            for limit in self._limits(bucket):
                stack.enter_context(self._share(limit, None, renames=1))
            yield

    def _limits(self, bucket: Bucket, factor: int = 1) -> Iterator[_Limit]:
        """`factor` multiplies each quota."""
        if bucket.quotas.value is not None:
            size_max = bucket.quotas.value[0]
            check = partial(check_growth, bucket, factor=factor)
            yield _Limit(bucket.id.hex(), [bucket.id], size_max and size_max * factor, check)
        if (account_id := bucket.documents.get(CREATOR)) is None:
            return
        view = self._tables.durable()
        account = account_row(view, row_name(account_id))
        if account is not None and account.id == account_id and account.quota is not None:
            buckets = created_buckets(view, account)
            size_max = account.quota * factor
            check = partial(check_total, size_max, partial(_advice, account, bucket))
            yield _Limit(account_id, buckets, size_max, check)

    @contextmanager
    def _share(
        self, limit: _Limit, upload_to: BucketId | None, renames: int = 0
    ) -> Iterator[_Share]:
        writes = self._writes.setdefault(limit.name, _Writes())
        writes.count += 1
        writes.renames += renames
        share = _Share(self, limit, writes, upload_to)
        try:
            yield share
        finally:
            writes.count -= 1
            writes.renames -= renames
            writes.reserved = _sum(writes.reserved, share.growth, -1)
            writes.released = _sum(writes.released, share.growth)
            writes.changed.set()
            if not writes.count:
                del self._writes[limit.name]


class _Share:
    """The part of one quota that one write has taken."""

    def __init__(
        self, quotas: Quotas, limit: _Limit, writes: _Writes, upload_to: BucketId | None
    ) -> None:
        self.growth = Growth()
        self._quotas = quotas
        self._limit = limit
        self._writes = writes
        self._upload_to = upload_to

    async def set(self, measure: Measure) -> None:
        writes, loop = self._writes, asyncio.get_running_loop()
        deadline, is_repeated = loop.time() + WAIT_SECONDS, False
        pauses = list(_CLUSTER_PAUSES_S if self._upload_to else ())
        while True:
            released = writes.released
            usage, growth = await self._quotas.usage_beside(self._limit.buckets, measure)
            try:
                self._limit.check(usage, growth, Growth())
            except QuotaExceeded:
                if writes.renames and loop.time() < deadline:
                    await self._wait(deadline)
                    continue
                if writes.renames and self._upload_to:
                    raise Unavailable("a rename is using part of the quota; try again") from None
                if pauses and self._quotas.may_overcount(self._limit.name, usage):
                    await asyncio.sleep(pauses.pop(0))
                    continue
                if is_repeated or (writes.count == 1 and writes.released is released):
                    self._note(usage, growth, is_refused=True)
                    raise
                is_repeated = True  # The same key may have been written between the two reads.
                continue
            others = _sum(writes.reserved, self.growth, -1)
            # The usage may lack the writes that ended while it was read.
            ended = _sum(writes.released, released, -1)
            try:
                self._limit.check(usage, growth, _sum(others, ended))
                self._check_written(growth, others)
            except (QuotaExceeded, Unavailable) as error:
                if loop.time() >= deadline:
                    if isinstance(error, QuotaExceeded):
                        self._note(usage, _sum(others, growth), is_refused=True)
                    raise
                if writes.released is released:
                    await self._wait(deadline)
            else:
                self._note(usage, growth, is_refused=False)
                self.growth, writes.reserved = growth, _sum(others, growth)
                return

    def _note(self, usage: Usage, growth: Growth, *, is_refused: bool) -> None:
        """Remember a refused upload, until a new one that is at least as large is admitted."""
        if self._upload_to is None:
            return
        name, size = self._limit.name, usage.part_bytes + growth.content_bytes
        refused, is_new = self._quotas.refused, self.growth == Growth()
        known = refused.get(name)
        if is_refused and (known or len(refused) < _REFUSED_MAX):
            refused[name] = RefusedUpload(
                self._upload_to, size, growth.entries, used=usage.version_bytes
            )
        elif known and is_new and size >= known.size and growth.entries >= known.entries:
            del refused[name]

    def _check_written(self, growth: Growth, others: Growth) -> None:
        size_max = self._limit.size_max
        if size_max is None or not others.written_bytes:
            return
        is_larger = growth.written_bytes > self.growth.written_bytes
        total = others.written_bytes + growth.written_bytes
        if is_larger and total > max(size_max, _WRITTEN_BYTES_MIN):
            raise Unavailable(
                "the uploads in progress are together larger than the bucket's quota; try again"
            )

    async def _wait(self, deadline: float) -> None:
        self._writes.changed.clear()
        try:
            async with asyncio.timeout_at(deadline):
                await self._writes.changed.wait()
        except TimeoutError:
            return


class Reservation:
    """What one write has taken of its bucket's quotas, and of an account's."""

    def __init__(self, shares: Sequence[_Share]) -> None:
        self._shares = shares

    async def set(self, measure: Measure) -> None:
        """Reserve `measure()` instead of what was reserved so far. It runs beside other reads.

        Raises QuotaExceeded, or Unavailable if overwrites or a slow rename are in the way.
        """
        for share in self._shares:
            await share.set(measure)

    async def cover(self, body: Body, growth_at: Callable[[int], Awaitable[Growth]]) -> Body:
        """Reserve `growth_at(size of the body)`, and return the body to read instead.

        For a body of unknown size, the reservation grows as it is read.
        """
        await self.set(partial(growth_at, body.size or 0))
        if body.size is not None:
            return body
        return _MeteredBody(body, lambda size: self.set(partial(growth_at, size)))


class _MeteredBody:
    """A body of unknown size. It calls `reserve(bytes read)` whenever it has grown by a quarter."""

    size = None

    def __init__(self, body: Body, reserve: Callable[[int], Awaitable[None]]) -> None:
        self.digests = body.digests
        self._body = body
        self._reserve = reserve
        self._read_bytes = 0
        self._next_at = _METER_BYTES

    async def read(self) -> bytes:
        chunk = await self._body.read()
        self._read_bytes += len(chunk)
        if self._read_bytes >= self._next_at:
            await self._reserve(self._read_bytes)
            self._next_at = self._read_bytes + max(_METER_BYTES, self._read_bytes // 4)
        return chunk

    def finish(self, size: int, digests: Mapping[str, bytes]) -> Checksum | None:
        return self._body.finish(size, digests)


def _advice(account: Account, bucket: Bucket) -> str:
    may = account.is_admin or Identity(None, account).may_empty_bin(bucket)
    return account_advice(bucket, may_empty_bin=may)
