"""The last write of an upload, sent behind its blocks instead of after their acknowledgements.

No replica may hold a version or a part before its blocks are at a write quorum. Where two nodes
are one, a peer can tell that half a round trip before the writer can: the writer *offers* the write
once it has the blocks itself, and the peer takes it once it has them too.

    rows/write/offer: [as rows/write (four members), [row key, ...]] -> as rows/write
        the keys: of the references, pages and pending data that travel with those blocks

The write is still sent to all when the blocks are acknowledged; the answer to an offer only stands
for that node's answer to it, a round trip sooner. So nothing depends on offers: one may be lost,
refused, or unknown to an older node.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Iterator, Sequence
from typing import Any, Final

from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.cluster.table.messages import read_changes, read_checks, read_keys, shared
from garage_lite.core.cluster.table.quorum_io import Offered
from garage_lite.core.cluster.table.service import Flags, Late
from garage_lite.core.errors import GarageLiteError, InvalidArgument, Unavailable
from garage_lite.core.ids import BLOCK_HASH_BYTES, BlockHash, NodeId
from garage_lite.core.layout.lookup import Lookup
from garage_lite.core.model.rowkeys import Table
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.net.rpc.session import Request
from garage_lite.core.table.preconditions import Check
from garage_lite.core.table.schema import Change

log = logging.getLogger("garage_lite.core.cluster.offers")

OFFER: Final = "rows/write/offer"
FAR_SECONDS: Final = 0.01
"""A shorter round trip is not worth a message more."""
WAIT_SECONDS: Final = 60.0
WAITING_MAX: Final = 32
"""Offers that wait here for blocks: each takes up one of the calls of its link."""
KEYS_MAX: Final = 64


def partners(lookup: Lookup, node: NodeId, keys: Sequence[bytes]) -> list[NodeId]:
    """Those that make with `node` a write quorum of each of the rows, in every active version."""
    found = set(lookup.nodes) - {node}
    for key in keys:
        for one in lookup.write_sets(key[1], data=key[0] == Table.BLOCK_REF):
            if one.needed != 2 or node not in one.nodes:
                return []
            found.intersection_update(one.nodes)
    return sorted(found)


class Offers:
    """Makes those of one node, and takes those of its peers."""

    def __init__(
        self, store: BlockStore, cluster: Cluster, layout: ClusterLayout, kept: asyncio.Event
    ) -> None:
        """`kept` is set for a moment whenever a block was kept here with its rows."""
        self._store = store
        self._cluster = cluster
        self._layout = layout
        self._kept = kept
        self._waiting = 0
        cluster.endpoints.serve(OFFER, self._on_offer)

    def takers(self, keys: Sequence[bytes]) -> list[NodeId]:
        """To whom it pays to offer a write that must come after these rows and their blocks."""
        cluster = self._cluster
        if not 0 < len(keys) <= KEYS_MAX:
            return []
        able = list(filter(cluster.is_up, partners(self._layout.lookup, cluster.node, keys)))
        return able if all(cluster.round_trip(node) >= FAR_SECONDS for node in able) else []

    @contextlib.contextmanager
    def made(
        self, keys: Sequence[bytes], changes: Sequence[Change], checks: Sequence[Check], new: bool
    ) -> Iterator[Offered]:
        """Offer a write (see `Tables.write`) of rows of the partition of the pages among `keys`.
        From now on it may take effect at any time."""
        with self._layout.writing() as lookup:
            flags = Flags.NONE if new else Flags.MERGE
            payload = [lookup.versions[-1], changes, int(flags), checks, keys]
            offered = {
                node: asyncio.create_task(self._offer(node, keys, payload))
                for node in self.takers(keys)
            }
            try:
                yield offered
            finally:
                for task in offered.values():
                    task.cancel()

    async def _offer(self, node: NodeId, keys: Sequence[bytes], payload: list[Any]) -> bool:
        try:
            await self._until_held(keys)
            reply = await self._cluster.call(node, OFFER, payload, timeout=WAIT_SECONDS)
        except GarageLiteError as error:
            log.debug("a write was offered in vain, and is sent as any other: %s", error)
            return False
        return not reply.payload

    async def _on_offer(self, request: Request) -> list[Late]:
        match request.payload:
            case [
                int() as version,
                list() as changes,
                int() as flags,
                list() as checks,
                list() as keys,
                *_,
            ] if 0 < len(keys) <= KEYS_MAX:
                write = read_changes(changes), read_checks(checks), flags
                await self._until_held([shared(key) for key in read_keys(keys)])
                self._layout.refuse_stale(request.peer, version)
                return await self._store.tables.rows.write(*write)
        raise InvalidArgument("a peer offered what is no write")

    async def _until_held(self, keys: Sequence[bytes]) -> None:
        """The rows are durable here on return, and so are the blocks they refer to. Raises
        Unavailable, StorageFailed."""
        if self._waiting >= WAITING_MAX:
            raise Unavailable("too many writes wait for their blocks")
        store = self._store
        self._waiting += 1
        try:
            async with asyncio.timeout(WAIT_SECONDS):
                for key in keys:
                    while not store.replica.durable.get(key):
                        await self._kept.wait()
                    if key[0] == Table.BLOCK_REF:
                        await self._check_file(BlockHash(key[2 : 2 + BLOCK_HASH_BYTES]))
        except TimeoutError as error:
            raise Unavailable("the blocks of a write did not come") from error
        finally:
            self._waiting -= 1

    async def _check_file(self, block: BlockHash) -> None:
        # A file that is being written is durable when the lock is ours.
        async with self._store.locks.hold(block):
            if not self._store.files.has(block):
                raise Unavailable("a reference has come without its block")
