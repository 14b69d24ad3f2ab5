"""The steps of a multipart upload to a simulated cluster."""

from __future__ import annotations

from garage_lite.core.errors import GarageLiteError
from garage_lite.core.ids import VersionId
from garage_lite.core.store.multipart.complete import CompletedPart, CompleteRequest, CompleteResult
from garage_lite.core.store.multipart.service import CreateUploadRequest, PartRequest
from tests.core.store.world import Bytes
from tests.sim.cases.scripted import ABSENT, BUCKET, at
from tests.sim.harness.cluster import Cluster

KEY = b"key"


async def begun(cluster: Cluster) -> VersionId:
    request = CreateUploadRequest(BUCKET, KEY, "GK")
    upload, _ = await at(cluster, 0, lambda node: node.uploads.create(request))
    return upload


async def part(
    cluster: Cluster, by: int, upload: VersionId, number: int, body: bytes
) -> CompletedPart:
    request = PartRequest(BUCKET, KEY, upload, number, Bytes(body))
    stored = await at(cluster, by, lambda node: node.uploads.put_part(request))
    return CompletedPart(number, stored.etag_text)


async def complete(
    cluster: Cluster, by: int, upload: VersionId, *claims: CompletedPart, absent: bool = False
) -> CompleteResult | GarageLiteError:
    request = CompleteRequest(BUCKET, KEY, upload, claims, guard=ABSENT if absent else None)
    try:
        return await at(cluster, by, lambda node: node.uploads.complete(request))
    except GarageLiteError as error:
        return error
