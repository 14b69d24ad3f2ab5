"""Send load to one S3 endpoint and report the server's resource use.

    python -m tests.bench.s3                                a temporary node from this source tree
    python -m tests.bench.s3 --endpoint http://127.0.0.1:3900 --pid PID [--bucket bench]
                                                            any server on this machine; its key is
                                                            read from AWS_ACCESS_KEY_ID and so on
    python -m tests.bench.s3 --phases put200k --sync-delay-ms 15        as on an SD card
    python -m tests.bench.s3 --phases put_big,get_big,chunked --tls     over HTTPS
    TESTED_PROGRAM=dist/garage-lite-0.4.0-amd64 python -m tests.bench.s3        the frozen program

Syncs are counted for the temporary node if `cc` is installed. Flushes are those of all disks, so
they need a quiet machine, or with a delay those of the simulated disk. See syncs.py.

Phases run in the order given. On a shared machine, use the best of several runs (`--repeat 3`).
Every loop has a bounded number of iterations, and only loopback endpoints are accepted.
"""

from __future__ import annotations

import argparse
import base64
import contextlib
import hashlib
import http.client
import os
import random
import re
import shutil
import ssl
import tempfile
import time
import zlib
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from itertools import islice
from pathlib import Path
from unittest.mock import patch
from urllib.parse import quote, urlsplit

import anycrc

from tests.bench import chunked
from tests.bench.report import Processes, Report
from tests.bench.syncs import SyncProbe, disk_counts
from tests.bench.wire import Answer, Request, drive, request
from tests.process import REGION, NodeProcess
from tests.sigv4 import UNSIGNED, Client, Signer
from tests.web.certificates import make_certificate

MIB = 2**20
SMALL_REQUESTS = {1: 2_000, 16: 8_000, 64: 16_000}
"""Number of requests to send for each number of connections."""
OVERWRITTEN_KEYS = 400
ONE_BLOCK_CONNECTIONS, ONE_BLOCK_REQUESTS = (1, 8), 500
PART_BYTES = 8 * MIB
UPLOADS, UPLOAD_BYTES = 100, 12 * MIB

CHECKSUMS: dict[str, Callable[[bytes], bytes]] = {
    "none": lambda body: b"",
    "crc32": lambda body: zlib.crc32(body).to_bytes(4, "big"),
    "crc32c": lambda body: anycrc.Model("CRC32C").calc(body).to_bytes(4, "big"),
    "crc64nvme": lambda body: anycrc.Model("CRC64-NVME").calc(body).to_bytes(8, "big"),
    "sha1": lambda body: hashlib.sha1(body, usedforsecurity=False).digest(),
    "sha256": lambda body: hashlib.sha256(body).digest(),
}


def unverified_context() -> ssl.SSLContext:
    """Return a client context that accepts the self-signed certificate of a loopback server."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


class Bench:
    """A benchmark client for one endpoint and bucket, with its report."""

    def __init__(self, endpoint: str, signer: Signer, bucket: str, report: Report) -> None:
        parts = urlsplit(endpoint)
        assert parts.hostname in ("127.0.0.1", "localhost", "::1"), "loopback only"
        self.tls = unverified_context() if parts.scheme == "https" else None
        self.address = (parts.hostname, parts.port or (443 if self.tls else 80))
        self.signer, self.bucket, self.report = signer, bucket, report
        self.client = Client(endpoint, signer, tls=self.tls)
        self.random = random.Random()
        """Unseeded, because a running server may still have the blocks of an earlier run."""
        self.round = 0
        """Number of earlier runs of the phase, so that each run can store new objects."""

    def content(self, size: int) -> bytes:
        """Return fresh incompressible bytes, so that nothing is deduplicated."""
        pieces = (self.random.randbytes(min(MIB, size - at)) for at in range(0, size, MIB))
        return b"".join(pieces)

    def make(
        self,
        method: str,
        key: str,
        body: bytes = b"",
        query: str = "",
        payload: str = UNSIGNED,
        extra: dict[str, str] | None = None,
    ) -> Request:
        """Return a request signed with the current time (valid for 15 minutes)."""
        path = f"/{self.bucket}/{key}"
        headers = self.signer.sign(method, path, query, payload, extra)
        target = f"{path}?{query}" if query else path
        return Request(request(method, target, headers, body), body, key)

    def make_put(self, key: str, size: int) -> Request:
        """Return a signed upload of new content."""
        body = self.content(size)
        return self.make("PUT", key, body, payload=hashlib.sha256(body).hexdigest())

    def drive(self, name: str, connections: int, requests: list[Request]) -> list[Answer]:
        """Send the requests as one phase. Payload bytes are counted only for large bodies."""
        with self.report.phase(name) as result:
            answers = drive(self.address, connections, requests, self.tls)
            result.requests = len(answers)
            result.latencies = [answer.seconds for answer in answers]
            moved = sum(answer.body_bytes for answer in answers)
            moved += sum(len(each.body) for each in requests)
            result.payload_bytes = moved if moved > 500_000 * len(answers) else 0
        return answers

    def ensure_bucket(self) -> None:
        if self.client.call("HEAD", self.bucket).status == 404:
            reply = self.client.call("PUT", self.bucket)
            assert reply.status == 200, reply


def small_requests(options: argparse.Namespace) -> dict[int, int]:
    return {connections: options.requests or n for connections, n in SMALL_REQUESTS.items()}


def put1k(bench: Bench, options: argparse.Namespace) -> None:
    for connections, count in small_requests(options).items():
        keys = (f"small/{bench.round}/{connections}/{n:06}" for n in range(count))
        requests = [bench.make_put(key, 1024) for key in keys]
        bench.drive(f"put 1 KiB x{connections}", connections, requests)


def overwrite1k(bench: Bench, options: argparse.Namespace) -> None:
    """Overwrite a few hundred keys in turn, and then a single key."""
    counts = small_requests(options)
    for keys, connections in ((min(OVERWRITTEN_KEYS, counts[16]), 16), (1, 1)):
        names = [f"overwritten/{keys}/{n:06}" for n in range(keys)]
        drive(bench.address, connections, [bench.make_put(key, 1024) for key in names], bench.tls)
        requests = [bench.make_put(names[n % keys], 1024) for n in range(counts[connections])]
        bench.drive(f"overwrite {keys} x{connections}", connections, requests)


def get1k(bench: Bench, options: argparse.Namespace) -> None:
    """Get the objects that `put1k` stored over one connection."""
    counts = small_requests(options)
    for connections, count in counts.items():
        keys = (f"small/0/1/{number % counts[1]:06}" for number in range(count))
        requests = [bench.make("GET", key) for key in keys]
        bench.drive(f"get 1 KiB x{connections}", connections, requests)


def put_one_block(kib: int, bench: Bench, options: argparse.Namespace) -> None:
    for connections in ONE_BLOCK_CONNECTIONS:
        numbers = range(options.requests or ONE_BLOCK_REQUESTS)
        keys = (f"{kib}k/{bench.round}/{connections}/{n:06}" for n in numbers)
        requests = [bench.make_put(key, kib * 1024) for key in keys]
        bench.drive(f"put {kib} KiB x{connections}", connections, requests)


def get_one_block(kib: int, bench: Bench, options: argparse.Namespace) -> None:
    """Get the objects that `put_one_block` stored."""
    for connections in ONE_BLOCK_CONNECTIONS:
        numbers = range(options.requests or ONE_BLOCK_REQUESTS)
        requests = [bench.make("GET", f"{kib}k/0/{connections}/{n:06}") for n in numbers]
        bench.drive(f"get {kib} KiB x{connections}", connections, requests)


def put_big(bench: Bench, options: argparse.Namespace) -> None:
    for label, signed in (("signed", True), ("unsigned", False)):
        for _ in range(options.turns):
            body = bench.content(options.big_mib * MIB)
            payload = hashlib.sha256(body).hexdigest() if signed else UNSIGNED
            sent = bench.make("PUT", f"big/{label}", body, payload=payload)
            bench.drive(f"put {options.big_mib} MiB {label}", 1, [sent])


def put_chunked(bench: Bench, options: argparse.Namespace) -> None:
    """Upload in the aws-chunked encoding, with the framing of several real clients."""
    for label, framing in chunked.FRAMINGS.items():
        for _ in range(options.turns):
            content = bench.content(options.big_mib * MIB)
            sent = chunked.put(bench.signer, f"/{bench.bucket}/big/{label}", content, framing)
            bench.drive(f"put {options.big_mib} MiB {label}", 1, [sent])


def get_big(bench: Bench, options: argparse.Namespace) -> None:
    """Get the object that `put_big` stored."""
    for _ in range(options.turns):
        bench.drive(f"get {options.big_mib} MiB", 1, [bench.make("GET", "big/signed")])


def multipart(bench: Bench, options: argparse.Namespace) -> None:
    bench.client.close()  # Earlier phases may have left the connection idle for too long.
    upload = quote(bench.client.begin_upload(bench.bucket, "multipart"), safe="")
    requests = []
    for number in range(1, options.big_mib * MIB // PART_BYTES + 1):
        body = bench.content(PART_BYTES)
        payload = hashlib.sha256(body).hexdigest()
        query = f"partNumber={number}&uploadId={upload}"
        made = bench.make("PUT", "multipart", body, query, payload)
        requests.append(made._replace(label=str(number)))
    answers = bench.drive("multipart, 8 MiB x4", 4, requests)
    parts = sorted((int(answer.label), answer.etag) for answer in answers)
    document = "".join(
        f"<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>"
        for number, etag in parts
    )
    body = f"<CompleteMultipartUpload>{document}</CompleteMultipartUpload>".encode()
    done = bench.client.call("POST", bench.bucket, "multipart", f"uploadId={upload}", body)
    assert done.status == 200, done


def listing(bench: Bench, options: argparse.Namespace) -> None:
    keys = (f"list/{number % 997:03}/photo-{number:09}.jpeg" for number in range(options.keys))
    empty = hashlib.sha256(b"").hexdigest()
    while batch := [bench.make("PUT", key, payload=empty) for key in islice(keys, 20_000)]:
        bench.drive(f"fill {len(batch)} keys x64", 64, batch)
    bench.client.close()  # On a slow machine, the server's idle timeout may have passed.
    for _ in range(options.turns):
        list_pages(bench, "list 1,000 a page", options.keys)
    with bench.report.phase("list by delimiter") as result:
        query = "delimiter=%2F&list-type=2&prefix=list%2F"
        reply = bench.client.call("GET", bench.bucket, query=query)
        result.requests = reply.body.count(b"<Prefix>") - 1
    assert result.requests == min(997, options.keys), reply.body[:300]


def list_pages(bench: Bench, name: str, expected: int) -> None:
    with bench.report.phase(name) as result:
        after = ""
        while True:
            began = time.perf_counter()
            query = "list-type=2&max-keys=1000&prefix=list%2F" + (after and f"&start-after={after}")
            reply = bench.client.call("GET", bench.bucket, query=query)
            result.latencies.append(time.perf_counter() - began)
            keys = re.findall(rb"<Key>([^<]+)</Key>", reply.body)
            result.requests += len(keys)
            if b"<IsTruncated>true<" not in reply.body:
                break
            after = quote(keys[-1].decode(), safe="")
    assert result.requests == expected, f"{result.requests} of {expected} keys listed"


def uploads(bench: Bench, options: argparse.Namespace) -> None:
    """Run 100 concurrent uploads to measure memory use."""
    requests = []
    for number in range(UPLOADS):
        body = bench.content(UPLOAD_BYTES)
        payload = hashlib.sha256(body).hexdigest()
        requests.append(bench.make("PUT", f"upload/{number}", body, payload=payload))
    bench.drive("put 12 MiB x100", UPLOADS, requests)


def checksums(bench: Bench, options: argparse.Namespace) -> None:
    """Upload with each checksum algorithm. Its cost is its result minus that of "none"."""
    for name, compute in CHECKSUMS.items():
        requests = []
        for number in range(options.big_mib * MIB // PART_BYTES):
            body = bench.content(PART_BYTES)
            value = base64.b64encode(compute(body)).decode()
            extra = {f"x-amz-checksum-{name}": value} if value else None
            requests.append(bench.make("PUT", f"sum/{name}/{number}", body, extra=extra))
        bench.drive(f"put 8 MiB, {name}", 2, requests)


PHASES: dict[str, Callable[[Bench, argparse.Namespace], None]] = {
    "put1k": put1k,
    "overwrite1k": overwrite1k,
    "get1k": get1k,
    "put8k": partial(put_one_block, 8),
    "get8k": partial(get_one_block, 8),
    "put200k": partial(put_one_block, 200),
    "get200k": partial(get_one_block, 200),
    "put_big": put_big,
    "get_big": get_big,
    "chunked": put_chunked,
    "multipart": multipart,
    "checksums": checksums,
    "uploads": uploads,
    "listing": listing,
}


class TlsNode(NodeProcess):
    """A node whose S3 listener serves TLS with a self-signed certificate."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        certificate, key = make_certificate(directory, "s3")
        table = f'[s3_api]\ntls_certificate = "{certificate}"\ntls_key = "{key}"'
        self.config.write_text(self.config.read_text().replace("[s3_api]", table))

    @property
    def endpoint(self) -> str:
        return f"https://127.0.0.1:{self.s3_port}"

    def _connection(self) -> http.client.HTTPConnection:
        return http.client.HTTPSConnection(
            "127.0.0.1", self.s3_port, timeout=5, context=unverified_context()
        )


@contextlib.contextmanager
def own_node(
    directory: Path, environment: Mapping[str, str], tls: bool = False
) -> Iterator[tuple[str, int, Signer]]:
    """Start a node; yield its endpoint, its pid, and a signer whose key may create buckets."""
    node = TlsNode(directory) if tls else NodeProcess(directory)
    with patch.dict(os.environ, environment):
        node.start()
    with node:
        assert node.process is not None
        node.lay_out()
        key = node.create_key("bench")
        signer = node.signer(key)
        yield node.endpoint, node.process.pid, signer
        node.stop()


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n", 1)[0])
    parser.add_argument("--endpoint", help="of a running server; its own node without it")
    parser.add_argument("--pid", type=int, action="append", help="of that server; repeatable")
    parser.add_argument("--bucket", default="bench")
    parser.add_argument("--region", default=os.environ.get("AWS_REGION", REGION))
    parser.add_argument("--phases", default=",".join(PHASES), help="default: %(default)s")
    parser.add_argument("--big-mib", type=int, default=256)
    parser.add_argument("--keys", type=int, default=100_000, help="for listing")
    parser.add_argument("--turns", type=int, default=3, help="of big objects and listings")
    parser.add_argument("--repeat", type=int, default=1, help="each phase, the least told at last")
    parser.add_argument("--json", type=Path)
    parser.add_argument("--requests", type=int, help="of each load of up to 200 KiB")
    parser.add_argument("--sync-delay-ms", type=float, default=0, help="simulate a slow disk")
    parser.add_argument("--tls", action="store_true", help="let its own node serve HTTPS")
    options = parser.parse_args()
    if options.tls and options.endpoint:
        parser.error("--tls does not work with --endpoint; give an https:// endpoint instead")
    if unknown := sorted(set(options.phases.split(",")) - set(PHASES)):
        parser.error(f"unknown phases: {', '.join(unknown)}")
    if options.requests is not None and options.requests < 1:
        parser.error("--requests must be at least 1")
    if not 0 <= options.sync_delay_ms < 1000:
        parser.error("--sync-delay-ms must be at least 0 and below 1000")
    if options.sync_delay_ms and (options.endpoint or not shutil.which("cc")):
        parser.error("--sync-delay-ms needs the C compiler cc, and does not work with --endpoint")
    return options


def main() -> None:
    options = parse_options()
    sync_counts = disk_counts
    with contextlib.ExitStack() as stack:
        if options.endpoint is None:
            directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            environment = {}
            if shutil.which("cc"):
                probe = SyncProbe(directory, options.sync_delay_ms)
                environment, sync_counts = probe.environment, probe.counts
            endpoint, pid, signer = stack.enter_context(
                own_node(directory, environment, options.tls)
            )
            pids = [pid]
        else:
            endpoint, pids = options.endpoint.rstrip("/"), options.pid or []
            access, secret = os.environ["AWS_ACCESS_KEY_ID"], os.environ["AWS_SECRET_ACCESS_KEY"]
            signer = Signer(urlsplit(endpoint).netloc, access, secret, options.region)
        report = Report(Processes(pids), sync_counts)
        bench = Bench(endpoint, signer, options.bucket, report)
        bench.ensure_bucket()
        for name in options.phases.split(","):
            for bench.round in range(options.repeat):
                if bench.round:
                    report.calibrate()
                PHASES[name](bench, options)
        report.tell_least()
        if options.json:
            report.save(options.json)


if __name__ == "__main__":
    main()
