"""Tests a rolling update of three nodes while clients use all of them."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.cluster.load import ask
from tests.cluster.processes import process_cluster
from tests.cluster.steady_load import unanswered, under_load
from tests.updates.programs import NEW, Member, two_versions


@pytest.mark.timeout(600)
def test_a_cluster_is_updated_and_no_request_is_lost(tmp_path: Path) -> None:
    """Every request that a node accepts gets a response, and no acknowledged write is lost.

    A refused connection does not count as accepted, because a client then tries another node.
    """
    old, update = two_versions(tmp_path)
    with process_cluster(tmp_path, kind=Member) as cluster:
        members = [node for node in cluster.nodes if isinstance(node, Member)]
        for node in members:
            node.install(old)
        cluster.start()
        assert ask(members[0], cluster.key, "PUT").status == 200

        def update_each() -> None:
            for node in members:
                said = node.update(str(update))
                assert said.status == 0 and f"Version {NEW} is running" in said.text, said
                cluster.until_connected()

        operations = under_load(cluster, list(cluster.nodes), update_each)
        assert [node.version() for node in members] == [NEW] * 3
    assert not unanswered(operations)
