"""A restored node applies no lifecycle rule until it has run for a day."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace

import pytest

from garage_lite.core.health.losses import LossKind
from garage_lite.core.model.lifecycle import build_document
from garage_lite.server.admin_context import admin_context
from garage_lite.web.admin.operations import call
from tests.services.backup.cluster_world import back_up, change_objects, new_node, started
from tests.services.backup.round_trip import simulated
from tests.services.backup.world import SimHost
from tests.sim.cases.losses import contents, put_back
from tests.sim.harness.loop import SimClock

DAY_US = 86_400_000_000


async def add_rule(node):
    rules = build_document([{"enabled": True, "days": 2}])
    await node.buckets.configure((await node.catalog.find("photos")).id, {"lifecycle": rules})


async def from_a_backup():
    host = SimHost()
    async with host.running() as running:
        await running.put(letter=b"text")
        await add_rule(running.node)
        await running.back_up()
    new = host.new_machine()
    await new.restore()
    return new


async def from_a_clusters_backup():
    cluster = await started()
    member = cluster.nodes[0]
    await change_objects(member, letter=b"text")
    await member.run(add_rule)
    await back_up(member)
    for each in cluster.nodes[1:]:
        await each.stop()
    new = await new_node(member)
    await member.stop()
    return new


async def from_a_snapshot():
    host = SimHost()
    async with host.running() as running:
        await running.put(letter=b"text")
        await add_rule(running.node)
        saved = contents(host.files, await running.node.metadata.snapshot("saved"))
        await running.put(later=b"text")
    put_back(host.files, saved, f"{host.config().metadata_dir}/metalog")
    async with host.running() as running:
        await asyncio.sleep(15)
        await running.node.workers.losses.accept(set(LossKind))
    return host


async def run_for(host, hours):
    """Return the objects that are left, and the troubles that concern lifecycle rules."""
    loop = asyncio.get_running_loop()
    async with host.running() as running:
        end = loop.time() + hours * 3600
        while loop.time() < end:
            await asyncio.sleep(0.3)
            loop.jump_if_quiet(600)
        no_mesh = SimpleNamespace(published_addresses=tuple, bound=None)
        admin = replace(admin_context(running.node, no_mesh), mesh=None)
        troubles = (await call(admin, "ListClusterTroubles", None))["troubles"]
        kinds = [each["kind"] for each in troubles if "lifecycle" in each["kind"]]
        return list(await running.objects()), kinds


@pytest.mark.parametrize("restored", [from_a_backup, from_a_clusters_backup, from_a_snapshot])
@simulated
async def test_rules_wait_for_a_day_of_running_time(restored):
    host = await restored()
    for day in (4, 6):
        host.clock = SimClock(day * DAY_US)
        assert await run_for(host, 11) == (["letter"], ["lifecycle_restored"])
    assert await run_for(host, 3) == ([], [])
