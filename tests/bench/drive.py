"""Compare the CPU time of WebDAV with that of S3, and of `rclone serve webdav` over the same node.

    python -m tests.bench.drive [--mebibytes 200,2000] [--files 5000,50000] [--rounds 5]

The ways take turns, and the figures are medians. S3's bodies are unsigned, which is their cheapest
form. Each rclone is new, so that it answers from the node and not from its cache.
"""

import argparse
import base64
import http.client
import os
import re
import socket
import subprocess
import tempfile
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from statistics import median

from garage_lite.web.s3.auth.signer import Signer
from tests.process import REGION, NodeProcess, client_environment, free_ports
from tests.waiting import until

MIB = 1 << 20


def cpu_seconds(pid):
    return time.clock_gettime((~pid << 3) | 2)  # Linux's clock of that process's CPU time


def peak_mib(pid):
    return int(re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[1]) / 1024


def exchange(port, method, path, headers, body=None):
    """Return the length of the response."""
    with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=600)) as connection:
        connection.request(method, path, body, headers)
        reply = connection.getresponse()
        assert reply.status < 300, reply.read()
        return sum(map(len, iter(lambda: reply.read(MIB), b"")))


class Bench:
    def __init__(self, node):
        self.node, self.key = node, node.create_key("bench")
        self.ask("S3", "PUT", "")

    def ask(self, way, method, name, body=None, **headers):
        key, path = self.key, f"/files/{name}"
        if way == "S3":
            sign = Signer(key.access_key, key.secret_key, REGION, int(time.time())).headers
            headers |= sign((method, path, ""), {"host": self.node.host})
            return exchange(self.node.s3_port, method, path, headers, body)
        headers["Authorization"] = b"Basic " + base64.b64encode(
            f"{key.access_key}:{key.secret_key}".encode()
        )
        return exchange(self.node.admin_port, method, f"/dav{path}", headers, body)

    def cost(self, work, *arguments, **options):
        before = cpu_seconds(self.node.process.pid)
        work(*arguments, **options)
        return cpu_seconds(self.node.process.pid) - before

    def upload(self, way, name, mebibytes):
        block = os.urandom(MIB - 8)
        body = (number.to_bytes(8) + block for number in range(mebibytes))
        length = "X-Expected-Entity-Length" if way == "chunked" else "Content-Length"
        self.ask(way, "PUT", name, body, **{length: str(mebibytes * MIB)})

    def transfers(self, mebibytes):
        for way in ("S3", "WebDAV", "chunked"):
            name = os.urandom(8).hex()
            yield f"PUT {way}", self.cost(self.upload, way, name, mebibytes)
            if way != "chunked":
                yield f"GET {way}", self.cost(self.ask, way, "GET", name)

    def listings(self, count):
        yield "WebDAV", self.cost(self.ask, "WebDAV", "PROPFIND", f"{count}/", Depth="1")
        node, (port,) = self.node, free_ports(1)
        remote = f":s3,provider=Other,env_auth,region={REGION},endpoint='{node.endpoint}':files"
        command = ["rclone", "-q", "serve", "webdav", "--use-server-modtime", remote]
        environment = client_environment(node.directory, node.endpoint, self.key)
        with subprocess.Popen([*command, f"--addr=127.0.0.1:{port}"], env=environment) as rclone:
            try:
                until(lambda: is_listening(port))
                before = cpu_seconds(rclone.pid)
                behind = self.cost(exchange, port, "PROPFIND", f"/{count}/", {"Depth": "1"})
                yield from (("rclone", cpu_seconds(rclone.pid) - before), ("its node", behind))
            finally:
                rclone.kill()


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def report(title, rounds):
    found = defaultdict(list)
    for name, seconds in (pair for each in rounds for pair in each):
        found[name].append(seconds)
    print(title, ", ".join(f"{name} {median(runs):.3f}" for name, runs in sorted(found.items())))


def on_new_node(work, *arguments):
    with tempfile.TemporaryDirectory() as top, NodeProcess(Path(top)).running() as node:
        bench = Bench(node)
        bench.ask("WebDAV", "OPTIONS", "")
        yield from work(bench, *arguments)
        yield "peak MiB", peak_mib(node.process.pid)


def long_folder(bench, count, rounds):
    with ThreadPoolExecutor(16) as pool:
        names = (f"{count}/IMG_{number:07}.jpg" for number in range(count))
        dated = {"X-OC-Mtime": "1000000000"}
        bench.ask("WebDAV", "MKCOL", str(count))
        list(pool.map(lambda name: bench.ask("WebDAV", "PUT", name, b"x", **dated), names))
    for _ in range(rounds):
        yield from bench.listings(count)


def crowd(bench, way):
    with ThreadPoolExecutor(100) as pool:
        yield "PUT", bench.cost(list, pool.map(lambda n: bench.upload(way, n, 16), range(100)))
        yield "GET", bench.cost(list, pool.map(lambda n: bench.ask(way, "GET", n), range(100)))


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--mebibytes", default="200,2000")
    parser.add_argument("--files", default="5000,50000")
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()
    for size in map(int, options.mebibytes.split(",")):
        rounds = [on_new_node(Bench.transfers, size) for _ in range(options.rounds)]
        report(f"{size} MiB, CPU-s:", rounds)
    for count in map(int, options.files.split(",")):
        report(f"PROPFIND of {count}, CPU-s:", [on_new_node(long_folder, count, options.rounds)])
    for way in ("S3", "WebDAV"):
        report(f"100 files of 16 MiB at once by {way}, CPU-s:", [on_new_node(crowd, way)])


if __name__ == "__main__":
    main()
