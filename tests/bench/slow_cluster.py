"""Shared setup for cluster benchmarks: several nodes on one machine, joined by slow links."""

from __future__ import annotations

import contextlib
import hashlib
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

from tests.cluster.load import client_of
from tests.cluster.machines import Machine, machines
from tests.cluster.processes import ClusterNode, ProcessCluster, start_together
from tests.process import free_ports

BUCKET = "bench"


@contextlib.contextmanager
def slow_cluster(
    directory: Path,
    delay_ms: float,
    mbps: float,
    count: int = 3,
    stall_ms: float = 0,
    configure: Callable[[ClusterNode], object] = lambda node: None,
    prepare: Callable[[ProcessCluster], None] | None = None,
) -> Iterator[ProcessCluster]:
    """Start connected nodes, each behind a slow link unless `delay_ms` is 0.

    The first three nodes have a role in the layout. `configure` gets each node before it starts.
    If given, `prepare` starts them and assigns the roles, over direct links. They are then
    restarted behind the slow ones.
    """
    secret = hashlib.sha256(str(directory).encode()).hexdigest()
    with contextlib.ExitStack() as undo:
        nodes: list[ClusterNode] = []
        for number, machine in enumerate(undo.enter_context(machines(count))):
            home = directory / f"node{number}"
            home.mkdir()
            slow = delay_ms > 0
            public = f"{machine.host}:{free_ports(1)[0]}" if slow else None
            node = ClusterNode(home, machine, 3, secret=secret, public=public, deaf=slow)
            configure(node)
            nodes.append(node)
            if public is not None:
                target = f"127.0.0.1:{node.rpc_port}"
                proxy = start_proxy(machine, public, target, delay_ms, mbps, stall_ms)
                undo.callback(proxy.wait)
                undo.callback(proxy.kill)
        cluster = ProcessCluster(nodes)
        undo.callback(cluster.stop)
        if prepare is None:
            cluster.start(laid_out=3)
        else:
            _start_prepared(cluster, prepare)
        yield cluster


def _start_prepared(cluster: ProcessCluster, prepare: Callable[[ProcessCluster], None]) -> None:
    slow = [dict(node.settings) for node in cluster.nodes]
    for node in cluster.nodes:
        # On loopback, the nodes would otherwise go on using the address that they remember.
        port = free_ports(1)[0]
        node.configure(bind=node.machine.host, rpc=port, public=f"{node.machine.host}:{port}")
    prepare(cluster)
    for node, settings in zip(cluster.nodes, slow, strict=True):
        node.stop()
        node.configure(**settings)
    start_together(cluster.nodes)
    cluster.connect()


def start_proxy(
    machine: Machine, listen: str, target: str, delay_ms: float, mbps: float, stall_ms: float
) -> subprocess.Popen[bytes]:
    command = [*machine.prefix, sys.executable, "-m", "tests.bench.link_proxy", listen, target]
    link = [f"--delay-ms={delay_ms}", f"--mbps={mbps}", f"--stall-ms={stall_ms}"]
    return subprocess.Popen([*command, *link])


def make_settled_bucket(cluster: ProcessCluster) -> None:
    client_of(cluster.nodes[0], cluster.key).make_bucket(BUCKET)
    cluster.settle()
