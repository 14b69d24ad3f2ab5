"""Tests that layouts reach every node, and that two concurrent layouts resolve to one."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from garage_lite.core.cluster.layout.election import LayoutElection
from garage_lite.core.cluster.layout.gossip import LayoutGossip
from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.errors import GarageLiteError, InvalidArgument, Unavailable
from garage_lite.core.layout.roles import NodeRole, Parameters
from garage_lite.core.net.rpc.peers import Cluster, Endpoints
from garage_lite.core.quorum import Consistency
from tests.core.cluster.direct_peers import PeerRegistry
from tests.core.layout.build import GB, node
from tests.core.net.unchecked_cluster import unchecked_cluster
from tests.core.tables_on_disk import TablesOnDisk


class Member:
    """The layout state of one node, on its own disk."""

    @classmethod
    async def open(cls, path: Path, number: int, trio: PeerRegistry) -> Member:
        self = cls()
        self.node = node(number)
        self.disk = await TablesOnDisk.open(path / str(number))
        endpoints = Endpoints()
        peers = trio.peers_of(self.node, endpoints)
        self.cluster = unchecked_cluster(self.node, endpoints, peers)
        replica, clock = self.disk.replica, self.disk.clock
        election = LayoutElection(replica, self.cluster, clock)
        self.layout = ClusterLayout(
            replica, clock, self.node, Parameters(2), Consistency.CONSISTENT, election.elect
        )
        self.exchange = LayoutGossip(self.layout, self.cluster)
        return self

    node = node(0)
    disk: TablesOnDisk
    cluster: Cluster
    layout: ClusterLayout
    exchange: LayoutGossip


class ThreeNodes:
    """Three nodes that are connected to each other."""

    def __init__(self) -> None:
        self.hood = PeerRegistry()
        self.members: list[Member] = []

    @classmethod
    async def open(cls, path: Path) -> ThreeNodes:
        self = cls()
        self.members = [await Member.open(path, n, self.hood) for n in (1, 2, 3)]
        return self

    async def close(self) -> None:
        for member in self.members:
            await member.exchange.stop()
            await member.disk.close()

    async def exchange(self) -> None:
        for _ in range(3):
            for a in self.members:
                for b in sorted(a.cluster.peers.connected()):
                    await a.exchange.exchange_with(b)

    async def stage_all(self) -> None:
        roles = {m.node: NodeRole(f"zone{at}", 100 * GB) for at, m in enumerate(self.members)}
        await self.members[0].layout.stage(roles)
        await self.exchange()


async def test_what_one_stages_and_another_applies_reaches_all(tmp_path: Path) -> None:
    trio = await ThreeNodes.open(tmp_path)
    await trio.stage_all()
    await trio.members[2].layout.apply(1)
    await trio.exchange()
    histories = {m.layout.history.encode() for m in trio.members}
    assert len(histories) == 1
    assert all(m.layout.ready and not m.layout.history.staged_roles() for m in trio.members)
    await trio.close()


async def test_rounds_run_by_themselves(tmp_path: Path) -> None:
    trio = await ThreeNodes.open(tmp_path)
    for member in trio.members:
        member.exchange.start()
    arrived = asyncio.Event()
    trio.members[1].layout.on_change(arrived.set)
    await trio.members[0].layout.stage({node(2): NodeRole("b", GB)})
    async with asyncio.timeout(10):
        await arrived.wait()
    assert trio.members[1].layout.history.staged_roles() == {node(2): NodeRole("b", GB)}
    await trio.close()


async def test_two_nodes_that_apply_at_once_get_one_layout(tmp_path: Path) -> None:
    trio = await ThreeNodes.open(tmp_path)
    await trio.stage_all()
    first, second, third = trio.members
    await second.layout.stage({third.node: NodeRole("elsewhere", 50 * GB)})
    results = await asyncio.gather(
        first.layout.apply(1), second.layout.apply(1), return_exceptions=True
    )
    assert sum(not isinstance(result, BaseException) for result in results) <= 1
    for result in results:
        assert not isinstance(result, BaseException) or isinstance(
            result, InvalidArgument | Unavailable
        )
    await trio.exchange()
    versions = {m.layout.history.current.encode() for m in trio.members}
    assert len(versions) == 1
    assert first.layout.history.current.number == 1
    await trio.close()


@pytest.mark.parametrize("at_once", [False, True])
async def test_two_nodes_that_remove_each_other_get_one_layout(
    tmp_path: Path, at_once: bool
) -> None:
    """The two proposals have no node in common, and neither proposer knows of the other's."""
    trio = await ThreeNodes.open(tmp_path)
    await trio.stage_all()
    await trio.members[0].layout.apply(1)
    await trio.exchange()
    first, second, third = trio.members
    for member, other, new in ((first, second, 4), (second, first, 5)):
        await member.layout.stage(
            {other.node: None, third.node: None, node(new): NodeRole("new", GB)}
        )
    if at_once:
        applying = [member.layout.apply(2) for member in (first, second)]
        await asyncio.gather(*applying, return_exceptions=True)
    else:
        await first.layout.apply(2)
        with pytest.raises(InvalidArgument, match="was applied on another node"):
            await second.layout.apply(2)
    assert not first.layout.history.forks(second.layout.history)
    await trio.exchange()
    assert {member.layout.history.current.number for member in trio.members} == {2}
    await trio.close()


async def test_the_last_node_can_go_on_alone(tmp_path: Path) -> None:
    trio = await ThreeNodes.open(tmp_path)
    await trio.stage_all()
    first, second, third = trio.members
    await first.layout.apply(1)
    trio.hood.cut = {second.node, third.node}
    await first.layout.stage({second.node: None, third.node: None, node(4): NodeRole("new", GB)})
    await first.layout.apply(2)
    assert set(first.layout.history.current.roles) == {first.node, node(4)}
    await trio.close()


async def test_a_minority_applies_nothing(tmp_path: Path) -> None:
    trio = await ThreeNodes.open(tmp_path)
    await trio.stage_all()
    first, second, third = trio.members
    await first.layout.apply(1)
    await trio.exchange()
    trio.hood.cut = {second.node, third.node}
    await first.layout.stage({first.node: NodeRole("moved", 70 * GB)})
    with pytest.raises(Unavailable, match="agreement of 2 of the 3 nodes"):
        await first.layout.apply(2)
    assert first.layout.history.current.number == 1
    trio.hood.cut = {third.node}
    await first.layout.stage({third.node: None})
    await first.layout.apply(2)
    assert list(first.layout.history.current.roles) == [first.node, second.node]
    await trio.close()


async def test_a_running_write_holds_the_acknowledgement(tmp_path: Path) -> None:
    trio = await ThreeNodes.open(tmp_path)
    await trio.stage_all()
    first, second, _ = trio.members
    await first.layout.apply(1)
    await trio.exchange()
    with second.layout.writing() as lookup:
        assert lookup.versions == (1,)
        await first.layout.stage({first.node: NodeRole("moved", 70 * GB)})
        await first.layout.apply(2)
        await trio.exchange()
        assert second.layout.lookup.versions == (1, 2)
        assert second.layout.lookup.ack_floor == 1
        await second.layout.advance()
        await trio.exchange()
        assert first.layout.lookup.ack_floor == 1, "a write runs under version 1"
    await second.layout.advance()
    await trio.exchange()
    assert first.layout.lookup.ack_floor == 2
    await trio.close()


async def test_the_end_of_the_last_old_write_is_told_at_once(tmp_path: Path) -> None:
    trio = await ThreeNodes.open(tmp_path)
    await trio.stage_all()
    first, second, _ = trio.members
    await first.layout.apply(1)
    await trio.exchange()
    told = asyncio.Event()
    with second.layout.writing(), second.layout.writing():
        await first.layout.stage({first.node: NodeRole("moved", 70 * GB)})
        await first.layout.apply(2)
        await trio.exchange()
        second.layout.on_release(told.set)
        with second.layout.writing():
            pass
        assert not told.is_set(), "that one ran under the newest version"
    assert told.is_set() and second.layout.may_advance
    await trio.close()


async def test_nonsense_is_refused(tmp_path: Path) -> None:
    trio = await ThreeNodes.open(tmp_path)
    first, second, _ = trio.members
    before = second.layout.history
    for payload in (None, [], [b"x"], [b"x", b"y"], [1, 2], {"a": 1}):
        for endpoint in ("layout/exchange", "layout/promise", "layout/accept"):
            with pytest.raises(GarageLiteError):
                await first.cluster.call(second.node, endpoint, payload)
    assert second.layout.history == before
    await trio.close()
