"""A pinned cluster that has only one key and one bucket without versions."""

import contextlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.lsm.doctor import examine
from garage_lite.core.findings import Findings
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.rowkeys import Table, timestamp_of
from garage_lite.core.table.specs import SUFFIX_BYTES
from tests.cluster.clients import boto_client
from tests.cluster.processes import ProcessCluster
from tests.release.backups import friend_node
from tests.release.nodes import TreeNode
from tests.release.stored_data import stopped_cluster
from tests.support.process import Key

BUCKET = "files"


class SmallCluster:
    def __init__(self, cluster: ProcessCluster) -> None:
        self.cluster, self.nodes = cluster, cluster.nodes

    def s3(self, node: TreeNode) -> contextlib.closing[Any]:
        """Return a client that does not retry."""
        return contextlib.closing(boto_client(node, self.cluster.key))

    def create(self, files: Mapping[str, bytes]) -> None:
        """Start and lay out a new cluster, and store the files on every node."""
        self.cluster.start()
        with self.s3(self.nodes[0]) as s3:
            s3.create_bucket(Bucket=BUCKET)
        self.put(self.nodes[0], files)
        self.cluster.settle()

    def put(self, node: TreeNode, files: Mapping[str, bytes], **options: str) -> None:
        with self.s3(node) as s3:
            for name, content in files.items():
                s3.put_object(Bucket=BUCKET, Key=name, Body=content, **options)

    def delete(self, node: TreeNode, names: Iterable[str]) -> None:
        with self.s3(node) as s3:
            for name in names:
                s3.delete_object(Bucket=BUCKET, Key=name)

    def files(self, node: TreeNode) -> dict[str, bytes]:
        """List the bucket and read each file through one node."""
        with self.s3(node) as s3:
            names = [each["Key"] for each in s3.list_objects_v2(Bucket=BUCKET).get("Contents", ())]
            return {name: s3.get_object(Bucket=BUCKET, Key=name)["Body"].read() for name in names}

    def archived(self, nodes: Sequence[TreeNode]) -> tuple[list[str], dict[str, Any]]:
        """Stop these nodes, and return their directories and their manifest."""
        for node in nodes:
            if node.process is not None:
                node.stop()
        key = self.cluster.key
        manifest = {
            "nodes": [node.id() for node in nodes],
            "copies": [node.settings["copies"] for node in nodes],
            "addresses": [(node.settings["bind"], node.settings["rpc"]) for node in self.nodes],
            "credentials": {"keys": {"owner": [key.access_key, key.secret_key]}},
            "answers": [],
        }
        names = [f"{node.directory.name}/{name}" for node in nodes for name in ("meta", "data")]
        return names, manifest


@contextlib.contextmanager
def new_cluster(directory: Path, subnet: int, count: int = 3) -> Iterator[SmallCluster]:
    """Provide nodes that have never run. Each archive has a `subnet` of its own."""
    addresses = [(f"127.21.{subnet}.{number + 1}", 11_901) for number in range(count)]
    nodes = [friend_node(directory / f"node{n}", at, copies=3) for n, at in enumerate(addresses)]
    cluster = ProcessCluster(nodes)
    try:
        yield SmallCluster(cluster)
    finally:
        cluster.stop()


@contextlib.contextmanager
def pinned_cluster(release: str, name: str, directory: Path) -> Iterator[SmallCluster]:
    """Unpack the archive `name` of a release, and provide it with all nodes stopped."""
    with stopped_cluster(release, name, directory) as (cluster, manifest):
        cluster.key = Key(*manifest["credentials"]["keys"]["owner"])
        for node, copies in zip(cluster.nodes, manifest["copies"], strict=True):
            node.configure(copies=copies)
        yield SmallCluster(cluster)


def troubles(node: TreeNode) -> list[str]:
    return [each["kind"] for each in node.asked("ListClusterTroubles")["troubles"]]


def stored_versions(node: TreeNode, folder: str = "") -> list[ObjectVersion]:
    """Return the version rows in a stopped node's metadata whose keys contain `folder`."""
    store = str(node.directory / "meta/metalog")
    found = examine(LocalFiles(), store, SUFFIX_BYTES, bytes(16), Findings())
    with contextlib.closing(found):
        batches = found.scan(bytes([Table.OBJECT]), bytes([Table.OBJECT + 1]))
        rows = [row for batch in batches for row in zip(*batch, strict=True)]
    return [
        ObjectVersion.decode(timestamp_of(key), value)
        for key, value in rows
        if value and folder.encode() in key
    ]
