"""Tests of boxes that are away for long, and of the ways out of what can happen meanwhile."""

import asyncio

import pytest

from garage_lite.core.cluster.sync.recovery import OUT_OF_DATE
from garage_lite.core.cluster.table.paxos_acceptor import ACCEPT
from garage_lite.core.errors import NotFound
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.rowkeys import Table
from garage_lite.core.store.k2v.ranges import K2vRange
from garage_lite.core.store.k2v.service import Insert
from garage_lite.core.text.message import with_code
from tests.sim.cases.limited_space import give_room, take_room
from tests.sim.harness.blocks import stored_blocks
from tests.sim.harness.convergence import alike, raw_rows, without_blocks
from tests.sim.harness.loop import fast_forward
from tests.sim.workloads.absences import Household, pass_days, play, tombstones
from tests.sim.workloads.directed import holding, of_size, small
from tests.sim.workloads.layout_changes import losing
from tests.sim.workloads.operator import Operator
from tests.support.objects import put


def test_space_comes_back_while_a_box_is_away():
    async def drive(run):
        a, b, c = run.cluster.nodes
        client = run.client("client", 0)
        await client.put("key", of_size(run, 5))
        await alike(run)
        c.kill(power=True)
        await pass_days(run, 30)
        await client.delete("key")
        await fast_forward(1000)
        assert not stored_blocks(a) and not stored_blocks(b)
        await pass_days(run, 30)
        assert tombstones(a) and tombstones(b)
        await c.start()
        await fast_forward(1000)
        assert not stored_blocks(c) and not any(map(tombstones, (a, b, c)))

    play(drive)


def test_a_box_that_was_away_for_a_year_makes_up_a_quorum_at_once():
    async def drive(run):
        _, b, c = run.cluster.nodes
        home = Household(run)
        await home.store(0, 8)
        c.kill(power=True)
        await home.delete(0, 3)
        await home.store(0, 3)
        for _ in range(2):
            await pass_days(run, 183)
        b.kill(power=True)
        with losing(holding(run, "sync/digests", range(3))):
            await c.start()
            await asyncio.sleep(15)
            await home.check()
            await home.store(2, 2)
            await home.check()

    play(drive)


def test_nothing_that_was_removed_comes_back_after_a_year():
    """Covers versions, legal holds, K2V items, buckets and access keys."""

    async def drive(run):
        a, _, c = run.cluster.nodes

        async def prepare(node):
            await node.buckets.create(global_alias="short-lived")
            await put(node, "short-lived", b"key", bytes(9000))
            await node.buckets.set_versioning(run.bucket.id, Versioning.ENABLED)
            await node.buckets.set_object_lock(run.bucket.id, None)
            await node.k2v.insert(run.bucket.id, [Insert(b"p", b"s", b"value")])
            return [
                (await put(node, "photos", b"key", bytes(size))).version_id
                for size in (9, 9000, 90)
            ]

        async def remove(node):
            photos, other = [await node.catalog.find(name) for name in ("photos", "short-lived")]
            await node.objects.set_legal_hold(photos, b"key", versions[0], True)
            for version in versions[1:]:
                await node.objects.delete(photos, b"key", version)
            await node.k2v.delete(photos.id, b"p", K2vRange())
            await node.objects.delete(other, b"key")
            await node.buckets.delete(other.id)

        async def check(node):
            listed = await node.listing.versions(run.bucket.id)
            assert [entry.version_id for entry in listed.entries] == versions[:1]
            item = await node.k2v.get(run.bucket.id, b"p", b"s")
            assert item is None or item.deleted
            with pytest.raises(NotFound):
                await node.catalog.find("short-lived")

        versions = await a.run(prepare)
        client = run.client("client", 0)
        key = await client.make_key("phone")
        await client.allow(key)
        await alike(run)
        run.cluster.isolate([2])
        await a.run(remove)
        await client.revoke(key)
        for _ in range(3):
            await pass_days(run, 122)
        run.cluster.network.heal()
        await asyncio.sleep(5)
        for _ in range(3):
            for node in run.cluster.nodes:
                await node.run(check)
            assert await run.client("at c", c.number).usable_keys() == []
            await pass_days(run, 2)
        await alike(run)

    play(drive)


@pytest.mark.parametrize("way", ["cut off", "suspended", "restarted"])
def test_a_box_that_has_reconnected_is_no_full_copy_until_it_has_caught_up(way):
    async def drive(run):
        a, _, c = run.cluster.nodes
        operator, client = Operator(run), run.client("client", 0)
        await operator.follow_advice(0)
        if way == "restarted":
            await c.stop()
        elif way == "suspended":
            run.cluster.freeze(2)
        else:
            run.cluster.isolate([2])
        await run.cluster.until(lambda: not a.running.cluster.is_up(c.id))
        for number in range(200):
            await client.put(f"{number}", small(run) if number % 20 else of_size(run, 5))
        await run.cluster.mend()
        run.cluster.network.downlinks[c.id] = 5000
        objects = bytes((Table.OBJECT,)), bytes((Table.OBJECT + 1,))
        copies = []
        while (least := (found := await operator.troubles(0))["safety"]["leastCopies"]) < 3:
            assert found["notices"]
            copies.append(least)
            await asyncio.sleep(0.1)
        assert len(raw_rows(c.running, *objects)) == 200 and not await without_blocks(run)
        assert copies.count(2) > 0.7 * len(copies), "the two others still count"

    play(drive)


def test_troubles_names_a_box_that_has_been_away_for_long():
    async def drive(run):
        operator = Operator(run)
        await operator.follow_advice(0)
        await run.cluster.nodes[2].stop()
        days = []
        for step in (2, 28):
            await pass_days(run, step)
            (trouble,) = (await operator.troubles(0))["troubles"]
            days.append(trouble["detail"].get("awayDays"))
        assert days == [None, 30]
        assert "fewer_copies" in [action["name"] for action in trouble["actions"]]
        run.cluster.isolate([0])
        await pass_days(run, 30)
        found = (await operator.troubles(0))["troubles"]
        assert len(found) == 2 and not any("awayDays" in each["detail"] for each in found)

    play(drive)


@pytest.mark.parametrize("in_console", [False, True])
@pytest.mark.parametrize("spare", [0, 1])
@pytest.mark.parametrize("loss", ["emptied", "restored"])
def test_a_recovery_does_not_wait_for_a_box_that_was_given_up(loss, spare, in_console):
    """One box has lost its rows, and a second one is gone with a conditional write undecided."""

    async def drive(run):
        _, b, c = run.cluster.nodes[:3]
        home, operator = Household(run), Operator(run, in_console=in_console)
        await home.store(0, 4)
        await alike(run)
        older = c.files.copy()
        await home.store(0, 4)
        await alike(run)
        await asyncio.sleep(2)
        with losing(holding(run, ACCEPT, [1, 2])):
            writing = asyncio.create_task(run.client("writer", 0).create("undecided"))
            await asyncio.sleep(0.5)
            for node in (b, c):
                node.kill(power=False)
            await writing
        run.cluster.empty(2) if loss == "emptied" else run.cluster.restore(2, older)
        await c.start()
        operator.lost.add(1)
        await asyncio.sleep(30)
        preview = await operator.ask(0, "PreviewLostNodeRemoval")
        assert {one["id"]: one["reason"] for one in preview["incomplete"]}[
            c.id.hex()
        ] == "needs_lost"
        await operator.follow_advice(0)
        assert operator.done[-1] == "accept_loss", "the incomplete recovery was reported"
        await run.client("writer", 2).delete("undecided")
        await home.check()

    play(drive, spare=spare)


def test_a_full_box_is_named_as_the_obstacle_of_a_removal():
    async def drive(run):
        _, b, c = run.cluster.nodes
        home, operator = Household(run), Operator(run)
        await home.store(0, 4)
        await take_room(c, "limit")
        await home.store(0, 8)
        b.kill(power=False)
        await asyncio.sleep(30)
        preview = await operator.ask(0, "PreviewLostNodeRemoval")
        assert {one["id"]: one["reason"] for one in preview["incomplete"]} == {c.id.hex(): "full"}
        await operator.remove_lost(0)
        await fast_forward(400)
        found = await operator.troubles(0)
        assert [trouble["kind"] for trouble in found["troubles"]] == ["limit_reached"]
        assert {"kind": "rebalancing", "names": [c.id.hex()[:16]]} in found["notices"]
        await home.check()
        await give_room(c)
        await operator.follow_advice(0)
        await home.check()

    play(drive)


@pytest.mark.parametrize("way", ["together", "one after the other"])
def test_a_box_that_was_removed_with_another_brings_no_deleted_file_back(way):
    async def drive(run):
        _, b, c, d = run.cluster.nodes
        home, operator = Household(run), Operator(run, in_console=True)
        await home.store(0, 8)
        await alike(run)
        await d.stop()
        c.kill(power=True)
        await home.delete(0, 4)
        await pass_days(run, 30)
        await home.store(0, 1)
        operator.lost.add(2)
        if way != "together":
            await operator.follow_advice(0)
        b.kill(power=True)
        operator.lost.add(1)
        await d.start()
        await asyncio.sleep(30)
        await operator.follow_advice(0)
        for _ in range(2):
            await pass_days(run, 2)
        assert not tombstones(run.cluster.nodes[0])
        run.cluster.network.isolate(run.cluster.ids([2]), run.cluster.ids([0]))
        for _ in range(2):  # It first reaches only the new box.
            await (asyncio.sleep(0) if c.is_up else c.start())
            await asyncio.sleep(60)
            await home.check()
            run.cluster.network.heal()
        assert raw_rows(c.running, bytes((Table.OBJECT,)), bytes((Table.OBJECT + 1,)))

    play(drive, spare=1)


def test_the_last_box_ends_its_recovery_when_both_others_are_given_up():
    async def drive(run):
        a, b, c = run.cluster.nodes
        home, operator = Household(run), Operator(run, in_console=True)
        await home.store(0, 4)
        await alike(run)
        for node in (b, c):
            node.kill(power=False)
        reason = with_code("in any words", OUT_OF_DATE)
        await a.run(lambda node: node.workers._recovering.begin(reason, stale=True))
        operator.lost |= {1, 2}
        await asyncio.sleep(30)
        await operator.follow_advice(0)
        assert operator.done == ["gone, unsure", "accept_loss"]
        await home.check()

    play(drive)
