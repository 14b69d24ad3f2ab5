"""A scenario in which one upload is completed twice, with different parts, outside the consistent
mode. No Paxos round picks a winner there, so both completions may become versions.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
from typing import Final

from garage_lite.core.errors import GarageLiteError, NoSuchUpload, Unavailable
from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.store.multipart.complete import CompletedPart, CompleteRequest
from garage_lite.core.store.multipart.service import CreateUploadRequest, PartRequest
from garage_lite.node import Node
from tests.sim.harness.simulation import Run
from tests.sim.workloads.pairs import NODES
from tests.support.objects import Bytes

KEY: Final = b"key"
CASCADE_SECONDS: Final = 60.0
"""Long enough for any replica to start the cascade that follows a completion."""


async def two_completions(run: Run) -> None:
    """Complete an upload on an isolated node, and with another part on the other side.

    The other part has another number, or replaces the first. Every version that is listed after the
    partition must have the content that its ETag describes.
    """
    cluster, chance = run.cluster, run.random
    first, second, third = (cluster.nodes[number] for number in chance.sample(NODES, 3))
    if chance.random() < 0.5:
        await first.run(lambda node: node.buckets.set_versioning(run.bucket.id, Versioning.ENABLED))
    await asyncio.sleep(2)
    bucket = await first.run(lambda node: node.catalog.find("photos"))
    upload, _ = await first.run(
        lambda node: node.uploads.create(CreateUploadRequest(bucket, KEY, "GK"))
    )
    contents: dict[bytes, bytes] = {}

    async def put_part(node: Node, number: int) -> CompletedPart:
        content = chance.randbytes(chance.choice((5000, 9000)))
        part = await node.uploads.put_part(PartRequest(bucket, KEY, upload, number, Bytes(content)))
        contents[hashlib.md5(part.etag).digest()] = content
        return CompletedPart(number, part.etag_text)

    async def complete(node: Node, part: CompletedPart) -> None:
        with contextlib.suppress(Unavailable, NoSuchUpload):
            await node.uploads.complete(CompleteRequest(bucket, KEY, upload, [part]))

    one = await first.run(lambda node: put_part(node, 1))
    await asyncio.sleep(2)
    cluster.isolate([first.number])
    await first.run(lambda node: complete(node, one))
    two = await second.run(lambda node: put_part(node, chance.choice((1, 2))))
    if chance.random() < 0.5:
        cluster.isolate([third.number])
    await second.run(lambda node: complete(node, two))
    await asyncio.sleep(CASCADE_SECONDS)
    cluster.network.heal()
    await asyncio.sleep(2 * CASCADE_SECONDS)
    for reader in cluster.nodes:
        run.wrong += await reader.run(lambda node: _unreadable(node, bucket, contents))


async def _unreadable(node: Node, bucket: Bucket, contents: dict[bytes, bytes]) -> list[str]:
    entries = (await node.listing.versions(bucket.id)).entries
    wrong = [] if entries else ["neither completion took effect"]
    for entry in entries:
        try:
            version = await node.objects.head(bucket.id, KEY, entry.version_id)
            stream = await node.objects.read(bucket.id, version, 0, version.size)
            if b"".join([piece async for piece in stream]) != contents[version.etag]:
                wrong.append(f"version {entry.version_id} has the parts of another completion")
        except GarageLiteError as error:
            wrong.append(f"version {entry.version_id} cannot be read: {error!r}")
    return wrong
