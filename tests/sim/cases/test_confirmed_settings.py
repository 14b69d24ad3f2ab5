"""Workers and jobs delete only by settings that the other nodes have confirmed."""

from __future__ import annotations

import asyncio
import logging

import pytest

from garage_lite.core.errors import QuorumNotReached
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.lifecycle import build_document
from garage_lite.core.model.rowkeys import Table, in_bucket
from tests.sim.harness.cluster import Cluster
from tests.sim.harness.loop import run
from tests.support.objects import put

DAY_US = 86_400_000_000
FILES = 4
MODES = ["consistent", "degraded", "dangerous"]


class Bin:
    """A bucket with deleted files. `first` applies its rules, and the owner uses `other`."""

    def __init__(self, cluster):
        self.cluster = cluster

    async def fill(self):
        async def work(node):
            self.id = await node.buckets.create(global_alias="files")
            await node.buckets.set_versioning(self.id, Versioning.ENABLED)
            for number in range(FILES):
                await put(node, "files", b"%d" % number, b"content")
                await node.objects.delete(node.catalog.resolve("files"), b"%d" % number)

        await self.cluster.nodes[0].run(work)
        await asyncio.sleep(15)
        row, nodes = in_bucket(Table.OBJECT, self.id), self.cluster.nodes
        (self.first,) = (each for each in nodes if each.running.tables.is_first_replica(row))
        self.other = nodes[self.first.number - 1]

    async def keep_for(self, days):
        rules = days and build_document([{"enabled": True, "noncurrent_days": days}])
        await self.other.run(lambda node: node.buckets.configure(self.id, {"lifecycle": rules}))
        await asyncio.sleep(1)  # A write quorum of one does not wait for the connected peers.

    async def restart_later(self, days, nodes):
        """After a start, a node trusts a clock that has advanced by up to a week."""
        for each in nodes:
            if each.is_up:
                await each.stop()
        for each in self.cluster.nodes:
            each.clock.skew_us += days * DAY_US
        for each in nodes:
            await each.start()

    async def files_left(self):
        """Return the counts that the running nodes list, once their workers have had time."""
        await asyncio.sleep(90)
        up = self.cluster.up()
        pages = [await each.run(lambda node: node.listing.versions(self.id)) for each in up]
        return {sum(not entry.is_marker for entry in page.entries) for page in pages}


def play(story, nodes=3, mode="consistent"):
    async def main():
        cluster = Cluster(asyncio.get_running_loop(), 3, nodes, nodes, mode=mode)
        await cluster.start()
        files = Bin(cluster)
        await files.fill()
        await story(files, cluster)
        for each in cluster.up():
            await each.stop()

    run(main(), 3)


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize(("old", "new", "left"), [(3, 365, FILES), (3, None, FILES), (None, 3, 0)])
def test_a_returning_node_applies_the_present_rule(mode, old, new, left):
    async def story(files, cluster):
        await files.keep_for(old)
        cluster.isolate([files.first.number])
        await files.keep_for(new)
        # The others do not trust the step of their clocks yet, and so apply no rule.
        await files.restart_later(5, [files.first])
        await asyncio.sleep(90)
        cluster.network.heal()
        assert await files.files_left() == {left}

    play(story, mode=mode)


@pytest.mark.parametrize("mode", MODES)
def test_a_returning_node_keeps_the_files_that_were_restored_meanwhile(mode):
    async def story(files, cluster):
        async def restore(node):
            for entry in (await node.listing.versions(files.id)).entries:
                if entry.is_marker:
                    bucket = node.catalog.resolve("files")
                    await node.objects.delete(bucket, entry.key, entry.version_id)

        await files.keep_for(3)
        await files.first.stop()
        await files.other.run(restore)
        slow = cluster.network.hold(lambda _, endpoint, request: endpoint == "sync/digests")
        await files.restart_later(5, [files.first])
        await asyncio.sleep(25)
        slow.let_go()
        assert await files.files_left() == {FILES}

    play(story, mode=mode)


@pytest.mark.parametrize("change", ["deleted again", "fewer newer versions"])
def test_a_returning_node_does_not_judge_by_versions_that_are_gone(change):
    """By its own rows, the oldest version of each file has expired."""

    async def story(files, cluster):
        async def delete_all(node):
            for number in range(FILES):
                await node.objects.delete(node.catalog.resolve("files"), b"%d" % number)

        async def remove_newest_markers(node):
            for entry in (await node.listing.versions(files.id)).entries:
                if entry.is_latest:
                    bucket = node.catalog.resolve("files")
                    await node.objects.delete(bucket, entry.key, entry.version_id)

        rule = {"enabled": True, "noncurrent_days": 3}
        if change == "fewer newer versions":
            rule["newer_noncurrent"] = 1
            await files.other.run(delete_all)
        rules = {"lifecycle": build_document([rule])}
        await files.other.run(lambda node: node.buckets.configure(files.id, rules))
        await files.first.stop()
        await files.other.run(remove_newest_markers)
        await files.restart_later(5, [])
        if change == "deleted again":
            await files.other.run(delete_all)
        slow = cluster.network.hold(lambda _, endpoint, request: endpoint == "sync/digests")
        await files.first.start()
        await asyncio.sleep(25)
        slow.let_go()
        assert await files.files_left() == {FILES}

    play(story)


@pytest.mark.parametrize(("nodes", "mode"), [(2, "consistent"), *((3, mode) for mode in MODES)])
def test_a_node_that_is_cut_off_waits_without_errors(nodes, mode, caplog):
    async def story(files, cluster):
        await files.keep_for(3)
        cluster.isolate([files.first.number])
        await files.restart_later(5, [files.first])
        await asyncio.sleep(200)
        assert "Waiting for other nodes" in files.first.running.lifecycle.progress().freeform[0]
        cluster.network.heal()
        assert await files.files_left() == {0}
        assert files.first.running.lifecycle.progress().freeform[0] == f"Objects expired: {FILES}"

    with caplog.at_level(logging.ERROR):
        play(story, nodes, mode)
    assert "lifecycle" not in caplog.text


@pytest.mark.parametrize("mode", ["consistent", "degraded"])
def test_rules_apply_while_one_node_is_off(mode):
    async def story(files, cluster):
        await files.keep_for(3)
        await files.first.stop()
        await files.restart_later(5, cluster.up())
        assert await files.files_left() == {0}

    play(story, mode=mode)


@pytest.mark.parametrize(
    ("mode", "isolated"), [("degraded", "first"), ("dangerous", "first"), ("dangerous", "other")]
)
def test_a_day_begins_while_a_change_has_not_reached_the_node(mode, isolated):
    async def story(files, cluster):
        await files.restart_later(5, cluster.up())
        await asyncio.sleep(30)
        await files.keep_for(3)
        cluster.isolate([getattr(files, isolated).number])
        await files.keep_for(365)
        for _ in range(3):  # The clocks start at 22:13, and steps below an hour are trusted.
            for each in cluster.nodes:
                each.clock.skew_us += DAY_US // 30
            await asyncio.sleep(70)
        cluster.network.heal()
        assert await files.files_left() == {FILES}

    play(story, mode=mode)


def test_rules_do_not_wait_for_a_node_that_was_removed():
    async def story(files, cluster):
        await files.keep_for(3)
        await cluster.reconfigure(2)
        await asyncio.sleep(15)
        await files.other.stop()
        await cluster.change_layout(files.first.number, [each.number for each in cluster.up()])
        await files.first.run(lambda n: n.workers.dead_nodes.skip(2, allow_missing_data=True))
        await asyncio.sleep(30)
        await files.restart_later(5, cluster.up())
        assert await files.files_left() == {0}

    play(story, mode="dangerous")


@pytest.mark.parametrize("mode", MODES)
def test_a_node_that_has_forgotten_a_change_does_not_confirm_the_old_rule(mode):
    async def story(files, cluster):
        await files.keep_for(3)
        await files.first.stop()
        older = files.first.files.copy()
        await files.first.start()
        await asyncio.sleep(15)
        await files.keep_for(365)
        await files.first.stop()
        cluster.restore(files.first.number, older)
        await files.restart_later(5, [files.first])
        assert await files.files_left() == {FILES}

    play(story, 2, mode)


@pytest.mark.parametrize(("new", "left"), [(365, FILES), (2, 0)])
def test_a_rule_changes_while_a_read_hangs(new, left, monkeypatch):
    async def story(files, cluster):
        await files.keep_for(3)
        await files.restart_later(5, [files.first])
        tables, hangs, resumes = files.first.running.tables, asyncio.Event(), asyncio.Event()
        versions = tables.versions

        async def hanging(*arguments):
            rows = await versions(*arguments)
            hangs.set()
            await resumes.wait()
            return rows

        monkeypatch.setattr(tables, "versions", hanging)
        await cluster.until(hangs.is_set, 60)
        cluster.isolate([files.first.number])
        await files.keep_for(new)
        resumes.set()
        await asyncio.sleep(1)
        cluster.network.heal()
        assert await files.files_left() == {left}

    play(story)


def test_a_job_gets_a_bucket_only_with_the_changes_that_its_node_has_missed():
    async def story(files, cluster):
        async def versioning(node):
            return (await node.catalog.confirmed_bucket(files.id)).versioning.value

        cluster.isolate([files.first.number])
        await files.other.run(lambda n: n.buckets.set_versioning(files.id, Versioning.SUSPENDED))
        with pytest.raises(QuorumNotReached):
            await files.first.run(versioning)
        await cluster.mend()
        assert await files.first.run(versioning) == Versioning.SUSPENDED

    play(story)
