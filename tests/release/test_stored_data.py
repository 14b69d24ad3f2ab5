"""The current code opens the data directories of every pinned release (see pin.py)."""

import lzma
import re
import shutil

import pytest

from tests.release.answers import changed_answers, differences, send
from tests.release.archives import PINNED
from tests.release.dataset import AFTER_SNAPSHOT
from tests.release.nodes import damage_found
from tests.release.stored_data import (
    check_login,
    finish_uploads,
    release,
    restore_snapshot,
    single,
    start,
    three_nodes,
)

__all__ = ["release", "single", "three_nodes"]


def late_object(node, manifest):
    return send(node, manifest["credentials"], AFTER_SNAPSHOT)


def restore_kit(node, metadata_dir, manifest, monkeypatch):
    """Delete a node's metadata, and restore its identity from the recovery kit."""
    shutil.rmtree(metadata_dir)
    metadata_dir.mkdir()
    kit = node.directory / "kit.txt"
    kit.write_text(manifest["kit"]["kit"])
    monkeypatch.setenv("GARAGE_LITE_RECOVERY_PHRASE", manifest["kit"]["phrase"])
    node.cli("recovery-kit", "restore", str(kit))


def test_single_node_reads_everything_back(single):
    node, manifest = single
    assert damage_found(node) == []
    node.start()
    assert changed_answers(node, manifest) == []
    assert late_object(node, manifest).body == b"later"
    check_login(node, manifest)
    finish_uploads(node, manifest)
    node.stop()
    assert damage_found(node) == []


def test_single_node_goes_back_to_its_snapshot(single):
    node, manifest = single
    restore_snapshot(node.storage / "meta")
    node.start()
    assert changed_answers(node, manifest) == []
    assert late_object(node, manifest).status == 404


def test_single_node_gets_its_identity_from_its_kit(single, monkeypatch):
    node, manifest = single
    # The secret's file is lost with the metadata, and the kit supplies the secret.
    node.config.write_text(re.sub(r"rpc_(secret_file|admission) .*\n", "", node.config.read_text()))
    restore_kit(node, node.storage / "meta", manifest, monkeypatch)
    assert node.cli("node", "id", "-q").startswith(manifest["kit"]["node"])


@pytest.mark.tier("cluster")
def test_cluster_reads_everything_back_through_every_node(three_nodes):
    cluster, manifest = three_nodes
    # A quorum read hides damage on one replica, so check each replica's files first.
    for node in cluster.nodes:
        assert damage_found(node) == []
    start(cluster)
    for node in cluster.nodes:
        assert changed_answers(node, manifest) == []
    check_login(cluster.nodes[0], manifest)
    finish_uploads(cluster.nodes[1], manifest)
    # The last write may not have reached this replica yet, which is no damage.
    cluster.nodes[2].stop()
    assert damage_found(cluster.nodes[2], may_lag=True) == []
    cluster.nodes[2].start()
    cluster.settle()
    for node in cluster.nodes:
        node.stop()
    for node in cluster.nodes:
        assert damage_found(node) == []


@pytest.mark.tier("cluster")
@pytest.mark.parametrize("source", ["snapshot", "kit"])
def test_cluster_node_is_restored_and_catches_up(three_nodes, source, monkeypatch):
    cluster, manifest = three_nodes
    node = cluster.nodes[0]
    if source == "snapshot":
        restore_snapshot(node.directory / "meta")
    else:
        restore_kit(node, node.directory / "meta", manifest, monkeypatch)
    start(cluster)
    # With another node stopped, every read quorum needs the restored one.
    cluster.nodes[2].stop()
    assert changed_answers(node, manifest) == []
    assert late_object(node, manifest).body == b"later"


MACHINE_PATH = re.compile(rb"/(?<!data/)(?:tmp|work|root|home)/[ -~]*")
"""Each data directory has a subdirectory named tmp."""


@pytest.mark.tier("slow")
@pytest.mark.parametrize(
    "archive", sorted(path.relative_to(PINNED).as_posix() for path in PINNED.glob("*/*.tar.xz"))
)
def test_archives_hold_no_paths_of_a_real_machine(archive):
    content = b""
    with lzma.open(PINNED / archive) as file:
        while chunk := file.read(2**20):  # Whole, an archive takes up to 160 MiB.
            start = min(len(content), 10)  # A match may span two chunks, and looks back.
            content = content[-20:] + chunk
            assert MACHINE_PATH.findall(content, start) == []


def test_the_comparison_allows_new_fields_only():
    recorded = {"tags": [{"key": "a"}]}
    assert not list(differences(recorded, {"tags": [{"key": "a", "new": 1}], "new": 2}))
    for changed in ({}, {"tags": []}, {"tags": [{"key": "b"}]}, {"tags": [{"key": "a"}] * 2}):
        assert list(differences(recorded, changed))
