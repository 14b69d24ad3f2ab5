"""Several nodes on one machine, joined by slow links."""

from __future__ import annotations

import contextlib
import hashlib
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from tests.cluster.machines import Machine, machines
from tests.cluster.processes import ClusterNode, ProcessCluster
from tests.support.process import free_ports


@contextlib.contextmanager
def slow_cluster(
    directory: Path, delay_ms: float, mbps: float, stall_ms: float
) -> Iterator[ProcessCluster]:
    """Start three connected nodes, each behind a slow link."""
    secret = hashlib.sha256(str(directory).encode()).hexdigest()
    with contextlib.ExitStack() as undo:
        nodes: list[ClusterNode] = []
        for number, machine in enumerate(undo.enter_context(machines(3))):
            home = directory / f"node{number}"
            home.mkdir()
            public = f"{machine.host}:{free_ports(1)[0]}"
            nodes.append(ClusterNode(home, machine, 3, secret=secret, public=public, deaf=True))
            target = f"127.0.0.1:{nodes[-1].rpc_port}"
            proxy = start_proxy(machine, public, target, delay_ms, mbps, stall_ms)
            undo.callback(proxy.wait)
            undo.callback(proxy.kill)
        cluster = ProcessCluster(nodes)
        undo.callback(cluster.stop)
        cluster.start()
        yield cluster


def start_proxy(
    machine: Machine, listen: str, target: str, delay_ms: float, mbps: float, stall_ms: float
) -> subprocess.Popen[bytes]:
    command = [*machine.prefix, sys.executable, "-m", "tests.cluster.link_proxy", listen, target]
    link = [f"--delay-ms={delay_ms}", f"--mbps={mbps}", f"--stall-ms={stall_ms}"]
    return subprocess.Popen([*command, *link])
