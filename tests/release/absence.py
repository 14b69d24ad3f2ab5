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

from tests.cluster.processes import ProcessCluster, start_together
from tests.release.backups import friend_node
from tests.release.dataset import Dataset, noise
from tests.release.expected_files import BUCKET, is_served, sha256
from tests.release.stored_data import stopped_cluster
from tests.support.process import Key

ADDRESSES = [(f"127.21.2.{number + 1}", 11_901) for number in range(3)]
_MONTH_SECONDS = 30 * 86_400
A_MONTH_AGO = f"""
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
        hashes[name] = sha256(content)
    return hashes


def _names(folder, count):
    return [f"{folder}/{number:02}" for number in range(count)]


def write_absence(directory):
    nodes = [friend_node(directory / f"node{n}", at, copies=3) for n, at in enumerate(ADDRESSES)]
    cluster, (*intact, absent) = ProcessCluster(nodes), nodes
    for node in nodes:
        node.preamble = A_MONTH_AGO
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
        self.cluster = cluster
        self.intact = [cluster.nodes[number] for number in manifest["intact"]]
        self.absent = cluster.nodes[manifest["absent"]]
        self.key = Key(*manifest["credentials"]["keys"]["owner"])
        hashes = manifest["kept"] | manifest["replaced"] | manifest["added"]
        hashes |= dict.fromkeys(manifest["deleted"])
        self._expected = {name: {digest} for name, digest in hashes.items()}

    def until_served(self, *nodes):
        """Wait until each node gives all answers. No answer may be wrong, even in the meantime."""

        def serves(node):
            with node.s3_client(self.key) as client:
                return is_served(client, self._expected)

        self.cluster.until(lambda: sum(map(serves, nodes)) == len(nodes))


@contextlib.contextmanager
def pinned_absence(release, directory):
    """Unpack the cluster of a release, and provide it with all nodes stopped."""
    with stopped_cluster(release, "absence", directory) as (cluster, manifest):
        yield Absence(cluster, manifest)
