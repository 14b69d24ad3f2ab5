"""A cluster of a pinned release is upgraded to this tree, one node at a time, under load.

As behind a load balancer, a node gets no requests from just before it stops until the cluster
is healthy again. Every other request must succeed on its first attempt.
"""

import collections
import contextlib
import threading
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

import pytest

from garage_lite.core.wire.features import FEATURE_LEVEL
from tests.cluster.clients import Client as ClientThread
from tests.cluster.load import BUCKET, ask, client_of
from tests.cluster.owner import Owner
from tests.cluster.processes import ProcessCluster
from tests.release.answers import completion_xml, parse_xml
from tests.release.dataset import MIB, noise
from tests.release.nodes import (
    ROOT,
    TreeNode,
    console_session,
    post_form,
    request,
    wait_until_healthy,
)
from tests.release.released_code import released_tree
from tests.support.sigv4 import Client

__all__ = ["released_tree"]

WORKERS = 3
STEPS_MIN = 8
"""The least number of random steps that each worker takes in each stage of the upgrade."""
VERSIONED = "versioned"
ENABLE_VERSIONING = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
REQUEST_KINDS = {"small PUT", "large PUT", "conditional PUT", "DELETE", "multipart", "list", "GET"}


@pytest.fixture
def cluster(released_tree, tmp_path):
    nodes = [TreeNode(tmp_path / f"node{number}") for number in range(3)]
    for node in nodes:
        node.tree = released_tree
    cluster = ProcessCluster(nodes)
    try:
        cluster.start()
        assert ask(nodes[0], cluster.key, "PUT").status == 200
        yield cluster
    finally:
        cluster.stop()


class CountingClient(Client):
    """Counts the successful requests of each kind."""

    def __init__(self, node, key, counts):
        super().__init__(node.endpoint, client_of(node, key).signer)
        self._counts = counts

    def call(self, method, bucket, key="", query="", body=b"", extra=None):
        reply = super().call(method, bucket, key, query, body, extra)
        kind = method if key else "list"
        if "if-none-match" in (extra or {}):
            kind = "conditional PUT"
        elif "upload" in query:
            kind = "multipart" if method == "POST" and body else "other"
        elif method == "PUT" and body:
            kind = "large PUT" if len(body) > MIB else "small PUT"
        self._counts[kind] += reply.status < 300
        return reply


class Worker(ClientThread):
    """Runs an `Owner`, which knows what its keys must hold and checks every reply."""

    pause_seconds = 0.25

    def __init__(self, name, key):
        super().__init__(name)
        self.steps = 0
        self._key = key
        self._clients = []
        self._owner = Owner(name, self._clients)
        self._lock = threading.Lock()

    def step(self):
        with self._lock:
            self._owner.step()
        self.steps += 1

    def send_each_kind(self, index):
        """Send each kind of request to the node with this index in the current route."""
        with self._lock:
            self._owner.send_each_kind(self._clients[index])

    def route(self, counts):
        """Send later requests to the nodes in `counts`, and count them there."""
        with self._lock:
            self.close()
            self._clients[:] = [CountingClient(node, self._key, counts[node]) for node in counts]

    def check(self, node):
        """Read and list every key through one node. The thread must have ended."""
        self.route({node: collections.Counter()})
        self._owner.check()

    def close(self):
        for client in self._clients:
            client.close()


class Load:
    """Background workers, and writes that are never overwritten and so can be checked last."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.workers = [Worker(f"worker{number}", cluster.key) for number in range(WORKERS)]
        self.written = {}
        self._parts = {}
        reply = self.call(cluster.nodes[0], "POST", "spanning", "uploads=")
        (upload,) = parse_xml(reply.body)["InitiateMultipartUploadResult"][0]["UploadId"]
        self._upload = f"uploadId={upload}"
        self.call(cluster.nodes[0], "PUT", "", bucket=VERSIONED)
        self.call(cluster.nodes[0], "PUT", "", "versioning=", ENABLE_VERSIONING, bucket=VERSIONED)

    def call(
        self, node, method, name, query="", body=b"", headers=None, statuses=(200,), bucket=BUCKET
    ):
        with contextlib.closing(client_of(node, self.cluster.key)) as client:
            reply = client.call(method, bucket, name, query, body, headers)
        assert reply.status in statuses, (method, name, reply, node.log_tail())
        return reply

    def route(self, nodes):
        """Send the load to `nodes` only. Return the requests that each serves from now on."""
        counts = {node: collections.Counter() for node in nodes}
        for worker in self.workers:
            worker.route(counts)
        return counts

    def exercise(self, nodes):
        """Run the load on `nodes`, and have each of them serve every kind of request."""
        counts = self.route(nodes)
        goals = {worker: worker.steps + STEPS_MIN for worker in self.workers}
        self._race(nodes)
        self._take_turns(nodes)
        for node in nodes:
            for size in (100, 70_000):
                name = f"kept/{len(self.written)}"
                self.written[name] = noise(name, size)
                self.call(node, "PUT", name, body=self.written[name])
        with ThreadPoolExecutor(len(nodes)) as pool:
            list(pool.map(Worker.send_each_kind, self.workers, range(len(nodes))))
        assert all(count[kind] for count in counts.values() for kind in REQUEST_KINDS), counts

        def has_stepped():
            for worker in self.workers:
                if not worker.is_alive():
                    worker.end()  # raises the worker's failure
            return all(worker.steps >= goal for worker, goal in goals.items())

        self.cluster.until(has_stepped)

    def _take_turns(self, nodes):
        """Delete and write one key with many versions through each node, and read it elsewhere."""
        for node, other in zip(nodes, [*nodes[1:], nodes[0]], strict=True):
            self.call(node, "DELETE", "key", statuses=(204,), bucket=VERSIONED)
            self.call(other, "GET", "key", statuses=(404,), bucket=VERSIONED)
            self.call(node, "PUT", "key", body=node.host.encode(), bucket=VERSIONED)
            assert self.call(other, "GET", "key", bucket=VERSIONED).body == node.host.encode()

    def _race(self, nodes):
        """Create one key through all nodes at once. Exactly one request may win."""
        name, headers = f"kept/{len(self.written)}", {"if-none-match": "*"}

        def create(node):
            body = node.host.encode()
            return self.call(node, "PUT", name, "", body, headers, (200, 409, 412)).status

        with ThreadPoolExecutor(len(nodes)) as pool:
            statuses = list(pool.map(create, nodes))
        assert statuses.count(200) == 1, statuses
        self.written[name] = nodes[statuses.index(200)].host.encode()

    def upload_part(self, node):
        """Add a part to an upload that stays open during the whole upgrade."""
        number = len(self._parts) + 1
        part = noise(f"part {number}", 5 * MIB)
        reply = self.call(node, "PUT", "spanning", f"partNumber={number}&{self._upload}", part)
        self._parts[reply.headers["etag"]] = part

    def complete_upload(self, node):
        self.call(node, "POST", "spanning", self._upload, completion_xml(self._parts))
        self.written["spanning"] = b"".join(self._parts.values())


def feature_level(node):
    """Return the cluster's feature level. A release that reports none has level 0."""
    return node.asked("GetClusterStatus?details=true").get("featureLevel", 0)


def upgrade(cluster, *nodes):
    for node in nodes:
        node.stop()
        node.tree = ROOT
        node.start()
    wait_until_healthy(cluster)


def test_a_cluster_is_upgraded_node_by_node_under_load(cluster, released_tree):
    nodes, load = cluster.nodes, Load(cluster)
    assert [node.running_tree() for node in nodes] == [released_tree] * 3
    released_level = feature_level(nodes[0])
    load.route(nodes)
    with contextlib.ExitStack() as stack:
        for worker in load.workers:
            worker.start()
            stack.callback(worker.close)
            stack.callback(worker.end)
        load.exercise(nodes)
        for upgraded, node in enumerate(nodes, 1):
            load.upload_part(node)
            others = [other for other in nodes if other is not node]
            load.route(others)
            node.stop()
            load.exercise(others)
            node.tree = ROOT
            node.start()
            wait_until_healthy(cluster)
            expected = [ROOT] * upgraded + [released_tree] * (3 - upgraded)
            assert [each.running_tree() for each in nodes] == expected
            status = node.asked("GetClusterStatus?details=true")
            levels = sorted((shown["featureLevel"] for shown in status["nodes"]), reverse=True)
            assert levels == [FEATURE_LEVEL] * upgraded + [released_level] * (3 - upgraded)
            assert status["featureLevel"] == levels[-1]
            load.exercise(nodes)
            load.upload_part(node)
    load.complete_upload(nodes[0])
    for node in nodes:
        for worker in load.workers:
            with contextlib.closing(worker):
                worker.check(node)
        lost = [k for k, body in load.written.items() if load.call(node, "GET", k).body != body]
        assert lost == []


def test_a_mixed_cluster_serves_batches_versioning_and_share_links(cluster):
    first, second, last = cluster.nodes
    upgrade(cluster, first)
    check_batches(cluster, new=first, old=last, down=second)
    second.tree = ROOT
    second.start()
    wait_until_healthy(cluster)
    check_enabling_versioning(cluster)
    check_share_links(cluster)


def check_batches(cluster, new, old, down):
    """Batches reach their quorum with one old and one new node. `down` is left stopped."""
    load = Load(cluster)
    down.stop()
    sizes = (8000, 200_000, 3 * MIB, 18 * MIB)
    uploads = [(node, size) for node in (new, old) for size in sizes]

    def write_and_read(upload):
        node, size = upload
        name = f"{node is new}-{size}"
        body = noise(name, size)
        load.call(node, "PUT", name, body=body)
        return load.call(old if node is new else new, "GET", name).body == body

    with ThreadPoolExecutor(len(uploads)) as pool:
        assert all(pool.map(write_and_read, uploads))


def check_enabling_versioning(cluster):
    new, other, old = cluster.nodes

    def call(node, method, bucket, name="", query="", body=b""):
        with contextlib.closing(client_of(node, cluster.key)) as client:
            return client.call(method, bucket, name, query, body)

    def enable(bucket):
        return call(new, "PUT", bucket, "", "versioning=", ENABLE_VERSIONING)

    assert call(old, "PUT", BUCKET, "key", body=b"first").status == 200
    old.stop()
    refused = enable(BUCKET)
    assert refused.status == 503 and old.id()[:16].encode() in refused.body, refused
    assert b"Enabled" not in call(other, "GET", BUCKET, query="versioning=").body
    assert call(new, "PUT", "empty").status == 200
    assert enable("empty").status == 200, "an empty bucket needs only a quorum"

    old.start()
    wait_until_healthy(cluster)
    assert enable(BUCKET).status == 200
    assert call(old, "PUT", BUCKET, "key", body=b"second").status == 200
    for node in cluster.nodes:
        assert call(node, "GET", BUCKET, "key").body == b"second"
        assert call(node, "GET", BUCKET, "key", "versionId=null").body == b"first"


def console_of(node):
    """Claim a node's console, and return a function that calls its routes."""
    request(node.admin_port, "GET", "/setup")
    code = (node.directory / "meta" / "setup-code").read_text().strip()
    claimed = post_form(node, "/setup/claim", code=code, password="a long password")
    return console_session(node, claimed)


def check_share_links(cluster):
    """Links wait for every node to support them, and then work on all. The last node is old."""
    first, second, last = cluster.nodes
    released_level = feature_level(last)
    has_links, has_all_kinds = released_level >= 2, released_level >= 3

    def download(url):
        parts = urlsplit(url)
        target, host = url.partition(parts.netloc)[2], {"Host": parts.netloc}
        replies = [request(node.s3_port, "GET", target, host) for node in cluster.nodes]
        return [reply.body if reply.status == 200 else reply.status for reply in replies]

    with contextlib.closing(client_of(last, cluster.key)) as client:
        assert client.call("PUT", BUCKET, "letter", body=b"shared").status == 200
    console, hour = console_of(first), {"seconds": 3600}
    at = f"/api/objects/{console('GET', f'/v2/GetBucketInfo?globalAlias={BUCKET}')['id']}"
    early = console("POST", f"{at}/links?key=letter", hour)
    if has_links:
        assert download(early["url"]) == [b"shared"] * 3
        console("DELETE", f"/api/links/{early['id']}")
        assert download(early["url"]) == [404] * 3
    else:
        assert early is None
    if has_all_kinds:
        early = console("POST", f"{at}/links?key=letter", {**hour, "password": "secret"})
        assert download(early["url"]) == [403] * 3
        console("DELETE", f"/api/links/{early['id']}")
        assert download(early["url"]) == [404] * 3
    else:
        with pytest.raises(AssertionError, match="Finish updating every box"):
            console("POST", f"{at}/links?key=letter", {**hour, "password": "secret"})
    old_tree = last.tree
    presigned = console("POST", f"{at}/share?key=letter", hour)["url"]
    assert download(presigned) == [b"shared"] * 3
    upgrade(cluster, last)
    cluster.until(lambda: all(feature_level(node) == FEATURE_LEVEL for node in cluster.nodes))
    link = console("POST", f"{at}/links?key=letter", hour)
    assert download(link["url"]) == download(presigned) == [b"shared"] * 3
    console_of(second)("DELETE", f"/api/links/{link['id']}")
    assert download(link["url"]) == [404] * 3
    assert console("GET", "/api/links") == []
    if not has_links:
        return
    protected = console("POST", f"{at}/links?key=letter", {**hour, "password": "secret"})
    inbox = console("POST", f"{at}/links?key=in/", {**hour, "kind": "upload", "limitBytes": 50_000})

    def send(node):
        target = f"{urlsplit(inbox['url']).path}?name=f"
        return request(node.s3_port, "PUT", target, body=bytes(10_000)).status

    with ThreadPoolExecutor(12) as pool:
        statuses = list(pool.map(send, cluster.nodes * 4))
    statuses += [send(first) for _ in range(5)]  # Nodes that compete for the rest may all refuse.
    assert collections.Counter(statuses) == {200: 5, 413: 12}
    last.stop()
    last.tree = old_tree
    last.start()
    upgrade(cluster, first)
    assert send(first) == 413
    assert download(protected["url"]) == [403, 403, 403 if has_all_kinds else 404]
