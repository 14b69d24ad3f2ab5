"""Tests what `troubles` says about blocks that only a retired node has, while that node is off."""

import asyncio
import json
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest

from garage_lite.core.tasks import in_background
from garage_lite.core.wire.members import Members, MemberStatus
from garage_lite.server.admin_context import admin_context
from garage_lite.web.admin.handlers.former_nodes import share_settled_nodes
from garage_lite.web.admin.operations import call
from tests.sim.harness.loop import fast_forward
from tests.sim.harness.simulation import Workload, simulate
from tests.sim.workloads.directed import change, holding
from tests.sim.workloads.layout_changes import losing
from tests.support.objects import get_or_none, put

CONTENT = b"old" * 3000
ASKS = ("blocks_on_old_node", ["switch_on_holder", "see_hurt_files", "holder_gone"])
DOES_NOT_ASK = ("blocks_missing", ["bring_back", "see_hurt_files", "store_again"])


class Mesh:
    """What the health checks use of a mesh, which simulated nodes lack."""

    published_addresses = peers = skews_us = tuple
    relayed_pairs = dict
    bound = None
    warnings = SimpleNamespace(alarms={}, has_duplicate_id=bool, too_old=dict)

    def __init__(self):
        self.admission, self.members = self, Members()
        self.heard, self.published = {}, {}

    def facts_of(self, node):
        return self.heard.get(node, {})

    def publish_fact(self, name, fact):
        self.published[name] = fact

    async def remove(self, node):
        self.members = self.members.with_status(node, MemberStatus.REMOVED)


async def ask(node, mesh, operation, parameters=None):
    return await node.run(lambda it: call(admin_context(it, mesh), operation, parameters))


async def missing(node, mesh):
    found = await ask(node, mesh, "ListClusterTroubles", {"details": True})
    return next(each for each in found["troubles"] if each["kind"] == "blocks_missing")


async def advice(node, mesh):
    trouble = await missing(node, mesh)
    return trouble["topic"], [action["name"] for action in trouble["actions"]]


async def listen(node, mesh):
    """Let a node store what it has heard, and return what it tells its peers."""

    async def share(running):
        async with in_background(share_settled_nodes(mesh, admin_context(running, mesh))):
            await asyncio.sleep(1)

    await node.run(share)
    return {name: fact() for name, fact in mesh.published.items()}


async def restart(node):
    await node.stop()
    await node.start()
    await fast_forward(600)


@asynccontextmanager
async def blocks_held_back(run):
    await run.cluster.nodes[0].run(put, run.bucket, "file", CONTENT)
    with losing(holding(run, "block", (0, 1))):
        yield
        await run.cluster.nodes[0].stop()
    await asyncio.sleep(70)  # One attempt to fetch the block fails in this time.


async def switch_off_too_early(run):
    old, new = run.cluster.nodes
    async with blocks_held_back(run):
        await change(run, (1,))
        await run.cluster.until(lambda: new.running.layout.history.floor == 2, 300, pause=1)
    return old, new


def play(drive):
    workload = Workload(drive, (), (), nodes=(1,), copies=(1,), spare=1, modes=("consistent",))
    simulate(workload, 1)


def test_the_old_node_is_named_until_it_is_back():
    async def drive(run):
        old, new = await switch_off_too_early(run)
        assert await advice(new, Mesh()) == ASKS
        await restart(new)
        trouble = await missing(new, Mesh())
        assert old.id.hex()[:16] in trouble["detail"]["holders"]
        mesh = Mesh()
        (ban,) = trouble["actions"][-1]["calls"]
        await ask(new, mesh, ban["operation"], json.loads(ban["body"]))
        assert await advice(new, mesh) == DOES_NOT_ASK

        await old.start()
        await run.cluster.until(lambda: old.running.workers.drain.empty, 1800, pause=5)
        assert await new.run(get_or_none, run.bucket, "file") == CONTENT
        assert not (await ask(new, Mesh(), "ListClusterTroubles"))["troubles"]

    play(drive)


@pytest.mark.parametrize("source", ["itself", "a peer"])
def test_a_node_that_was_reported_empty_is_not_asked_for(source):
    async def drive(run):
        old, new = await switch_off_too_early(run)
        mesh = Mesh()
        mesh.heard[old.id] = {"status": {"empty": False}}
        mesh.heard[new.id] = {"settled nodes": [[old.id, 0], "malformed"]}  # for an earlier role
        assert await listen(new, mesh) == {"settled nodes": []}
        assert await advice(new, mesh) == ASKS
        if source == "itself":
            mesh.heard[old.id] = {"status": {"empty": True}}
        else:
            mesh.heard[new.id] = {"settled nodes": [[old.id, 1]]}
        assert await listen(new, mesh) == {"settled nodes": [[old.id, 1]]}
        await restart(new)
        assert await advice(new, Mesh()) == DOES_NOT_ASK
        await old.start()

    play(drive)


def test_a_node_that_was_declared_gone_is_not_asked_for():
    async def drive(run):
        (old, new), mesh = run.cluster.nodes, Mesh()
        for node in (old, new):
            node.running.layout.grows = True
        async with blocks_held_back(run):
            await change(run, (0, 1))
            await run.cluster.until(lambda: new.running.layout.history.floor == 2, 300, pause=1)
        preview = await ask(new, mesh, "PreviewLostNodeRemoval")
        request = {"nodes": [old.id.hex()], "verdict": preview["verdict"]}
        await ask(new, mesh, "RemoveLostNodes", request)
        assert mesh.members.status(old.id) is None, "the ban is not what ends the request"
        await restart(new)
        assert await advice(new, Mesh()) == DOES_NOT_ASK

    play(drive)
