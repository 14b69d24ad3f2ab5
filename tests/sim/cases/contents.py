"""Reads an object's content from a simulated node."""

from __future__ import annotations

from garage_lite.core.errors import NoSuchKey
from garage_lite.core.model.buckets import Bucket
from garage_lite.node import Node


async def content_of(node: Node, bucket: Bucket, key: bytes) -> bytes | None:
    try:
        version = await node.objects.head(bucket.id, key)
    except NoSuchKey:
        return None
    stream = await node.objects.read(bucket.id, version, 0, version.size)
    return b"".join([piece async for piece in stream])
