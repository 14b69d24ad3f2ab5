"""A node's store without the web layer, with real tables and blocks in a temporary directory.

async with World(tmp_path) as w:
    version = await w.put(b"key", b"content")
    assert await w.get(b"key") == b"content"
    await w.nothing_left()
"""

from __future__ import annotations

import hashlib
from collections.abc import AsyncIterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Self

from garage_lite.core.block.markers import DataDirectory
from garage_lite.core.block.resync import entry_key
from garage_lite.core.cluster.table.node_state import NodeState
from garage_lite.core.crdt import Lww
from garage_lite.core.disk.block.context import BlockOptions
from garage_lite.core.disk.block.locks import BlockLeases
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.lsm.store import MetadataOptions, MetadataStore
from garage_lite.core.disk.replica import Replica
from garage_lite.core.ids import BlockHash, BucketId, NodeId
from garage_lite.core.model.block_lists import BlockRef
from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.model.counters import Counters
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.rowkeys import Table, catalog_row, counter_row, local_row, rest_of
from garage_lite.core.ports import Clock
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.store.copy import Copies
from garage_lite.core.store.mass_changes import MassChanges
from garage_lite.core.store.multipart.service import Uploads
from garage_lite.core.store.objects.memory_budget import MemoryBudget
from garage_lite.core.store.objects.requests import WriteCondition
from garage_lite.core.store.objects.service import Objects
from garage_lite.core.store.objects.sse_c import CustomerKey
from garage_lite.core.store.objects.writer import Storage, StoreOptions
from garage_lite.core.table.schema import Update
from garage_lite.core.table.specs import SUFFIX_BYTES
from garage_lite.core.workers.runtime.runner import WorkerState
from garage_lite.core.workers.table.cascade import CascadeWorker
from garage_lite.system import SystemEntropy
from tests.core.blocks_on_disk import lone_blocks, open_packed
from tests.core.lone_keyring import lone_keyring
from tests.core.tables_on_disk import lone_tables
from tests.support.objects import Bytes, put
from tests.support.stored_blocks import Stored, stored_copies

BLOCK = 1000
"""Block size for tests, chosen so that objects with many blocks stay small."""
OPTIONS = StoreOptions(block_bytes=BLOCK, inline_bytes=100)


class TestClock(Clock):
    """A clock that starts at a fixed time and advances by one microsecond on each read."""

    __test__ = False

    def __init__(self) -> None:
        self.us = 1_700_000_000_000_000

    def now_us(self) -> int:
        self.us += 1
        return self.us

    def monotonic_us(self) -> int:
        return self.now_us()


@dataclass(frozen=True)
class Left:
    """Counts of the kinds of rows that must not be leaked."""

    pending: int
    cascades: int
    pages: int
    part_lists: int
    parts: int
    live_refs: int


class World:
    def __init__(
        self,
        directory: Path,
        options: StoreOptions = OPTIONS,
        budget: MemoryBudget | None = None,
        fsync: bool = False,
    ) -> None:
        self.directory = directory
        self.options = options
        self.budget = budget or MemoryBudget(1 << 20, reclaim_after_s=0.02)
        self.bucket = Bucket(BucketId(bytes(range(32))), created_ms=0)
        self.clock = TestClock()
        self.abandoned = False
        """Whether the test has already shut the store down itself."""
        self._fsync = fsync

    async def __aenter__(self) -> Self:
        entropy, files = SystemEntropy(), LocalFiles()
        options = MetadataOptions(dict(SUFFIX_BYTES), fsync=self._fsync, log_file_bytes=1 << 20)
        self.metadata = await MetadataStore.open(
            files, str(self.directory / "meta"), self.clock, entropy, options
        )
        replica = Replica(self.metadata)
        self.state = NodeState(replica, self.clock)
        self.tables = lone_tables(replica, self.clock, entropy)
        self.files = await open_packed(
            files,
            [DataDirectory(str(self.directory / "data"))],
            replica,
            self.state,
            self.clock,
            entropy,
            BlockOptions(fsync=self._fsync),
        )
        node, leases = NodeId(bytes(32)), BlockLeases()
        self.blocks = lone_blocks(replica, self.tables, self.files, self.clock, node, leases)
        self.storage = Storage(
            self.tables,
            self.blocks,
            self.clock,
            entropy,
            self.budget,
            node,
            entropy.token(16),
            options=self.options,
            keyring=await lone_keyring(self.directory, replica, self.tables, self.clock, node),
        )
        catalog = await CatalogCache.load(self.tables)
        self.storage.mass_changes = MassChanges(self.tables, catalog, self.storage.clock, node)
        self.objects = Objects(self.storage)
        self.uploads = Uploads(self.storage)
        self.copies = Copies(self.storage, self.objects, self.uploads)
        await self.keep_bucket(self.bucket)
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.storage.wait_for_cleanups()
        if self.abandoned:
            return
        await self.files.close()
        await self.tables.close()
        await self.metadata.close()

    # --- shorthands for operations

    async def put(
        self,
        key: bytes,
        content: bytes | Bytes,
        *,
        guard: WriteCondition | None = None,
        customer_key: CustomerKey | None = None,
        headers: tuple[tuple[str, str], ...] = (),
    ) -> ObjectVersion:
        return await put(
            self, self.bucket, key, content, headers=headers, customer_key=customer_key, guard=guard
        )

    async def get(
        self,
        key: bytes,
        start: int = 0,
        end: int | None = None,
        *,
        version_id: str | None = None,
        customer_key: CustomerKey | None = None,
    ) -> bytes:
        version = await self.objects.head(self.bucket.id, key, version_id)
        stop = version.size if end is None else end
        stream = await self.objects.read(self.bucket.id, version, start, stop, customer_key)
        return b"".join([piece async for piece in stream])

    async def keep_bucket(self, bucket: Bucket) -> None:
        row = catalog_row(Table.BUCKET, bucket.id)
        await self.tables.write([Update(row, bucket.encode())])

    def versioning(self, state: Versioning) -> None:
        self.bucket = replace(self.bucket, versioning=Lww(1, int(state)))

    def quotas(self, size: int | None, objects: int | None) -> None:
        self.bucket = replace(self.bucket, quotas=Lww(1, [size, objects]))

    # --- inspecting the stored state

    async def rows(self, table: Table) -> AsyncIterator[tuple[bytes, bytes]]:
        async for keys, values in self.tables.scan(bytes((table,)), bytes((table + 1,))):
            for key, value in zip(keys, values, strict=True):
                yield key, value

    async def count(self, table: Table) -> int:
        return len([key async for key, _ in self.rows(table)])

    async def counters(self) -> Counters:
        row = await self.tables.get(counter_row(self.bucket.id))
        return Counters.decode(row) if row else Counters()

    async def barrier(self) -> None:
        """Wait until all writes in flight are durable, including those of cancelled requests."""
        await self.tables.write([Update(local_row(Table.NODE, b"barrier"), b"1")])

    async def cascade(self) -> None:
        """Wait for failed writes to be cleaned up, then run the cascade worker until it is idle."""
        await self.storage.wait_for_cleanups()
        worker = CascadeWorker(self.tables, self.blocks.store.leases, self.clock)
        while (await worker.work()).state is not WorkerState.IDLE:
            pass

    async def left(self) -> Left:
        await self.cascade()
        live = [
            key
            async for key, value in self.rows(Table.BLOCK_REF)
            if not BlockRef.decode(value).deleted
        ]
        return Left(
            pending=await self.count(Table.PENDING),
            cascades=await self.count(Table.CASCADE),
            pages=await self.count(Table.PAGE),
            part_lists=await self.count(Table.PART_LIST),
            parts=await self.count(Table.PART),
            live_refs=len(live),
        )

    async def nothing_left(self) -> None:
        """Assert that no data remains outside of objects, and that all memory has been released."""
        assert await self.left() == Left(0, 0, 0, 0, 0, 0)
        assert self.budget.free == self.budget.total
        async for key, _ in self.rows(Table.BLOCK_LOCATION):
            queued = await self.tables.get(entry_key(BlockHash(rest_of(key))))
            assert queued is not None, "a block without references that nobody will delete"

    def stored(self) -> list[Stored]:
        """Return every copy of a block in the data directory, in the order of writing."""
        return [copy for _, copy in stored_copies(self.directory / "data")]


def pattern(size: int, seed: int = 0) -> bytes:
    """Return deterministic bytes in which no two blocks are equal."""
    stamp = hashlib.sha256(seed.to_bytes(8, "big")).digest()
    return b"".join(
        hashlib.sha256(stamp + at.to_bytes(8, "big")).digest() for at in range(size // 32 + 1)
    )[:size]
