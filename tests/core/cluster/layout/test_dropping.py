"""Tests when a node drops the rows of partitions that its layout assigns to other nodes."""

import pytest
import pytest_asyncio

from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.errors import NodeOutdated
from garage_lite.core.layout.roles import NodeRole, Parameters
from garage_lite.core.quorum import Consistency
from tests.core.layout.build import GB, node
from tests.core.table.sample_versions import put, version
from tests.core.tables_on_disk import TablesOnDisk

HERE = node(1)
PEER = node(2)
ROWS = put(version(1))


@pytest_asyncio.fixture
async def disk(tmp_path):
    opened = await TablesOnDisk.open(tmp_path)
    yield opened
    await opened.close()


def empty_layout(disk):
    return ClusterLayout(
        disk.replica, disk.clock, HERE, Parameters(1), Consistency.CONSISTENT, elect=None
    )


async def first_layout(disk, *, owner):
    """Return a layout whose version 1 assigns all partitions to `owner`."""
    layout = empty_layout(disk)
    await layout.stage({owner: NodeRole("home", GB)})
    await layout.apply(1)
    layout.compared_peers.add(PEER)
    return layout


async def accept_write(disk, layout, layout_version):
    layout.refuse_stale(PEER, layout_version)
    await disk.replica.apply(ROWS, disk.clock.now_ms(), guard=None, deletes_only=False)


def stored_rows(disk):
    return [row for row in ROWS if disk.replica.durable.get(row.key) == row.value]


@pytest.mark.parametrize(
    ("owner", "written_under", "kept"),
    [
        pytest.param(HERE, [1], ROWS, id="its own partition"),
        pytest.param(PEER, [1], [], id="another node's partition"),
        pytest.param(PEER, [2], ROWS, id="a layout that has not arrived may assign it here"),
        pytest.param(PEER, [2, 1], ROWS, id="an older message follows"),
    ],
)
async def test_rows_are_dropped_only_if_they_belong_elsewhere(disk, owner, written_under, kept):
    layout = await first_layout(disk, owner=owner)
    for layout_version in written_under:
        await accept_write(disk, layout, layout_version)
    await layout.drop_handed_over()
    assert stored_rows(disk) == kept


async def test_nothing_is_dropped_before_the_first_layout(disk):
    layout = empty_layout(disk)
    await accept_write(disk, layout, layout_version=0)
    await layout.drop_handed_over()
    assert stored_rows(disk) == ROWS


async def test_a_banned_node_keeps_its_rows(disk):
    layout = await first_layout(disk, owner=PEER)
    await accept_write(disk, layout, layout_version=1)
    layout.banned_by = {PEER}
    with pytest.raises(NodeOutdated):
        await layout.drop_handed_over()
    assert stored_rows(disk) == ROWS
