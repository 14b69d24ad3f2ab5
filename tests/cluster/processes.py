"""A cluster of `garage-lite server` processes, set up through the Admin API.

Each CLI command starts a process, so tests use the CLI only for the commands that they are about.
"""

from __future__ import annotations

import contextlib
import hashlib
import http.client
import os
import shutil
import signal
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from tests.cluster.agreement import settle
from tests.cluster.machines import Machine, machines
from tests.support.process import (
    ADMIN_TOKEN,
    ANSWER_SECONDS_MAX,
    REGION,
    Key,
    NodeProcess,
    free_ports,
)
from tests.support.stored_blocks import pack_bytes, stored_blocks
from tests.support.waiting import until

CONNECTED_SECONDS_MAX = 120
CAPACITY_BYTES = 10**10

CONFIG = """\
metadata_dir = "{directory}/meta"
data_dir = "{directory}/data"
replication_factor = {copies}
rpc_bind_addr = "{bind}:{rpc}"
rpc_public_addr = "{public}"
rpc_secret = "{secret}"

[s3_api]
api_bind_addr = "{host}:{s3}"
s3_region = "{region}"

[admin]
api_bind_addr = "{host}:{admin}"
admin_token = "{token}"
"""


class ClusterNode(NodeProcess):
    """One node of a cluster, running on its own `Machine`."""

    def __init__(
        self,
        directory: Path,
        machine: Machine,
        copies: int,
        *,
        secret: str,
        public: str | None = None,
        deaf: bool = False,
    ) -> None:
        """`public` is the address at which peers reach the node, if it is not the listen address.

        A `deaf` node accepts no connections from other machines, except through a proxy at its
        public address.
        """
        super().__init__(directory)
        self.machine = machine
        self.deaf = deaf and public is None
        self.rpc_port = free_ports(1)[0]
        self._id = ""
        self.settings = {
            "directory": directory,
            "copies": copies,
            "host": machine.host,
            "bind": "127.0.0.1" if deaf else machine.host,
            "public": public or f"{machine.host}:{self.rpc_port}",
            "rpc": self.rpc_port,
            "s3": self.s3_port,
            "admin": self.admin_port,
            "region": REGION,
            "secret": secret,
            "token": ADMIN_TOKEN,
        }
        self.configure()

    def configure(self, **changes: object) -> None:
        """Rewrite the configuration file. The changes take effect at the next start."""
        self.settings |= changes
        self.config.write_text(CONFIG.format(**self.settings))

    @property
    def host(self) -> str:
        return f"{self.machine.host}:{self.s3_port}"

    def id(self) -> str:
        """Return the id of a node that has run. It is cached, so it outlasts the node's disk."""
        self._id = self._id or (self.directory / "meta" / "node_key.pub").read_bytes().hex()
        return self._id

    def role(self, zone: str) -> dict[str, Any]:
        """Return the layout change that makes this node a storage node in `zone`."""
        return {"id": self.id(), "zone": zone, "capacity": CAPACITY_BYTES, "tags": []}

    def apply_layout(
        self, version: int, *roles: dict[str, Any], without: Sequence[ClusterNode] = ()
    ) -> None:
        """Through this node, assign `roles`, remove the nodes in `without`, and apply both."""
        removals = [{"id": node.id(), "remove": True} for node in without]
        self.asked("UpdateClusterLayout", {"roles": [*removals, *roles]})
        self.asked("ApplyClusterLayout", {"version": version})

    def connect_to(self, peer: ClusterNode) -> None:
        (result,) = self.asked("ConnectClusterNodes", [f"{peer.id()}@{peer.settings['public']}"])
        assert result["success"], result

    def freeze(self) -> None:
        """Suspend the process with SIGSTOP, and wait until all of its threads have stopped."""
        self._signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def thaw(self) -> None:
        self._signal(signal.SIGCONT)

    @contextlib.contextmanager
    def files_at_rest(self) -> Iterator[Path]:
        """Provide the node's directory, and suspend the node meanwhile if it is running.

        A running node renames, rewrites and removes files at any moment.
        """
        with contextlib.ExitStack() as undo:
            if self.process is not None:
                self.freeze()
                undo.callback(self.thaw)
            yield self.directory

    def stored_blocks(self) -> set[bytes]:
        """Return the hashes of the blocks on the node's disk, whatever its index says."""
        with self.files_at_rest() as directory:
            return set(stored_blocks(directory / "data"))

    def pack_bytes(self) -> int:
        with self.files_at_rest() as directory:
            return pack_bytes(directory / "data")

    def _signal(self, number: signal.Signals) -> None:
        assert self.process is not None, "not running"
        os.kill(self.process.pid, number)

    def wipe(self) -> None:
        """Simulate a lost disk by deleting everything except the node key."""
        shutil.rmtree(self.directory / "data")
        for path in (self.directory / "meta").iterdir():
            if path.name.startswith("node_key"):
                continue
            shutil.rmtree(path) if path.is_dir() else path.unlink()

    def connections(self) -> int:
        """Return the number of peers that this node is connected to."""
        return sum(bool(node["isUp"]) for node in self.asked("GetClusterStatus")["nodes"]) - 1

    def _admin_connection(self) -> http.client.HTTPConnection:
        return http.client.HTTPConnection(self.machine.host, self.admin_port, ANSWER_SECONDS_MAX)

    def _answers(self) -> bool:
        connection = http.client.HTTPConnection(self.host, timeout=5)
        with contextlib.closing(connection):
            try:
                connection.request("GET", "/")
                return connection.getresponse().status > 0
            except OSError, http.client.HTTPException:
                return False

    def _command(self) -> list[str]:
        return [*self.machine.prefix, *super()._command()]


def start_together(nodes: Sequence[NodeProcess]) -> None:
    """Start the nodes at the same time, and wait until all of them respond."""
    with ThreadPoolExecutor(len(nodes)) as threads:
        list(threads.map(lambda node: node.start(), nodes))


class ProcessCluster:
    """A set of connected nodes, each in its own zone."""

    def __init__(self, nodes: Sequence[ClusterNode]) -> None:
        self.nodes = list(nodes)
        self.key = Key("", "")

    def start(self, *, laid_out: int | None = None) -> None:
        """Start and connect the nodes. The first `laid_out` get a role; None means all."""
        start_together(self.nodes)
        self.connect()
        self.lay_out(self.nodes[:laid_out])

    def connect(self) -> None:
        """Connect the first node to all others, as in Garage's quick start.

        A node that accepts no connections connects to the first node instead.
        """
        first, *others = self.nodes
        for node in others:
            caller, called = (node, first) if node.deaf else (first, node)
            caller.connect_to(called)
        self.until_connected()

    def lay_out(self, nodes: Sequence[ClusterNode]) -> None:
        """Give `nodes` a role and create an access key. Returns when the nodes agree."""
        first = self.nodes[0]
        first.apply_layout(1, *(node.role(f"zone{number}") for number, node in enumerate(nodes)))
        self.until(lambda: all(n.asked("GetClusterLayout")["version"] for n in self.nodes))
        key = first.asked("CreateKey", {"name": "load", "allow": {"createBucket": True}})
        self.key = Key(key["accessKeyId"], key["secretAccessKey"])
        self.settle()

    def settle(self, seconds: float = CONNECTED_SECONDS_MAX) -> None:
        """Wait until the running nodes agree on the layout, the catalog, the rows and the blocks.

        An acknowledged write may have reached only a quorum. Call this before a test relies on a
        particular replica, but not before it checks what every node must answer at once.
        """
        settle(self.nodes, seconds)

    def until_connected(self) -> None:
        """Wait until every node is connected to all others."""
        self.until(lambda: all(n.connections() == len(self.nodes) - 1 for n in self.nodes))

    def until(self, holds: Callable[[], Any], seconds: float = CONNECTED_SECONDS_MAX) -> Any:
        def logs() -> str:
            return "\n".join(node.log_tail() for node in self.nodes if node.log.exists())

        return until(holds, seconds, pause=0.1, log=logs)

    def stop(self) -> None:
        for node in self.nodes:
            if node.process is not None:
                with contextlib.suppress(ProcessLookupError):
                    node.thaw()
            node.kill()


@contextlib.contextmanager
def process_cluster(
    directory: Path,
    count: int = 3,
    copies: int = 3,
    deaf: Sequence[int] = (),
    kind: type[ClusterNode] = ClusterNode,
) -> Iterator[ProcessCluster]:
    """Create a cluster without starting it. Nodes with an index in `deaf` accept no connections."""
    secret = hashlib.sha256(str(directory).encode()).hexdigest()
    with machines(count) as places:
        nodes = []
        for number, machine in enumerate(places):
            home = directory / f"node{number}"
            home.mkdir()
            is_deaf = number in deaf
            nodes.append(kind(home, machine, copies, secret=secret, deaf=is_deaf))
        cluster = ProcessCluster(nodes)
        try:
            yield cluster
        finally:
            cluster.stop()
