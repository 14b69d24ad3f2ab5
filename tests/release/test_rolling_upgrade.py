"""A cluster of the previous release is upgraded to this tree, one node at a time, under load.

As behind a load balancer, a node gets no requests from just before it stops until the cluster
is healthy again. Every other request must succeed on its first attempt.
"""

import collections
import contextlib
import json
import threading
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

import pytest

from tests.cluster.clients import Client as ClientThread
from tests.cluster.load import BUCKET, ask, client_of
from tests.cluster.owner import Owner
from tests.cluster.processes import ProcessCluster
from tests.release.answers import completion_xml, parse_xml, send
from tests.release.dataset import MIB, noise
from tests.release.features import SSE_S3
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
CAUSALITY_TOKEN = "x-garage-causality-token"
REQUEST_KINDS = {"small PUT", "large PUT", "conditional PUT", "DELETE", "multipart", "list", "GET"}
COLLECTS_AT_ONCE = """
from garage_lite.core.table import tombstones, write_batch
write_batch.TOMBSTONE_DELAY_MS = tombstones.STAGGER_US = tombstones.MARKED_WAIT_US = 1000
from garage_lite.core.workers.table import tombstone_gc
tombstone_gc.POLL_SECONDS = 0.2
"""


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
        self.items = {}
        """The value of each K2V item, by its sort key."""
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

    def call_k2v(self, node, method, sort_key, body=b"", headers=None):
        key = self.cluster.key
        call = {"api": "k2v", "method": method, "path": f"/{BUCKET}/items"}
        call |= {"query": {"sort_key": sort_key}, "headers": headers or {}}
        reply = send(node, {"keys": {"owner": [key.access_key, key.secret_key]}}, call, body)
        assert reply.status in (200, 204), (method, sort_key, reply, node.log_tail())
        return reply

    def read_item(self, node, sort_key):
        """Read a K2V item, which must have exactly one value."""
        return self.call_k2v(node, "GET", sort_key, headers={"accept": "application/octet-stream"})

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
        for node, other in zip(nodes, [*nodes[1:], nodes[0]], strict=True):
            self._write_versions(node, other)
            self._write_kept_files(node, other)
            self._replace_on_condition(node, other)
            self._replace_item(node, other)
        with ThreadPoolExecutor(len(nodes)) as pool:
            list(pool.map(Worker.send_each_kind, self.workers, range(len(nodes))))
        assert all(count[kind] for count in counts.values() for kind in REQUEST_KINDS), counts

        def has_stepped():
            for worker in self.workers:
                if not worker.is_alive():
                    worker.end()  # raises the worker's failure
            return all(worker.steps >= goal for worker, goal in goals.items())

        self.cluster.until(has_stepped)

    def _write_versions(self, node, other):
        """Delete and write one key with many versions through `node`, and read it elsewhere."""
        self.call(node, "DELETE", "key", statuses=(204,), bucket=VERSIONED)
        self.call(other, "GET", "key", statuses=(404,), bucket=VERSIONED)
        self.call(node, "PUT", "key", body=node.host.encode(), bucket=VERSIONED)
        assert self.call(other, "GET", "key", bucket=VERSIONED).body == node.host.encode()

    def _write_kept_files(self, node, other):
        for size, headers in ((100, {}), (70_000, {}), (100, SSE_S3), (70_000, SSE_S3)):
            name = f"kept/{len(self.written)}"
            self.written[name] = noise(name, size)
            self.call(node, "PUT", name, body=self.written[name], headers=headers)
            reply = self.call(other, "GET", name)
            assert reply.body == self.written[name]
            assert (SSE_S3.items() <= reply.headers.items()) == bool(headers)

    def _replace_on_condition(self, node, other):
        """Replace what a plain write through `other` has stored. The same ETag then fails there."""
        name = f"kept/{len(self.written)}"
        condition = {"if-match": self.call(other, "PUT", name, body=b"plain").headers["etag"]}
        self.written[name] = noise(name, 100)
        self.call(node, "PUT", name, body=self.written[name], headers=condition)
        self.call(other, "PUT", name, body=b"late", headers=condition, statuses=(412,))

    def _replace_item(self, node, other):
        """Replace a K2V item that `other` has written and read."""
        name = str(len(self.items))
        self.call_k2v(other, "PUT", name, b"first")
        token = self.read_item(other, name).headers[CAUSALITY_TOKEN]
        self.items[name] = noise(name, 100)
        self.call_k2v(node, "PUT", name, self.items[name], {CAUSALITY_TOKEN: token})
        assert self.read_item(other, name).body == self.items[name]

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


def upgrade(cluster, node):
    node.stop()
    node.tree = ROOT
    node.start()
    wait_until_healthy(cluster)


def test_a_cluster_is_upgraded_node_by_node_under_load(cluster, released_tree):
    """The first node and the last go back once, as they do after a failed trial."""
    nodes, load = cluster.nodes, Load(cluster)
    first, second, last = nodes
    steps = [(first, ROOT), (first, released_tree), (first, ROOT), (second, ROOT)]
    steps += [(last, ROOT), (last, released_tree)]
    trees = dict.fromkeys(nodes, released_tree)
    load.route(nodes)
    with contextlib.ExitStack() as stack:
        for worker in load.workers:
            worker.start()
            stack.callback(worker.close)
            stack.callback(worker.end)
        load.exercise(nodes)
        load.upload_part(first)
        for node, tree in steps:
            others = [other for other in nodes if other is not node]
            load.route(others)
            node.stop()
            load.exercise(others)
            node.tree = trees[node] = tree
            node.start()
            wait_until_healthy(cluster)
            assert {each: each.running_tree() for each in nodes} == trees
            load.exercise(nodes)
            load.upload_part(node)
    load.complete_upload(first)
    for node in nodes:
        for worker in load.workers:
            with contextlib.closing(worker):
                worker.check(node)
        lost = [k for k, body in load.written.items() if load.call(node, "GET", k).body != body]
        assert lost == []
        assert {name: load.read_item(node, name).body for name in load.items} == load.items


def test_older_replicas_mark_and_drop_a_tombstone(cluster):
    new = cluster.nodes[0]
    new.preamble = COLLECTS_AT_ONCE
    upgrade(cluster, new)

    def has_collected():
        (workers,) = new.asked("ListWorkers?node=self", {})["success"].values()
        (worker,) = (each for each in workers if each["name"] == "Tombstone worker")
        return "1 since the start" in json.dumps(worker)

    def answers():
        return [ask(node, cluster.key, "GET", "key") for node in cluster.nodes]

    with client_of(new, cluster.key) as client:
        client.put(BUCKET, "key", b"old")
        assert client.call("DELETE", BUCKET, "key").status == 204
        cluster.until(has_collected)
        assert [reply.status for reply in answers()] == [404] * 3
        created = client.call("PUT", BUCKET, "key", body=b"new", extra={"if-none-match": "*"})
        assert created.status == 200
    cluster.settle()
    assert [reply.body for reply in answers()] == [b"new"] * 3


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
    """Each version serves, limits and revokes the links of the other. The last node is old."""
    new, _, old = cluster.nodes

    def download(url):
        parts = urlsplit(url)
        target, host = url.partition(parts.netloc)[2], {"Host": parts.netloc}
        replies = [request(node.s3_port, "GET", target, host) for node in cluster.nodes]
        return [reply.body if reply.status == 200 else reply.status for reply in replies]

    with contextlib.closing(client_of(old, cluster.key)) as client:
        assert client.call("PUT", BUCKET, "letter", body=b"shared").status == 200
    consoles, hour = [console_of(new), console_of(old)], {"seconds": 3600}
    links = f"/api/objects/{new.asked(f'GetBucketInfo?globalAlias={BUCKET}')['id']}/links"
    for console, other in (consoles, reversed(consoles)):
        for options, answer in ((hour, b"shared"), (hour | {"password": "secret"}, 403)):
            link = console("POST", f"{links}?key=letter", options)
            assert download(link["url"]) == [answer] * 3
            other("DELETE", f"/api/links/{link['id']}")
            assert download(link["url"]) == [404] * 3
        assert console("GET", "/api/links") == []
    limit = {"kind": "upload", "limitBytes": 50_000}
    inbox = consoles[0]("POST", f"{links}?key=in/", hour | limit)

    def upload(node):
        target = f"{urlsplit(inbox['url']).path}?name=f"
        return request(node.s3_port, "PUT", target, body=bytes(10_000)).status

    with ThreadPoolExecutor(12) as pool:
        statuses = list(pool.map(upload, cluster.nodes * 4))
    statuses += [upload(new) for _ in range(5)]  # Nodes that compete for the rest may all refuse.
    assert collections.Counter(statuses) == {200: 5, 413: 12}
