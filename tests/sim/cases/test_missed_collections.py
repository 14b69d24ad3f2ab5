"""Tests of what releases up to 0.3.0 have left: records that a node missed a collection."""

import asyncio
from dataclasses import replace

import pytest

from garage_lite.core.cluster.sync.incarnations import PeerIncarnations
from garage_lite.core.cluster.sync.recovery import MISSED_COLLECTION
from garage_lite.core.sync.recovery import RecoveryProgress
from garage_lite.core.text.message import with_code
from tests.sim.harness.convergence import alike, raw_rows
from tests.sim.workloads.absences import Household, pass_days, play, tombstones
from tests.sim.workloads.directed import holding
from tests.sim.workloads.operator import Operator


def peers_of(node):
    return node.running.workers.peers


def recoveries(run):
    return [node.running.workers.sync._recovering.round for node in run.cluster.up()]


async def collect_without(node, *absent):
    """Do what those releases did once the `absent` nodes had been silent for ten days."""

    async def collect(running):
        peers = peers_of(node)
        for other in absent:
            marked = replace(peers.seen(other.id), missed_gc=True)
            await peers._remember(other.id, marked, durable=True)
        rows = raw_rows(running, b"\x00", b"\x80")
        await running.tables.rows.drop_equal([(key, rows[key]) for key in tombstones(node)])

    await node.run(collect)


async def month_without_c(run, *, majority_collects=True):
    a, b, c = run.cluster.nodes[:3]
    home = Household(run)
    await home.store(0, 8)
    await alike(run)
    run.cluster.isolate([2])
    await home.delete(0, 4)
    await home.store(0, 3)
    await pass_days(run, 30)
    for node in (a, b) if majority_collects else ():
        await collect_without(node, c)
    await asyncio.sleep(3)
    return home


async def restart(*nodes):
    for node in nodes:
        await node.stop()
        await node.start()


@pytest.mark.parametrize("is_updated", [False, True])
@pytest.mark.parametrize("majority_collects", [False, True])
def test_only_the_majority_is_believed(majority_collects, is_updated):
    async def drive(run):
        a, b, c = run.cluster.nodes
        home = await month_without_c(run, majority_collects=majority_collects)
        await collect_without(c, a, b)
        if is_updated:
            await restart(c)
            assert not any(peers_of(c).seen(node.id).missed_gc for node in (a, b))
        run.cluster.network.heal()
        await home.read_for(20, (0, 1))
        assert recoveries(run)[:2] == [0, 0] and bool(recoveries(run)[2]) is majority_collects
        await Operator(run).follow_advice(0)
        await home.check()
        for node in (a, b, c):
            assert not any(peers_of(node).seen(other.id).missed_gc for other in (a, b, c))

    play(drive)


def test_rows_stay_hidden_until_the_second_peer_has_spoken():
    async def drive(run):
        home = await month_without_c(run)
        late = [holding(run, "sync/hello", [2], [1]), holding(run, "sync/hello", [1], [2])]
        run.cluster.network.heal()
        await asyncio.sleep(30)
        await home.check()
        assert recoveries(run) == [0, 0, 0]
        for hold in late:
            hold.let_go()
        await Operator(run).follow_advice(0)
        assert recoveries(run)[2]
        await home.check()

    play(drive)


@pytest.mark.parametrize("state", ["not yet told", "recovering", "b removed"])
def test_the_box_that_stayed_with_the_majority_is_enough(state):
    """B has died. In the last two states, the release has left the cluster unreadable."""

    async def drive(run):
        a, b, c = run.cluster.nodes
        home, operator = await month_without_c(run), Operator(run)
        b.kill(power=False)
        if state != "not yet told":
            progress = RecoveryProgress(
                "it was offline for too long, according to node 1", stale=True
            )
            await c.run(lambda node: node.state.set("recovering", progress.encode()))
            cleared = replace(peers_of(a).seen(c.id), missed_gc=False)
            await a.run(lambda _: peers_of(a)._remember(c.id, cleared, durable=True))
        await restart(a, c)
        with pytest.MonkeyPatch.context() as patching:
            patching.setattr(PeerIncarnations, "_absent", lambda _: None)
            if state == "b removed":
                run.cluster.network.heal()
                await asyncio.sleep(20)
                await operator.ask(0, "UpdateClusterLayout", {"roles": [removal(b)]})
                await operator.ask(0, "ApplyClusterLayout", {"version": 2})
                skip = {"version": 2, "allowMissingData": False}
                await operator.ask(0, "ClusterLayoutSkipDeadNodes", skip)
                await asyncio.sleep(60)
                assert c.running.workers.is_recovering()
        run.cluster.network.heal()
        await asyncio.sleep(60)
        await home.check()
        operator.lost.add(1)
        await operator.follow_advice(0)
        assert "accept_loss" not in operator.done
        await home.check()

    play(drive)


def removal(node):
    return {"id": node.id.hex(), "remove": True}


def test_a_box_that_was_wrongly_told_so_keeps_its_files():
    """A has believed C, which was alone and lacks a month of files. Then B has died."""

    async def drive(run):
        a, b, _ = run.cluster.nodes
        home, operator = await month_without_c(run, majority_collects=False), Operator(run)
        b.kill(power=False)
        progress = RecoveryProgress(with_code("in any words", MISSED_COLLECTION), stale=True)
        await a.run(lambda node: node.state.set("recovering", progress.encode()))
        await restart(a)
        run.cluster.network.heal()
        operator.lost.add(1)
        await operator.follow_advice(0)
        assert operator.done[-2:] == ["give_up_data", "accept_loss"]
        await home.check()

    play(drive)
