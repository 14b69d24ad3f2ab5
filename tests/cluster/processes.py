"""A cluster of `garage-lite server` processes, set up through the CLI as an administrator would."""

from __future__ import annotations

import contextlib
import hashlib
import http.client
import json
import os
import shutil
import signal
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

from tests.cluster.machines import Machine, machines
from tests.process import REGION, Key, NodeProcess, free_ports
from tests.waiting import until

CONNECTED_SECONDS_MAX = 120
ADMIN_TOKEN = "admin-token-of-a-test"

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
    def endpoint(self) -> str:
        return f"http://{self.machine.host}:{self.s3_port}"

    @property
    def host(self) -> str:
        return f"{self.machine.host}:{self.s3_port}"

    def id(self) -> str:
        """Return the node id. It is cached, because no test removes a node's key."""
        self._id = self._id or self.cli("node", "id", "-q").strip().split("@")[0]
        return self._id

    def freeze(self) -> None:
        """Suspend the process with SIGSTOP."""
        self._signal(signal.SIGSTOP)

    def thaw(self) -> None:
        self._signal(signal.SIGCONT)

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

    def asked(self, operation: str) -> Any:
        """Return the response of an Admin API operation, without starting a CLI process."""
        connection = http.client.HTTPConnection(f"{self.machine.host}:{self.admin_port}", timeout=5)
        with contextlib.closing(connection):
            headers = {"authorization": f"Bearer {ADMIN_TOKEN}"}
            connection.request("GET", f"/v2/{operation}", headers=headers)
            reply = connection.getresponse()
            assert reply.status == 200, (operation, reply.status)
            return json.loads(reply.read())

    def _answers(self) -> bool:
        connection = http.client.HTTPConnection(self.host, timeout=5)
        with contextlib.closing(connection):
            try:
                connection.request("GET", "/")
                return connection.getresponse().status > 0
            except (OSError, http.client.HTTPException):
                return False

    def _command(self) -> list[str]:
        return [*self.machine.prefix, *super()._command()]


def is_settled(node: ClusterNode) -> bool:
    """Return whether `node` knows of no layout change in progress."""
    return not node.asked("GetClusterLayoutHistory")["updateTrackers"]


class ProcessCluster:
    """A set of connected nodes, each in its own zone."""

    def __init__(self, nodes: Sequence[ClusterNode]) -> None:
        self.nodes = list(nodes)
        self.key = Key("", "")

    def start(self, *, laid_out: int | None = None) -> None:
        """Start and connect the nodes. The first `laid_out` get a role; None means all."""
        for node in self.nodes:
            node.start()
        self.connect()
        self.lay_out(self.nodes[:laid_out])

    def connect(self) -> None:
        """Connect the first node to all others, as in Garage's quick start.

        A node that accepts no connections connects to the first node instead.
        """
        first, *others = self.nodes
        for node in others:
            caller, called = (node, first) if node.deaf else (first, node)
            caller.cli("node", "connect", f"{called.id()}@{called.settings['public']}")
        self.until(lambda: all(n.connections() == len(others) for n in self.nodes))

    def lay_out(self, nodes: Sequence[ClusterNode]) -> None:
        first = self.nodes[0]
        for number, node in enumerate(nodes):
            first.cli("layout", "assign", "-z", f"zone{number}", "-c", "10G", node.id())
        first.cli("layout", "apply", "--version", "1")
        self.until(lambda: all(n.asked("GetClusterLayout")["roles"] for n in self.nodes))
        self.key = first.create_key("load")

    def until(self, holds: Callable[[], bool], seconds: float = CONNECTED_SECONDS_MAX) -> None:
        until(holds, seconds, pause=0.1, log=lambda: "\n".join(n.log_tail() for n in self.nodes))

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
