"""Finds and deletes orphaned block references, which a crash during a write can leave.

A write concurrently sends three things to different nodes: the pending row that owns the data, the
block-list page that lists a block, and the block with its reference. The final write, which
attaches the data to its owner, is sent only after all three have reached their quorums. A crash of
the coordinator can therefore leave any subset:

    pending row at a replica     the lost-data worker aborts it; its cascade deletes the pages
                                 that it finds and the references that they list
    page at a replica            without a pending row it is unreachable and never read; once
                                 its reference is deleted here, it is only a leftover row
    reference at an owner        if its page reached its replicas, the cascade finds it through
                                 the page; otherwise this worker finds it

Each owner of a block notes such a reference, with the key of its page, in the record that stores
the reference (`core/cluster/block/service.py`). One lease period later, when the write can no
longer be in flight, the owner queries the metadata replicas. If no page lists the block and there
is no pending data whose writer may still be active, the reference is deleted on all nodes. A
reference whose page is on the same node needs no query, because the page's own cascade reaches it.

A node that the layout has retired may be turned off before then. It checks all its notes at once,
and passes those that it cannot dismiss on to the blocks' new owners.

A quorum read sees every acknowledged page, so a reference that is still needed is never mistaken
for an orphan. Without quorum reads (consistency modes `degraded` and `dangerous`), nothing is
deleted.
"""

from __future__ import annotations

import asyncio
from typing import Final

from garage_lite.core.block.pacing import Tranquilizer
from garage_lite.core.block.refcount import references
from garage_lite.core.block.resync import BlockUse
from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.cluster.block.sender import BlockSender
from garage_lite.core.cluster.block.service import ReferenceRow
from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.cluster.table.quorum_io import retry_on_new_layout
from garage_lite.core.ids import BlockHash, BucketId
from garage_lite.core.limits import PENDING_LEASE_MS
from garage_lite.core.model.block_lists import BlockRef, Pending, PendingState, decode_page
from garage_lite.core.model.rowkeys import (
    Table,
    after_prefix,
    block_of,
    block_refs_prefix,
    bucket_of,
    checked_ref,
    data_id_of,
    local_row,
    pages_prefix,
    pending_row,
    ref_check_row,
)
from garage_lite.core.table.schema import Update
from garage_lite.core.tasks import map_bounded, wait_for_event
from garage_lite.core.text.message import said
from garage_lite.core.workers.runtime.runner import IDLE, StepResult, WorkerProgress, WorkerState
lazy from garage_lite.core.workers.runtime.repair import quorums_intersect

POLL_SECONDS: Final = 60.0
BATCH: Final = 64
_TRANQUILITY: Final = 2
_START: Final = local_row(Table.REF_CHECK, b"")
_IN_FLIGHT_STATES: Final = (PendingState.WRITING, PendingState.FENCED)


def has_unchecked_references(store: BlockStore) -> bool:
    """Return whether this node has a note of a reference. Raises StorageFailed."""
    return any(keys for keys, _ in store.tables.durable().scan(_START, after_prefix(_START)))


async def use_of(store: BlockStore, layout: ClusterLayout, block: BlockHash) -> BlockUse:
    """Return what a block's references belong to. Raises Unavailable or StorageFailed.

    If the only node that noted an orphaned reference is lost, the reference stays, and its block
    may have been lost with that node. Such a block must not be reported as missing. The reference
    is not deleted, because after `skip-dead-nodes` its pages may only be on nodes that can return.
    """
    tables = store.tables
    if tables.single_node or not quorums_intersect(layout.lookup):
        return BlockUse.STORED_DATA
    use = BlockUse.NOTHING
    for reference in list(references(tables.latest().with_prefix(block_refs_prefix(block)))):
        if reference.deleted:
            continue
        owner = await tables.get(pending_row(reference.bucket, reference.data))
        if owner is not None and Pending.decode(owner).state in _IN_FLIGHT_STATES:
            use = BlockUse.UNFINISHED_WRITE
            continue
        pages = pages_prefix(reference.bucket, reference.data)
        async for _, values in tables.scan(pages, after_prefix(pages)):
            if any(values):
                return BlockUse.STORED_DATA
    return use


class RefCheckWorker:
    """A worker that checks one batch of references per step."""

    name = "Block reference check worker"

    def __init__(self, store: BlockStore, layout: ClusterLayout, sender: BlockSender) -> None:
        self._store = store
        self._layout = layout
        self._sender = sender
        self._wake = asyncio.Event()
        layout.on_change(self._wake.set)
        self._pace = Tranquilizer()
        self._checked = 0
        self._orphans = 0

    async def work(self) -> StepResult:
        clock = self._store.clock
        start_us = clock.monotonic_us()
        retired = self._layout.stores_nothing
        now_key = local_row(Table.REF_CHECK, (clock.now_us() + 1).to_bytes(8, "big"))
        due = self._notes_before(after_prefix(_START) if retired else now_key)
        if not due:
            return IDLE
        done = [(key, b"") for key, _ in due]
        async for again in map_bounded(self._hand_off if retired else self._check, due):
            done += again
        await self._store.write(done)
        self._checked += len(due)
        rest = self._pace.rest_us(clock.monotonic_us() - start_us, _TRANQUILITY)
        return StepResult(WorkerState.THROTTLED, rest)

    async def wait(self) -> None:
        await wait_for_event(self._wake, POLL_SECONDS)
        self._wake.clear()

    def progress(self) -> WorkerProgress:
        lines = (said(t"{self._checked} checked since the start, {self._orphans} orphaned"),)
        return WorkerProgress(freeform=lines)

    def _notes_before(self, end: bytes) -> list[tuple[bytes, bytes]]:
        found: list[tuple[bytes, bytes]] = []
        for keys, values in self._store.tables.durable().scan(_START, end):
            found += zip(keys, values, strict=True)
            if len(found) >= BATCH:
                break
        return found[:BATCH]

    async def _check(self, key: bytes, page_key: bytes) -> list[tuple[bytes, bytes]]:
        """Check one reference. If it must be checked again later, return the row that schedules
        that."""
        tables = self._store.tables
        reference = checked_ref(key)
        block, data = block_of(reference), data_id_of(reference)
        bucket = bucket_of(page_key)
        if _lists_block(tables.durable().get(page_key), block):
            return []
        # The partition may have moved in the meantime, and its new owners have no note of the
        # reference.
        row = tables.durable().get(reference) or await tables.get(reference)
        if (
            row is None
            or BlockRef.decode(row).deleted
            or _lists_block(await tables.get(page_key), block)
        ):
            return []
        owner = await tables.get(pending_row(bucket, data))
        in_flight = owner is not None and Pending.decode(owner).state in _IN_FLIGHT_STATES
        if in_flight or not self._quorums_intersect(bucket):
            due_us = self._store.clock.now_us() + PENDING_LEASE_MS * 1000
            return [(ref_check_row(due_us, reference), page_key)]
        dead = BlockRef(bucket, deleted=True).encode()
        await tables.write([Update(reference, dead)], deletes_only=True)
        self._orphans += 1
        return []

    async def _hand_off(self, key: bytes, page_key: bytes) -> list[tuple[bytes, bytes]]:
        """Have the block's owners note a reference, unless it is listed by its page or deleted."""
        tables, reference = self._store.tables, checked_ref(key)
        if not _lists_block(await tables.get(page_key), block_of(reference)):
            row = await tables.get(reference)
            if row is not None and not BlockRef.decode(row).deleted:
                noted = [ReferenceRow(reference, row, page_key)]
                await retry_on_new_layout(
                    lambda: self._sender.add_references(noted), tables.pull_layout
                )
        return []

    def _quorums_intersect(self, bucket: BucketId) -> bool:
        lookup = self._layout.lookup
        read = lookup.read_set(bucket[0])
        if read is None:
            return False
        return all(
            read.needed + write.needed > len(read.nodes)
            for write in lookup.write_sets(bucket[0])
            if write.version == read.version
        )


def _lists_block(page: bytes | None, block: BlockHash) -> bool:
    """Return whether a page row lists the block. None means no row, and an empty value a deleted
    page."""
    return bool(page) and any(entry.hash == block for entry in decode_page(page or b""))
