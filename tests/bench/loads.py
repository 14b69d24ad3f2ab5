"""The loads of the comparison, and what each costs a server.

Requests and bodies are signed before a load begins. All content is new and random, so that no
server can compress or deduplicate it. A failed request or a short response ends the benchmark.
"""

from __future__ import annotations

import contextlib
import hashlib
import math
import os
import re
import time
from collections.abc import Iterator
from urllib.parse import quote

from tests.bench.servers import BUCKET, Server
from tests.bench.usage import disk_flushes
from tests.bench.wire import Request, drive, request
from tests.support.sigv4 import Client

MIB = 2**20
PART_BYTES = 8 * MIB
REPEATED_KEYS = 400
QUIET_SECONDS, QUIET_CORES = 0.5, 0.05
"""A server has finished a load when it uses at most this share of a core for so long."""
AFTERWARDS_SECONDS_MAX = 60


def signed(client: Client, method: str, key: str, size: int = 0, query: str = "") -> Request:
    """Return a request with a random body of this size."""
    path, body = f"/{BUCKET}/{key}", os.urandom(size)
    headers = client.signer.sign(method, path, query, hashlib.sha256(body).hexdigest())
    return Request(request(method, f"{path}?{query}" if query else path, headers, body), body)


def send(client: Client, connections: int, requests: list[Request]) -> list[int]:
    return drive(
        (client.connection.host, client.connection.port), connections, requests, client.tls
    )


class Round:
    """One pass through all loads on a new server. `scale` multiplies the numbers of requests."""

    def __init__(self, server: Server, scale: float) -> None:
        self.client, self.processes, self._with_tls = server
        self.scale = scale
        self.figures: dict[str, float] = {}

    def run(self) -> dict[str, float]:
        """Return the figures by their names, which end with the unit."""
        self._wait_until_quiet()
        idle_mib = self.processes.memory_mib("VmRSS")
        keys = self._small_objects(1, self._scaled(10_000), connections=16)
        self._listing(keys)
        repeated = [keys[number % REPEATED_KEYS] for number in range(len(keys))]
        self._requests("repeated GET of 1 KB, µs", "GET", repeated, 1000, connections=16)
        self._requests("overwrite of 1 KB, µs", "PUT", repeated, 1000, connections=16)
        self._small_objects(8, self._scaled(2000), connections=8)
        before = disk_flushes()
        keys = self._small_objects(200, self._scaled(1000), connections=8)
        flushes = (disk_flushes() - before) / len(keys)
        self._sequential_client()
        self._large_object()
        self._multipart_upload(parts=self._scaled(32))
        self._uploads_at_once(self._scaled(100))
        self.figures |= {
            "disk flushes for a PUT of 200 KB": flushes,
            "memory after the start, MiB": idle_mib,
            "peak memory, MiB": self.processes.memory_mib("VmHWM"),
        }
        if self._with_tls is not None:
            self.client.close()
            self.client, self.processes, _ = self._with_tls()
            self._wait_until_quiet()
            with self.client:
                self._sequential_client(" over HTTPS")
                self._large_object(" over HTTPS")
        return self.figures

    def _scaled(self, count: int) -> int:
        return math.ceil(count * self.scale)

    @contextlib.contextmanager
    def _cpu_time(self, name: str, divisor: float) -> Iterator[None]:
        """Record a load's CPU time, with the work that goes on after its last response.

        A large transfer and a sequential client also get their speed until that response.
        """
        self.client.close()  # The server may have closed an idle connection.
        before, began = self.processes.cpu_seconds(), time.monotonic()
        yield
        speed = divisor / (time.monotonic() - began)
        self.figures[name] = (self._wait_until_quiet() - before) / divisor
        if name.endswith("s/GB"):
            self.figures[name.replace("s/GB", "MB/s")] = speed * 1e3
        elif name.startswith("sequential"):
            self.figures[name.replace("µs", "requests/s")] = speed * 1e6

    def _wait_until_quiet(self) -> float:
        """Return the server's CPU time at the moment when it became quiet."""
        deadline = time.monotonic() + AFTERWARDS_SECONDS_MAX
        while time.monotonic() < deadline:
            before = self.processes.cpu_seconds()
            time.sleep(QUIET_SECONDS)
            if self.processes.cpu_seconds() - before <= QUIET_SECONDS * QUIET_CORES:
                return before
        raise SystemExit(f"The server is still busy {AFTERWARDS_SECONDS_MAX} s after a load.")

    def _small_objects(self, kilobytes: int, count: int, connections: int) -> list[str]:
        """Write new objects, read each of them once, and return their keys."""
        keys = [f"{kilobytes}k/{number % 100:02}/photo-{number:08}.jpg" for number in range(count)]
        for method in ("PUT", "GET"):
            name = f"{method} of {kilobytes} KB, µs"
            self._requests(name, method, keys, kilobytes * 1000, connections)
        return keys

    def _requests(
        self, name: str, method: str, keys: list[str], size: int, connections: int
    ) -> None:
        sent = size if method == "PUT" else 0
        requests = [signed(self.client, method, key, sent) for key in keys]
        with self._cpu_time(name, len(keys) / 1e6):
            sizes = send(self.client, connections, requests)
        assert sizes == [size - sent] * len(keys)

    def _listing(self, keys: list[str], times: int = 5) -> None:
        with self._cpu_time("LIST, µs for a key", times * len(keys) / 1e6):
            for _ in range(times):
                assert list(self._listed_keys()) == sorted(keys)

    def _listed_keys(self) -> Iterator[str]:
        query = "list-type=2"
        while True:
            page = self.client.call("GET", BUCKET, query=query).body.decode()
            yield from re.findall("<Key>([^<]+)", page)
            if not (token := re.search("<NextContinuationToken>([^<]+)", page)):
                return
            query = f"continuation-token={quote(token[1], safe='')}&list-type=2"

    def _sequential_client(self, how: str = "") -> None:
        folder = os.urandom(4).hex()
        keys = [f"{folder}/{number}" for number in range(self._scaled(500))]
        for method in ("PUT", "GET"):
            self._requests(f"sequential {method} of 20 KB{how}, µs", method, keys, 20_000, 1)

    def _large_object(self, how: str = "") -> None:
        size, key = self._scaled(32) * PART_BYTES, os.urandom(4).hex()
        for method, sent in (("PUT", size), ("GET", 0)):
            requests = [signed(self.client, method, key, sent)]
            with self._cpu_time(f"{method} of {size // MIB} MiB{how}, s/GB", size / 1e9):
                sizes = send(self.client, 1, requests)
        assert sizes == [size]

    def _multipart_upload(self, parts: int) -> None:
        size = parts * PART_BYTES
        upload = f"uploadId={quote(self.client.begin_upload(BUCKET, 'parts'), safe='')}"
        requests = [
            signed(self.client, "PUT", "parts", PART_BYTES, f"partNumber={number}&{upload}")
            for number in range(1, parts + 1)
        ]
        entries = "".join(
            f"<Part><PartNumber>{number}</PartNumber>"
            f'<ETag>"{hashlib.md5(each.body).hexdigest()}"</ETag></Part>'
            for number, each in enumerate(requests, 1)
        )
        document = f"<CompleteMultipartUpload>{entries}</CompleteMultipartUpload>".encode()
        with self._cpu_time(f"multipart upload of {size // MIB} MiB, s/GB", size / 1e9):
            send(self.client, 4, requests)
            reply = self.client.call("POST", BUCKET, "parts", upload, document)
        assert b"<CompleteMultipartUploadResult" in reply.body, reply

    def _uploads_at_once(self, count: int, size: int = 12 * MIB) -> None:
        requests = [signed(self.client, "PUT", f"many/{number}", size) for number in range(count)]
        with self._cpu_time(f"{count} uploads of 12 MiB at once, s/GB", count * size / 1e9):
            send(self.client, count, requests)
