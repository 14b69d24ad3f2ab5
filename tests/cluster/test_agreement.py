"""Tests the two tools against races in tests of real clusters: `settle` and `--delay-peers`."""

from __future__ import annotations

import contextlib
import itertools
import time

import pytest

from tests.cluster.delay.sitecustomize import SETTINGS, phases
from tests.cluster.load import BUCKET, ask, client_of
from tests.cluster.peer_delay import delay_environment
from tests.cluster.processes import ProcessCluster
from tests.release.dataset import noise
from tests.release.nodes import ROOT, TreeNode
from tests.release.released_code import released_tree  # noqa: F401 - a fixture

DELAY_MS = 600
"""A slow phase has at least half of this, which is far more than a call takes on loopback."""


@contextlib.contextmanager
def cluster_of(directory, trees):
    nodes = [TreeNode(directory / f"node{n}", len(trees)) for n in range(len(trees))]
    for node, tree in zip(nodes, trees, strict=True):
        node.tree = tree
    cluster = ProcessCluster(nodes)
    try:
        yield cluster
    finally:
        cluster.stop()


@pytest.mark.tier("standard")
def test_a_seed_decides_when_each_link_is_slow():
    def delays(seed):
        return [delay for _, delay in itertools.islice(phases(seed, 1.0), 100)]

    assert delays("7 a") == delays("7 a") != delays("7 b")
    assert min(delays("7 a")) < 0.05 and 0.5 < max(delays("7 a")) <= 1


def check_delay(directory, monkeypatch, tree):
    """Time the responses of a node that runs `tree` and delays them, as its peer gets them."""
    with cluster_of(directory, [tree, ROOT]) as cluster:
        slow, other = cluster.nodes
        monkeypatch.delenv(SETTINGS, raising=False)
        other.start()
        for name, value in delay_environment(DELAY_MS, seed=1).items():
            monkeypatch.setenv(name, value)
        slow.start()
        cluster.connect()
        is_slow = []

        def has_been_slow_and_fast():
            begin = time.monotonic()
            assert other.asked(f"GetNodeInfo?node={slow.id()}")["success"]
            is_slow.append(time.monotonic() - begin >= DELAY_MS / 2 / 1000)
            return sum(is_slow) >= 3 and not all(is_slow)

        cluster.until(has_been_slow_and_fast, seconds=60)


def test_messages_are_delayed(tmp_path, monkeypatch):
    check_delay(tmp_path, monkeypatch, ROOT)


def test_messages_of_a_release_are_delayed(tmp_path, monkeypatch, released_tree):  # noqa: F811
    check_delay(tmp_path, monkeypatch, released_tree)


def test_a_replica_that_missed_writes_has_them_after_settle(tmp_path, released_tree):  # noqa: F811
    """The replica runs the previous release. Afterwards it answers alone, from its own disk."""
    objects = {f"object {size}": noise(str(size), size) for size in (100, 5000, 1_500_000)}
    with cluster_of(tmp_path, [ROOT, ROOT, released_tree]) as cluster:
        for node in cluster.nodes:
            node.extra_settings = 'consistency_mode = "degraded"\n'  # A read needs one replica.
            node.configure()
        cluster.start()
        first, second, late = cluster.nodes
        late.stop()
        assert ask(first, cluster.key, "PUT").status == 200
        with contextlib.closing(client_of(first, cluster.key)) as client:
            for name, body in objects.items():
                client.put(BUCKET, name, body)
        late.start()
        cluster.settle()
        first.kill()
        second.kill()
        assert {name: ask(late, cluster.key, "GET", name).body for name in objects} == objects
