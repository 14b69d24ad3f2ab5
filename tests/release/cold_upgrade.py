"""A cluster that runs a release until all its nodes are killed, and then runs this tree."""

import http.client
import itertools
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path

from tests.cluster.agreement import is_layout_stable
from tests.cluster.clients import Client as ClientThread
from tests.cluster.processes import ProcessCluster, start_together
from tests.release.absence import A_MONTH_AGO
from tests.release.answers import completion_xml
from tests.release.dataset import noise
from tests.release.expected_files import BUCKET, is_served, sha256
from tests.release.nodes import ROOT, TreeNode
from tests.release.removals import WITHOUT_HANDOVER, sync_trackers
from tests.release.small_cluster import stored_versions
from tests.support.sigv4 import Client, Reply
from tests.support.waiting import until

SIZES = (100, 4000, 70_000) * 3 + (1_100_000,)
"""Inline files, files of one block, and a file of two."""
DELETED = [f"deleted/{number}" for number in range(12)]
REPLACED = [f"replaced/{number}" for number in range(4)]
KEPT = [f"kept/{number}" for number in range(10)]
ROUNDS_MIN = 3
"""The number of a writer's rounds in which it makes each of its kinds of request."""
WAIT_SECONDS_MAX = 240

_PROMPT_COLLECTION = """
import os, sys, garage_lite.node
from garage_lite.core.table import tombstones
tombstones.RETRY_US = tombstones.MARKED_WAIT_US = 500_000
names = "garage_lite.core.workers.tombstones", "garage_lite.core.workers.table.tombstone_gc"
(module,) = filter(None, map(sys.modules.get, names))
module.POLL_SECONDS = 0.5
(worker,) = (x for x in vars(module).values() if getattr(x, "name", "") == "Tombstone worker")
work = worker.work
async def work_once_connected(self):
    return await work(self) if os.path.exists({connected!r}) else module.IDLE
worker.work = work_once_connected
"""
"""Shortens the pauses of any release's tombstone worker, but not the age that a tombstone needs.

The worker waits for the file `connected`. After the jump of the clock, it would otherwise take the
nodes that have yet to reconnect for absent too.
"""


class ServerError(Exception):
    """A write got a status of 500 or more, so it may or may not have taken effect."""


def _require(status: int, reply: Reply) -> None:
    if reply.status >= 500:
        raise ServerError(reply)
    assert reply.status == status, reply


class Files:
    """Writes files, and records what each name must hold afterwards."""

    def __init__(self) -> None:
        self.expected: dict[str, set[str | None]] = {}
        self._numbers = itertools.count()

    def put(self, client: Client, name: str, condition: dict[str, str] | None = None) -> Reply:
        number = next(self._numbers)
        content = noise(str(number), SIZES[number % len(SIZES)])
        self.expected.setdefault(name, {None}).add(sha256(content))
        reply = client.call("PUT", BUCKET, name, body=content, extra=condition)
        _require(200, reply)
        self.expected[name] = {sha256(content)}
        return reply

    def delete(self, client: Client, name: str) -> None:
        self.expected[name].add(None)
        reply = client.call("DELETE", BUCKET, name)
        _require(204, reply)
        self.expected[name] = {None}


class Writer(ClientThread):
    """Creates files through one node, and replaces or deletes two of every three."""

    def __init__(self, files: Files, client: Client, *, is_conditional: bool) -> None:
        super().__init__(f"{'conditional' if is_conditional else 'plain'} {client.signer.host}")
        self.rounds = 0
        self.is_kill_due = False
        """Until this is set, every request must succeed."""
        self._files, self._client, self._is_conditional = files, client, is_conditional

    def step(self) -> None:
        try:
            self._write(f"{self.name}/{self.rounds}")
        except OSError, http.client.HTTPException, ServerError:
            if not self.is_kill_due:
                raise
            self._ending.set()
        self.rounds += 1

    def _write(self, name: str) -> None:
        if_new = {"if-none-match": "*"} if self._is_conditional else None
        etag = self._files.put(self._client, name, if_new).headers["etag"]
        if self.rounds % ROUNDS_MIN == 1:
            if_same = {"if-match": etag} if self._is_conditional else None
            self._files.put(self._client, name, if_same)
        elif self.rounds % ROUNDS_MIN == 2:
            self._files.delete(self._client, name)

    def has_done(self, rounds: int) -> bool:
        if not self.is_alive():
            self.end()  # raises the writer's failure
        return self.rounds >= rounds

    def run(self) -> None:
        with self._client:
            super().run()


class ColdUpgrade:
    """The steps of the tests. The cluster begins with three nodes and three copies."""

    def __init__(self, directory: Path, release: Path) -> None:
        self._directory, self._release = directory, release
        self._preamble = ""
        self.files = Files()
        self.cluster = ProcessCluster([])
        self.first, self.second, self.third = (self._new_node() for _ in range(3))
        self._upload = self._part_etag = ""

    def _new_node(self) -> TreeNode:
        node = TreeNode(self._directory / f"node{len(self.cluster.nodes)}")
        node.tree, node.preamble = self._release, self._preamble
        self.cluster.nodes.append(node)
        return node

    def running(self) -> list[TreeNode]:
        return [node for node in self.cluster.nodes if node.process is not None]

    def client(self, node: TreeNode) -> Client:
        return node.s3_client(self.cluster.key)

    def until(self, holds: Callable[[], bool]) -> None:
        """Poll slowly, because most conditions ask or suspend every node."""

        def logs() -> str:
            return "\n".join(node.log_tail() for node in self.cluster.nodes)

        until(holds, WAIT_SECONDS_MAX, pause=1, log=logs)

    def fill(self, *, a_month_ago: bool) -> None:
        """Start the cluster, and store the first files on every node.

        In the present, the release reports no handover, so that its layout change can't end.
        """
        self._preamble = A_MONTH_AGO if a_month_ago else WITHOUT_HANDOVER
        for node in self.cluster.nodes:
            node.preamble = self._preamble
        self.cluster.start()
        with self.client(self.first) as client:
            client.make_bucket(BUCKET)
            for name in KEPT + REPLACED + DELETED:
                self.files.put(client, name)
        self.cluster.settle()

    def change_files(self) -> None:
        with self.client(self.first) as client:
            for name in DELETED:
                self.files.delete(client, name)
            for name in REPLACED:
                self.files.put(client, name)

    def connect_new_node(self) -> TreeNode:
        node = self._new_node()
        node.start()
        self.first.connect_to(node)
        self._until_connected()
        return node

    def _until_connected(self) -> None:
        nodes = self.running()
        self.until(lambda: all(node.connections() == len(nodes) - 1 for node in nodes))

    def give_role(self, node: TreeNode, without: Sequence[TreeNode] = ()) -> int:
        """Apply a layout in which `node` has a zone of its own, and return its version."""
        version = self.first.asked("GetClusterLayout")["version"] + 1
        self.first.apply_layout(version, node.role(node.directory.name), without=without)
        return version

    def replace(self, dead: TreeNode) -> None:
        """Give the role of a stopped node to a new one, and end that change without it."""
        version = self.give_role(self.connect_new_node(), without=[dead])

        def have_others_synced() -> bool:
            trackers = sync_trackers(self.first)
            return all(trackers.get(node.id(), version) == version for node in self.running())

        request = {"version": version, "allowMissingData": False}
        self.first.asked("ClusterLayoutSkipDeadNodes", request)
        self.until(have_others_synced)
        try:
            self.first.asked("ClusterLayoutSkipDeadNodes", request | {"allowMissingData": True})
        except AssertionError as refusal:
            # The change may end by itself at any moment.
            if "only one live cluster layout" not in str(refusal):
                raise
            assert is_layout_stable(self.first)
        self.until_layout_is(version, self.running())

    def until_layout_is(self, version: int, nodes: Sequence[TreeNode]) -> None:
        """Wait until the change to this version has ended on each of the nodes."""

        def has_ended(node: TreeNode) -> bool:
            return node.asked("GetClusterLayout")["version"] == version and is_layout_stable(node)

        self.until(lambda: all(map(has_ended, nodes)))

    def pass_a_month(self) -> None:
        """Restart the running nodes in the present."""
        nodes, connected = self.running(), self._directory / "connected"
        self._preamble = _PROMPT_COLLECTION.format(connected=str(connected)) + WITHOUT_HANDOVER
        for node in nodes:
            node.stop()
            node.preamble = self._preamble
        start_together(nodes)
        self._until_connected()
        self.until_served(self.first)
        connected.touch()

    def until_collected(self) -> None:
        """Wait until no running node has a tombstone of at least half of the deleted files.

        Anti-entropy can bring back one that is being dropped, which then stays for another day.
        """
        nodes = self.running()
        self.until(lambda: len(self.rows_of_deleted_files(nodes)) <= len(DELETED) // 2)

    def rows_of_deleted_files(self, nodes: Iterable[TreeNode]) -> list[bool]:
        """Return for each row that these nodes have of DELETED whether it is a tombstone."""
        rows = []
        for node in nodes:
            with node.files_at_rest():
                rows += stored_versions(node, "deleted/")
        return [row.is_tombstone or row.removed for row in rows]

    def kill_during_writes_and_layout_change(self) -> int:
        """Add a node, and kill all while each takes writes. Return the new layout's version."""
        with self.client(self.first) as client:
            self._upload = f"uploadId={client.begin_upload(BUCKET, 'multipart')}"
            query = f"partNumber=1&{self._upload}"
            reply = client.call("PUT", BUCKET, "multipart", query, noise("part", 70_000))
            self._part_etag = reply.headers["etag"]
        writers = [
            Writer(self.files, self.client(node), is_conditional=is_conditional)
            for node in (self.first, self.second)
            for is_conditional in (False, True)
        ]
        new = self.connect_new_node()
        nodes = self.running()
        try:
            for writer in writers:
                writer.start()
            version = self.give_role(new)
            self.until(
                lambda: all(node.asked("GetClusterLayout")["version"] == version for node in nodes)
            )
            goals = {writer: writer.rounds + 1 + ROUNDS_MIN for writer in writers}
            self.until(lambda: all(each.has_done(goal) for each, goal in goals.items()))
            assert not any(map(is_layout_stable, nodes))
            assert {node.running_tree() for node in nodes} == {self._release}
        finally:
            for writer in writers:
                writer.is_kill_due = True
            for node in nodes:
                node.process.kill()  # No node must outlive another long enough to react.
            for node in nodes:
                node.kill()
            for writer in writers:
                writer.end()
        assert self._names_in_doubt(), "no write was interrupted"
        return version

    def _names_in_doubt(self) -> list[str]:
        return [name for name, states in self.files.expected.items() if len(states) > 1]

    def start_updated(self, nodes: Sequence[TreeNode]) -> None:
        for node in nodes:
            node.tree, node.preamble = ROOT, ""
        start_together(nodes)

    def until_served(self, *nodes: TreeNode) -> None:
        """Wait until each node gives all answers. No answer may be wrong, even in the meantime."""
        for node in nodes:
            with self.client(node) as client:
                self.until(lambda client=client: is_served(client, self.files.expected))

    def finish_interrupted_writes(self, node: TreeNode) -> None:
        """Complete the open upload, and replace each file in doubt on the condition that it is as
        a read has found it. The replicas must have settled."""
        with self.client(node) as client:
            document = completion_xml([self._part_etag])
            assert client.call("POST", BUCKET, "multipart", self._upload, document).status == 200
            self.files.expected["multipart"] = {sha256(noise("part", 70_000))}
            for name in self._names_in_doubt():
                found = client.call("HEAD", BUCKET, name)
                if found.status == 404:
                    self.files.put(client, name, {"if-none-match": "*"})
                else:
                    self.files.put(client, name, {"if-match": found.headers["etag"]})
