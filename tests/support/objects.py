"""Writes and reads objects without the web layer, in this process or in the simulator.

`node` is a running `Node`, or anything else that has its `objects` and `uploads`, such as the
`World` of tests/core/store. A bucket is a row, or a name that the node's catalog knows. Options are
fields of the request.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Mapping
from typing import Any

from garage_lite.core.errors import BadDigest, NoSuchKey
from garage_lite.core.ids import VersionId
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.objects import Checksum, ObjectVersion
from garage_lite.core.store.multipart.complete import CompletedPart, CompleteRequest, CompleteResult
from garage_lite.core.store.multipart.service import CreateUploadRequest, PartRequest
from garage_lite.core.store.objects.requests import PutRequest
from garage_lite.core.store.objects.sse_c import CustomerKey


class Bytes:
    """An in-memory request body that is read in chunks of `chunk` bytes."""

    def __init__(
        self,
        content: bytes,
        chunk: int = 333,
        digests: Iterable[str] = (),
        expected: Mapping[str, bytes] | None = None,
        announced: bool = True,
    ) -> None:
        self.size = len(content) if announced else None
        self.digests = frozenset(digests) | frozenset(expected or ())
        self.expected = dict(expected or {})
        self.asked = 0
        """Number of calls to `read`."""
        self._chunks = [content[at : at + chunk] for at in range(0, len(content), chunk)]

    async def read(self) -> bytes:
        self.asked += 1
        await asyncio.sleep(0)
        return self._chunks.pop(0) if self._chunks else b""

    def finish(self, size: int, digests: Mapping[str, bytes]) -> Checksum | None:
        for name, value in self.expected.items():
            if digests[name] != value:
                raise BadDigest
        names = sorted(self.digests - {"MD5"})
        return Checksum(names[0], digests[names[0]]) if names else None


async def _place(node: Any, bucket: Bucket | str, key: bytes | str) -> tuple[Bucket, bytes]:
    row = await node.catalog.find(bucket) if isinstance(bucket, str) else bucket
    return row, key.encode() if isinstance(key, str) else key


def _body(content: bytes | Bytes) -> Bytes:
    return Bytes(content) if isinstance(content, bytes) else content


async def put(
    node: Any, bucket: Bucket | str, key: bytes | str, content: bytes | Bytes, /, **options: Any
) -> ObjectVersion:
    bucket, key = await _place(node, bucket, key)
    return await node.objects.put(PutRequest(bucket, key, _body(content), **options))


async def get(
    node: Any,
    bucket: Bucket | str,
    key: bytes | str,
    version_id: str | None = None,
    customer_key: CustomerKey | None = None,
) -> bytes:
    """Return the whole content. Raises NoSuchKey."""
    bucket, key = await _place(node, bucket, key)
    version = await node.objects.head(bucket.id, key, version_id)
    stream = await node.objects.read(bucket.id, version, 0, version.size, customer_key)
    return b"".join([piece async for piece in stream])


async def get_or_none(node: Any, bucket: Bucket | str, key: bytes | str) -> bytes | None:
    try:
        return await get(node, bucket, key)
    except NoSuchKey:
        return None


async def begin_upload(
    node: Any, bucket: Bucket | str, key: bytes | str, initiator: str = "GK", **options: Any
) -> VersionId:
    request = CreateUploadRequest(*await _place(node, bucket, key), initiator, **options)
    upload, _ = await node.uploads.create(request)
    return upload


async def put_part(
    node: Any,
    bucket: Bucket | str,
    key: bytes | str,
    upload: VersionId,
    number: int,
    content: bytes | Bytes,
) -> CompletedPart:
    request = PartRequest(*await _place(node, bucket, key), upload, number, _body(content))
    return CompletedPart(number, (await node.uploads.put_part(request)).etag_text)


async def open_upload(
    node: Any, bucket: Bucket | str, key: bytes | str, *parts: bytes | Bytes, **options: Any
) -> CompleteRequest:
    """Begin an upload, send its parts in turn, and return the request that would complete it."""
    place = await _place(node, bucket, key)
    upload = await begin_upload(node, *place, **options)
    claims = [await put_part(node, *place, upload, n, part) for n, part in enumerate(parts, 1)]
    return CompleteRequest(*place, upload, claims)


async def put_multipart(
    node: Any, bucket: Bucket | str, key: bytes | str, *parts: bytes | Bytes, **options: Any
) -> CompleteResult:
    return await node.uploads.complete(await open_upload(node, bucket, key, *parts, **options))
