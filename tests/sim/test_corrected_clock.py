"""The bin and jobs on folders, with timestamps that a corrected clock has left in the future."""

import asyncio

import pytest

from garage_lite.core.store.objects.delete import DeleteKey
from garage_lite.core.store.objects.requests import WriteCondition
from garage_lite.core.store.versions.rename import rename
from garage_lite.core.store.versions.rename_plan import RenameRequest
from garage_lite.core.workers.folders import tasks
from tests.core.workers.folders.household import Household
from tests.sim.cases.scripted import at, run_on
from tests.sim.harness.loop import run
from tests.sim.year.home import BUCKET
from tests.sim.year.part_time import PartTimeBox
from tests.sim.year.scale import scale_down


def replace_by_rename(node, bucket, old, new):
    return rename(node.storage, RenameRequest(bucket, old, new, replace=True, authorize=None))


@pytest.mark.parametrize("wrong_days", [0, 2000, 4000, -300])
@pytest.mark.parametrize("how", ["delete", "delete if unchanged", "rename"])
def test_the_bin_keeps_its_days(monkeypatch, how, wrong_days):
    """The bin has four days. The clock is ahead on day 1, and a file enters the bin on day 8."""

    async def remove(node):
        bucket = node.catalog.resolve(BUCKET)
        if how == "rename":
            return await replace_by_rename(node, bucket, b"a", b"b")
        (head,) = await node.objects.heads(bucket.id, [b"b"])
        condition = None if how == "delete" else WriteCondition(if_version=head)
        return await node.objects.delete_many(bucket, [DeleteKey(b"b", None, condition)])

    async def main():
        box, counts = PartTimeBox(monkeypatch, 1), {}
        await box.set_up()
        for day in range(1, 18):
            await box.switch_off()
            await box.switch_on(day, {1: 3000, 8: wrong_days}.get(day, 0))
            if day in (1, 7):
                await box.change("a" if day == 1 else "b")
            if day == 8:
                await box.run(remove(box.node))
            await box.stay_on(25 if day == 17 else 6)
            counts[day] = await box.stored_versions()
        await box.stop()
        return counts

    scale_down(monkeypatch)
    monkeypatch.setattr("tests.sim.year.part_time.RULE_DAYS", 4)
    counts = run(main(), 1)
    assert (counts[12], counts[17]) == (2, 1), counts
    assert wrong_days or counts[13] == 1


@pytest.mark.parametrize("ahead", [[0], [1], [0, 1, 2]])
def test_a_deletion_in_a_cluster_covers_exactly_what_came_before_it(monkeypatch, ahead):
    """Node 0 deletes a folder that node 1 writes to."""
    monkeypatch.setattr(tasks, "PAGE_KEYS", 2)

    async def write(node, name):
        await asyncio.sleep(2)
        await (h := Household(node)).put("other")
        await replace_by_rename(node, h.bucket, b"other", f"a/{name}-renamed".encode())
        await h.put(f"a/{name}")
        await asyncio.sleep(2)

    async def test(cluster):
        for number in ahead:
            cluster.nodes[number].clock.skew_us += 10**14
            await at(cluster, number, lambda node: Household(node).put("wrong"))
            cluster.nodes[number].clock.skew_us -= 10**14
        await at(cluster, 1, lambda node: Household(node).put("a/0", "a/1"))
        await at(cluster, 1, write, "old")
        h = Household(cluster.nodes[0].running)
        job, go_on = await at(cluster, 0, lambda _: h.paused("delete", "a/"))
        await at(cluster, 1, write, "up")
        go_on.set()
        await at(cluster, 0, lambda _: h.ended(job))
        assert list(await at(cluster, 0, lambda _: h.files())) == ["a/up", "a/up-renamed", "wrong"]

    run_on(test)
