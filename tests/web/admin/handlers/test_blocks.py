"""Tests for finding what refers to a block, and for what purging a lost block deletes."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any, cast

import pytest
from blake3 import blake3

from garage_lite.core.errors import NoSuchKey
from garage_lite.core.ids import BucketId
from garage_lite.core.model.object_lock.configuration import DefaultRetention, LockMode
from garage_lite.core.store.multipart.service import CreateUploadRequest, PartRequest
from garage_lite.node import Node
from garage_lite.web.admin.handlers.blocks import purge_blocks
from garage_lite.web.admin.protocol.context import AdminContext
from tests.core.blocks_on_disk import named, noise
from tests.sim.cases.scripted import BUCKET, run_on
from tests.sim.harness.cluster import Cluster
from tests.support.objects import Bytes, get, put
from tests.web.admin.conftest import CHUNK_BYTES, HERE, Lone

CONTENT = noise(1, 50_000)
BLOCK = blake3(CONTENT).hexdigest()


async def error_of(lone: Lone, name: str, body: Any) -> str:
    answer = await lone.do(name, {"node": "self", "body": body})
    return str(answer["error"][HERE.hex()])


async def used_twice(lone: Lone) -> str:
    """Store the same block in an object and in an upload part, and return the bucket id."""
    bucket = await lone.bucket()
    await lone.put(bucket, b"key", CONTENT)
    row = lone.context.catalog.bucket_by_id(BucketId(bytes.fromhex(bucket)))
    uploads = lone.context.uploads
    upload, _ = await uploads.create(CreateUploadRequest(row, b"parts", "GK0"))
    await uploads.put_part(PartRequest(row, b"parts", upload, 1, Bytes(CONTENT, CHUNK_BYTES)))
    return bucket


async def test_the_users_of_a_block_are_listed(lone: Lone) -> None:
    bucket = await used_twice(lone)
    info = await lone.here("GetBlockInfo", {"blockHash": BLOCK[:7]})
    assert info == await lone.here("GetBlockInfo", {"blockHash": BLOCK})
    assert (info["blockHash"], info["refcount"]) == (BLOCK, 2)
    links = [version["backlink"] for version in info["versions"]]
    assert {"object": {"bucketId": bucket, "key": "key"}} in links
    (upload,) = [link["upload"] for link in links if "upload" in link]
    assert (upload["bucketId"], upload["key"]) == (bucket, "parts")
    assert not any(version["versionDeleted"] for version in info["versions"])
    for text, code in (
        ("0" * 64, "NoSuchBlock"),
        ("ffff", "NoSuchBlock"),
        ("abc", "InvalidRequest"),
    ):
        assert (await error_of(lone, "GetBlockInfo", {"blockHash": text})).startswith(code)


async def test_purging_a_block_takes_what_needs_it(lone: Lone) -> None:
    bucket = await used_twice(lone)
    await lone.put(bucket, b"other", CONTENT[:40_000])
    assert await lone.here("PurgeBlocks", [BLOCK]) == {
        "blocksPurged": 1,
        "blockRefsPurged": 2,
        "versionsDeleted": 1,
        "objectsDeleted": 1,
        "uploadsDeleted": 1,
    }
    info = await lone.here("GetBlockInfo", {"blockHash": BLOCK})
    assert info["refcount"] == 0
    assert all(version["refDeleted"] for version in info["versions"])
    missing = await lone.refused("InspectObject", {"bucketId": bucket, "key": "key"})
    assert missing.code == "NoSuchKey"
    assert (await lone.do("InspectObject", {"bucketId": bucket, "key": "other"}))["versions"]


async def test_a_block_counts_as_purged_only_with_its_last_reference(
    lone: Lone, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("garage_lite.web.admin.handlers.blocks._REFERENCES_MAX", 1)
    await used_twice(lone)
    for purged in (0, 1):
        done = await lone.here("PurgeBlocks", [BLOCK])
        assert (done["blocksPurged"], done["blockRefsPurged"]) == (purged, 1)


async def test_a_block_of_a_locked_version_is_not_purged(lone: Lone) -> None:
    bucket = await used_twice(lone)
    default = DefaultRetention(LockMode.GOVERNANCE, days=1)
    await lone.context.buckets.set_object_lock(BucketId(bytes.fromhex(bucket)), default)
    await lone.put(bucket, b"locked", CONTENT)
    assert "locked object 'locked'" in await error_of(lone, "PurgeBlocks", [BLOCK])
    assert (await lone.here("GetBlockInfo", {"blockHash": BLOCK}))["refcount"] == 3


@pytest.mark.tier("slow")
def test_purging_in_a_cluster_leaves_what_other_objects_need() -> None:
    lost, shared = noise(2, 1 << 20), noise(3, 50_000)

    async def test(cluster: Cluster) -> None:
        async def write(key: bytes, content: bytes) -> None:
            await cluster.nodes[0].run(put, BUCKET, key, Bytes(content, chunk=1 << 20))

        async def read(number: int, key: bytes) -> bytes:
            return await cluster.nodes[number].run(get, BUCKET, key)

        async def lose(node: Node) -> None:
            await node.storage.blocks.store.files.delete(named(lost))

        async def purge(node: Node) -> Any:
            context = SimpleNamespace(
                storage=node.storage,
                blocks=node.storage.blocks.store,
                catalog=node.catalog,
                uploads=node.uploads,
                workers=node.workers,
            )
            return await purge_blocks.run(cast(AdminContext, context), [named(lost).hex()])

        await write(b"both", lost + shared)
        await write(b"shared", shared)
        await asyncio.sleep(5)
        for node in cluster.nodes:
            await node.run(lose)
        counts = await cluster.nodes[1].run(purge)
        assert (counts["blockRefsPurged"], counts["objectsDeleted"]) == (1, 1)
        for _ in range(2):
            for number in range(3):
                with pytest.raises(NoSuchKey):
                    await read(number, b"both")
                assert await read(number, b"shared") == shared
            await asyncio.sleep(1500)  # unreferenced blocks are deleted after ten minutes
        for node in cluster.up():
            assert node.running is not None
            store = node.running.storage.blocks.store
            assert store.files.has(named(shared)) and store.local_state(named(shared)).live == 1

    run_on(test)
