"""The export source that reads through a running node. See operations.py for the calls."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Sequence
from typing import Any, Final

from garage_lite.core.ids import BlockHash, BucketId
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.rowkeys import VersionTimestamp
from garage_lite.core.net.rpc.session import JSON_API, CallTimedOut, RpcClient, RpcReply
from garage_lite.core.ports import Buffer
from garage_lite.core.store.objects.sse_c import CustomerKey
from garage_lite.core.wire.mux import BUSY, PeerFailed
from garage_lite.services.export.source import BucketFacts, Content, Entry, ExportFailed, Unreadable
from garage_lite.web.admin.api import ops
lazy from garage_lite.web.admin.api.buckets import GetBucketInfoResponse

CALL_SECONDS: Final = 60.0
STALL_SECONDS: Final = 300.0
"""Maximum wait for the next bytes of an object. A busy node makes a read wait for memory."""
_RETRY_SECONDS: Final = (0.1, 1.0)
_TRANSIENT: Final = frozenset({BUSY, "TooBusy", "Unavailable", "Undecided", "StaleLayout"})
_USE_DISKS: Final = (
    "To export what this node's disks hold, stop the node and run the command again."
)


class OnlineSource:
    def __init__(self, client: RpcClient, bucket: BucketFacts) -> None:
        self._client = client
        self.bucket = bucket

    @classmethod
    async def open(cls, client: RpcClient, name: str) -> OnlineSource:
        """Find a bucket by global alias or id prefix. Raises ExportFailed."""
        try:
            find = ops.GetBucketInfo({"search": name})
            info: GetBucketInfoResponse = (await _call(client, find.name, find.request)).payload
            bucket_id = BucketId(bytes.fromhex(info["id"]))
            row = (await _call(client, "export/bucket", [bucket_id])).payload
        except PeerFailed as error:
            if error.code == "NoSuchBucket":
                text = f"there is no bucket {name}. `garage-lite bucket list` shows the buckets."
            elif error.code == "NoSuchEndpoint":
                text = f"the node runs a version without export, so update it first. {_USE_DISKS}"
            elif error.status >= 500:
                text = f"the node cannot read the bucket: {error.message}\n{_USE_DISKS}"
            else:
                text = error.message
            raise ExportFailed(text) from error
        return cls(client, BucketFacts(bucket_id, Bucket.decode(bucket_id, row), info["objects"]))

    async def rows(self) -> AsyncIterator[Sequence[tuple[bytes, bytes]]]:
        start = b""
        while start is not None:
            try:
                reply = await _call(self._client, "export/rows", [self.bucket.id, start])
            except PeerFailed as error:
                text = f"the node cannot list the bucket: {error.message}\n{_USE_DISKS}"
                raise ExportFailed(text) from error
            rows, start, *_ = reply.payload
            yield rows

    async def read(self, entry: Entry, newest: bool, key: CustomerKey | None) -> Content | None:
        version_id = None if newest else entry.version.version_id
        secret = None if key is None else [key.key, key.md5]
        try:
            parameters = [self.bucket.id, entry.key, version_id, secret]
            reply = await _call(self._client, "export/read", parameters, STALL_SECONDS)
        except PeerFailed as error:
            raise Unreadable(error.message) from error
        if reply.stream is None:
            return None
        timestamp, row, *_ = reply.payload
        content = Content(
            ObjectVersion.decode(VersionTimestamp(*timestamp), row), _chunks(reply.stream)
        )
        if entry.current or content.version.timestamp == entry.version.timestamp:
            return content
        async for _ in content.chunks:  # An older null version was replaced by a new one.
            pass
        return None

    def may_be_outdated(self, entry: Entry) -> bool:
        return False


async def read_block(client: RpcClient, block: BlockHash) -> bytes:
    """Return a block from wherever the node keeps it now. Raises Unreadable."""
    try:
        reply = await _call(client, "export/block", [block], STALL_SECONDS)
    except PeerFailed as error:
        raise Unreadable(error.message) from error
    assert reply.stream is not None
    return b"".join([bytes(chunk) async for chunk in _chunks(reply.stream)])


async def _call(
    client: RpcClient, operation: str, parameters: Any, seconds: float = CALL_SECONDS
) -> RpcReply:
    """Call an operation, and repeat it after a transient error."""
    for pause in _RETRY_SECONDS:
        try:
            return await client.session.call(JSON_API, [operation, parameters], timeout=seconds)
        except PeerFailed as error:
            if error.code not in _TRANSIENT:
                raise
        await asyncio.sleep(pause)
    return await client.session.call(JSON_API, [operation, parameters], timeout=seconds)


async def _chunks(stream: AsyncIterator[Buffer]) -> AsyncIterator[Buffer]:
    while True:
        try:
            async with asyncio.timeout(STALL_SECONDS):
                chunk = await anext(stream, None)
        except PeerFailed as error:
            raise Unreadable(error.message) from error
        except TimeoutError as error:
            raise CallTimedOut(f"the node sent no data for {STALL_SECONDS:g} s") from error
        if chunk is None:
            return
        yield chunk
