"""Tests the steps that a rename takes only in a cluster."""

import pytest

from garage_lite.core.model.rowkeys import object_prefix
from garage_lite.core.model.tags import Tag
from garage_lite.core.store.versions import rename_removal
from garage_lite.core.store.versions.rename_survey import scan_history
from tests.core.store.versions.histories import NEW, OLD, Histories
from tests.core.store.versions.interleaving import before
from tests.sim.cases.scripted import VERSIONED, at, run_on


@pytest.mark.tier("medium")
def test_a_tag_that_merges_with_the_removal_reaches_the_copy(monkeypatch):
    async def rename_while_tagging(node):
        files = Histories(node.storage, VERSIONED)

        async def tag_and_write():
            await files.tag(OLD, "late")
            await files.write(OLD, b"new file")

        await files.write(OLD, b"1")
        before(monkeypatch, rename_removal, "remove_plainly", tag_and_write)
        await files.rename()
        assert [each.tags for each in await files.seen(NEW)] == [(Tag("tag", "late"),)]
        assert await files.contents(OLD) == [b"new file"]

    run_on(lambda cluster: at(cluster, 0, rename_while_tagging))


@pytest.mark.tier("medium")
def test_a_short_snapshot_is_not_taken_for_the_whole_history():
    async def scan(node):
        files = Histories(node.storage, VERSIONED)
        await files.write(OLD, b"1", b"22")
        rows = scan_history(node.storage, object_prefix(VERSIONED.id, OLD), [await files.head(OLD)])
        assert [row.version.size async for row in rows] == [2, 1]

    run_on(lambda cluster: at(cluster, 0, scan))
