"""Starts Garage Lite, Garage or MinIO with its default settings, a key and an empty bucket."""

from __future__ import annotations

import contextlib
import http.client
import itertools
import os
import secrets
import subprocess
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

from tests.bench.usage import Processes
from tests.cluster.machines import Machine
from tests.cluster.processes import ClusterNode, ProcessCluster, start_together
from tests.process import READY_SECONDS_MAX, free_ports
from tests.sigv4 import Client, Signer
from tests.waiting import until

BUCKET = "bench"


class Server(NamedTuple):
    client: Client
    processes: Processes


class ProgramNode(ClusterNode):
    """A node of any program that has Garage's configuration file and version 2 of its Admin API."""

    def __init__(self, program: Sequence[str], directory: Path, machine: Machine, copies: int):
        directory.mkdir()
        super().__init__(directory, machine, copies, secret="5e" * 32)
        self.program = program

    def _command(self) -> list[str]:
        return [*self.machine.prefix, *self.program, "-c", str(self.config)]


@contextlib.contextmanager
def running_nodes(nodes: Sequence[ProgramNode]) -> Iterator[Server]:
    """Make the nodes one cluster, and provide a client of the first.

    `ProcessCluster.start` is not used, because it waits by means that only Garage Lite has.
    """
    cluster, first = ProcessCluster(nodes), nodes[0]
    try:
        start_together(nodes)
        for node, peer in itertools.combinations(nodes, 2):
            cluster.until(partial(_connects, node, peer))
        cluster.until_connected()
        first.apply_layout(1, *(node.role(f"home{number}") for number, node in enumerate(nodes)))
        cluster.until(lambda: all(map(_is_healthy, nodes)))
        with first.s3_client(first.create_key("bench")) as client:
            client.make_bucket(BUCKET)
            yield Server(client, Processes([node.process.pid for node in nodes]))
    finally:
        cluster.stop()


def _connects(node: ClusterNode, peer: ClusterNode) -> bool:
    """Try to connect two nodes. Behind a proxy, that fails until the proxy listens."""
    (result,) = node.asked("ConnectClusterNodes", [f"{peer.id()}@{peer.settings['public']}"])
    return result["success"]


def _is_healthy(node: ClusterNode) -> bool:
    has_layout = node.asked("GetClusterLayout")["version"] > 0
    return has_layout and node.asked("GetClusterHealth")["status"] == "healthy"


def garage(
    program: Sequence[str], count: int, directory: Path
) -> contextlib.AbstractContextManager[Server]:
    """Run nodes of Garage or Garage Lite on loopback. Each keeps a copy of everything."""
    here = Machine("127.0.0.1")
    return running_nodes(
        [ProgramNode(program, directory / str(number), here, count) for number in range(count)]
    )


@contextlib.contextmanager
def minio(program: Sequence[str], directory: Path) -> Iterator[Server]:
    """Run MinIO on one directory, without its console and its search for updates."""
    host, password = f"127.0.0.1:{free_ports(1)[0]}", secrets.token_hex(16)
    settings = {
        "PATH": os.environ["PATH"],
        "HOME": str(directory),
        "MINIO_ROOT_USER": "bench",
        "MINIO_ROOT_PASSWORD": password,
        "MINIO_BROWSER": "off",
        "MINIO_UPDATE": "off",
    }
    command, log = [*program, "server", "--address", host, directory / "data"], directory / "log"
    with (
        log.open("wb") as output,
        subprocess.Popen(command, env=settings, stdout=output, stderr=output) as process,
        Client(f"http://{host}", Signer(host, "bench", password, "us-east-1")) as client,
    ):

        def has_made_bucket() -> bool:
            with client, contextlib.suppress(OSError, http.client.HTTPException):
                return client.call("PUT", BUCKET).status == 200
            return False

        try:
            until(has_made_bucket, READY_SECONDS_MAX, process=process, log=log.read_text)
            yield Server(client, Processes([process.pid]))
        finally:
            process.kill()
