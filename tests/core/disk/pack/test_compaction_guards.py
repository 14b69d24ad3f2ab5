"""Tests when a pack that is mostly garbage must not be compacted, and when its request stays."""

import pytest

from garage_lite.core.block.pack_index import garbage_row
from garage_lite.core.disk.pack.index import request_compaction, set_state
from tests.core.workers.block.block_node import Node
from tests.core.workers.block.packed_node import KEPT, check, packs, restarted, with_garbage
from tests.sim.harness.loop import run


async def node_and_pack():
    node, _ = await with_garbage()
    (pack,) = node.store.files.pack_sizes()
    return node, pack


def request_of(node, pack):
    return node.store.files.index.latest(garbage_row(pack))


async def compact(node, pack):
    async for _ in node.store.files.compaction.compact(pack, request_of(node, pack)):
        pass


@pytest.mark.parametrize("state", [{"sealed": False}, {"indexed": 1}], ids=["unsealed", "longer"])
def test_a_pack_that_the_index_does_not_cover_is_scanned_instead(state):
    async def scenario():
        node, pack = await node_and_pack()
        index = node.store.files.index
        await index.write([set_state(pack, index.state(pack)._replace(**state))])
        before = packs(node)
        await compact(node, pack)
        assert packs(node) == before
        assert pack in node.store.files.rescan.waiting

    run(scenario())


def a_program_copies_it(files, pack):
    files.compaction.is_held = lambda: True


def rows_may_be_lost(files, pack):
    files.compaction.is_in_doubt = lambda: True


def it_awaits_a_scan(files, pack):
    files.rescan.scan_again([pack])


def its_directory_is_read_only(files, pack):
    files.directories[0].read_only = True


@pytest.mark.parametrize(
    "obstacle",
    [a_program_copies_it, rows_may_be_lost, it_awaits_a_scan, its_directory_is_read_only],
)
def test_a_compaction_that_has_begun_stops_and_keeps_its_request(obstacle):
    async def scenario():
        node, pack = await node_and_pack()
        before = packs(node)
        async for _ in node.store.files.compaction.compact(pack, request_of(node, pack)):
            obstacle(node.store.files, pack)
        assert packs(node) == before
        assert request_of(node, pack) is not None
        await check(node, KEPT)

    run(scenario())


@pytest.mark.parametrize("obstacle", [it_awaits_a_scan, its_directory_is_read_only])
def test_the_rows_of_a_protected_pack_stay_although_its_file_is_missing(obstacle):
    async def scenario():
        node, pack = await node_and_pack()
        obstacle(node.store.files, pack)
        node.disk.remove(*packs(node))
        await compact(node, pack)
        assert pack in node.store.files.pack_sizes()

    run(scenario())


@pytest.mark.parametrize("is_requested_again", [False, True])
def test_only_the_request_that_was_handled_is_removed(is_requested_again):
    async def scenario():
        node = await Node.open()
        await node.put(b"a pack without garbage stays", 1)
        node = await restarted(node)
        files = node.store.files
        (pack,) = files.pack_sizes()
        async for _ in files.compaction.compact(pack, request_of(node, pack)):
            if is_requested_again:
                await files.index.write([request_compaction(pack, node.clock.now_us() + 1)])
        assert (request_of(node, pack) is not None) == is_requested_again

    run(scenario())


@pytest.mark.parametrize("expected_in_other", ["by its last place", "after a move"])
def test_a_pack_is_not_given_up_while_another_directory_has_it(expected_in_other):
    async def scenario():
        node, pack = await node_and_pack()
        node = await restarted(node, {"/data": 1, "/other": 1})
        io = node.store.files.packs.io
        (other,) = (each for each in io.directories if each.path == "/other")
        io.set_directory(pack, other)
        if expected_in_other == "after a move":
            await io.pins.pin(pack, other.id)
        await compact(node, pack)
        await check(node, KEPT)

    run(scenario())


def test_an_open_pack_whose_file_has_vanished_gets_no_more_blocks():
    async def scenario():
        node = await Node.open()
        await node.put(b"lost with its pack", 1)
        (pack,) = node.store.files.pack_sizes()
        node.disk.remove(*packs(node))
        await compact(node, pack)
        assert pack not in node.store.files.packs.appender.open_packs

    run(scenario())
