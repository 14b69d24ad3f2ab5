"""Tests that the owner keeps control of real nodes whose disks a key has filled."""

from __future__ import annotations

import contextlib
import re

import pytest

from tests.durability.hostile_key import MIB, HostileKey
from tests.durability.small_disk import fill_up, free_bytes
from tests.durability.small_nodes import nodes_on_small_disks
from tests.release.nodes import ROOT
from tests.release.released_code import extract_release
from tests.support.process import Key
from tests.support.waiting import until

pytestmark = pytest.mark.timeout(400)

BUCKET = "backups"


def vault(node) -> Key:
    output = node.cli("bucket", "vault", BUCKET)
    return Key(*re.findall(r"^(?:Key ID|Secret key): +(\S+)$", output, re.M))


def client(node, key):
    return contextlib.closing(HostileKey(node.endpoint, key, BUCKET))


def restart(cluster):
    for node in cluster.nodes:
        node.kill()
        node.start()
    others = len(cluster.nodes) - 1
    cluster.until(lambda: all(node.connections() == others for node in cluster.nodes))


def prepare(cluster):
    """Create what `take_control` revokes, and return the key of a vault."""
    node = cluster.nodes[0]
    node.cli("admin-token", "create", "monitoring")
    node.cli("bucket", "create", "other")
    node.cli("bucket", "allow", "other", "--read", "--key", "load")
    node.cli("bucket", "public", "other", "--enable")
    return vault(node)


def take_control(node, key):
    for _ in range(2):
        node.cli("bucket", "set-quotas", BUCKET, "--max-size", "20MB")
        node.cli("bucket", "deny", "other", "--read", "--key", "load")
        node.cli("bucket", "public", "other", "--disable")
    assert key.access_key in node.cli("bucket", "vault", BUCKET)
    node.cli("admin-token", "delete", "--yes", "monitoring")
    node.cli("node", "limit", "10G")
    node.cli("bucket", "remove-preset", BUCKET, "--key", key.access_key)
    node.cli("key", "delete", "--yes", key.access_key)
    with client(node, key) as thief:
        assert thief.put(0).status == 403


def free_the_space(cluster):
    node = cluster.nodes[0]
    node.cli("bucket", "cleanup-incomplete-uploads", BUCKET, "--older-than", "0s")
    purge = ["bucket", "purge-writes", BUCKET, "--after", "2020-01-01", "--all-keys", "--yes"]
    node.cli(*purge, timeout=600)
    if len(cluster.nodes) > 1:  # A refused write may be on one node, until the others have room.
        cluster.settle()
        node.cli(*purge, timeout=600)
    node.cli("bucket", "empty", BUCKET, "--yes", timeout=600)
    node.cli("meta", "compact", timeout=600)
    with client(node, vault(node)) as user:
        until(lambda: user.put(100_000).status == 200, pause=1, log=node.log_tail)


@pytest.mark.parametrize(("count", "with_content"), [(1, False), (3, True)])
def test_the_owner_keeps_control_of_full_disks(tmp_path, count, with_content):
    with nodes_on_small_disks(tmp_path, count) as cluster:
        key = prepare(cluster)
        for node in cluster.nodes:
            with client(node, key) as thief:
                thief.begin_upload()
                if node is cluster.nodes[0]:
                    thief.fill(with_content=with_content)
                thief.repeat(lambda thief=thief: thief.put(0))
            assert set(thief.refusals) == {"ServiceUnavailable"}
        for node in cluster.nodes:
            fill_up(node.directory / "another program's file")
        for _ in range(3 if count == 1 else 1):
            restart(cluster)
        take_control(cluster.nodes[-1], key)
        free_the_space(cluster)


def test_a_disk_that_0_1_0_filled_recovers(tmp_path):
    """That release let delete markers use up the space for deletions.

    Revoking the key needs no free space. Removing its markers may, as the manual's limits say.
    """
    tree = extract_release("ee5fa55e", tmp_path)
    with nodes_on_small_disks(tmp_path, 1, tree, mib=94) as cluster:
        (node,), key = cluster.nodes, prepare(cluster)
        (other := node.directory / "another program's file").write_bytes(bytes(16 * MIB))
        with client(node, key) as thief:
            thief.fill(with_content=True)
        restart(cluster)
        with pytest.raises(AssertionError, match="disk full"):
            node.cli("key", "delete", "--yes", key.access_key)
        node.tree = ROOT
        restart(cluster)
        take_control(node, key)
        other.unlink()
        free_the_space(cluster)


@pytest.mark.parametrize(
    ("command", "refusal", "with_content"),
    [
        (["bucket", "set-quotas", BUCKET, "--max-size", "10MB"], "QuotaExceeded", False),
        (["node", "limit", "10MB"], "ServiceUnavailable", True),
    ],
    ids=["quota", "limit"],
)
def test_a_key_cannot_fill_the_disk_beyond(tmp_path, command, refusal, with_content):
    with nodes_on_small_disks(tmp_path, 1, mib=200) as cluster:
        (node,), key = cluster.nodes, prepare(cluster)
        node.cli(*command)
        with client(node, key) as thief:
            thief.fill(with_content=with_content)
        assert set(thief.refusals) == {refusal}
        node.cli("meta", "compact")
        log_bytes = 4 * 16 * MIB
        assert 200 * MIB - free_bytes(node.directory) < log_bytes + 12_000_000
        node.cli("key", "delete", "--yes", key.access_key)
        free_the_space(cluster)
