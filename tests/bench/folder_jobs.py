"""Measure the jobs on a folder, with their clean-up, and compare them with the upload of its files.

    python -m tests.bench.household DIRECTORY 50000
    python -m tests.bench.folder_jobs DIRECTORY [--files 5000] [--member] [--flat]

The files are uploaded into a copy of that node, over 64 connections. Each job then runs on them.
`--flat` also renames the generated flat folder, whose rows are in old SSTables. The longest wait is
that of a health check in wall time, so it means little on a busy machine. Tombstones are dropped a
day later, and are not included.
"""

from __future__ import annotations

import argparse
import contextlib
import hashlib
import http.client
import os
import threading
import time
from collections.abc import Iterator
from itertools import islice
from pathlib import Path
from urllib.parse import quote

from tests.bench import household
from tests.bench.backup_rig import wait_until_quiet
from tests.bench.household import BUCKET, FLAT_FOLDER, Console, Household
from tests.bench.syncs import SyncProbe
from tests.bench.wire import Request, drive, request


def uploads(node: Household, folder: str, count: int) -> list[Request]:
    found, signer = [], node.signer(node.key)
    for file in islice(household.files(node.count), count):
        path, body = quote(f"/{BUCKET}/{folder}{file.key}"), os.urandom(file.size)
        extra = {"content-type": "image/jpeg", "x-amz-meta-mtime": str(file.mtime_seconds)}
        headers = signer.sign("PUT", path, "", hashlib.sha256(body).hexdigest(), extra)
        found.append(Request(request("PUT", path, headers, body), body))
    return found


@contextlib.contextmanager
def waits_of_requests(node: Household) -> Iterator[list[float]]:
    """Send a health check ten times a second, and collect the durations."""
    waits, stop = list[float](), threading.Event()

    def check() -> None:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.admin_port)) as link:
            while not stop.wait(0.1):
                began = time.monotonic()
                link.request("GET", "/health")
                link.getresponse().read()
                waits.append(time.monotonic() - began)

    (thread := threading.Thread(target=check)).start()
    try:
        yield waits
    finally:
        stop.set()
        thread.join()


def run_job(node: Household, console: Console, fields: dict[str, object]) -> int:
    """Return the number of files that the job has handled."""
    job = console.post(f"/api/objects/{node.bucket_id}/jobs", fields)["job"]
    while job["state"] in ("running", "waiting", "queued"):
        job = console.get(f"/api/jobs/{job['id']}", wait=1)
    assert job["state"] == "finished", job
    return job["files"]


def member_of(node: Household) -> Console:
    account = node.asked("CreateAccount", {"name": "member"})
    node.cli("account", "allow", "member", BUCKET, "--read", "--write")
    console = Console(node.admin_port)
    password = household.PASSWORD
    console.submit(account["invitation"]["path"], password=password, again=password)
    console.submit("/login", name="member", password=password)
    return console


def measure(node: Household, probe: SyncProbe, options: argparse.Namespace) -> None:
    console = member_of(node) if options.member else node.console()

    def upload() -> int:
        return len(drive(("127.0.0.1", node.s3_port), 64, uploads(node, "Old/", options.files)))

    def job(kind: str, folder: str, **fields: object):
        return lambda: run_job(node, console, {"kind": kind, "keys": [folder], **fields})

    loads = {
        "upload": upload,
        "rename": job("move", "Old/", to="", name="New"),
        "copy": job("copy", "New/", to="", name="Copy"),
        "delete": job("delete", "Copy/"),
        "restore": job("restore", "Copy/"),
    }
    if options.flat:
        loads["rename the flat folder"] = job("move", FLAT_FOLDER, to="", name="Flat")
    upload_seconds = None
    wait_until_quiet(node)
    for name, load in loads.items():
        cpu, syncs = node.cpu_seconds(), probe.counts().syncs
        with waits_of_requests(node) as waits:
            files = load()
        wait_until_quiet(node)
        seconds, syncs = (node.cpu_seconds() - cpu) / files, probe.counts().syncs - syncs
        upload_seconds = upload_seconds or seconds
        print(
            f"{name}, {files} files: {1000 * seconds:.2f} CPU-ms a file"
            f" ({seconds / upload_seconds:.2f} times the upload), {syncs / files:.3f} syncs a file,"
            f" longest wait {1000 * max(waits, default=0):.0f} ms",
            flush=True,
        )


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n", 1)[0])
    parser.add_argument("directory", type=Path, help="made by tests.bench.household")
    parser.add_argument("--files", type=int, default=5000)
    parser.add_argument("--member", action="store_true", help="instead of the administrator")
    parser.add_argument("--flat", action="store_true")
    parser.add_argument("--first-port", type=int)
    options = parser.parse_args()
    with household.stopped_copy(options.directory, options.first_port) as node:
        probe = SyncProbe(node.directory, 0)
        os.environ.update(probe.environment)
        node.start()
        measure(node, probe, options)


if __name__ == "__main__":
    main()
