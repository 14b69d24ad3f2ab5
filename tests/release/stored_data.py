"""Starts the current code on the data directories of a pinned release."""

import contextlib
import errno
import hashlib
import re
import shutil
import socket

import pytest

from tests.cluster.processes import ProcessCluster
from tests.release.answers import completion_xml, send
from tests.release.archives import releases_with, unpack
from tests.release.features import FeatureDataset
from tests.release.nodes import TreeNode, WizardNode, post_form, wait_until_healthy
from tests.support.waiting import until


@pytest.fixture(params=releases_with("single"))
def release(request):
    return request.param


class Client(FeatureDataset):
    """Calls a node with the credentials of a manifest."""

    def __init__(self, node, manifest):
        self.node, self.credentials = node, manifest["credentials"]
        self.manifest, self.facts = manifest, manifest["features"]

    def status(self, method, path, body=b"", **fields):
        call = {"api": "s3", "method": method, "path": path, **fields}
        return send(self.node, self.credentials, call, body).status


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


@contextlib.contextmanager
def stopped_cluster(release, name, directory):
    """Provide the cluster in an archive, moved to `directory` and free ports, and its manifest."""
    manifest = unpack(release, name, directory)
    nodes = [TreeNode(directory / f"node{number}") for number in range(len(manifest["nodes"]))]
    ids = dict(zip(nodes, manifest["nodes"], strict=True))
    for node in nodes:
        peers = [f"{ids[peer]}@{peer.settings['public']}" for peer in nodes if peer is not node]
        node.extra_settings = f"bootstrap_peers = {peers}\n"
        node.configure()
    cluster = ProcessCluster(nodes)
    with refusing(manifest):
        try:
            yield cluster, manifest
        finally:
            cluster.stop()


@pytest.fixture
def three_nodes(release, tmp_path):
    with stopped_cluster(release, "cluster", tmp_path) as cluster_and_manifest:
        yield cluster_and_manifest


@contextlib.contextmanager
def taking_turns(name):
    """Wait until no other test uses the fixed addresses that `name` stands for."""
    with socket.socket(socket.AF_UNIX) as lock:

        def is_locked():
            try:
                lock.bind(f"\0garage-lite-test-pinned-{name}")
            except OSError as error:
                if error.errno != errno.EADDRINUSE:
                    raise
                return False
            return True

        until(is_locked, seconds=300)
        yield


def start(cluster):
    """Start all nodes, and wait until they serve reads."""
    for node in cluster.nodes:
        node.start()
    wait_until_healthy(cluster)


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
