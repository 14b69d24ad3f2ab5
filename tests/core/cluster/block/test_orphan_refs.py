"""Tests of block references orphaned by a crash during a write, and of those that only seem so."""

from __future__ import annotations

import asyncio

import pytest

from garage_lite.core.cluster.block import service as block_service
from garage_lite.core.model.block_lists import Pending, PendingState
from garage_lite.core.model.rowkeys import Table, page_row, pending_row
from garage_lite.core.table.schema import Change, Update
from garage_lite.core.workers.block import orphan_refs
from garage_lite.core.workers.block.presence import missing_blocks
from garage_lite.node import Node
from tests.core.blocks_on_disk import named
from tests.core.cluster.block.block_cluster import (
    BUCKET,
    BlockCluster,
    block_cluster,
    data_id,
    rows_of,
)
from tests.core.cluster.block.uploads import A, put_block_before_crash
from tests.sim.harness.convergence import raw_rows
from tests.sim.harness.loop import fast_forward, run

LEASE_SECONDS = 300
SETTLED_SECONDS = 800


@pytest.fixture(autouse=True)
def short_lease(monkeypatch: pytest.MonkeyPatch) -> None:
    """Shorten the lease on pending data, because simulating a whole day is slow."""
    for module in (block_service, orphan_refs):
        monkeypatch.setattr(module, "PENDING_LEASE_MS", LEASE_SECONDS * 1000)


def pending(w: BlockCluster, number: int, state: PendingState) -> Change:
    writer = w.cluster.nodes[0].id
    row = Pending(state, 1 << 60, writer, w.node(0).storage.boot)
    return Update(pending_row(BUCKET, data_id(number)), row.encode())


async def lose_page(w: BlockCluster) -> None:
    """Remove the block-list page, as if it had never reached its replicas."""
    key = page_row(BUCKET, data_id(1), end=len(A))

    async def lose(node: Node) -> None:
        await node.metadata.commit([(key, None)])

    for one in w.cluster.up():
        await one.run(lose)


def checks(w: BlockCluster) -> int:
    scan = w.node(1).tables.durable().scan(bytes((Table.REF_CHECK,)), bytes((Table.REF_CHECK + 1,)))
    return sum(len(keys) for keys, _ in scan)


def test_a_reference_that_nothing_leads_to_goes_with_its_block() -> None:
    async def scenario() -> None:
        async with block_cluster() as w:
            block = await put_block_before_crash(w, rows_of(named(A), len(A), 1))
            await w.quiet()
            await lose_page(w)
            await asyncio.sleep(LEASE_SECONDS - 10)
            assert w.facts(1, block).live
            await fast_forward(SETTLED_SECONDS)
            assert w.holders(block) == []
            assert checks(w) == 0

    run(scenario())


@pytest.mark.parametrize("state", [None, PendingState.WRITING])
def test_a_reference_with_a_page_or_a_writer_stays(state: PendingState | None) -> None:
    async def scenario() -> None:
        async with block_cluster() as w:
            rows = rows_of(named(A), len(A), 1)
            if state is not None:
                rows.append(pending(w, 1, state))
            block = await put_block_before_crash(w, rows)
            await w.quiet()
            assert checks(w) == 1
            if state is not None:
                await lose_page(w)
            await fast_forward(LEASE_SECONDS + SETTLED_SECONDS)
            assert w.holders(block) == [0, 1, 2]
            assert checks(w) == (0 if state is None else 1)

    run(scenario())


def test_a_page_that_only_others_have_counts() -> None:
    """One replica of the block has none of the bucket's metadata, but must keep the block."""

    async def scenario() -> None:
        async with block_cluster() as w:
            block = await put_block_before_crash(w, rows_of(named(A), len(A), 1))
            await w.quiet()
            key = page_row(BUCKET, data_id(1), end=len(A))
            await w.cluster.nodes[1].run(lambda node: node.metadata.commit([(key, None)]))
            await fast_forward(LEASE_SECONDS + SETTLED_SECONDS)
            assert w.holders(block) == [0, 1, 2]

    run(scenario())


@pytest.mark.parametrize("has_page", [False, True])
def test_a_note_counts_where_its_reference_has_gone_to_other_nodes(has_page: bool) -> None:
    async def scenario() -> None:
        async with block_cluster(4) as w:
            block = await put_block_before_crash(w, rows_of(named(A), len(A), 1))
            await w.quiet()
            owners = w.holders(block)
            (former,) = {0, 1, 2, 3} - set(owners)
            table = bytes((Table.REF_CHECK,)), bytes((Table.REF_CHECK + 1,))
            for owner in owners:
                notes = raw_rows(w.node(owner), *table)
                await w.node(former).metadata.commit([*notes.items()])
                await w.node(owner).metadata.commit([(key, None) for key in notes])
            if not has_page:
                await lose_page(w)
            await fast_forward(LEASE_SECONDS + SETTLED_SECONDS)
            assert w.holders(block) == (owners if has_page else [])

    run(scenario())


@pytest.mark.parametrize("owner", ["nothing", "unfinished write", "stored data"])
def test_a_lost_block_is_reported_only_if_stored_data_needs_it(owner: str) -> None:
    """The only node that had the block and the note is gone, and its reference has spread."""

    async def scenario() -> None:
        async with block_cluster() as w:
            rows = rows_of(named(A), len(A), 1)
            if owner == "unfinished write":
                rows.append(pending(w, 1, PendingState.WRITING))
            block = await put_block_before_crash(w, rows)
            await w.quiet()
            if owner != "stored data":
                await lose_page(w)
            table = bytes((Table.REF_CHECK,)), bytes((Table.REF_CHECK + 1,))
            nodes = [w.node(number) for number in range(3)]
            for node in nodes:
                await node.metadata.commit([(key, None) for key in raw_rows(node, *table)])
                files = node.workers.store.files
                files.compaction.is_in_doubt = lambda: True  # It would find the record again.
                await files.delete(block)
            for sim in w.cluster.nodes:
                await sim.run(lambda node: node.workers.store.queue_resync(block))
            await asyncio.sleep(90)
            for node in nodes:
                queue = node.workers.resync
                assert (await missing_blocks(queue)).failed == (owner == "stored data")
                assert queue.persistent_errors == (owner == "stored data")
                assert queue.length == (owner != "nothing")
            assert w.facts(1, block).live

    run(scenario())
