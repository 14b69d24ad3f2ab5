"""Asks the replicas of a bucket what counts against its quotas.

bucket/usage: [bucket id] -> the fields of `Usage`
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from typing import Final

from garage_lite.core.disk.footprints import Footprints
from garage_lite.core.errors import InvalidArgument, NodeError
from garage_lite.core.ids import BUCKET_ID_BYTES, BucketId, NodeId
from garage_lite.core.model.quotas import Usage
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.net.rpc.session import RpcRequest

log = logging.getLogger(__name__)

USAGE: Final = "bucket/usage"
CALL_SECONDS: Final = 3.0


class UsageReports:
    """The client and server of the endpoint, which the constructor registers."""

    def __init__(self, footprints: Footprints, cluster: Cluster) -> None:
        self.local = footprints.usage
        self._cluster = cluster
        cluster.endpoints.serve(USAGE, self._on_usage)

    async def of_majority(self, bucket: BucketId, replicas: Sequence[NodeId]) -> list[Usage]:
        """Return the reports of a majority of the replicas, or of as many as give one."""
        calls = [asyncio.ensure_future(self._ask(node, bucket)) for node in replicas]
        reports: list[Usage] = []
        try:
            for answer in asyncio.as_completed(calls):
                if (report := await answer) is not None:
                    reports.append(report)
                if 2 * len(reports) > len(replicas):
                    break
        finally:
            for call in calls:
                call.cancel()
        return reports

    async def _ask(self, node: NodeId, bucket: BucketId) -> Usage | None:
        try:
            reply = await self._cluster.call(node, USAGE, [bucket], timeout=CALL_SECONDS)
        except NodeError as error:
            log.debug("node %s reports no usage: %s", node.hex()[:16], error)
            return None
        fields = reply.payload[: len(Usage._fields)] if isinstance(reply.payload, list) else []
        is_valid = len(fields) == len(Usage._fields) and all(type(one) is int for one in fields)
        return Usage(*fields) if is_valid else None

    async def _on_usage(self, request: RpcRequest) -> list[int]:
        match request.payload:
            case [bytes() as bucket, *_] if len(bucket) == BUCKET_ID_BYTES:
                return list(await self.local(BucketId(bucket)))
        raise InvalidArgument("a peer sent a malformed query")
