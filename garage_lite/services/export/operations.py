"""The node's side of `garage-lite export`: reads a bucket's rows and objects for an administrator.

These operations are served on the RPC port only, so an admin token gives no access to objects.
They keep no state between calls.

    export/bucket: [bucket id] -> the bucket's catalog row
    export/rows:   [bucket id, start] -> [object rows from `start` on, next start or nil]
    export/read:   [bucket id, key, version id or nil, [SSE-C key, its MD5] or nil]
                   -> [timestamp, object row] and the content as a stream, or nil if it is deleted
    export/block:  [hash] -> nil, and the block's content as a stream; for rows that are set aside
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncGenerator, Awaitable, Callable
from functools import partial
from typing import Any, Final

from garage_lite.context.node import NodeContext
from garage_lite.core.errors import ContentGone, InvalidArgument, NoSuchKey, NoSuchVersion
from garage_lite.core.ids import BLOCK_HASH_BYTES, BlockHash, BucketId
from garage_lite.core.limits import KIB, STORED_KEY_BYTES_MAX
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.rowkeys import Table, after_prefix, in_bucket
from garage_lite.core.net.rpc.session import RpcReply
from garage_lite.core.store.objects.service import Objects
from garage_lite.core.store.objects.sse_c import CustomerKey

PAGE_BYTES: Final = 256 * KIB
"""A page ends with the row that reaches this size."""


def export_operations(context: NodeContext) -> dict[str, Callable[[Any], Awaitable[Any]]]:
    """Return each operation by name as a function of its parameters."""
    return {
        "export/bucket": partial(_bucket, context),
        "export/rows": partial(_rows, context),
        "export/read": partial(_read, Objects(context.storage), context),
        "export/block": partial(_block, context),
    }


async def _bucket(context: NodeContext, parameters: Any) -> bytes:
    match parameters:
        case [bytes() as bucket, *_]:
            return context.catalog.bucket_by_id(BucketId(bucket)).encode()
    raise InvalidArgument("expected a bucket id")


async def _rows(context: NodeContext, parameters: Any) -> list[Any]:
    match parameters:
        case [bytes() as bucket, bytes() as start, *_]:
            prefix = in_bucket(Table.OBJECT, context.catalog.bucket_by_id(BucketId(bucket)).id)
        case _:
            raise InvalidArgument("expected a bucket id and a start key")
    rows: list[tuple[bytes, bytes]] = []
    size = 0
    async for keys, values in context.storage.tables.scan(max(start, prefix), after_prefix(prefix)):
        for row, value in zip(keys, values, strict=True):
            rows.append((row, value))
            size += len(row) + len(value)
            if size >= PAGE_BYTES:
                return [rows, row + b"\0"]
        await asyncio.sleep(0)
    return [rows, None]


async def _read(objects: Objects, context: NodeContext, parameters: Any) -> RpcReply | None:
    match parameters:
        case [bytes() as bucket, bytes() as key, str() | None as version_id, secret, *_] if (
            0 < len(key) <= STORED_KEY_BYTES_MAX
        ):
            bucket_id = context.catalog.bucket_by_id(BucketId(bucket)).id
        case _:
            raise InvalidArgument("expected a bucket id, a key, a version id and an SSE-C key")
    try:
        version = await objects.head(bucket_id, key, version_id)
    except NoSuchKey, NoSuchVersion:
        return None
    customer_key = None
    match secret:
        case [bytes() as raw, str() as md5] if version.meta.needs_customer_key:
            customer_key = CustomerKey.checked(raw, md5)
    content = _content(objects, bucket_id, version, customer_key)
    try:
        await anext(content)
    except ContentGone:
        await objects.check_not_lost(bucket_id, key, version)
        raise
    return RpcReply([list(version.timestamp), version.encode()], content)


async def _block(context: NodeContext, parameters: Any) -> RpcReply:
    match parameters:
        case [bytes() as block, *_] if len(block) == BLOCK_HASH_BYTES:
            content = await context.storage.blocks.get(BlockHash(block))
        case _:
            raise InvalidArgument("expected a block's hash")
    return RpcReply(None, _as_stream(content))


async def _as_stream(content: bytes) -> AsyncGenerator[bytes]:
    yield content


async def _content(
    objects: Objects, bucket: BucketId, version: ObjectVersion, key: CustomerKey | None
) -> AsyncGenerator[bytes]:
    """Yield an empty chunk once the version is open, and then its content.

    The event loop closes an abandoned generator only if it was started. The caller therefore takes
    the empty chunk, so that the read's lease and memory are released if the client disconnects.
    """
    stream = await objects.read(bucket, version, 0, version.size, key)
    async with contextlib.aclosing(stream):
        yield b""
        async for chunk in stream:
            yield chunk
