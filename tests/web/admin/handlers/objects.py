"""Stores objects on the node that the admin tests use."""

from __future__ import annotations

from collections.abc import Mapping

from garage_lite.core.ids import BucketId
from garage_lite.core.model.objects import Checksum
from garage_lite.core.store.objects.requests import PutRequest
from tests.web.admin.conftest import Lone


class Content:
    """An in-memory request body."""

    def __init__(self, content: bytes) -> None:
        self.size: int | None = len(content)
        self.digests: frozenset[str] = frozenset()
        self._left = content

    async def read(self) -> bytes:
        chunk, self._left = self._left[:200_000], self._left[200_000:]
        return chunk

    def finish(self, size: int, digests: Mapping[str, bytes]) -> Checksum | None:
        return None


async def put(lone: Lone, bucket: str, key: bytes, content: bytes) -> None:
    row = lone.context.catalog.bucket_by_id(BucketId(bytes.fromhex(bucket)))
    headers = (("content-type", "text/plain"),)
    await lone.objects.put(PutRequest(row, key, Content(content), headers))
