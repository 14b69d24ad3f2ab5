"""Quorum reads and writes of rows, with read repair.

A read returns only rows that are on a write quorum, repairing replicas first if necessary, so a
later read never returns older data. The caller passes the replicas with each call; this module must
not know how a layout is made.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Coroutine, Iterable, Mapping, Sequence
from functools import partial
from typing import Any, Final, NoReturn

from garage_lite.core.cluster.quorum_calls import DEADLINE_SECONDS, QuorumCalls, QuorumRound
from garage_lite.core.cluster.table.messages import read_gaps, read_segments
from garage_lite.core.cluster.table.prefetch import Prefetch
from garage_lite.core.cluster.table.service import (
    READ,
    WRITE,
    ReadOp,
    RowService,
    WriteFlags,
)
from garage_lite.core.errors import (
    BucketClosing,
    CallerError,
    DamagedRow,
    DiskFull,
    Fenced,
    QuorumNotReached,
    StaleLayout,
    StorageFailed,
    Undecided,
    VersioningChanged,
)
from garage_lite.core.ids import NodeId
from garage_lite.core.layout.lookup import Lookup, NodeSet
from garage_lite.core.limits import INLINE_BYTES_MAX, ROWS_RESPONSE_BYTES_MAX, TRANSACTION_BYTES_MAX
from garage_lite.core.model.rowkeys import Table, object_prefix_of, table_of
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.quorum import QuorumResult
from garage_lite.core.table.listing.summary import without_disputed
from garage_lite.core.table.preconditions import Precondition
from garage_lite.core.table.read_merge import (
    CompanionRange,
    MergedRead,
    ReadResponse,
    merge_responses,
    rows_of_version,
    rows_that_remove,
)
from garage_lite.core.table.schema import Change, Removal, Update
from garage_lite.core.tasks import cancel_and_wait, map_bounded

_ROW_BYTES: Final = 32
"""Upper bound on a row's overhead in a message, beyond its key and value."""
_FEW_ROWS: Final = 8
_REPAIR_BYTES_MAX: Final = TRANSACTION_BYTES_MAX // 2
_RANGE_OPS: Final = (ReadOp.RANGE, ReadOp.FOLD)
"""The range reads. Their first argument is the start key."""
_REPAIR: Final = WriteFlags.MERGE | WriteFlags.REPAIR
_COMPANION_ROWS_MAX: Final = 1000
"""Maximum number of rows that accompany a version: one inline row, or the part lists of 10,000
parts."""
_SOURCE_FAILED: Final = "The replica that returned a version failed before its data was fetched."
"""A note and no class of error, because nodes send each other the names of those classes."""
_INLINE_AT_ONCE: Final = ROWS_RESPONSE_BYTES_MAX // INLINE_BYTES_MAX
_LISTS_AT_ONCE: Final = 16
"""Number of versions whose part lists are fetched concurrently. A node may have missed a whole page
of versions."""

Responses = Mapping[NodeId, ReadResponse]
Offered = Mapping[NodeId, asyncio.Task[bool]]
"""For each node, whether it accepted a pipelined write durably (see
core/cluster/block/pipelined_commit.py)."""


class LayoutOutdated(Exception):
    """`node` rejected the request because it knows a newer layout."""

    def __init__(self, node: NodeId) -> None:
        super().__init__(node)
        self.node = node


PullLayout = Callable[[NodeId], Awaitable[None]]
"""Fetches the layout from a node that rejected this node's as outdated. Raises Unavailable."""


async def retry_on_new_layout[T](attempt: Callable[[], Awaitable[T]], pull_layout: PullLayout) -> T:
    """Run `attempt`. If a peer has a newer layout, fetch that layout and run it once more.

    Raises QuorumNotReached if the second attempt is outdated too.
    """
    try:
        return await attempt()
    except LayoutOutdated as stale:
        await pull_layout(stale.node)
    try:
        return await attempt()
    except LayoutOutdated as still:
        raise QuorumNotReached("the cluster layout is changing") from still


class QuorumRows:
    """Sends row reads and writes to their replicas, which may include this node."""

    def __init__(self, cluster: Cluster, rows: RowService) -> None:
        self._cluster = cluster
        self._rows = rows
        self._calls = QuorumCalls(cluster)

    async def close(self) -> None:
        """Cancel the requests still in flight to slow nodes."""
        await self._calls.close()

    # --- writing

    async def write(
        self,
        lookup: Lookup,
        sets: Sequence[NodeSet],
        changes: Sequence[Change],
        checks: Sequence[Precondition] = (),
        flags: int = WriteFlags.NONE,
        offered: Offered | None = None,
    ) -> None:
        """Write `changes` durably to a quorum of each set. Each replica applies all of them or
        none.

        Raises the error of a precondition whose failures rule out a quorum. If there is no quorum,
        one replica's VersioningChanged is enough to raise it. Also raises LayoutOutdated,
        Undecided, DiskFull and QuorumNotReached. After an error some replicas may have applied the
        write. Raises ValueError if the write exceeds TRANSACTION_BYTES_MAX.
        """
        size = size_of(changes)
        if size > TRANSACTION_BYTES_MAX:
            raise ValueError(f"a write of {size} bytes is too big")
        payload = [lookup.versions[-1], _pack_changes(changes), int(flags), checks]

        async def send(node: NodeId) -> None:
            if node == self._cluster.node:
                if len(changes) > _FEW_ROWS:
                    # Yield so that the requests to peers are sent before the local write starts.
                    await asyncio.sleep(0)
                await self._rows.write(changes, checks, flags)
            elif offered and node in offered:
                await _race_with_offer(offered[node], self._write_at(node, payload))
            else:
                await self._write_at(node, payload)

        # A read of one replica asks this node first, so that node must see its own writes.
        local = not lookup.quorums_overlap
        outcome = await self._calls.write(sets, send, size, include_local=local)
        if outcome.verdict() is not QuorumResult.DONE:
            _fail(outcome)

    async def _write_at(self, node: NodeId, payload: list[Any]) -> None:
        await self._cluster.call(node, WRITE, payload, timeout=DEADLINE_SECONDS)

    # --- reading

    async def push_rows(
        self, lookup: Lookup, node: NodeId, rows: Sequence[Update], flags: int = WriteFlags.MERGE
    ) -> None:
        """Merge rows durably into one node's replica. Raises RPC errors."""
        if node == self._cluster.node:
            await self._rows.write(rows, (), flags)
        elif rows:
            await self._write_at(node, [lookup.versions[-1], _pack_changes(rows), int(flags), ()])

    async def read_responses(
        self,
        lookup: Lookup,
        readers: NodeSet,
        op: ReadOp,
        *arguments: Any,
        pushed_rows: Sequence[Update] = (),
        known: Responses | None = None,
    ) -> dict[NodeId, ReadResponse]:
        """Return the responses of a read quorum. Each replica first stores `pushed_rows`.

        `known` holds the responses that the caller already has from some of `readers`. Raises
        LayoutOutdated or QuorumNotReached.
        """
        payload = [lookup.versions[-1], int(op), *arguments]
        # Always include local inline data, which is free to return. If the version is being
        # replaced, its data may be deleted by the time the other replicas respond.
        own = (*arguments[:-1], Prefetch.INLINE) if op is ReadOp.VERSIONS else arguments

        async def send(node: NodeId) -> ReadResponse:
            if pushed_rows:
                await self.push_rows(lookup, node, pushed_rows)
            if node == self._cluster.node:
                return await self._rows.read(op, *own)
            return await self.read_at(node, payload)

        outcome = await self._calls.read(readers, send, known)
        if outcome.verdict() is not QuorumResult.DONE:
            _fail(outcome)
        return outcome.responses

    async def read_at(self, node: NodeId, payload: list[Any]) -> ReadResponse:
        """Send one `rows/read` request to a peer. Raises RPC errors."""
        reply = await self._cluster.call(node, READ, payload, timeout=DEADLINE_SECONDS)
        match reply.payload:
            case [
                list() as flat,
                bytes() | None as covered_to,
                list() as undecided,
                list() as inline,
                list() as gaps,
                summary,
                *_,
            ]:
                keys = flat[::2]
                rows = dict(zip(keys, flat[1::2], strict=True))
                companions = tuple((key, value) for key, value in inline)
                segments = None if summary is None else read_segments(summary)
                return ReadResponse(
                    rows, covered_to, tuple(undecided), companions, read_gaps(gaps, keys), segments
                )
        raise StorageFailed("a peer sent a malformed response to a read")

    async def read(
        self,
        lookup: Lookup,
        readers: NodeSet,
        writers: Sequence[NodeSet],
        op: ReadOp,
        *arguments: Any,
        pushed_rows: Sequence[Update] = (),
        known: Responses | None = None,
    ) -> MergedRead[NodeId]:
        """Return the merged rows of a read quorum, after repairing them onto a write quorum.

        A range ends where the shortest response ends. Raises the same errors as `read_responses`.
        """
        read = partial(
            self.read_responses, lookup, readers, op, *arguments, pushed_rows=pushed_rows
        )
        start = arguments[0] if op in _RANGE_OPS else None
        responses = await read(known=known)
        try:
            return await self._merge_and_repair(lookup, writers, responses, start)
        except QuorumNotReached as error:
            if _SOURCE_FAILED not in getattr(error, "__notes__", ()):
                raise
        # The other replicas may still be a quorum, and a new read needs nothing of the first.
        return await self._merge_and_repair(lookup, writers, await read(), start)

    async def _merge_and_repair(
        self, lookup: Lookup, writers: Sequence[NodeSet], responses: Responses, start: bytes | None
    ) -> MergedRead[NodeId]:
        disputed: tuple[tuple[bytes, bytes], ...] = ()
        if start is not None:
            responses, disputed = without_disputed(responses)
        while True:
            merged = merge_responses(responses, start)
            if disputed:
                merged = merged._replace(disputed=disputed)
            if not merged.lacking:
                return merged
            try:
                companions = await self._repair(lookup, writers, responses, merged)
            except Fenced:
                aborted = await self._find_aborted(lookup, writers, responses, merged)
                responses = {
                    node: _without(response, aborted) for node, response in responses.items()
                }
                continue
            return merged._replace(inline={**merged.inline, **companions})

    # --- read repair

    async def _find_aborted(
        self,
        lookup: Lookup,
        writers: Sequence[NodeSet],
        responses: Responses,
        merged: MergedRead[NodeId],
    ) -> set[bytes]:
        """Repair the rows one at a time, and return the keys of those that a fence rejects.

        Those rows were aborted and will never reach a quorum. All others are on a quorum on return.
        """
        aborted: set[bytes] = set()
        for key in {row.key for rows in merged.lacking.values() for row in rows}:
            lacking = {
                node: [row for row in rows if row.key == key]
                for node, rows in merged.lacking.items()
                if any(row.key == key for row in rows)
            }
            try:
                await self._repair(lookup, writers, responses, merged._replace(lacking=lacking))
            except Fenced:
                aborted.add(key)
        return aborted

    async def _repair(
        self,
        lookup: Lookup,
        writers: Sequence[NodeSet],
        responses: Responses,
        merged: MergedRead[NodeId],
    ) -> dict[bytes, bytes]:
        """Send missing rows to the replicas until a quorum of each set has all of them.

        Replicas that were not read are included. Return the inline rows that were sent along.
        """
        wanted = {row.key: row for rows in merged.lacking.values() for row in rows}
        try:
            bundles = await self._bundles(lookup, wanted.values(), responses)
            gone = [(lookup, key, responses) for key in wanted if key not in bundles]
            bundles.update([pair async for pair in map_bounded(self._replacements, gone)])
        except QuorumNotReached as error:
            error.add_note(_SOURCE_FAILED)
            raise

        async def send(flags: int, node: NodeId) -> None:
            for part in _split_messages(merged.lacking.get(node, wanted.values()), bundles):
                await self.push_rows(lookup, node, part, flags)

        known = dict.fromkeys(node for node in responses if node not in merged.lacking)
        size = size_of(wanted.values())
        outcome = await self._calls.write(writers, partial(send, _REPAIR), size, known=known)
        if outcome.verdict() is not QuorumResult.DONE and outcome.failed_with(DiskFull):
            needed = partial(send, _REPAIR | WriteFlags.OVER_LIMIT)
            outcome = await self._calls.write(writers, needed, size, known=known)
        if outcome.verdict() is not QuorumResult.DONE:
            _fail(outcome)
        return {
            row.key: row.value
            for rows in bundles.values()
            for row in rows
            if table_of(row.key) == Table.INLINE
        }

    async def _replacements(
        self, lookup: Lookup, key: bytes, responses: Responses
    ) -> tuple[bytes, list[Update]]:
        """Return `key` and the rows that have removed this version since a replica returned it.

        The version's data is gone, so it cannot be repaired. The read may still return it once
        these rows are on a quorum, because later reads then return something newer.
        """
        node = next(node for node, response in responses.items() if key in response.rows)
        arguments = object_prefix_of(key), [key], b"", int(Prefetch.INLINE)
        now = await self.read_responses(lookup, NodeSet(0, (node,), 1), ReadOp.VERSIONS, *arguments)
        bundles = await self._bundles(lookup, rows_that_remove(key, now[node].rows), now)
        return key, [row for rows in bundles.values() for row in rows]

    async def _bundles(
        self, lookup: Lookup, rows: Collection[Update], responses: Responses
    ) -> dict[bytes, list[Update]]:
        """Return each row with the rows that must accompany it (inline data, part lists), by key.

        A version is omitted if no replica has those rows any more.
        """
        received_inline = dict(row for response in responses.values() for row in response.inline)
        companions: dict[bytes, list[Update]] = {}
        to_fetch: dict[bytes, CompanionRange] = {}
        for row in rows:
            wanted = rows_of_version(row)
            if wanted is None:
                companions[row.key] = []
            elif wanted.start in received_inline:
                companions[row.key] = [Update(wanted.start, received_inline[wanted.start])]
            else:
                to_fetch[row.key] = wanted
        # A replica may have removed a version since it returned it. The next one is asked then.
        for node, response in responses.items():
            from_node = {
                key: wanted
                for key, wanted in to_fetch.items()
                if key in response.rows and key not in companions
            }
            companions |= await self._fetch_inline_rows(lookup, node, from_node)
            companions |= await self._fetch_part_lists(lookup, node, from_node)
        return {row.key: [row, *companions[row.key]] for row in rows if row.key in companions}

    async def _fetch_inline_rows(
        self, lookup: Lookup, node: NodeId, ranges: Mapping[bytes, CompanionRange]
    ) -> dict[bytes, list[Update]]:
        """Return the inline rows in `ranges` that a replica has, by the key of their version."""
        versions = [key for key, wanted in ranges.items() if wanted.is_inline]
        fetched = {}
        for at in range(0, len(versions), _INLINE_AT_ONCE):
            batch = versions[at : at + _INLINE_AT_ONCE]
            inline_keys = [ranges[key].start for key in batch]
            rows = await self._rows_at(lookup, node, ReadOp.GET, inline_keys)
            for key, inline_key in zip(batch, inline_keys, strict=True):
                if inline_key in rows:
                    fetched[key] = [Update(inline_key, rows[inline_key])]
        return fetched

    async def _fetch_part_lists(
        self, lookup: Lookup, node: NodeId, ranges: Mapping[bytes, CompanionRange]
    ) -> dict[bytes, list[Update]]:
        """Return the part lists in `ranges` that a replica has, by the key of their version."""
        versions = [key for key, wanted in ranges.items() if not wanted.is_inline]
        fetched = {}

        async def fetch(key: bytes) -> None:
            wanted = ranges[key]
            rows = await self._rows_at(
                lookup, node, ReadOp.RANGE, wanted.start, wanted.end, _COMPANION_ROWS_MAX
            )
            if rows:
                fetched[key] = [Update(*row) for row in rows.items()]

        for at in range(0, len(versions), _LISTS_AT_ONCE):
            await asyncio.gather(*map(fetch, versions[at : at + _LISTS_AT_ONCE]))
        return fetched

    async def _rows_at(
        self, lookup: Lookup, node: NodeId, op: ReadOp, *arguments: Any
    ) -> dict[bytes, bytes]:
        """Return the rows of a read that asks only one replica."""
        responses = await self.read_responses(lookup, NodeSet(0, (node,), 1), op, *arguments)
        return responses[node].rows


async def _race_with_offer(offer: asyncio.Task[bool], write: Coroutine[Any, Any, None]) -> None:
    """Wait for a node's response to a write, or succeed early if it accepts the pipelined write."""
    written = asyncio.create_task(write)
    try:
        await asyncio.wait([offer, written], return_when=asyncio.FIRST_COMPLETED)
        if not (offer.done() and not offer.cancelled() and offer.result()):
            await written
    finally:
        await cancel_and_wait(written)


def size_of(changes: Iterable[Change]) -> int:
    """Return an estimate of the changes' size in a message, in bytes. It is never too low."""
    return sum(
        [
            _ROW_BYTES + len(one.key) + (0 if isinstance(one, Removal) else len(one.value))
            for one in changes
        ]
    )


def _without(response: ReadResponse, aborted: set[bytes]) -> ReadResponse:
    rows = {key: value for key, value in response.rows.items() if key not in aborted}
    return response._replace(rows=rows)


def _pack_changes(changes: Sequence[Change]) -> list[tuple[bytes, ...]]:
    return [tuple(change) for change in changes]


def _fail(outcome: QuorumRound) -> NoReturn:
    error = outcome.error()
    if isinstance(error, CallerError):
        raise error
    if outcome.failed_with(VersioningChanged):
        raise VersioningChanged
    for node in outcome.failed_with(StaleLayout):
        raise LayoutOutdated(node)
    for kind in (Undecided, BucketClosing):
        if outcome.failed_with(kind):
            raise kind
    for cause in (DamagedRow, Fenced):
        if outcome.failed_with(cause):
            raise error from cause()
    raise error


def may_concern_one_row(error: Exception) -> bool:
    """Return whether a request that failed with `error` might succeed for some of its rows."""
    return isinstance(error, Fenced | DiskFull) or isinstance(error.__cause__, DamagedRow | Fenced)


def _split_messages(
    rows: Iterable[Update], bundles: Mapping[bytes, list[Update]]
) -> Iterable[list[Update]]:
    """Split the rows into bounded messages, keeping each row with the rows that accompany it."""
    part: list[Update] = []
    size = 0
    for row in rows:
        together = bundles[row.key]
        more = size_of(together)
        if part and size + more > _REPAIR_BYTES_MAX:
            yield part
            part, size = [], 0
        part += together
        size += more
    if part:
        yield part
