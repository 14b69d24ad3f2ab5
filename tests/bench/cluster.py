"""Measure the resource use and client latency of a three-node cluster.

    python -m tests.bench.cluster latency     round trips of each operation over slow links
    python -m tests.bench.cluster frozen      p99 while one of three nodes is stopped, cut or killed
    python -m tests.bench.cluster rebalance   memory of each node while a fourth takes its share
    python -m tests.bench.cluster healing     time to recover from a lost disk or a replaced node
    python -m tests.bench.cluster cost        CPU and memory of big and 200 KiB PUTs, rf 3

A proxy in front of each node's RPC port simulates the links. --delay-ms is the one-way delay, and
--mbps is the rate in each direction. A delay of 0 disables the proxy. If network namespaces can be
created, each node runs in its own. The raw link throughput is measured through the same proxy in
the same run.
"""

from __future__ import annotations

import argparse
import asyncio
import base64
import hashlib
import random
import re
import statistics
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from tests.bench.cluster_trouble import frozen, rebalance
from tests.bench.healing import healing
from tests.bench.link_proxy import LinkProxy
from tests.bench.report import Processes, Report
from tests.bench.slow_cluster import BUCKET, make_settled_bucket, slow_cluster
from tests.bench.wire import Request, drive, request
from tests.cluster.load import client_of
from tests.cluster.processes import ProcessCluster
from tests.sigv4 import Client, Reply

MIB = 2**20
ROUNDS = 7
BIG_BYTES = 64 * MIB
LINE_BYTES = 16 * MIB


# --- round trips


def latency(asked: argparse.Namespace, directory: Path) -> None:
    with slow_cluster(directory, asked.delay_ms, asked.mbps) as cluster:
        make_settled_bucket(cluster)
        client = client_of(cluster.nodes[0], cluster.key)
        round_trip = 2 * asked.delay_ms / 1000
        time.sleep(5)  # until the nodes have measured their links
        for name, act in operations(client).items():
            times = []
            for number in range(ROUNDS):
                prepared = act(number)
                began = time.perf_counter()
                replies = prepared()
                times.append(time.perf_counter() - began)
                assert all(reply.status in (200, 204, 206) for reply in replies), replies
            median = statistics.median(times)
            print(
                f"{name:<22} {median / round_trip:5.2f} round trips  {median * 1000:7.0f} ms,"
                f" at best {min(times) * 1000:.0f}"
            )
        pictures(client)
        bulk(cluster, client, asked)


def operations(client: Client) -> dict[str, Callable[[int], Callable[[], list[Reply]]]]:
    """Return the operations by name. Each does its setup and returns the function to time."""
    small, medium = b"x" * 1000, random.Random(1).randbytes(100_000)
    large = random.Random(5).randbytes(1_000_000)

    def call(method: str, key: str, query: str = "", body: bytes = b"", **extra: str) -> Reply:
        headers = {name.replace("_", "-"): value for name, value in extra.items()}
        return client.call(method, BUCKET, key, query, body, headers)

    def on_object(act: Callable[[str], Reply]) -> Callable[[int], Callable[[], list[Reply]]]:
        def prepare(number: int) -> Callable[[], list[Reply]]:
            key = f"there/{number}"
            call("PUT", key, body=small)
            time.sleep(0.5)
            return lambda: [act(key)]

        return prepare

    def fresh(act: Callable[[str], Reply]) -> Callable[[int], Callable[[], list[Reply]]]:
        return lambda number: lambda: [act(f"new/{time.monotonic_ns()}")]

    def completing(number: int) -> Callable[[], list[Reply]]:
        key = f"upload/{number}"
        begun = call("POST", key, "uploads=")
        upload = re.findall(rb"<UploadId>([^<]+)<", begun.body)[0].decode()
        part = call("PUT", key, f"partNumber=1&uploadId={upload}", medium)
        document = (
            "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber>"
            f"<ETag>{part.headers['etag']}</ETag></Part></CompleteMultipartUpload>"
        )
        return lambda: [call("POST", key, f"uploadId={upload}", document.encode())]

    def deleting(number: int, version: str = "") -> Callable[[], list[Reply]]:
        store_many(client, [f"many/{number}/{n}" for n in range(1000)], small)
        keys = "".join(
            f"<Object><Key>many/{number}/{n}</Key>{version}</Object>" for n in range(1000)
        )
        document = f"<Delete><Quiet>true</Quiet>{keys}</Delete>".encode()
        digest = hashlib.sha256(document).digest()
        checksum = base64.b64encode(digest).decode()
        return lambda: [call("POST", "", "delete=", document, x_amz_checksum_sha256=checksum)]

    copy = {"x-amz-copy-source": f"/{BUCKET}/there/0"}
    return {
        "PUT 1 KB": fresh(lambda key: call("PUT", key, body=small)),
        "PUT 1 KB again": on_object(lambda key: call("PUT", key, body=small)),
        "GET 1 KB": on_object(lambda key: call("GET", key)),
        "HEAD": on_object(lambda key: call("HEAD", key)),
        "LIST a page": on_object(lambda key: call("GET", "", "list-type=2")),
        "COPY 1 KB": fresh(lambda key: client.call("PUT", BUCKET, key, extra=copy)),
        "DELETE": on_object(lambda key: call("DELETE", key)),
        "PUT If-None-Match": fresh(
            lambda key: client.call("PUT", BUCKET, key, "", small, {"if-none-match": "*"})
        ),
        "PUT 100 KB": fresh(lambda key: call("PUT", key, body=key.encode() + medium)),
        "PUT 1 MB": fresh(lambda key: call("PUT", key, body=key.encode() + large)),
        "complete multipart": completing,
        "DELETE 1000 keys": deleting,
        "DELETE 1000 versions": lambda n: deleting(ROUNDS + n, "<VersionId>null</VersionId>"),
    }


def store_many(client: Client, keys: list[str], body: bytes) -> None:
    """Store many objects, a hundred at a time."""
    paths = [f"/{BUCKET}/{key}" for key in keys]
    heads = [request("PUT", path, client.signer.sign("PUT", path), body) for path in paths]
    address = (client.connection.host, client.connection.port)
    drive(address, 100, [Request(head, body, "") for head in heads])
    time.sleep(1)  # until the third node has them


def new_objects(client: Client, prefix: str, count: int, size: int) -> list[Request]:
    """Return PUTs whose content differs for each key, so that nothing is deduplicated."""
    requests = []
    for number in range(count):
        path = f"/{BUCKET}/{prefix}/{number}"
        body = random.Random(path).randbytes(size)
        head = request("PUT", path, client.signer.sign("PUT", path), body)
        requests.append(Request(head, body, ""))
    return requests


def pictures(client: Client, count: int = 320, size: int = 30_000) -> None:
    """Measure PUTs of objects with one small block each, over 32 connections."""
    requests = new_objects(client, "pictures", count, size)
    began = time.perf_counter()
    drive((client.connection.host, client.connection.port), 32, requests)
    print(f"PUT {size // 1000} KB x32: {count / (time.perf_counter() - began):.1f} /s")


def bulk(cluster: ProcessCluster, client: Client, asked: argparse.Namespace) -> None:
    """Measure the throughput of large objects, relative to the raw link throughput."""
    line = asyncio.run(line_bytes_per_second(asked.delay_ms, asked.mbps))
    body = random.Random(2).randbytes(BIG_BYTES)
    began = time.perf_counter()
    reply = client.call("PUT", BUCKET, "big", body=body)
    put = BIG_BYTES / (time.perf_counter() - began)
    assert reply.status == 200, reply
    print(f"PUT {BIG_BYTES // MIB} MiB: {put / 1e6:.2f} MB/s, {put / line:.0%} of the line")
    for number, node in enumerate(cluster.nodes):
        began = time.perf_counter()
        reply = client_of(node, cluster.key, 120).call("GET", BUCKET, "big")
        get = BIG_BYTES / (time.perf_counter() - began)
        assert reply.body == body
        print(f"GET at node {number}: {get / 1e6:.2f} MB/s, {get / line:.0%} of the line")
    query = "partNumber=1&uploadId=" + client.begin_upload(BUCKET, "copy")
    began = time.perf_counter()
    reply = client.call("PUT", BUCKET, "copy", query, extra={"x-amz-copy-source": f"/{BUCKET}/big"})
    copy = BIG_BYTES / (time.perf_counter() - began)
    assert hashlib.md5(body).hexdigest().encode() in reply.body, reply
    print(f"UploadPartCopy: {copy / 1e6:.2f} MB/s, {copy / line:.0%} of the line")


async def line_bytes_per_second(delay_ms: float, mbps: float) -> float:
    """Return the throughput of one TCP connection through the proxy."""
    done = asyncio.Event()

    async def sink(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while await reader.read(MIB):
            pass
        done.set()
        writer.close()

    server = await asyncio.start_server(sink, "127.0.0.1", 0)
    target = server.sockets[0].getsockname()[:2]
    proxy = await LinkProxy(target, delay_ms, mbps).serve("127.0.0.1", 0)
    _, writer = await asyncio.open_connection(*proxy.sockets[0].getsockname()[:2])
    began = time.perf_counter()
    writer.write(bytes(LINE_BYTES))
    writer.write_eof()
    await done.wait()
    taken = time.perf_counter() - began
    writer.close()
    for each in (server, proxy):
        each.close()
    return LINE_BYTES / taken


# --- resource use


def cost(asked: argparse.Namespace, directory: Path) -> None:
    with slow_cluster(directory, 0, 0) as cluster:
        make_settled_bucket(cluster)
        pids = [node.process.pid for node in cluster.nodes if node.process is not None]
        report = Report(Processes(pids))
        body = random.Random(3).randbytes(BIG_BYTES)
        client = client_of(cluster.nodes[0], cluster.key)
        # Warm up. The first PUT pays for one-time setup: log files, threads and buffers.
        client.call("PUT", BUCKET, "first", body=random.Random(4).randbytes(BIG_BYTES))
        for name, method in (("big PUT, rf 3", "PUT"), ("big GET, rf 3", "GET")):
            with report.phase(name) as result:
                for number in range(4):
                    sent = body[number:] if method == "PUT" else b""
                    reply = client.call(method, BUCKET, f"big/{number}", body=sent)
                    assert reply.status == 200, reply
                result.payload_bytes = 4 * BIG_BYTES
        for connections in (1, 8):
            requests = new_objects(client, f"photos/{connections}", 200, 200 * 1024)
            with report.phase(f"200 KiB PUT x{connections}, rf 3") as result:
                drive((client.connection.host, client.connection.port), connections, requests)
                result.requests = len(requests)
        for node, pid in zip(cluster.nodes, pids, strict=True):
            each = Processes([pid])
            print(
                f"node {node.host}: peak {each.memory_mib('VmHWM'):.0f} MiB, "
                f"anonymous now {each.memory_mib('RssAnon'):.0f}"
            )


def main() -> None:
    phases = {phase.__name__: phase for phase in (latency, frozen, rebalance, healing, cost)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("phase", choices=phases)
    parser.add_argument("--delay-ms", type=float, default=100)
    parser.add_argument("--mbps", type=float, default=50)
    parser.add_argument("--pause-ms", type=float, default=1000, help="of each of 40 callers")
    asked = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        phases[asked.phase](asked, Path(directory))


if __name__ == "__main__":
    main()
