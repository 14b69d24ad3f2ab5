"""Tests three real nodes under load, with one frozen, one wiped, or all killed.

test_clients.py covers more faults.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.load import ask
from tests.cluster.processes import ProcessCluster, process_cluster, start_together
from tests.cluster.steady_load import unanswered, under_load

TROUBLE_SECONDS = 3.0


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[ProcessCluster]:
    with process_cluster(tmp_path) as made:
        made.start()
        reply = ask(made.nodes[0], made.key, "PUT")
        assert reply.status == 200, reply
        made.settle()
        yield made


@pytest.mark.timeout(600)
def test_a_frozen_node_is_not_missed(cluster: ProcessCluster) -> None:
    def trouble() -> None:
        cluster.nodes[2].freeze()
        time.sleep(2 * TROUBLE_SECONDS)
        cluster.nodes[2].thaw()

    operations = under_load(cluster, cluster.nodes[:2], trouble)
    assert not unanswered(operations)


@pytest.mark.timeout(600)
def test_all_are_killed_at_once(cluster: ProcessCluster) -> None:
    def trouble() -> None:
        for node in cluster.nodes:
            node.kill()
        start_together(cluster.nodes)
        cluster.until_connected()

    under_load(cluster, cluster.nodes, trouble, pause_seconds=0)


@pytest.mark.timeout(600)
def test_a_node_comes_back_with_an_empty_disk(cluster: ProcessCluster) -> None:
    lost = cluster.nodes[2]

    def trouble() -> None:
        lost.kill()
        lost.wipe()
        lost.start()
        time.sleep(TROUBLE_SECONDS)

    operations = under_load(cluster, cluster.nodes[:2], trouble)
    assert not unanswered(operations)
