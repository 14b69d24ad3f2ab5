"""A cluster's backup becomes the first node of a new cluster."""

import asyncio
import base64
import re
import shutil
import tomllib

import pytest

from garage_lite.core.errors import ObjectLocked
from garage_lite.core.health.backups import FORMER_MEMBERS_STATE
from garage_lite.core.layout.roles import NodeRole
from garage_lite.core.model.lifecycle import build_document
from garage_lite.core.model.object_lock.configuration import DefaultRetention, LockMode
from garage_lite.core.model.vault import VAULT_RULE
from garage_lite.core.net.rpc.identity import load_node_key
from garage_lite.core.store.settings import SharedSettings
from garage_lite.services.backup.create.run import create
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.repository.backend import BackupFailed
from garage_lite.services.backup.restore.destination import (
    Destination,
    for_new_cluster,
    plan_restore,
)
from garage_lite.services.backup.sources.running import node_source
from tests.cluster.processes import process_cluster
from tests.services.backup.machine import SECONDS_MAX, command
from tests.services.backup.round_trip import simulated
from tests.services.backup.varied_data import (
    check_varied,
    continue_varied,
    doctor,
    read,
    write_varied,
)
from tests.services.backup.world import CONFIG, CONFIG_FILE, LOCATION, SimHost, content, ignore
from tests.sim.harness.cluster import CAPACITY, Cluster
from tests.sim.harness.loop import SimClock
from tests.support.objects import put

DAY_US = 86_400_000_000


async def back_up(member, location=LOCATION):
    """Return an empty machine with the backup that a member has made."""
    host = SimHost(member.files, seed=member.clock.now_ms())
    host.clock = member.clock
    host.files.make_directory("/usb")

    async def note(*change):
        pass

    async def work(node):
        async with node_source(host, node, "attic", "/node/meta", note) as source:
            return await create(host, source, location, ignore)

    assert (await member.run(work)).generation.problems == []
    return host.new_machine()


async def stop(cluster):
    for member in cluster.up():
        await member.stop()


@pytest.mark.tier("medium")
@simulated
async def test_a_cluster_comes_back_on_one_node_that_can_grow_again():
    old = Cluster(asyncio.get_running_loop(), 7, nodes=4)
    await old.start()
    written = await old.nodes[1].run(write_varied)
    for name in ("events:0123", "router-ports", "cluster"):
        await old.nodes[1].run(
            lambda node, name=name: SharedSettings(node.tables, node.catalog).set(name, ["x"])
        )
    await old.nodes[3].stop()
    host = await back_up(old.nodes[0])
    await stop(old)

    host.write(CONFIG_FILE, CONFIG.encode())
    done = await host.restore()
    assert len(done.generation.members) == 4 and done.node not in done.generation.members
    assert doctor(host).reported == []
    async with host.running() as running:
        node = running.node
        assert node.layout.history.nodes() == (node.key.node,) and node.key.node.hex() == done.node
        assert node.layout.history.current.copies == 1 and not node.losses.open
        assert {"events:0123", "router-ports", "cluster"} & {*node.catalog.settings("")} == {
            "cluster"
        }
        await check_varied(node, written)
        created = await running.back_up()
        assert created.generation.is_complete and created.copied_blocks == 0

    new = Cluster(asyncio.get_running_loop(), 8, nodes=0, spare=8)
    first, *added = new.nodes[5:]
    first.files, first.key = host.files, load_node_key(host.files, "/node/meta")
    for member in (first, *added):
        await member.start()
    await asyncio.sleep(10)

    async def grow(node):
        await node.layout.stage({one.id: NodeRole(str(one.number), CAPACITY) for one in added})
        await node.layout.apply(2)

    await first.run(grow)
    await new.until(lambda: all(one.running.layout.history.floor == 2 for one in new.up()), 600)
    await asyncio.sleep(120)
    await first.stop()
    await added[0].run(lambda node: check_varied(node, written))
    await added[1].run(lambda node: continue_varied(node, written))
    await stop(new)


@simulated
async def test_a_write_wins_over_versions_from_a_clock_that_was_ahead():
    old = Cluster(asyncio.get_running_loop(), 7)
    await old.start()
    await old.nodes[1].run(lambda node: node.buckets.create(global_alias="files"))
    old.nodes[1].clock.skew_us = 1800 * 10**6
    await old.nodes[1].run(lambda node: put(node, "files", "k", b"old"))
    host = await back_up(old.nodes[0])
    await stop(old)
    host.write(CONFIG_FILE, CONFIG.encode())
    await host.restore()
    async with host.running() as running:
        await put(running.node, "files", "k", b"new")
        assert await read(running.node, "files", "k") == b"new"


async def restored_from(disk, **options):
    host = disk.new_machine()
    host.write(CONFIG_FILE, CONFIG.encode())
    await host.restore(**options)
    return host


@pytest.mark.tier("slow")
@simulated
async def test_only_the_node_that_replaces_a_cluster_takes_over_its_backups():
    old = Cluster(asyncio.get_running_loop(), 7)
    await old.start()
    member, second = old.nodes[0], Location("/usb/second")
    await member.run(lambda node: node.buckets.create(global_alias="photos"))
    await member.run(lambda node: put(node, "photos", "k", content(1, 300)))
    for location in (second, LOCATION, LOCATION):
        disk = await back_up(member, location)
        await asyncio.sleep(1)
    newest, older = (await disk.root()).generations

    for host, cause in (
        (await restored_from(disk, is_trial=True), "trial restore"),
        (disk.new_machine(), "another node"),
    ):
        async with host.running() as running:
            with pytest.raises(BackupFailed, match=cause):
                await running.back_up(force=True)
        assert host.contents("/usb") == disk.contents("/usb")

    async with (await restored_from(disk, at_ms=older.summary.made_ms)).running() as running:
        for _ in range(5):
            created = await running.back_up()
        assert running.node.losses.open and not created.generation.is_complete
        assert {newest.manifest[0], older.manifest[0]} <= {
            each.manifest[0] for each in created.root.generations
        }

    for is_by_older_release in (True, False):
        host = await restored_from(disk)
        async with host.running() as running:
            if is_by_older_release:
                await running.node.state.set(FORMER_MEMBERS_STATE, None)
                with pytest.raises(BackupFailed, match="pass --force"):
                    await running.back_up()
                await running.service.set_schedule(LOCATION.address, 3600, True)
            for location in (LOCATION, second):
                created = await running.back_up(path=location)
                assert created.generation.is_complete and created.copied_blocks == 0

    for path, data in host.contents("/usb").items():
        SimHost(member.files).write(path, data)
    with pytest.raises(BackupFailed, match="another node"):
        await back_up(member)
    await stop(old)


class FastClock(SimClock):
    """A clock on which days can pass without the simulation of every timer in between."""

    passed_us = 0

    def monotonic_us(self):
        return super().monotonic_us() + self.passed_us


@pytest.mark.tier("medium")
@pytest.mark.parametrize("nodes", [1, 3])
@simulated
async def test_a_vault_counts_only_the_days_on_which_a_node_ran(nodes):
    old = Cluster(asyncio.get_running_loop(), 7, nodes=nodes, copies=nodes)
    for member in old.nodes:
        member.clock = FastClock()
    await old.start()

    async def fill(node):
        made = await node.buckets.create(global_alias="vault", object_lock=True)
        version = await put(node, "vault", "k", b"x")
        await node.buckets.set_object_lock(made, DefaultRetention(LockMode.COMPLIANCE, 5))
        rules = build_document([{"id": VAULT_RULE, "enabled": True, "abort_days": 7}])
        await node.buckets.configure(made, {"lifecycle": rules})
        await node.objects.delete(await node.catalog.find("vault"), b"k")
        return version.version_id

    version = await old.nodes[0].run(fill)
    await asyncio.sleep(70)
    await stop(old)
    for member in old.nodes:
        member.clock.skew_us += 10 * DAY_US
        await member.start()
    await asyncio.sleep(70)
    for member in old.nodes:
        member.clock.passed_us += 3 * DAY_US
    await asyncio.sleep(70)
    host = await back_up(old.nodes[0])
    await stop(old)

    host.clock = FastClock()
    host.clock.skew_us = 30 * DAY_US
    host.write(CONFIG_FILE, CONFIG.encode())
    await host.restore()
    async with host.running() as running:
        node, vault = running.node, await running.node.catalog.find("vault")
        with pytest.raises(ObjectLocked):
            await node.objects.delete(vault, b"k", version)
        host.clock.passed_us += int(2.1 * DAY_US)
        await node.objects.delete(vault, b"k", version)


OLD_SECRET = "5" * 64
PEER = f"{'1' * 64}@192.0.2.1:3901"
MEMBER = """\
metadata_dir = "/node/meta"
data_dir = "/node/data"
replication_factor = 3
data_replication_factor = 2
block_size = 4096
rpc_bind_addr = "[::]:3901"
rpc_public_addr = "192.0.2.2:3901"
{}
[s3_api]
s3_region = "home"

[kubernetes_discovery]
namespace = "garage"
service_name = "garage"
"""
PEERS = f'rpc_secret = "{OLD_SECRET}"\nrpc_admission = "restored"\nbootstrap_peers = ["{PEER}"]\n'


def member_settings(host, config, **more):
    files = {"node_key": "k" * 64, "garage.toml": config, "rpc_secret_file": OLD_SECRET, **more}
    settings = {
        "kind": "file",
        "config_file": CONFIG_FILE,
        "paths": {"metadata_dir": "/node/meta", "data_dir": ["/node/data"]},
        "files": {name: base64.b64encode(text.encode()).decode() for name, text in files.items()},
    }
    return for_new_cluster(host, settings)


@pytest.mark.parametrize("has_joined", [False, True])
def test_the_new_settings_lead_to_no_old_member(has_joined):
    host = SimHost()
    host.write("/node/meta/rpc_secret", OLD_SECRET.encode())
    if has_joined:
        settings = member_settings(host, MEMBER.format(""), **{"joined.toml": PEERS})
    else:
        settings = member_settings(host, MEMBER.format(PEERS))
    plan = plan_restore(host, settings, Destination())
    assert tomllib.loads(plan.files[CONFIG_FILE].decode()) == {
        "metadata_dir": "/node/meta",
        "data_dir": "/node/data",
        "replication_factor": "auto",
        "block_size": 4096,
        "rpc_bind_addr": "[::]:3901",
        "rpc_admission": "explicit",
        "rpc_secret_file": "/node/meta/rpc_secret",
        "s3_api": {"s3_region": "home"},
    }
    assert len(plan.files["/node/meta/rpc_secret"].strip()) == 64
    assert plan.files["/node/meta/joined.toml"] is None
    written = b"".join(filter(None, plan.files.values()))
    assert OLD_SECRET.encode() not in written and b"k" * 32 not in written


@pytest.mark.parametrize(
    ("line", "found"),
    [
        (f'rpc_secret = "{OLD_SECRET}"', "the old cluster's rpc_secret"),
        ('rpc_secret_file = "/node/secret"', "the old cluster's rpc_secret"),
        ('rpc_secret_file = "/node/utf-16"', "the old cluster's rpc_secret"),
        (f'bootstrap_peers = ["{PEER}"]', "bootstrap_peers"),
    ],
)
def test_a_configuration_that_leads_to_a_cluster_is_refused(line, found):
    host = SimHost()
    host.write("/node/utf-16", f"{OLD_SECRET}\r\n".encode("utf-16"))
    host.write("/node/secret", f"{OLD_SECRET}\n".encode())
    host.write(CONFIG_FILE, CONFIG.replace(f'rpc_secret = "{OLD_SECRET}"', line).encode())
    settings = member_settings(host, MEMBER.format(PEERS))
    with pytest.raises(BackupFailed, match=f"has {found}. Change that file"):
        plan_restore(host, settings, Destination(CONFIG_FILE))
    beside = plan_restore(host, settings, Destination(CONFIG_FILE, "/srv/x", may_leave_config=True))
    assert beside.config_file == "/srv/x/garage.toml"


@pytest.mark.tier("slow")
def test_a_real_restored_node_invites_a_second_one(tmp_path):
    folder, home = tmp_path / "backup", tmp_path / "new"
    with process_cluster(tmp_path, count=2, copies=2) as cluster:
        cluster.start()
        first, second = cluster.nodes
        first.asked("CreateBucket", {"globalAlias": "photos"})
        first.cli("bucket", "vault", "photos", "--days", "3")
        first.cli("backup", "create", str(folder), timeout=SECONDS_MAX)
        cluster.stop()
        command("backup", "restore", folder, "--into", home, check=True)
        first.config = home / "garage.toml"
        first.start()
        assert len(first.asked("GetClusterStatus")["nodes"]) == 1
        for name in ("meta", "data"):
            shutil.rmtree(second.directory / name)
        second.config.write_text(re.sub(r"(?m)^rpc_secret.*\n", "", second.config.read_text()))
        second.cli("node", "join", first.cli("node", "invite", "--quiet").strip())
        second.start()
        cluster.until(first.connections)
        # The second node may not have the layout yet, and would then show no role for either.
        nodes = first.asked("GetClusterStatus")["nodes"]
        (added,) = (each["id"] for each in nodes if not each["role"])
        first.cli("layout", "assign", added, "--zone", "far", "--capacity", "1G")
        assert "replicated 2 times" in first.cli("layout", "apply", "--version", "2")
        cluster.settle()
        assert second.asked("GetClusterLayout")["version"] == 2
        assert second.asked("ListBuckets")[0]["globalAliases"] == ["photos"]
        assert "Paused after a restore" in str(second.asked("ListWorkers?node=self", {}))
