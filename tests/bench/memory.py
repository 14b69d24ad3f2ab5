"""Measures a node's peak memory, mapped files included, while loads are added to each other.

    python -m tests.bench.household DIRECTORY 100000
    python -m tests.bench.memory DIRECTORY [--tls]

It runs on a copy. Reads and small writes first fill the caches and the memtable. A backup then runs
during all later loads, with a limit on its bandwidth that keeps its buffers full. It copies the
large files first, and is not awaited. The exit code is 1 if the node exceeds its budget.
"""

from __future__ import annotations

import argparse
import base64
import contextlib
import hashlib
import os
import random
import ssl
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from garage_lite.core.limits import MEMORY_BYTES, MIB
from tests.bench.household import BUCKET, Household, files, stopped_copy
from tests.bench.usage import Processes
from tests.support.process import NodeProcess
from tests.support.sigv4 import Client
from tests.support.waiting import until
from tests.web.certificates import make_certificate

TRANSFERS = 100
WAIT_SECONDS = 1800
Connect = Callable[[], Client]
_RANDOM = os.urandom(MIB)


def put_large(
    connect: Connect, key: str, mebibytes: int, extra: dict[str, str] | None = None
) -> None:
    with connect() as client:
        path = f"/{BUCKET}/{key}"
        headers = client.signer.sign("PUT", path, extra=extra)
        headers["content-length"] = str(mebibytes * MIB)
        body = (os.urandom(16) + _RANDOM[16:] for _ in range(mebibytes))
        client.connection.request("PUT", path, body, headers)
        reply = client.connection.getresponse()
        assert reply.status == 200, reply.read()


def get_large(connect: Connect, key: str, mebibytes: int) -> None:
    with connect() as client:
        path = f"/{BUCKET}/{key}"
        client.connection.request("GET", path, headers=client.signer.sign("GET", path))
        reply = client.connection.getresponse()
        assert reply.status == 200, reply.read()
        assert sum(map(len, iter(partial(reply.read, MIB), b""))) == mebibytes * MIB


def _customer_key() -> dict[str, str]:
    key, name = os.urandom(32), "x-amz-server-side-encryption-customer-"
    return {
        f"{name}algorithm": "AES256",
        f"{name}key": base64.b64encode(key).decode(),
        f"{name}key-md5": base64.b64encode(hashlib.md5(key).digest()).decode(),
    }


def list_versions(connect: Connect) -> None:
    with connect() as client:
        assert client.call("GET", BUCKET, query="versions=").status == 200


def transfers(
    how: Callable[[Connect, str, int], None], connect: Connect, count: int, mebibytes: int
) -> list[Callable[[], object]]:
    return [partial(how, connect, f"videos/{number}", mebibytes) for number in range(count)]


def together(
    jobs: Sequence[Callable[[], object]], beside: Callable[[], object] | None = None
) -> None:
    """Run the jobs at once, and repeat `beside` until they have ended."""
    with ThreadPoolExecutor(len(jobs)) as pool:
        futures = [pool.submit(job) for job in jobs]
        while beside is not None and not all(future.done() for future in futures):
            time.sleep(0.5)
            beside()
        for future in futures:
            future.result()


def start_backup(node: NodeProcess, bandwidth: str) -> None:
    """Schedule an encrypted backup, which begins at once."""
    folder = node.directory / "backup"
    folder.mkdir()
    settings = {"encrypt": True, "passphrase": "a passphrase for this load", "bandwidth": bandwidth}
    node.asked("SetBackupSchedule", {"destination": str(folder), **settings})


def await_full_pack(node: NodeProcess) -> None:
    """Wait until the backup has read the metadata, and written a full pack of data."""
    folder = node.directory / "backup"

    def is_full(path: Path) -> bool:
        with contextlib.suppress(FileNotFoundError):  # It was a temporary name.
            return path.stat().st_size > 5 * MIB
        return False

    until(lambda: any(map(is_full, folder.glob("packs/*/*"))), WAIT_SECONDS, pause=0.2)


def assert_backup_runs(node: NodeProcess) -> None:
    (status,) = node.asked("GetBackupStatus")["destinations"]
    assert status["state"] == "running" and not status["lastError"], status


def fill_caches(node: Household, connect: Connect, count: int) -> None:
    """Read `count` files all over the bucket, and write as many small ones."""
    keys = [file.key for file in files(node.count) if not file.is_deleted]
    chosen = random.Random(1).sample(keys, min(count, len(keys)))

    def work(part: Sequence[str]) -> None:
        with connect() as client:
            for key in part:
                assert client.call("GET", BUCKET, key).status == 200
                client.put(BUCKET, f"{key}.xmp", os.urandom(3500))

    together([partial(work, chosen[first::8]) for first in range(8)])


def loads(node: Household, connect: Connect, mebibytes: int, reads: int) -> Iterator[str]:
    """Run each load, and then yield its name."""
    uploads = transfers(put_large, connect, TRANSFERS, mebibytes)
    downloads = transfers(get_large, connect, TRANSFERS, mebibytes)
    encrypted = transfers(partial(put_large, extra=_customer_key()), connect, TRANSFERS, mebibytes)
    console, objects = node.console(), f"/api/objects/{node.bucket_id}"
    console.get(objects)
    yield "a login"
    fill_caches(node, connect, reads)
    yield "small reads and writes"
    together(uploads)
    yield "100 uploads"
    start_backup(node, "1M")
    together(encrypted)
    yield "the start of a backup and 100 uploads with SSE-C"
    await_full_pack(node)
    yield "a first backup"
    together(uploads)
    yield "the backup and 100 uploads"
    together(downloads)
    yield "the backup and 100 downloads"
    together([*uploads[::2], *downloads[1::2]], beside=node.console)
    yield "the backup, 50 of each, and logins"
    archive = partial(console.get, f"{objects}/zip", key="Scans/")
    together([*uploads[:20], archive, partial(fill_caches, node, connect, reads // 2)])
    yield "the backup, 20 uploads, a zip archive, and small reads and writes"
    together([partial(list_versions, connect)] * TRANSFERS)
    yield "the backup and 100 listings"
    together(encrypted)
    yield "the backup and 100 uploads with SSE-C"
    assert_backup_runs(node)


def peaks(node: NodeProcess, running: Iterator[str]) -> Iterator[tuple[str, float]]:
    """Yield the name of each load with the node's peak in MiB during it."""
    assert node.process is not None, "not running"
    processes = Processes([node.process.pid])
    for name in running:
        yield name, processes.memory_mib("VmHWM")
        processes.forget_peak()


def start(node: Household, *, with_tls: bool, sections: Sequence[str] = ("s3_api",)) -> Connect:
    """Start the node, and return a function that makes a client of its S3 API."""
    trust, text = None, node.config.read_text()
    if with_tls:
        certificate, key = make_certificate(node.directory, "node")
        trust = ssl.create_default_context(cafile=certificate)
        tls = f'tls_certificate = "{certificate}"\ntls_key = "{key}"\n'
        for section in sections:
            text = text.replace(f"[{section}]\n", f"[{section}]\n{tls}")
        node.config.write_text(text)
    connect = partial(node.s3_client, node.key, timeout=WAIT_SECONDS, tls=trust)

    def answers() -> bool:
        with contextlib.suppress(OSError), connect() as client:
            return client.call("HEAD", BUCKET).status == 200
        return False

    node.launch()
    until(answers, WAIT_SECONDS, process=node.process, log=node.log_tail)
    return connect


def main() -> int:
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n", 1)[0])
    parser.add_argument("directory", type=Path, help="made by tests.bench.household")
    parser.add_argument("--tls", action="store_true", help="serve S3 with HTTPS")
    parser.add_argument("--mebibytes", type=int, default=12, help="of each large file")
    parser.add_argument("--reads", type=int, default=4000, help="of small files")
    parser.add_argument("--port", type=int, help="the first of the node's three ports")
    asked, most = parser.parse_args(), 0.0
    with stopped_copy(asked.directory, asked.port) as node:
        connect, cpu = start(node, with_tls=asked.tls), 0.0
        for name, peak in peaks(node, loads(node, connect, asked.mebibytes, asked.reads)):
            before, cpu, most = cpu, node.cpu_seconds(), max(most, peak)
            print(f"{peak:6.1f} MiB {cpu - before:6.1f} CPU-s  {name}", flush=True)
    return int(most > MEMORY_BYTES / MIB)


if __name__ == "__main__":
    sys.exit(main())
