"""Starts Garage Lite, Garage or MinIO with its default settings, a key and an empty bucket.

Each server is restarted after this set-up, and then gets no request with an admin token. Garage
keeps about 20 MiB for each of the first such requests.
"""

from __future__ import annotations

import contextlib
import http.client
import itertools
import json
import os
import secrets
import ssl
import subprocess
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

from tests.bench.usage import Processes
from tests.cluster.machines import Machine
from tests.cluster.processes import ClusterNode, ProcessCluster, start_together
from tests.support.process import READY_SECONDS_MAX, free_ports
from tests.support.sigv4 import Client, Signer
from tests.support.waiting import until
from tests.web.certificates import make_certificate

BUCKET = "bench"


class Server(NamedTuple):
    client: Client
    processes: Processes
    with_tls: Callable[[], Server] | None = None
    """Restarts the server with HTTPS, if it has that."""


class ProgramNode(ClusterNode):
    """A node of any program that has Garage's configuration file and version 2 of its Admin API."""

    def __init__(self, program: Sequence[str], directory: Path, machine: Machine, copies: int):
        directory.mkdir()
        super().__init__(directory, machine, copies, secret="5e" * 32)
        self.program = program

    def _command(self) -> list[str]:
        return [*self.machine.prefix, *self.program, "-c", str(self.config)]


@contextlib.contextmanager
def running_nodes(nodes: Sequence[ProgramNode], *, has_tls: bool = False) -> Iterator[Server]:
    """Make the nodes one cluster, and provide a client of the first.

    `ProcessCluster.start` is not used, because it waits by means that only Garage Lite has.
    """
    cluster, first = ProcessCluster(nodes), nodes[0]

    def with_tls() -> Server:
        first.stop()
        certificate, key = make_certificate(first.directory, "node")
        files = f'[s3_api]\ntls_certificate = "{certificate}"\ntls_key = "{key}"'
        first.config.write_text(first.config.read_text().replace("[s3_api]", files))
        first.launch()
        trust = ssl.create_default_context(cafile=certificate)
        return when_ready(Client(first.endpoint, client.signer, tls=trust))

    def when_ready(client: Client) -> Server:
        cluster.until(lambda: _succeeds(client, "HEAD") and all(map(_has_all_peers, nodes)))
        processes = Processes([node.process.pid for node in nodes])
        return Server(client, processes, with_tls if has_tls else None)

    try:
        start_together(nodes)
        for node, peer in itertools.combinations(nodes, 2):
            cluster.until(partial(_connects, node, peer))
        cluster.until_connected()
        first.apply_layout(1, *(node.role(f"home{number}") for number, node in enumerate(nodes)))
        cluster.until(lambda: all(map(_is_healthy, nodes)))
        with first.s3_client(first.create_key("bench")) as client:
            client.make_bucket(BUCKET)
            client.close()
            _restart(nodes)
            yield when_ready(client)
    finally:
        cluster.stop()


def _restart(nodes: Sequence[ProgramNode]) -> None:
    """The peers are configured, because a node may not have saved their addresses yet."""
    for node in nodes:
        peers = [f"{peer.id()}@{peer.settings['public']}" for peer in nodes if peer is not node]
        node.stop()
        node.config.write_text(f"bootstrap_peers = {json.dumps(peers)}\n{node.config.read_text()}")
    for node in nodes:
        node.start()


def _succeeds(client: Client, method: str) -> bool:
    with client, contextlib.suppress(OSError, http.client.HTTPException):
        return client.call(method, BUCKET).status == 200
    return False


def _has_all_peers(node: ClusterNode) -> bool:
    with contextlib.closing(node._admin_connection()) as connection, contextlib.suppress(OSError):
        connection.request("GET", "/health")
        return b"fully operational" in connection.getresponse().read()
    return False


def _connects(node: ClusterNode, peer: ClusterNode) -> bool:
    """Try to connect two nodes. Behind a proxy, that fails until the proxy listens."""
    (result,) = node.asked("ConnectClusterNodes", [f"{peer.id()}@{peer.settings['public']}"])
    return result["success"]


def _is_healthy(node: ClusterNode) -> bool:
    has_layout = node.asked("GetClusterLayout")["version"] > 0
    return has_layout and node.asked("GetClusterHealth")["status"] == "healthy"


def garage(
    program: Sequence[str], count: int, directory: Path, *, has_tls: bool
) -> contextlib.AbstractContextManager[Server]:
    """Run nodes of Garage or Garage Lite on loopback. Each keeps a copy of everything."""
    here = Machine("127.0.0.1")
    return running_nodes(
        [ProgramNode(program, directory / str(number), here, count) for number in range(count)],
        has_tls=has_tls,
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
    signer = Signer(host, "bench", password, "us-east-1")
    running = contextlib.ExitStack()

    def restart(method: str, trust: ssl.SSLContext | None = None) -> Server:
        running.close()
        with log.open("ab") as output:
            process = subprocess.Popen(command, env=settings, stdout=output, stderr=output)
        running.enter_context(process)
        running.callback(process.terminate)
        client = running.enter_context(Client(f"http://{host}", signer, tls=trust))
        is_ready = partial(_succeeds, client, method)
        until(is_ready, READY_SECONDS_MAX, process=process, log=log.read_text)
        return Server(client, Processes([process.pid]), with_tls)

    def with_tls() -> Server:
        certificate, key = make_certificate(directory / ".minio/certs", "public")
        key.rename(key.with_stem("private"))
        return restart("HEAD", ssl.create_default_context(cafile=certificate))

    with running:
        restart("PUT")
        yield restart("HEAD")
