"""The steps of a multipart upload to the store."""

from __future__ import annotations

from garage_lite.core.ids import VersionId
from garage_lite.core.model.uploads import UploadPart
from garage_lite.core.store.multipart.complete import CompletedPart, CompleteRequest, CompleteResult
from garage_lite.core.store.multipart.service import PartRequest
from garage_lite.core.store.objects.sse_c import CustomerKey
from tests.core.store.world import BLOCK, World, pattern
from tests.support.objects import Bytes, begin_upload

PARTS = {number: pattern(2 * BLOCK + 100 * number, seed=number) for number in (1, 2, 5, 7)}
WHOLE = b"".join(PARTS.values())


async def create(w: World, key: bytes = b"key", **more: object) -> VersionId:
    return await begin_upload(w, w.bucket, key, "GK1", **more)


async def store_part(
    w: World,
    upload_id: VersionId,
    number: int,
    content: bytes | Bytes,
    key: bytes = b"key",
    customer_key: CustomerKey | None = None,
) -> UploadPart:
    body = Bytes(content) if isinstance(content, bytes) else content
    return await w.uploads.put_part(
        PartRequest(w.bucket, key, upload_id, number, body, customer_key)
    )


async def put_all(w: World, upload_id: VersionId) -> list[CompletedPart]:
    claims = {}
    for number in (7, 2, 1, 5):
        part = await store_part(w, upload_id, number, PARTS[number])
        claims[number] = CompletedPart(number, part.etag_text)
    return [claims[number] for number in sorted(claims)]


async def complete(
    w: World, upload_id: VersionId, claims: list[CompletedPart], key: bytes = b"key", **more: object
) -> CompleteResult:
    request = CompleteRequest(w.bucket, key, upload_id, claims, **more)  # type: ignore[arg-type]
    return await w.uploads.complete(request)
