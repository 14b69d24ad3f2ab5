"""Tests of repeated power cuts on a node, complete except for its listeners, on a simulated disk.

Clients put, overwrite, copy, complete and delete objects. At a random moment the run ends, and the
disk is left in a state that a power cut could produce. A node restarted on that disk must have, for
each key, the last acknowledged write or one that was in flight. Objects must be intact, listings
must match them, and no unreferenced data may remain in the end. The doctor must find no problem on
any such disk.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import random
from collections.abc import AsyncIterator
from dataclasses import dataclass, field

import pytest

from garage_lite.config import Config, from_table
from garage_lite.config.secret_files import GlobalFlags
from garage_lite.core.block.resync import entry_key
from garage_lite.core.block.scrub import ScrubPhase
from garage_lite.core.cluster.table import single_node
from garage_lite.core.model.block_lists import BlockRef
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.rowkeys import Table, block_refs_prefix
from garage_lite.core.net.rpc.identity import load_or_create_node_key
from garage_lite.core.store.copy import CopyRequest, CopySource
from garage_lite.core.store.multipart.complete import CompletedPart, CompleteRequest
from garage_lite.core.store.multipart.service import CreateUploadRequest, PartRequest
from garage_lite.core.workers.block.rebalance import walk
from garage_lite.node import Node, Platform, running_node
from tests.sim.harness.doctor import treat
from tests.sim.harness.files import SimFiles
from tests.sim.harness.loop import SimClock, SimEntropy, run
from tests.support.objects import Bytes, get_or_none, put
from tests.support.seeds import seeds
from tests.support.waiting import until_async

SEEDS = int(os.environ.get("POWER_CUT_SEEDS", "30"))
CUTS = 4
CLIENTS = 3
KEYS_EACH = 3
LOG_FILE_BYTES = 128 * 1024
PACK_BYTES = 32 * 1024
SIZES = (0, 1, 700, 3072, 3073, 9000, 30_000)


def config() -> Config:
    table = {
        "metadata_dir": "/node/meta",
        "data_dir": "/node/data",
        "replication_factor": 1,
        "block_size": 4096,
        "disable_scrub": True,
        "rpc_bind_addr": "127.0.0.1:3901",
        "s3_api": {"s3_region": "garage"},
    }
    return from_table(table, None, GlobalFlags())


@dataclass
class Expected:
    """The allowed contents of a key: the acknowledged one, or that of any write started after
    it."""

    acked: bytes | None = None
    begun: list[bytes | None] = field(default_factory=list)

    def may_be(self, content: bytes | None) -> bool:
        return content == self.acked or content in self.begun

    @contextlib.asynccontextmanager
    async def becoming(self, content: bytes | None) -> AsyncIterator[None]:
        self.begun.append(content)
        yield
        self.acked, self.begun = content, []


class Client:
    """A client that runs operations sequentially on its own keys."""

    def __init__(self, node: Node, bucket: Bucket, keys: dict[bytes, Expected], seed: int) -> None:
        self._node = node
        self._bucket = bucket
        self._keys = keys
        self._random = random.Random(seed)

    async def work(self) -> None:
        while True:
            key = self._random.choice(list(self._keys))
            action = self._random.choices(
                (self._put, self._complete, self._copy, self._delete), (5, 2, 2, 2)
            )[0]
            await action(key)

    def _content(self) -> bytes:
        return self._random.randbytes(self._random.choice(SIZES))

    async def _put(self, key: bytes) -> None:
        content = self._content()
        async with self._keys[key].becoming(content):
            await put(self._node, self._bucket, key, content)

    async def _complete(self, key: bytes) -> None:
        content = self._content() or b"parts are not empty"
        uploads = self._node.uploads
        upload_id, _ = await uploads.create(CreateUploadRequest(self._bucket, key, "GK"))
        part = await uploads.put_part(PartRequest(self._bucket, key, upload_id, 1, Bytes(content)))
        if self._random.random() < 0.2:
            return await uploads.abort(self._bucket.id, key, upload_id)
        async with self._keys[key].becoming(content):
            claim = CompletedPart(1, part.etag_text)
            await uploads.complete(CompleteRequest(self._bucket, key, upload_id, [claim]))

    async def _copy(self, key: bytes) -> None:
        source = self._random.choice([name for name in self._keys if name != key])
        content = self._keys[source].acked
        if content is not None:
            async with self._keys[key].becoming(content):
                request = CopyRequest(
                    CopySource(self._bucket.id, source, authorize=None), self._bucket, key
                )
                await self._node.copies.copy_object(request)

    async def _delete(self, key: bytes) -> None:
        async with self._keys[key].becoming(None):
            await self._node.objects.delete(self._bucket, key)


async def check(node: Node, bucket: Bucket, keys: dict[bytes, Expected]) -> None:
    """Check that every key has an allowed content, and treat that as acknowledged from now on."""
    listed = {entry.key for entry in (await node.listing.objects(bucket.id)).entries}
    for key, expected in keys.items():
        content = await get_or_none(node, bucket, key)
        assert expected.may_be(content), f"{key!r} holds something else"
        assert (key in listed) == (content is not None), f"{key!r} is listed wrongly"
        expected.acked, expected.begun = content, []


async def check_nothing_left_over(node: Node) -> None:
    """Check that no pending data or cascade remains, and that every block file is referenced or
    queued for deletion. A block that was appended just before the cut is found by the scrub."""
    scrub = node.workers.scrub
    await scrub.command("start")
    await until_async(lambda: scrub.state.phase is ScrubPhase.WAITING, 600, pause=0.1)
    tables = node.tables
    for table in (Table.PENDING, Table.CASCADE):
        async for keys, _ in tables.scan(bytes((table,)), bytes((table + 1,))):
            raise AssertionError(f"{len(keys)} rows of {table.name} are left")
    store = node.workers.store
    async for copy in walk(store):
        refs = await tables.with_prefix(block_refs_prefix(copy.name.block))
        live = any(not BlockRef.decode(value).deleted for _, value in refs)
        queued = await tables.get(entry_key(copy.name.block)) is not None
        assert live or queued, f"block {copy.name.block.hex()} belongs to nobody"


async def one_run(files: SimFiles, keys: dict[bytes, Expected], seed: int) -> SimFiles:
    """Check the state after the last power cut, run clients, cut the power, and return the disk."""
    chance = random.Random(seed)
    world = Platform(files, SimClock(seed % 7 * 1_000_000_000), SimEntropy(seed))
    key = load_or_create_node_key(files, "/node/meta", world.entropy)
    async with running_node(config(), key, world, LOG_FILE_BYTES, PACK_BYTES) as node:
        await node.layout.use_single_node(10**9)
        if not node.catalog.buckets():
            await node.buckets.create(global_alias="photos")
        bucket = node.catalog.resolve("photos")
        await check(node, bucket, keys)
        await asyncio.sleep(8)  # longer than the cascade worker waits for readers
        await check_nothing_left_over(node)
        names = list(keys)
        shares = [names[at::CLIENTS] for at in range(CLIENTS)]
        clients = [
            asyncio.create_task(
                Client(node, bucket, {name: keys[name] for name in share}, seed + at).work()
            )
            for at, share in enumerate(shares)
        ]
        await asyncio.sleep(chance.uniform(0.0005, 0.2))
        failed = [task.exception() for task in clients if task.done()]
        assert not failed, failed
        left = files.crash(chance)
        # From here on, the node writes to a disk that is discarded.
        before = {name: (state.acked, list(state.begun)) for name, state in keys.items()}
        for task in clients:
            task.cancel()
        await asyncio.gather(*clients, return_exceptions=True)
    for name, (acked, begun) in before.items():
        keys[name].acked, keys[name].begun = acked, begun
    return left


@pytest.mark.parametrize("seed", seeds(0, SEEDS))
def test_power_cuts_lose_nothing_that_was_acknowledged(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    if seed % 2:  # batch small puts, as under more load than these clients generate
        monkeypatch.setattr(single_node, "FEW_WRITES", 0)
    keys = {b"key %d" % number: Expected() for number in range(CLIENTS * KEYS_EACH)}
    files = SimFiles()
    for cut in range(CUTS):
        files = run(one_run(files, keys, seed * 1000 + cut), seed * 1000 + cut)
        found = treat(files.crash(random.Random(0), 1.0))
        assert found.sound, found.reported
