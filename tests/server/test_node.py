"""Tests that each setting in garage.toml reaches the component that it configures."""

from __future__ import annotations

from pathlib import Path

from garage_lite.config import from_table
from garage_lite.config.secret_files import GlobalFlags
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.limits import KIB, MIB
from garage_lite.core.net.mesh.local_node import MeshSettings
from garage_lite.core.net.mesh.mesh import Mesh
from garage_lite.core.net.rpc.identity import key_from_seed, load_or_create_node_key
from garage_lite.core.net.rpc.peers import Endpoints
from garage_lite.node import Platform, running_node
from garage_lite.system import SystemClock, SystemEntropy
from tests.core.net.unchecked_cluster import unchecked_cluster
from tests.support.node_settings import settings


async def test_settings_reach_their_part(tmp_path: Path) -> None:
    snapshots = tmp_path / "snapshots"
    table = settings(
        tmp_path,
        metadata_snapshots_dir=str(snapshots),
        metadata_auto_snapshot_interval="6h",
        block_size="64Ki",
        block_max_concurrent_writes_per_request=7,
        lifecycle_day_seconds=10,
        use_local_tz=True,
    )
    config = from_table(table, None, GlobalFlags())
    assert not config.warnings
    world = Platform(LocalFiles(), SystemClock(), SystemEntropy(), offset_ms=lambda _: 3_600_000)
    world.files.make_directory(config.metadata_dir)
    key = load_or_create_node_key(world.files, config.metadata_dir, world.entropy)
    async with running_node(config, key, world, log_file_bytes=MIB) as node:
        names = [worker.name for worker in node.workers.runner.status()]
        assert "Metadata snapshot worker" in names
        assert node.storage.options.block_bytes == 64 * KIB
        assert node.storage.options.blocks_in_flight == 7
        days = node.lifecycle.calendar
        assert (days.day_ms, days.offset_ms(0)) == (10_000, 3_600_000)
        await node.metadata.snapshot("now")
    assert (snapshots / "now" / "manifest").exists()


async def test_the_hours_of_the_day_reach_both_limits(tmp_path: Path) -> None:
    minute = 12 * 60
    config = from_table(settings(tmp_path), None, GlobalFlags())
    clock, entropy = SystemClock(), SystemEntropy()
    key, endpoints = key_from_seed(b"k" * 32), Endpoints()
    mesh = Mesh(MeshSettings(b"s" * 32, None), key, endpoints, clock, entropy)
    cluster = unchecked_cluster(key.node, endpoints, mesh)
    world = Platform(LocalFiles(), clock, entropy, cluster=cluster, minute_of_day=lambda _: minute)
    world.files.make_directory(config.metadata_dir)
    async with running_node(config, key, world, log_file_bytes=MIB) as node:
        peers, background = mesh._links.uplink.rate, node.storage.blocks.throttle.rate
        assert (peers(), background()) == (0, 0)
        await node.workers.variables.set("peer-bandwidth", "3M 08:00-23:00")
        await node.workers.variables.set("resync-bandwidth", "2M 23:00-08:00, 1M")
        assert (peers(), background()) == (3_000_000, 1_000_000)
        minute = 23 * 60
        assert (peers(), background()) == (0, 2_000_000)


async def test_no_interval_no_snapshots(tmp_path: Path) -> None:
    config = from_table(settings(tmp_path), None, GlobalFlags())
    world = Platform(LocalFiles(), SystemClock(), SystemEntropy())
    world.files.make_directory(config.metadata_dir)
    key = load_or_create_node_key(world.files, config.metadata_dir, world.entropy)
    async with running_node(config, key, world, log_file_bytes=MIB) as node:
        names = [worker.name for worker in node.workers.runner.status()]
        assert "Metadata snapshot worker" not in names
