"""Asks the replicas of a bucket for an answer from their file indexes, and has those built.

    index/query: [layout version, bucket id, build, query]
                 -> nil | [[undecided object prefix, ...], rows read, answer]

core/store/files/index_messages.py defines queries and answers. A replica responds with nil while
its index is incomplete. Without the answers of a read quorum, the caller scans the object rows
instead.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import suppress
from functools import partial
from itertools import islice
from typing import Any, Final, NamedTuple

from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.disk.lsm.loop_reads import read_off_loop
from garage_lite.core.errors import InvalidArgument, NodeError, StorageFailed
from garage_lite.core.ids import BUCKET_ID_BYTES, BucketId, NodeId, partition_of
from garage_lite.core.model.counters import Counters
from garage_lite.core.model.rowkeys import (
    Table,
    after_prefix,
    counter_row,
    in_bucket,
    object_prefix_of,
    object_row_of,
)
from garage_lite.core.net.rpc.session import RpcRequest
from garage_lite.core.table.file_index import COMPLETE
from garage_lite.core.tasks import cancel_and_wait

log = logging.getLogger(__name__)

QUERY: Final = "index/query"
CALL_SECONDS: Final = 20.0
AGREEMENT_SECONDS: Final = 1.0
"""How long further replicas are awaited once a quorum has responded without the same answer."""
SMALL_OBJECTS: Final = 10_000
SMALL_SECONDS: Final = 2.0
"""The request that starts the build of a small bucket's index waits this long for it."""
BUILDS_MAX: Final = 4
_UNDECIDED_MAX: Final = 64

Evaluate = Callable[[BucketId, list[Any]], Awaitable[tuple[int, Any]]]
"""Answers a query from this node's index, and says how many rows that took. It raises
StorageFailed if the index is damaged."""
StartJob = Callable[[Callable[[], Coroutine[Any, Any, None]]], "asyncio.Task[None]"]


class Answers(NamedTuple):
    each: list[Any]
    """The one answer on which a read quorum agrees, or else all answers, which are a quorum's."""
    read: int


class IndexQueries:
    """The client and server of the endpoint, which the constructor registers."""

    def __init__(self, tables: TableCoordinator, evaluate: Evaluate, start: StartJob) -> None:
        """`start` runs a build as a job."""
        self._tables, self._evaluate, self._start = tables, evaluate, start
        self._indexes = tables.replica.file_indexes
        self._builds: dict[BucketId, asyncio.Task[None]] = {}
        tables.cluster.endpoints.serve(QUERY, self._on_query)

    async def ask(self, bucket: BucketId, query: list[Any], *, build: bool) -> Answers | None:
        """With `build`, a replica that has no index begins to build it. Raises Unavailable."""
        responses = await self._responses(bucket, query, build)
        if undecided := {prefix for each in responses for prefix in each[0]}:
            # Reading them settles the conditional writes that have ended.
            await self._tables.active.read_each(self._tables.versions, sorted(undecided))
            responses = await self._responses(bucket, query, build)
        return Answers([each[2] for each in responses], responses[0][1]) if responses else None

    async def _responses(self, bucket: BucketId, query: list[Any], build: bool) -> list[Any]:
        lookup, here = self._tables.layout.lookup, self._tables.layout.node
        readers = lookup.read_set(partition_of(bucket))
        if self._tables.single_node or (readers and readers.needed == 1 and here in readers.nodes):
            response = await self._call(here, bucket, query, build)
            return [] if response is None else [response]
        if readers is None:
            return []
        nodes = filter(self._tables.cluster.is_up, readers.nodes)
        calls = [asyncio.create_task(self._call(node, bucket, query, build)) for node in nodes]
        found: list[Any] = []
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(None) as limit:
                    for count, call in enumerate(asyncio.as_completed(calls), 1):
                        if (response := await call) is not None:
                            found.append(response)
                            same = [each for each in found if each[2] == response[2]]
                            if len(same) == readers.needed:
                                return [[[p for each in same for p in each[0]], *response[1:]]]
                        if len(found) + len(calls) - count < readers.needed:
                            break
                        if count == readers.needed:
                            limit.reschedule(asyncio.get_running_loop().time() + AGREEMENT_SECONDS)
        finally:
            await cancel_and_wait(*calls)
        return found if len(found) >= readers.needed else []

    async def _call(self, node: NodeId, bucket: BucketId, query: list[Any], build: bool) -> Any:
        tables = self._tables
        try:
            if node == tables.layout.node:
                return await self._respond(bucket, query, build)
            payload = [tables.layout.lookup.versions[-1], bucket, build, query]
            match (await tables.cluster.call(node, QUERY, payload, timeout=CALL_SECONDS)).payload:
                case [list(keys), int(read), list(answer), *_] if {*map(type, keys)} <= {bytes}:
                    return [keys, read, answer]
        except NodeError as error:  # If the cause lasts, the scan reports it.
            log.debug("node %s gives no answer from its index: %s", node.hex()[:16], error)
        return None

    async def _on_query(self, request: RpcRequest) -> Any:
        match request.payload:
            case [int() as version, bytes() as bucket, bool() as build, list() as query, *_] if (
                len(bucket) == BUCKET_ID_BYTES
            ):
                self._tables.layout.refuse_stale(request.peer, version)
                return await self._respond(BucketId(bucket), query, build)
        raise InvalidArgument("a peer sent a malformed query")

    async def _respond(self, bucket: BucketId, query: list[Any], build: bool) -> Any:
        is_ready = partial(read_off_loop, self._is_ready, bucket)
        try:
            if build and not await is_ready():
                await self._build(bucket)
            if not await is_ready():
                return None
            undecided = await read_off_loop(self._undecided, bucket)
            read, answer = await self._evaluate(bucket, query)
            return [undecided, read, answer] if await is_ready() else None
        except StorageFailed as error:
            await self._indexes.discard(bucket, error.message)
            if build:
                await self._build(bucket)
            return None

    def _undecided(self, bucket: BucketId) -> list[bytes]:
        start, rows = in_bucket(Table.UNDECIDED, bucket), self._tables.durable()
        keys = (key for batch, _ in rows.scan(start, after_prefix(start)) for key in batch)
        return [object_prefix_of(object_row_of(key)) for key in islice(keys, _UNDECIDED_MAX)]

    def _is_ready(self, bucket: BucketId) -> bool:
        """Raises Recovering if rows of the bucket may be missing here."""
        tables = self._tables
        tables.active.require_readable([counter_row(bucket)])
        is_complete = self._indexes.position(bucket, tables.durable()) == COMPLETE
        return is_complete and tables.active.stores(partition_of(bucket))

    async def _build(self, bucket: BucketId) -> None:
        is_busy = bucket in self._builds or len(self._builds) >= BUILDS_MAX
        if is_busy or self._tables.replica.is_nearly_full:
            return
        task = self._builds[bucket] = self._start(partial(self._run_build, bucket))
        task.add_done_callback(lambda _: self._builds.pop(bucket))
        counters = await read_off_loop(self._tables.durable().get, counter_row(bucket))
        if counters is None or Counters.decode(counters).objects <= SMALL_OBJECTS:
            await asyncio.wait([task], timeout=SMALL_SECONDS)

    async def _run_build(self, bucket: BucketId) -> None:
        """It ends early if room gets short. The next reader has it continue, as after a restart."""
        tables = self._tables
        while tables.active.stores(partition_of(bucket)) and not tables.replica.is_nearly_full:
            if await self._indexes.build_step(bucket):
                return
