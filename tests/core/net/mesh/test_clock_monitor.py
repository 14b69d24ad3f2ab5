"""Tests for comparing a node's clock with those of its peers in a real mesh."""

from __future__ import annotations

import logging
from pathlib import Path

import pytest

from garage_lite.config import from_table
from garage_lite.config.secret_files import GlobalFlags
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.errors import ClockInsane
from garage_lite.core.limits import MIB
from garage_lite.core.net.mesh.clock_monitor import ClockMonitor
from garage_lite.core.net.mesh.local_node import MeshSettings
from garage_lite.core.net.mesh.mesh import Mesh
from garage_lite.core.net.rpc.identity import key_from_seed
from garage_lite.core.net.rpc.peers import Endpoints
from garage_lite.core.wire.clock_skew import GRACE_US, ClockState
from garage_lite.node import Platform, running_node
from garage_lite.server.main import CLOCK_FLOOR_US, _checked_cluster, _monitored_clock
from garage_lite.system import SystemClock, SystemEntropy
from tests.core.net.mesh.mesh_world import MESH_SECONDS_MAX, SECRET, MeshNode, full_mesh, nodes
from tests.support.node_settings import settings
from tests.support.waiting import until_async

DAY = 86_400_000_000


@pytest.fixture(autouse=True)
def quick_pings(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("garage_lite.core.net.mesh.link.PING_SECONDS", 0.1)


class WrongClock(SystemClock):
    """The system clock with an offset."""

    def __init__(self, off_us: int) -> None:
        self.off_us = off_us
        self.later_us = 0

    def now_us(self) -> int:
        return super().now_us() + self.off_us

    def monotonic_us(self) -> int:
        return super().monotonic_us() + self.later_us


async def join_all(all_nodes: list[MeshNode]) -> None:
    for other in all_nodes[1:]:
        await all_nodes[0].running.connect_to(other.peer)
    await full_mesh(all_nodes)
    await until_async(
        lambda: all(len(n.running.skews_us()) == len(all_nodes) - 1 for n in all_nodes),
        MESH_SECONDS_MAX,
    )


async def restart_with(node: MeshNode, clock: WrongClock, monkeypatch: pytest.MonkeyPatch) -> None:
    await node.stop()
    with monkeypatch.context() as patched:
        patched.setattr("tests.core.net.mesh.mesh_world.SystemClock", lambda: clock)
        await node.start()


async def test_one_wrong_clock_among_three(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.WARNING)
    clock = WrongClock(DAY)
    async with nodes(3) as (a, b, c):
        await restart_with(c, clock, monkeypatch)
        await join_all([a, b, c])
        wrong, right = ClockMonitor(c.running, clock, 0), ClockMonitor(a.running, SystemClock(), 0)
        assert wrong.assess().state is ClockState.INSANE
        assert not wrong.is_sane()
        assert "24 hours ahead" in c.running.warnings.alarms["clock"]
        assert right.is_sane()
        assert f"The clock of node {c.id.hex()[:16]} is more than 10 seconds ahead" in caplog.text
        clock.off_us = 0
        await until_async(lambda: wrong.assess().state is ClockState.GOOD, MESH_SECONDS_MAX)
        wrong.check()
        assert wrong.is_sane()
        assert "clock" not in c.running.warnings.alarms
        assert "agrees with its peers' again" in caplog.text


async def test_a_clock_that_was_never_set_waits_for_a_peer(monkeypatch: pytest.MonkeyPatch) -> None:
    async with nodes(2) as (a, b):
        clock = WrongClock(-20_000 * DAY)
        await restart_with(b, clock, monkeypatch)
        floor_us = SystemClock().now_us() - DAY
        unset = ClockMonitor(b.running, clock, floor_us)
        assert unset.assess().state is ClockState.WAITING
        await join_all([a, b])
        unset.check()
        assert unset.assess().state is ClockState.INSANE
        assert ClockMonitor(a.running, SystemClock(), floor_us).is_sane(), "who doubts has no vote"
        clock.off_us = 0
        await until_async(lambda: unset.assess().state is ClockState.GOOD, MESH_SECONDS_MAX)


async def test_writes_wait_until_a_board_without_a_battery_agrees_with_a_peer(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("garage_lite.core.net.mesh.clock_monitor.CHECK_SECONDS", 0.05)
    clock, entropy = WrongClock(-20_000 * DAY), SystemEntropy()
    config = from_table(settings(tmp_path), None, GlobalFlags())
    key, endpoints = key_from_seed(b"k" * 32), Endpoints()
    mesh = Mesh(MeshSettings(SECRET, None), key, endpoints, clock, entropy)
    clocks = ClockMonitor(mesh, clock, CLOCK_FLOOR_US)
    cluster = _checked_cluster(mesh, endpoints, clocks)
    world = Platform(LocalFiles(), clock, entropy, cluster=cluster)
    world.files.make_directory(config.metadata_dir)
    async with (
        nodes(1) as (peer,),
        running_node(config, key, world, log_file_bytes=MIB) as node,
        _monitored_clock(node, clocks),
    ):
        with pytest.raises(ClockInsane):
            await node.buckets.create(global_alias="photos")
        await mesh.connect_to(peer.peer)
        await until_async(
            lambda: "behind its peers" in mesh.warnings.alarms["clock"], MESH_SECONDS_MAX
        )
        with pytest.raises(ClockInsane):
            await node.buckets.create(global_alias="photos")
        clock.off_us = 0
        await until_async(lambda: "clock" not in mesh.warnings.alarms, MESH_SECONDS_MAX)
        await node.buckets.create(global_alias="photos")


async def test_a_time_before_the_newest_timestamp_is_not_trusted() -> None:
    async with nodes(1) as (a,):
        clocks = ClockMonitor(a.running, SystemClock(), CLOCK_FLOOR_US)
        assert clocks.is_sane()
        clocks.start(SystemClock().now_us() + DAY)
        await clocks.stop()
        assert not clocks.is_sane()


async def test_a_lone_node_takes_its_clock_after_a_while(monkeypatch: pytest.MonkeyPatch) -> None:
    async with nodes(1) as (a,):
        clock = WrongClock(-20_000 * DAY)
        alone = ClockMonitor(a.running, clock, SystemClock().now_us())
        assert not alone.is_sane()
        clock.later_us = GRACE_US
        alone.check()
        assert alone.is_sane()
        assert "no peer has reported its time" in a.running.warnings.alarms["clock"]
