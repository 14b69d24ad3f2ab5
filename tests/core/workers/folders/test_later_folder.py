"""Tests that a move that ends late does not open its files to the grants of a later folder."""

import asyncio
from functools import partial

import pytest

from garage_lite.core.store.files.following_rules import Fate
from garage_lite.core.workers.folders.claims import LAPSE_MS
from tests.core.workers.folders.household import Household
from tests.core.workers.folders.steps import around_next, resume
from tests.sim.cases.scripted import BUCKET, at, run_on

pytestmark = pytest.mark.tier("medium")
FILES = {"Old/1", "Old/2", "Old/3"}


async def on(cluster, number, step):
    async def with_household(node):
        await node.catalog.ensure_fresh()
        return await step(Household(node))

    return await at(cluster, number, with_household)


async def paused_move(h):
    await h.put(*sorted(FILES))
    await h.give("ann", "Old/")
    await h.share("token", "Old/")
    return await h.paused("move", "Old/", "New/")


async def move_all_files(h):
    """Return a job that has only its grants left to move, and the event that lets it do so."""
    job, go_on = await paused_move(h)
    may_end = asyncio.Event()
    around_next(h.jobs.run_of(job), "_enter", after=may_end.wait)
    go_on.set()
    await asyncio.sleep(10)
    return job, may_end


async def share_later_folder(h, name):
    await h.put("Old/later")
    await h.give(name, "Old/")


async def check_only_later_folder_is_open(h, name):
    assert await h.readable(h.principal(name)) == {"Old/later"}
    assert h.link("token").key == "New/"


@pytest.mark.parametrize("name", ["cat", "ann"], ids=["a new person", "a revoked person"])
def test_a_canceled_move_that_another_node_has_finished(name):
    async def cancel(h):
        job, _ = await paused_move(h)
        await h.jobs.cancel(job)

    async def finish(h):
        await h.run("move", "Old/", "New/", access=Fate.FOLLOWS)
        await h.revoke("ann", "New/")
        await share_later_folder(h, name)

    async def check_merge_asks(h):
        assert (await h.run("move", "Old/", "New/")).stop == "undecided"

    async def test(cluster):
        await on(cluster, 0, cancel)
        cluster.nodes[0].kill(power=True)
        await asyncio.sleep(60)
        await on(cluster, 1, finish)
        await cluster.nodes[0].start()
        await on(cluster, 0, resume)
        await on(cluster, 1, partial(check_only_later_folder_is_open, name=name))
        await on(cluster, 1, check_merge_asks)

    run_on(test, round_trip=0.002)


def test_a_complete_move_whose_node_was_down_before_the_grants_moved():
    async def test(cluster):
        await on(cluster, 0, move_all_files)
        cluster.nodes[0].kill(power=True)
        await asyncio.sleep(60)
        await on(cluster, 1, partial(share_later_folder, name="cat"))
        await cluster.nodes[0].start()
        await on(cluster, 0, resume)
        await on(cluster, 1, partial(check_only_later_folder_is_open, name="cat"))

    run_on(test, round_trip=0.002)


def test_a_complete_move_that_hung_before_the_grants_moved():
    async def test(cluster):
        job, may_end = await on(cluster, 0, move_all_files)
        await asyncio.sleep(LAPSE_MS / 1000)
        await on(cluster, 1, lambda h: h.run("copy", "New/", "Copy/", to=BUCKET))  # It overrules.
        await on(cluster, 1, partial(share_later_folder, name="cat"))
        may_end.set()
        await asyncio.sleep(10)
        assert job.state == "finished"
        await on(cluster, 1, partial(check_only_later_folder_is_open, name="cat"))

    run_on(test, round_trip=0.002)
