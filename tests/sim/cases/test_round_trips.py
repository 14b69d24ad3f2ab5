"""Tests of how many round trips each store operation costs in a cluster with 200 ms links."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial

import pytest

from garage_lite.core.errors import NoSuchKey
from garage_lite.core.ids import BucketId, VersionId
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.objects import ObjectVersion, Supersedes, VersionKind
from garage_lite.core.model.rowkeys import (
    Table,
    VersionTimestamp,
    catalog_row,
    object_prefix,
    object_row,
)
from garage_lite.core.store.copy import CopyRequest, CopySource
from garage_lite.core.store.multipart.complete import CompleteRequest
from garage_lite.core.store.objects.delete import DeleteKey
from garage_lite.core.store.objects.lookup import find
from garage_lite.core.table.schema import Update
from garage_lite.node import Node
from tests.sim.harness.blocks import stored_blocks
from tests.sim.harness.cluster import Cluster
from tests.sim.harness.loop import SimLoop, collecting_afterwards
from tests.sim.harness.network import LinkConditions
from tests.support.objects import Bytes, begin_upload, get, put, put_multipart, put_part

ROUND_TRIP = 0.2
BUCKET = Bucket(BucketId(bytes(range(32))), created_ms=0)


class Far:
    """Three nodes with high latency between them. Requests go to the first by default."""

    def __init__(self, loop: SimLoop, copies: int = 3) -> None:
        link_conditions = LinkConditions(delay=ROUND_TRIP / 2, jitter=0)
        self.cluster = Cluster(
            loop, 7, copies=copies, link_conditions=link_conditions, block_bytes=1 << 20
        )
        self.costs: dict[str, float] = {}

    async def start(self) -> None:
        await self.cluster.start()
        row = Update(catalog_row(Table.BUCKET, BUCKET.id), BUCKET.encode())
        await self.cluster.nodes[0].run(lambda node: node.tables.write([row]))
        await asyncio.sleep(2)

    async def holder(self) -> int:
        """Return the node that stores the bucket's rows, in a cluster with one copy."""

        async def ask(node: Node) -> int:
            readers = node.layout.lookup.read_set(BUCKET.id[0])
            assert readers is not None
            ids = self.cluster.ids(range(3))
            return ids.index(readers.nodes[0])

        return await self.cluster.nodes[0].run(ask)

    async def cost[T](self, name: str, work: Callable[[Node], Awaitable[T]], by: int = 0) -> T:
        begun = self.cluster.loop.time()
        result = await self.cluster.nodes[by].run(work)
        self.costs[name] = round((self.cluster.loop.time() - begun) / ROUND_TRIP, 1)
        await asyncio.sleep(2)
        return result


async def put_zeros(node: Node, key: bytes, size: int) -> object:
    return await put(node, BUCKET, key, Bytes(bytes(size), chunk=256 * 1024))


async def begin(node: Node, key: bytes) -> None:
    """Read the first bytes of an object."""
    version = await node.objects.head(BUCKET.id, key)
    stream = await node.objects.read(BUCKET.id, version, 0, version.size)
    await anext(aiter(stream))
    await stream.aclose()


async def scenario(loop: SimLoop) -> dict[str, float]:
    far = Far(loop)
    await far.start()
    cost = far.cost
    await cost("put 1 KB", lambda node: put_zeros(node, b"small", 1000))
    await cost("put over", lambda node: put_zeros(node, b"small", 1001))
    assert len(await cost("get 1 KB", lambda node: get(node, BUCKET, b"small"))) == 1001
    await cost("put 100 KB", lambda node: put_zeros(node, b"middle", 100_000))
    assert len(await cost("get 100 KB", lambda node: get(node, BUCKET, b"middle"), by=1)) == 100_000
    await cost("head", lambda node: node.objects.head(BUCKET.id, b"small"))
    copy = CopyRequest(CopySource(BUCKET.id, b"small", authorize=None), BUCKET, b"copied")
    await cost("copy 1 KB", lambda node: node.copies.copy_object(copy))
    copy = replace(copy, checksum_algorithm="CRC32")
    await cost("copy with a new checksum", lambda node: node.copies.copy_object(copy))
    copy = replace(copy, key=b"small", checksum_algorithm=None)
    await cost("copy onto itself", lambda node: node.copies.copy_object(copy))
    page = await cost("list", lambda node: node.listing.objects(BUCKET.id))
    assert [entry.key for entry in page.entries] == [b"copied", b"middle", b"small"]

    copy = CopyRequest(CopySource(BUCKET.id, b"middle", authorize=None), BUCKET, b"copied")
    await cost("copy 100 KB", lambda node: node.copies.copy_object(copy))

    upload = await cost("create", lambda node: begin_upload(node, BUCKET, b"parts", "GK1"))
    zeros = bytes(50_000)
    part = await cost("part", lambda node: put_part(node, BUCKET, b"parts", upload, 1, zeros))
    for name in ("part of another's", "and its next"):
        await cost(name, lambda node: put_part(node, BUCKET, b"parts", upload, 2, zeros), by=1)
    complete = CompleteRequest(BUCKET, b"parts", upload, [part])
    await cost("complete", lambda node: node.uploads.complete(complete))
    assert len(await cost("get parts", lambda node: get(node, BUCKET, b"parts"), by=2)) == 50_000

    await cost("delete", lambda node: node.objects.delete(BUCKET, b"small"))
    with pytest.raises(NoSuchKey):
        await far.cluster.nodes[1].run(lambda node: node.objects.head(BUCKET.id, b"small"))
    many = [DeleteKey(b"key%d" % number) for number in range(1000)]
    await cost("delete 1000", lambda node: node.objects.delete_many(BUCKET, many))
    await cost("delete none", lambda node: node.objects.delete(BUCKET, b"never"))
    await list_folders(far)
    for node in far.cluster.nodes:
        await node.stop()
    return far.costs


async def list_folders(far: Far) -> None:
    """Measure the listing of a hundred common prefixes with many keys each."""
    for folder in range(100):
        await far.cluster.nodes[0].run(partial(write_folder, folder=folder))
    await asyncio.sleep(2)
    folders = [b"folder%03d/" % folder for folder in range(100)]
    page = await far.cost(
        "list folders",
        lambda node: node.listing.objects(BUCKET.id, prefix=b"folder", delimiter=b"/"),
    )
    assert page.prefixes == folders
    versions = await far.cost(
        "list versions",
        lambda node: node.listing.versions(BUCKET.id, prefix=b"folder", delimiter=b"/", limit=100),
    )
    assert versions.prefixes == folders


async def write_folder(node: Node, folder: int) -> None:
    rows = []
    for number in range(50):
        stamp = VersionTimestamp(
            node.tables.next_timestamp(), 0, VersionId(number.to_bytes(16, "big"))
        )
        version = ObjectVersion(stamp, VersionKind.BLOCKS, 0, supersedes=Supersedes.ALL)
        key = object_prefix(BUCKET.id, b"folder%03d/%04d" % (folder, number))
        rows.append(Update(object_row(key, stamp), version.encode()))
    await node.tables.write(rows, new=False)


EXPECTED = {
    "put 1 KB": 2.0,
    "put over": 2.0,
    "get 1 KB": 1.0,
    "put 100 KB": 2.0,
    "get 100 KB": 1.0,
    "head": 1.0,
    "copy 1 KB": 2.0,
    "copy with a new checksum": 2.0,
    "copy onto itself": 2.0,
    "copy 100 KB": 3.0,
    "list": 1.0,
    "create": 1.0,
    "part": 2.0,
    "part of another's": 2.0,
    "and its next": 2.0,
    "complete": 2.0,
    "get parts": 1.0,
    "delete": 2.0,
    "delete 1000": 2.0,
    "delete none": 2.0,
    "list folders": 1.0,
    "list versions": 1.0,
}


@pytest.mark.tier("slow")
def test_verbs_cost_few_round_trips() -> None:
    assert played(scenario) == EXPECTED


@pytest.mark.parametrize("size", [1000, 10_000])
@pytest.mark.parametrize("source", [b"target", b"other"])
def test_a_copy_follows_what_it_has_seen_whatever_the_clocks(source, size, monkeypatch) -> None:
    async def scene(loop: SimLoop) -> None:
        far = Far(loop)
        await far.start()
        first, second, _ = far.cluster.nodes

        async def put_ahead(node: Node, key: bytes) -> None:
            """Write with a timestamp so far ahead that no node's clock adopts it."""
            ahead = node.tables.next_timestamp() + 10**12
            above = asyncio.create_task(asyncio.sleep(0, ahead))
            await put(node, BUCKET, key, b"x", above=above)
            await put_zeros(node, key, size)

        async def late_find(*arguments):
            await asyncio.sleep(1)
            await second.run(partial(put_ahead, key=source))
            return await find(*arguments)

        await second.run(partial(put_ahead, key=b"target"))
        monkeypatch.setattr("garage_lite.core.store.copy.find", late_find)
        request = CopyRequest(CopySource(BUCKET.id, source, authorize=None), BUCKET, b"target")
        copy, _ = await first.run(lambda node: node.copies.copy_object(request))
        current = await second.run(lambda node: node.objects.head(BUCKET.id, b"target"))
        for node in far.cluster.nodes:
            await node.stop()
        assert current.id == copy.id

    played(scene)


async def from_afar(loop: SimLoop) -> dict[str, float]:
    """Measure reads through a node that stores neither the bucket's rows nor any block."""
    far = Far(loop, copies=1)
    await far.start()
    holder = await far.holder()
    other = (holder + 1) % 3
    for key, size in ((b"small", 1000), (b"middle", 50_000)):
        await far.cluster.nodes[holder].run(partial(put_zeros, key=key, size=size))
    sim, content = far.cluster.nodes[holder], b"y" * 6_000_000
    upload = await sim.run(begin_upload, BUCKET, b"parts", "GK1")
    claims = [await sim.run(put_part, BUCKET, b"parts", upload, n, content) for n in (1, 2)]
    complete = CompleteRequest(BUCKET, b"parts", upload, claims)
    await sim.run(lambda node: node.uploads.complete(complete))
    for key in (b"small", b"middle", b"parts"):
        await far.cost(f"first bytes of {key.decode()}", partial(begin, key=key), by=other)
    for node in far.cluster.nodes:
        await node.stop()
    return far.costs


def test_a_node_that_holds_nothing_of_an_object_reads_it_in_few_round_trips() -> None:
    assert played(from_afar) == {
        "first bytes of small": 1.0,
        "first bytes of middle": 2.0,
        "first bytes of parts": 2.0,
    }


async def parts_from_afar(loop: SimLoop) -> dict[str, float]:
    """Measure reading the same blocks as twelve parts and as a single-part object, through a node
    that does not store the bucket's rows."""
    far = Far(loop, copies=1)
    await far.start()
    holder = await far.holder()
    content = b"y" * (5 << 20)

    async def store(node: Node) -> None:
        parts = (Bytes(content, 1 << 20) for _ in range(12))
        await put_multipart(node, BUCKET, b"parts", *parts, initiator="GK1")
        await node.copies.copy_object(
            CopyRequest(CopySource(BUCKET.id, b"parts", authorize=None), BUCKET, b"run")
        )

    await far.cluster.nodes[holder].run(store)
    other = next(n.number for n in far.cluster.nodes if n.number != holder and not stored_blocks(n))
    for key in ("parts", "run"):
        assert await far.cost(key, partial(get, bucket=BUCKET, key=key), by=other) == 12 * content
    for node in far.cluster.nodes:
        await node.stop()
    return far.costs


def test_no_round_trip_is_lost_between_parts() -> None:
    costs = played(parts_from_afar)
    assert costs["parts"] <= costs["run"] + 1


@collecting_afterwards()
def played(scene: Callable[[SimLoop], Awaitable[dict[str, float]]]) -> dict[str, float]:
    loop = SimLoop(7)
    asyncio.set_event_loop(loop)
    try:
        return loop.run_until_complete(scene(loop))
    finally:
        asyncio.set_event_loop(None)
        loop.close()
