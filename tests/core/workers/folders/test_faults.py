"""Tests jobs on folders with a clock that is set, and with disks that hang or are full."""

import asyncio
import random

import pytest

from garage_lite.core.store.objects.requests import WriteCondition
from garage_lite.core.workers.folders import run as runs
from garage_lite.core.workers.folders import tasks
from tests.core.workers.folders.household import Household, problems, simulated, single_node
from tests.disks.hung_node import faulty_host, hung_node
from tests.sim.cases.scripted import BUCKET, VERSIONED, at, run_on
from tests.sim.harness.files import SimFiles
from tests.sim.harness.loop import run
from tests.support.objects import Bytes, put
from tests.support.waiting import until_async

pytestmark = pytest.mark.tier("slow")
HOUR_US = 3_600_000_000
SKEWS = [-50_000 * HOUR_US, -HOUR_US, HOUR_US, 50_000 * HOUR_US]
ABSENT = WriteCondition(if_none_match="*")


async def put_both(h, name):
    """A conditional write has only its date, and a plain one also a timestamp."""
    await asyncio.sleep(1)
    await h.put(f"a/{name}-conditional", guard=ABSENT)
    await h.put(f"a/{name}-plain")
    await asyncio.sleep(1)


@pytest.mark.parametrize("skew_us", SKEWS)
@pytest.mark.parametrize("kind", ["delete", "move"])
@pytest.mark.parametrize("when", ["before", "after"])
def test_a_job_resumes_with_a_clock_that_was_set(kind, when, skew_us):
    async def main():
        async with single_node(files := SimFiles()) as h:
            await h.put("a/0")
            await put_both(h, "old")
            h.clock.skew_us = skew_us * (when == "before")
            await h.paused(kind, "a/", "b/")
            await put_both(h, "then")
            disk = files.crash(random.Random(1), 0.5, len(files.journal))
        await asyncio.sleep(5)
        async with single_node(disk, 2, skew_us=skew_us) as h:
            await put_both(h, "up")
            await h.ended((await h.jobs.load()).records()[0])
            return list(await h.files())

    later = ["a/then-conditional", "a/then-plain", "a/up-conditional", "a/up-plain"]
    moved = ["a/0", "a/old-conditional", "a/old-plain", *later]
    assert run(main(), 1) == (later if kind == "delete" else ["b" + key[1:] for key in moved])


@pytest.mark.parametrize("skew_us", SKEWS)
@simulated
async def test_a_deletion_keeps_what_came_while_the_clock_was_wrong(h, skew_us, monkeypatch):
    monkeypatch.setattr(tasks, "PAGE_KEYS", 2)
    await h.put("a/0", "a/1")
    await put_both(h, "old")
    job, go_on = await h.paused("delete", "a/")
    h.clock.skew_us = skew_us
    await put_both(h, "up")
    h.clock.skew_us = 0
    await h.put(*(f"a/z{n}" for n in range(2)))
    go_on.set()
    await h.ended(job)
    assert list(await h.files()) == ["a/up-conditional", "a/up-plain", "a/z0", "a/z1"]


@pytest.mark.parametrize("path", ["/node/meta", "/node/data"])
@pytest.mark.parametrize("kind", ["move", "away", "copy", "delete"])
async def test_a_job_outlasts_a_hung_disk(monkeypatch, kind, path):
    monkeypatch.setattr(runs, "RETRY_SECONDS", 0.01)
    host, content = faulty_host(monkeypatch), "x" * 20_000
    faulty = host.files.disk(path)
    async with hung_node(host) as box:
        h = Household(box.node)
        for bucket in (BUCKET, VERSIONED):
            await h.store_bucket(bucket)
        for key in (b"a/1", b"a/2", b"a/3"):
            await put(box.node, VERSIONED, key, content.encode(), sse_s3=True)
        await h.give("ann", "a/")
        to = BUCKET if kind == "away" else None
        job, go_on = await h.paused("move" if to else kind, "a/", "b/", to=to)
        running = h.jobs.run_of(job)
        faulty.hang()
        go_on.set()
        await until_async(lambda: faulty.waiting or not job.is_active)
        if job.is_active:
            await box.stall(faulty)
            await until_async(lambda: running.waiting or not job.is_active)
        faulty.recover()
        assert ((await h.ended(job)).state, problems(job), job.done.files) == ("finished", {}, 3)
        old, new = (dict.fromkeys((f"{top}/{n}" for n in "123"), content) for top in "ab")
        expected = {"move": new, "copy": old | new}.get(kind, {})
        assert (await h.files(), await h.files(BUCKET)) == (expected, new if to else {})


def test_a_deletion_that_waits_for_space_in_a_cluster_keeps_what_is_written_first():
    async def test(cluster):
        h = Household(cluster.nodes[0].running, BUCKET)
        await at(cluster, 0, lambda _: h.put("a/1", "a/2"))
        await asyncio.sleep(10)
        for sim in cluster.nodes:
            sim.files.capacity = sim.files.used_bytes()
            assert "disk full" in await sim.run(lambda node: node.space.refusal())
        job = await at(cluster, 0, lambda _: h.start("delete", "a/"))
        await asyncio.sleep(600)
        assert "disk full" in str(h.jobs.run_of(job).waiting)
        for sim in cluster.nodes:
            sim.files.capacity = 1 << 40
        for key in (b"a/2", b"a/3"):
            await at(cluster, 1, put, BUCKET, key, Bytes(b"later"))
        assert job.is_active and not job.done.files
        assert (await at(cluster, 0, lambda _: h.ended(job))).done.files == 1
        assert await at(cluster, 0, lambda _: h.files()) == {"a/2": "later", "a/3": "later"}

    run_on(test)
