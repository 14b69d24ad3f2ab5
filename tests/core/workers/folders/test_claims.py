"""Tests that jobs on different nodes exclude each other."""

import asyncio

import pytest

from garage_lite.core.codec import encode
from garage_lite.core.errors import OperationAborted
from garage_lite.core.limits import SHARED_SETTING_BYTES_MAX
from garage_lite.core.workers.folders import claims
from garage_lite.core.workers.folders.places import NAMES_BYTES_MAX, Place, Places
from garage_lite.core.workers.folders.service import JOBS_MAX
from tests.core.workers.folders.household import (
    SHARED,
    Household,
    check_access,
    shared_folder,
    simulated,
)
from tests.sim.cases.scripted import at, run_on

slow = pytest.mark.tier("slow")


def test_an_announcement_is_bounded_and_covers_every_name():
    def packed(*names):
        return Place(b"", [each.encode() for each in names]).pack()[1]

    assert packed("a/1", "b/") == ["a/1", "b/"]
    assert packed(*(f"é/b{n}/c" for n in range(5000))) == ["é/"]
    assert packed("a/" + "é" * 400 + "/") == ["a/"]
    assert packed("a/" * 400, "b") == [""]
    place = Place(bytes(32), [b"x" * (NAMES_BYTES_MAX - 3)])
    job = ["0" * 16, 2**62, Places("restore", place, place).pack()]
    document = [[job] * JOBS_MAX, ["0" * 16] * claims._OVERRULED_MAX]
    assert len(encode(0, document)) < SHARED_SETTING_BYTES_MAX - 1000


@slow
@simulated
async def test_a_single_node_announces_nothing(h):
    await h.put("a/1")
    await h.run("move", "a/", "b/")
    assert h.catalog.settings_count == 1 and list(h.catalog.settings("")) == ["stopped-renames"]


def caller(cluster):
    """Return a function that calls `work(household)` on a node."""
    homes = {}

    async def on(number, work):
        async def call(node):
            await node.catalog.ensure_fresh()
            boot = number, cluster.nodes[number].boots
            if boot not in homes:
                homes[boot] = Household(node)
            return await work(homes[boot])

        return await at(cluster, number, call)

    return on


async def refused_or_run(h, *request):
    try:
        return (await h.run(*request)).state
    except OperationAborted:
        return "refused"


@slow
@pytest.mark.parametrize("delay", [0, 0.01, 0.05, 0.1])
def test_one_of_two_simultaneous_renames_is_refused(delay):
    async def test(cluster):
        async def later(h):
            await asyncio.sleep(delay)
            return await refused_or_run(h, "move", "Old/", "B/")

        on = caller(cluster)
        await on(0, shared_folder)
        first = on(1, lambda h: refused_or_run(h, "move", "Old/", "A/"))
        states = await asyncio.gather(first, on(2, later))
        assert sorted(states) == ["finished", "refused"]
        new = "A/" if states[0] == "finished" else "B/"
        moved = sorted(key.replace("Old/", new) for key in SHARED)
        assert await on(0, Household.keys) == [*moved, "Older/private"]
        await on(0, check_access)
        assert await on(0, announced) == {}

    run_on(test)


async def announced(h):
    return h.catalog.settings("folder-jobs:")


@slow
def test_a_long_job_keeps_its_place_and_one_file_is_not_announced():
    async def test(cluster):
        async def slowly(h):
            job = await h.start("copy", "Old/", "New/")
            task = h.jobs.run_of(job).task

            async def late(entries, act=task.act, **options):
                await asyncio.sleep(claims.LAPSE_MS / 2000)
                return await act(entries, **options)

            task.act, task.width = late, 1

        async def one_file(h):
            before = h.catalog.settings_count
            await h.run("move", "Older/private", "private")
            assert h.catalog.settings_count == before

        on = caller(cluster)
        await on(0, shared_folder)
        await on(0, slowly)
        await asyncio.sleep(claims.LAPSE_MS / 1000 + 60)
        for request in (("delete", "Old/1"), ("delete", ""), ("copy", "Older/", "New/x/")):
            assert await on(1, lambda h, r=request: refused_or_run(h, *r)) == "refused"
        await on(1, one_file)
        assert await on(1, lambda h: refused_or_run(h, "copy", "Old/", "Other/")) == "finished"

    run_on(test, round_trip=0.002)


@slow
@pytest.mark.parametrize("fault", ["down", "stuck"])
def test_a_job_that_lapses_is_overruled_and_takes_no_further_step(fault):
    async def test(cluster):
        async def resumed(h):
            if fault == "stuck":
                go_on.set()
            return await h.ended(job if fault == "stuck" else (await h.jobs.load()).records()[0])

        on = caller(cluster)
        await on(0, shared_folder)
        await on(0, lambda h: h.put("Old/0"))
        job, go_on = await on(0, lambda h: h.paused("move", "Old/", "New/", after=2))
        if fault == "down":
            cluster.nodes[0].kill(power=True)
        await asyncio.sleep(60)
        assert await on(1, lambda h: refused_or_run(h, "move", "Old/", "Else/")) == "refused"
        await asyncio.sleep(claims.LAPSE_MS / 1000)
        assert await on(1, lambda h: refused_or_run(h, "move", "Old/", "Else/")) == "finished"
        await on(1, lambda h: h.run("move", "Else/", "Old/"))
        if fault == "down":
            await cluster.nodes[0].start()
        assert (await on(0, resumed)).stop == "overruled"
        assert "Old/sub/3" in await on(1, Household.keys)
        assert await on(1, lambda h: h.readable(h.principal("ann"))) == {"Old/0", *SHARED}

    run_on(test)
