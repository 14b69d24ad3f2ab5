"""The current code opens the data directories of every pinned release (see pin.py)."""

import contextlib
import hashlib
import lzma
import re
import shutil
import socket

import pytest

from tests.cluster.processes import ProcessCluster
from tests.release.answers import changed_answers, completion_xml, differences, send
from tests.release.archives import PINNED, RELEASES, unpack
from tests.release.dataset import AFTER_SNAPSHOT
from tests.release.nodes import TreeNode, WizardNode, damage_found, post_form, wait_until_healthy


@pytest.fixture(params=RELEASES)
def release(request):
    return request.param


@contextlib.contextmanager
def refusing(manifest):
    """Hold the old addresses of peers and of the webhook, which nodes dial, so that they refuse."""
    webhooks = [manifest["features"]["webhook"]] if "features" in manifest else []
    with contextlib.ExitStack() as stack:
        for address in manifest.get("addresses", []) + webhooks:
            holder = stack.enter_context(socket.socket())
            holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            holder.bind(tuple(address))
        yield


@pytest.fixture
def single(release, tmp_path):
    """The wizard's node, moved to a new directory and free ports, and its manifest."""
    manifest = unpack(release, "single", tmp_path)
    node = WizardNode(tmp_path)
    ports = {str(old): getattr(node, name) for name, old in manifest["ports"].items()}
    for path in (node.config, node.config.with_name("setup.json")):
        text = re.sub(r"(?<=127\.0\.0\.1:)\d+", lambda old: str(ports[old[0]]), path.read_text())
        path.write_text(text.replace(manifest["directory"], str(tmp_path)))
    with refusing(manifest):
        yield node, manifest
        node.kill()


@pytest.fixture
def three_nodes(release, tmp_path):
    """The cluster, moved to a new directory and free ports, and its manifest."""
    manifest = unpack(release, "cluster", tmp_path)
    nodes = [TreeNode(tmp_path / f"node{number}") for number in range(3)]
    ids = dict(zip(nodes, manifest["nodes"], strict=True))
    for node in nodes:
        peers = [f"{ids[peer]}@{peer.settings['public']}" for peer in nodes if peer is not node]
        node.extra_settings = f"bootstrap_peers = {peers}\n"
        node.configure()
    cluster = ProcessCluster(nodes)
    with refusing(manifest):
        yield cluster, manifest
        cluster.stop()


def start(cluster):
    """Start all nodes, and wait until they serve reads."""
    for node in cluster.nodes:
        node.start()
    wait_until_healthy(cluster)


def late_object(node, manifest):
    return send(node, manifest["credentials"], AFTER_SNAPSHOT)


def check_login(node, manifest):
    assert "set-cookie" not in post_form(node, "/login", password="not the password").headers
    reply = post_form(node, "/login", password=manifest["password"])
    assert reply.status == 303
    assert reply.headers["set-cookie"].startswith("gl_s=")


def finish_uploads(node, manifest):
    """Add a part to each unfinished upload, complete it, and read the object."""
    credentials, last_part = manifest["credentials"], b"the last part"
    assert manifest["unfinished"]
    for upload in manifest["unfinished"]:
        get, query = {"api": "s3", "path": upload["path"]}, {"uploadId": upload["id"]}
        put = {**get, "method": "PUT", "query": {**query, "partNumber": "2"}}
        etags = [*upload["etags"], send(node, credentials, put, last_part).headers["etag"]]
        post = {**get, "method": "POST", "query": query}
        assert send(node, credentials, post, completion_xml(etags)).status == 200
        reply = send(node, credentials, get)
        assert reply.body.endswith(last_part)
        assert hashlib.sha256(reply.body.removesuffix(last_part)).hexdigest() == upload["sha256"]
        assert reply.headers["x-amz-meta-colour"] == "green"


def restore_snapshot(metadata_dir):
    """Follow the steps in the manual's page on recovery."""
    store = metadata_dir / "metalog"
    (snapshot,) = metadata_dir.glob("**/snapshots/*Z")
    copy = shutil.copytree(snapshot, metadata_dir / "restored")
    shutil.rmtree(store)
    copy.rename(store)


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
    for node in cluster.nodes:
        node.stop()
    for node in cluster.nodes:
        assert damage_found(node) == []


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


@pytest.mark.parametrize("name", ["single", "cluster"])
def test_archives_hold_no_paths_of_a_real_machine(release, name):
    content = lzma.decompress((PINNED / release / f"{name}.tar.xz").read_bytes())
    # Each data directory has a subdirectory named tmp.
    assert re.findall(rb"/(?<!data/)(?:tmp|work|root|home)/[ -~]*", content) == []


def test_the_comparison_allows_new_fields_only():
    recorded = {"tags": [{"key": "a"}]}
    assert not list(differences(recorded, {"tags": [{"key": "a", "new": 1}], "new": 2}))
    for changed in ({}, {"tags": []}, {"tags": [{"key": "b"}]}, {"tags": [{"key": "a"}] * 2}):
        assert list(differences(recorded, changed))
