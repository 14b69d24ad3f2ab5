"""Tests the removals with which a cluster empties a bucket's history."""

import pytest

from garage_lite.core.store.versions.emptying import removal_request
from tests.core.store.versions.histories import Histories
from tests.core.store.versions.situations import remove_version
from tests.sim.cases.scripted import VERSIONED, at, run_on


@pytest.mark.tier("medium")
def test_a_version_that_has_become_current_stays_without_a_compare_and_set(monkeypatch):
    async def restore_and_empty(node):
        files = Histories(node.storage, VERSIONED)
        await files.write(b"restored", b"old", b"content", None)
        await files.write(b"other", b"old", b"current")
        listed = await files.entries(b"restored") + await files.entries(b"other")
        old = [entry for entry in listed if not entry.is_latest]
        await remove_version(files, b"restored", -1)

        monkeypatch.setattr(node.tables.active, "compare_and_set", None)
        requests = [removal_request(entry, "history", VERSIONED) for entry in old]
        await files.objects.delete_many(VERSIONED, requests)
        assert await files.contents(b"restored") == [b"content"]
        assert await files.contents(b"other") == [b"current"]

    run_on(lambda cluster: at(cluster, 0, restore_and_empty))
