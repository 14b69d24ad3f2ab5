"""The steps of a multipart upload to a simulated cluster."""

from __future__ import annotations

from garage_lite.core.errors import GarageLiteError
from garage_lite.core.ids import VersionId
from garage_lite.core.store.multipart.complete import CompletedPart, CompleteRequest, CompleteResult
from tests.sim.cases.scripted import ABSENT, BUCKET, at
from tests.sim.harness.cluster import Cluster
from tests.support.objects import begin_upload, put_part

KEY = b"key"


async def begun(cluster: Cluster) -> VersionId:
    return await at(cluster, 0, begin_upload, BUCKET, KEY)


async def part(
    cluster: Cluster, by: int, upload: VersionId, number: int, body: bytes
) -> CompletedPart:
    return await at(cluster, by, put_part, BUCKET, KEY, upload, number, body)


async def complete(
    cluster: Cluster, by: int, upload: VersionId, *claims: CompletedPart, absent: bool = False
) -> CompleteResult | GarageLiteError:
    request = CompleteRequest(BUCKET, KEY, upload, claims, guard=ABSENT if absent else None)
    try:
        return await at(cluster, by, lambda node: node.uploads.complete(request))
    except GarageLiteError as error:
        return error
