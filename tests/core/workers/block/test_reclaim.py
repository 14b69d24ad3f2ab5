"""Tests which blocks a node that is short of space deletes before the end of their delay."""

import asyncio
from contextlib import ExitStack

import pytest

from garage_lite.core.block.resync import EARLY_DELETE_US, deletion_rows, due_key, resync_rows
from garage_lite.core.workers.block.reclaim import ReclaimWorker
from tests.core.blocks_on_disk import named
from tests.core.workers.block.block_node import Node
from tests.core.workers.block.packed_node import finish, restarted
from tests.sim.harness.loop import run

CONTENT = b"a deleted photo"
BLOCK = named(CONTENT)


async def with_unreferenced_block(*, is_short=True):
    node = await Node.open()
    await node.put(CONTENT, 1)
    await node.forget(BLOCK, 1)
    await asyncio.sleep(EARLY_DELETE_US / 1e6)
    if is_short:
        node.store.files.space.disk_error("disk full")
    return node


async def owners_agree(blocks):
    return list(blocks)


async def an_owner_has_a_reference(blocks):
    return []


@pytest.mark.parametrize(
    ("is_short", "ask_owners", "is_kept"),
    [
        (True, owners_agree, False),
        (False, owners_agree, True),
        (True, an_owner_has_a_reference, True),
    ],
)
def test_a_block_is_deleted_if_space_is_short_and_its_owners_agree(is_short, ask_owners, is_kept):
    async def scenario():
        node = await with_unreferenced_block(is_short=is_short)
        worker = ReclaimWorker(node.store, ask_owners)
        await finish(worker)
        assert node.store.files.has(BLOCK) == is_kept
        assert (node.store.entry(BLOCK) is not None) == is_kept
        count = "0 blocks" if is_kept else "1 block"
        assert worker.progress().freeform == (f"{count} deleted early",)

    run(scenario())


async def a_reference_arrives(node, holds):
    await node.refer(BLOCK, 2)


async def a_read_leases_it(node, holds):
    holds.enter_context(node.store.leases.hold(BLOCK))


async def a_backup_holds_it(node, holds):
    async def is_held(block):
        return True

    holds.enter_context(node.store.leases.hold_for_backup(is_held))


async def its_delay_begins_again(node, holds):
    await node.store.write(deletion_rows(BLOCK, node.clock.now_us()))


async def it_is_queued_for_a_check(node, holds):
    await node.store.queue_resync(BLOCK)


async def the_node_loses_rows(node, holds):
    node.complete = False


async def its_partition_moves(node, holds):
    node.owned = False


async def set_aside_rows_need_it(node, holds):
    node.set_aside.add(BLOCK)


@pytest.mark.parametrize("when", ["before the pass", "while the owners are asked"])
@pytest.mark.parametrize(
    "event",
    [
        a_reference_arrives,
        a_read_leases_it,
        a_backup_holds_it,
        its_delay_begins_again,
        it_is_queued_for_a_check,
        the_node_loses_rows,
        its_partition_moves,
        set_aside_rows_need_it,
    ],
)
def test_a_block_that_may_be_needed_stays(event, when):
    async def scenario():
        node = await with_unreferenced_block()

        async def ask_owners(blocks):
            if when == "while the owners are asked":
                await event(node, holds)
            return list(blocks)

        worker = ReclaimWorker(node.store, ask_owners)
        with ExitStack() as holds:
            if when == "before the pass":
                await event(node, holds)
            await finish(worker)
        assert await node.store.files.get(BLOCK) == CONTENT
        assert worker.progress().freeform == ("0 blocks deleted early",)

    run(scenario())


@pytest.mark.parametrize("event", [a_read_leases_it, a_backup_holds_it, its_delay_begins_again])
def test_the_owners_are_not_asked_about_a_block_that_must_wait(event):
    async def ask_owners(blocks):
        raise AssertionError("the owners were asked")

    async def scenario():
        node = await with_unreferenced_block()
        with ExitStack() as holds:
            await event(node, holds)
            await finish(ReclaimWorker(node.store, ask_owners))

    run(scenario())


@pytest.mark.parametrize("event", [a_reference_arrives, it_is_queued_for_a_check])
def test_a_block_that_is_wanted_during_its_deletion_stays_queued(event):
    async def scenario():
        node = await with_unreferenced_block()
        delete = node.store.files.delete

        async def delete_slowly(block):
            await event(node, holds=None)
            await delete(block)

        node.store.files.delete = delete_slowly
        await finish(ReclaimWorker(node.store, owners_agree))
        assert node.store.entry(BLOCK).due_us <= node.clock.now_us()

    run(scenario())


@pytest.mark.parametrize("is_counted", [True, False])
def test_a_block_is_deleted_after_a_restart_whether_or_not_the_queue_was_counted(is_counted):
    async def scenario():
        node = await restarted(await with_unreferenced_block())
        node.store.files.space.disk_error("disk full")
        if is_counted:
            node.replica.resync_counts.set_slice(BLOCK[0], [node.store.entry(BLOCK).encode()])
            node.replica.resync_counts.is_exact = True
        await finish(ReclaimWorker(node.store, owners_agree))
        assert not node.store.files.has(BLOCK)

    run(scenario())


def test_a_block_is_dequeued_by_its_valid_index_row_and_not_by_a_stale_one():
    async def scenario():
        node = await with_unreferenced_block()
        earlier = node.store.entry(BLOCK)._replace(due_us=node.clock.now_us())
        await node.store.write(resync_rows(BLOCK, *earlier))
        await finish(ReclaimWorker(node.store, owners_agree))
        assert node.replica.durable.get(due_key(earlier.due_us, BLOCK)) is None

    run(scenario())
