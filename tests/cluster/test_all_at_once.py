"""Runs clients, an administrator and all background work concurrently on real nodes.

The nodes use the accelerated settings of `hurried`. No faults are injected, so no request may fail,
no response may be wrong and no error may be logged.
"""

from __future__ import annotations

import contextlib
import itertools
import os
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final

import pytest

from tests.cluster.load import ask, client_of
from tests.cluster.owner import Owner
from tests.cluster.processes import ClusterNode, ProcessCluster, process_cluster, start_together

SECONDS: Final = float(os.environ.get("CLUSTER_SECONDS", "10"))
OWNERS: Final = 8
QUESTIONS: Final = ("GetClusterStatus", "GetClusterStatistics", "ListClusterTroubles")
REPAIRS: Final = [f"repair --yes {what}" for what in ("tables", "blocks", "versions", "block-refs")]


class HurriedNode(ClusterNode):
    def _command(self) -> list[str]:
        program = [sys.executable, "-m", "tests.cluster.hurried"]
        return [*self.machine.prefix, *program, "-c", str(self.config)]


def administrator(cluster: ProcessCluster) -> Callable[[], None]:
    # Launch each repair only once, because a repair that is still running cannot be started again.
    commands = itertools.chain(REPAIRS, itertools.cycle(["meta snapshot", "stats"]))
    turns = zip(itertools.cycle(cluster.nodes), commands)

    def step() -> None:
        node, command = next(turns)
        node.cli(*command.split())
        for question in QUESTIONS:
            node.asked(question)

    return step


def repeat(step: Callable[[], None]) -> None:
    end = time.monotonic() + SECONDS
    while time.monotonic() < end:
        step()


@pytest.mark.parametrize("count", [1, 3])
def test_nothing_fails_and_nothing_is_lost(tmp_path: Path, count: int) -> None:
    with contextlib.ExitStack() as undo:
        cluster = undo.enter_context(process_cluster(tmp_path, count, count, kind=HurriedNode))
        cluster.start()
        assert ask(cluster.nodes[0], cluster.key, "PUT").status == 200
        clients = [[client_of(node, cluster.key) for node in cluster.nodes] for _ in range(OWNERS)]
        for client in itertools.chain(*clients):
            undo.callback(client.close)
        owners = [Owner(f"owner-{number}", own) for number, own in enumerate(clients)]
        with ThreadPoolExecutor(OWNERS + 1) as threads:
            list(threads.map(repeat, [administrator(cluster), *(one.step for one in owners)]))
        for client in itertools.chain(*clients):
            client.close()
        for node in cluster.nodes:
            node.kill()
        start_together(cluster.nodes)
        cluster.until_connected()
        assert any(owner.held for owner in owners)
        for owner in owners:
            owner.check()
        for node in cluster.nodes:
            assert not [line for line in node.log.read_text().splitlines() if " ERROR " in line]
