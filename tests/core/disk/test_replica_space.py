"""Tests what a replica stores at its storage limit and on a nearly full disk."""

from unittest.mock import patch

import pytest

from garage_lite.core.disk.lsm.reserve import Reserve
from garage_lite.core.errors import DiskFull
from garage_lite.core.limits import GIB
from garage_lite.core.model.objects import Supersedes, VersionKind
from tests.core.table.sample_versions import put, version
from tests.core.workers.block.block_node import Node
from tests.sim.harness.loop import run

MARKER = version(2, VersionKind.DELETE_MARKER)


async def apply(node, rows, *, deletes_only=False, **options):
    await node.replica.apply(rows, node.clock.now_ms(), None, deletes_only, **options)


@pytest.mark.parametrize(
    ("rows", "options", "is_stored"),
    [
        pytest.param(put(version(2)), {}, False, id="an overwrite"),
        pytest.param(put(version(2)), {"decided": True}, True, id="one that has its quorum"),
        pytest.param(put(version(2)), {"over_limit": True}, True, id="one that a read needs"),
        pytest.param(put(MARKER), {}, True, id="a deletion"),
        pytest.param(put(MARKER, b"unknown"), {}, False, id="a deletion of nothing"),
        pytest.param(put(MARKER, b"unknown"), {"deletes_only": True}, True, id="a declared one"),
    ],
)
def test_writes_at_the_storage_limit(rows, options, is_stored):
    async def scenario():
        node = await Node.open()
        await apply(node, put(version(1)))
        node.replica.space = node.store.files.space
        node.replica.space.limit = 0
        if is_stored:
            await apply(node, rows, **options)
        else:
            with pytest.raises(DiskFull):
                await apply(node, rows, **options)
        assert (node.replica.durable.get(rows[0].key) is not None) == is_stored

    run(scenario())


@pytest.mark.parametrize(
    ("is_low", "single_node", "is_kept"),
    [(True, True, False), (True, False, True), (False, True, True)],
)
def test_only_a_single_node_without_room_drops_a_tombstone_at_once(is_low, single_node, is_kept):
    async def scenario():
        node = await Node.open()
        stored = version(1, floor=Supersedes.NONE)
        await apply(node, put(stored))
        tombstone, _ = put(stored._replace(removed=True))
        node.metadata.admission.is_low = is_low
        await apply(node, [tombstone], deletes_only=True, single_node=single_node)
        assert (node.replica.durable.get(tombstone.key) is not None) == is_kept

    run(scenario())


@pytest.mark.parametrize(
    ("options", "reserve"),
    [
        ({}, Reserve.NONE),
        ({"deletes_only": True}, Reserve.DELETION),
        ({"deletes_only": True, "control": True}, Reserve.CONTROL),
    ],
)
def test_the_reserve_that_a_write_below_the_limit_may_use(options, reserve):
    async def scenario():
        node = await Node.open()
        node.replica.space = node.store.files.space
        node.replica.space.limit = GIB
        with patch.object(node.metadata, "commit", wraps=node.metadata.commit) as commit:
            await apply(node, put(MARKER), **options)
        assert commit.call_args.kwargs["reserve"] is reserve

    run(scenario())


@pytest.mark.parametrize("is_low", [True, False])
def test_a_nearly_full_disk_does_not_repeat_a_deleted_key_in_a_queue(is_low):
    async def scenario():
        node = await Node.open()
        node.metadata.admission.is_low = is_low
        with patch.object(node.metadata, "commit", wraps=node.metadata.commit) as commit:
            await apply(node, put(MARKER, b"a long name"))
        (rows,) = commit.call_args.args
        with_name = [key for key, _ in rows if b"a long name" in key]
        assert len(with_name) == (1 if is_low else 2)

    run(scenario())
