"""Leases that keep other nodes from deleting data during a long read.

A reader always holds a lease on its own node. If the object is deleted during the read, each
replica of its rows keeps the data for `CASCADE_DELAY_MS`. A read that lasts longer than half that
time requests a lease from all those replicas and renews it until the read ends. A lease that is not
renewed expires.

    lease/read: [name, seconds] -> nil        keep the data with that id for this long
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Iterator
from typing import Final

from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.disk.block.locks import BlockLeases
from garage_lite.core.errors import GarageLiteError, InvalidArgument, Unavailable
from garage_lite.core.ids import VERSION_ID_BYTES, BucketId, NodeId
from garage_lite.core.limits import READ_LEASES_MAX
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.net.rpc.session import RpcRequest
from garage_lite.core.table.write_batch import CASCADE_DELAY_MS

log = logging.getLogger("garage_lite.core.cluster.read_leases")

HOLD: Final = "lease/read"
RENEW_SECONDS: Final = CASCADE_DELAY_MS / 2000
LEASE_SECONDS: Final = 2 * RENEW_SECONDS + 60
"""Long enough to survive one failed renewal."""
CALL_SECONDS: Final = 10.0


class ReadLeases:
    """The leases that one node requests for its own reads and grants for its peers' reads."""

    def __init__(self, local: BlockLeases, cluster: Cluster, layout: ClusterLayout) -> None:
        """Start serving lease requests from peers."""
        self._local = local
        self._cluster = cluster
        self._layout = layout
        self._granted: dict[bytes, tuple[contextlib.ExitStack, asyncio.TimerHandle]] = {}
        cluster.endpoints.serve(HOLD, self._on_hold)

    @contextlib.contextmanager
    def hold(self, bucket: BucketId, name: bytes) -> Iterator[None]:
        """Hold a lease on the version or data id `name` while it is being read."""
        keeping: list[asyncio.Task[None]] = []

        def keep() -> None:
            keeping.append(asyncio.create_task(self._renew(bucket, name)))

        timer = asyncio.get_running_loop().call_later(RENEW_SECONDS, keep)
        try:
            with self._local.hold(name):
                yield
        finally:
            timer.cancel()
            for task in keeping:
                task.cancel()

    async def _renew(self, bucket: BucketId, name: bytes) -> None:
        while True:
            sets = self._layout.lookup.write_sets(bucket[0])
            nodes = {node for one in sets for node in one.nodes} - {self._cluster.node}
            await asyncio.gather(*(self._request_lease(node, name) for node in sorted(nodes)))
            await asyncio.sleep(RENEW_SECONDS)

    async def _request_lease(self, node: NodeId, name: bytes) -> None:
        try:
            payload = [name, int(LEASE_SECONDS)]
            await self._cluster.call(node, HOLD, payload, timeout=CALL_SECONDS)
        except GarageLiteError as error:
            log.debug("node %s grants no lease for a long read: %s", node.hex()[:16], error)

    async def _on_hold(self, request: RpcRequest) -> None:
        match request.payload:
            case [bytes() as name, int() as seconds, *_] if (
                len(name) == VERSION_ID_BYTES and 0 < seconds <= LEASE_SECONDS
            ):
                self._grant(name, seconds)
                return
        raise InvalidArgument("a peer asked for what is no lease")

    def _grant(self, name: bytes, seconds: int) -> None:
        before = self._granted.pop(name, None)
        if before is None and len(self._granted) >= READ_LEASES_MAX:
            raise Unavailable("too many long reads")
        if before is not None:
            before[1].cancel()
        held = contextlib.ExitStack() if before is None else before[0]
        if before is None:
            held.enter_context(self._local.hold(name))
        timer = asyncio.get_running_loop().call_later(seconds, self._expire, name)
        self._granted[name] = held, timer

    def _expire(self, name: bytes) -> None:
        self._granted.pop(name)[0].close()

    def close(self) -> None:
        """Release all leases granted to peers."""
        for _, timer in self._granted.values():
            timer.cancel()
        for name in list(self._granted):
            self._expire(name)
