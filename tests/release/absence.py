"""Writes and starts the pinned cluster in which one node has missed deletions.

The last node was switched off a month before the pin, and the owner then changed files. It still
has the deleted files. In release 0.3.0, the two others have since collected the tombstones without
it, and have stored `missed_gc` for it. In later releases, they still have the tombstones, which are
due for collection. The manifest has these fields:

    intact, absent    the numbers of the nodes
    kept              the SHA-256 of each file that all nodes have
    deleted           the same for the files that were deleted during the absence
    replaced, added   the same for the new content of those that were written during it
"""

import contextlib
import hashlib

from tests.cluster.processes import ProcessCluster, start_together
from tests.release.answers import parse_xml, send
from tests.release.backups import friend_node
from tests.release.dataset import Dataset, noise
from tests.release.nodes import ROOT
from tests.release.stored_data import stopped_cluster

BUCKET = "files"
ADDRESSES = [(f"127.21.2.{number + 1}", 11_901) for number in range(3)]
_MONTH_SECONDS = 30 * 86_400
_A_MONTH_AGO = f"""
import time, garage_lite.core.limits as limits
limits.CLOCK_SKEW_SECONDS_MAX = {2 * _MONTH_SECONDS}
time_ns = time.time_ns
time.time_ns = lambda: time_ns() - {_MONTH_SECONDS} * 10**9
time.time = lambda: time.time_ns() / 1e9
"""
"""Sets the node's clock back, and lets it accept requests that are signed with the real time."""


def _put(data, names, seed=""):
    """Write files, of which every other one is inline. Return their hashes."""
    hashes = {}
    for number, name in enumerate(names):
        content = noise(name + seed, 100 if number % 2 else 4000)
        data.call("PUT", f"/{BUCKET}/{name}", content)
        hashes[name] = hashlib.sha256(content).hexdigest()
    return hashes


def _names(folder, count):
    return [f"{folder}/{number:02}" for number in range(count)]


def write_absence(directory):
    nodes = [friend_node(directory / f"node{n}", at, copies=3) for n, at in enumerate(ADDRESSES)]
    cluster, (*intact, absent) = ProcessCluster(nodes), nodes
    for node in nodes:
        node.preamble = _A_MONTH_AGO
    try:
        cluster.start()
        data = Dataset(nodes[0])
        data.credentials["keys"]["owner"] = [cluster.key.access_key, cluster.key.secret_key]
        data.call("PUT", f"/{BUCKET}")
        files = {"kept": _put(data, _names("kept", 20))}
        files["deleted"] = _put(data, _names("deleted", 40))
        _put(data, _names("replaced", 4), "old")
        cluster.settle()
        absent.stop()
        for name in files["deleted"]:
            data.call("DELETE", f"/{BUCKET}/{name}")
        files |= {folder: _put(data, _names(folder, 4)) for folder in ("replaced", "added")}
        for node in intact:
            node.stop()
            node.preamble = ""
        start_together(intact)
        cluster.until(lambda: all(node.connections() == 1 for node in intact))
        for node in intact:
            node.stop()
    finally:
        cluster.stop()
    names = [f"{node.directory.name}/{name}" for node in nodes for name in ("meta", "data")]
    members = {"nodes": [node.id() for node in nodes], "addresses": ADDRESSES}
    roles = {"intact": [0, 1], "absent": 2}
    return names, members | roles | files | {"credentials": data.credentials, "answers": []}


class Absence:
    """The pinned cluster, as its owner sees it. `intact` is a pair of nodes, and `absent` one."""

    def __init__(self, cluster, manifest):
        self.cluster, self.manifest = cluster, manifest
        self.intact = [cluster.nodes[number] for number in manifest["intact"]]
        self.absent = cluster.nodes[manifest["absent"]]
        self.files = manifest["kept"] | manifest["replaced"] | manifest["added"]
        """The hash of each file that must exist."""

    def start(self, *nodes, tree=ROOT):
        """Start stopped nodes together, with the code in `tree`. They may not serve reads yet."""
        for node in nodes:
            node.tree = tree
        start_together(nodes)

    def call(self, node, method, name, body=b"", **query):
        call = {"api": "s3", "method": method, "path": f"/{BUCKET}/{name}", "query": query}
        return send(node, self.manifest["credentials"], call, body)

    def wrong_answers(self, node):
        """List the bucket and read every file, even the deleted ones. Return what was wrong.

        Return None if a request was refused with 503, and all other answers were right.
        """
        wrong, listing = [], self.call(node, "GET", "")
        statuses = {listing.status}
        if listing.status == 200:
            (result,) = parse_xml(listing.body)["ListBucketResult"]
            listed = {each["Key"][0] for each in result.get("Contents", ())}
            wrong += [f"{name} is listed" for name in sorted(listed - self.files.keys())]
            wrong += [f"{name} is not listed" for name in sorted(self.files.keys() - listed)]
        elif listing.status != 503:
            wrong.append(f"the listing has the status {listing.status}")
        for name, expected in (dict.fromkeys(self.manifest["deleted"], 404) | self.files).items():
            reply = self.call(node, "GET", name)
            statuses.add(reply.status)
            found = hashlib.sha256(reply.body).hexdigest() if reply.status == 200 else reply.status
            if found not in (expected, 503):
                wrong.append(f"{name} is {found} instead of {expected}")
        return wrong or (None if 503 in statuses else [])

    def until_served(self, *nodes):
        """Wait until each node gives all answers. No answer may be wrong, even in the meantime."""

        def is_served(node):
            wrong = self.wrong_answers(node)
            assert not wrong, (node.directory.name, wrong)
            return wrong is not None

        self.cluster.until(lambda: sum(map(is_served, nodes)) == len(nodes))


@contextlib.contextmanager
def pinned_absence(release, directory):
    """Unpack the cluster of a release, and provide it with all nodes stopped."""
    with stopped_cluster(release, "absence", directory) as (cluster, manifest):
        yield Absence(cluster, manifest)
