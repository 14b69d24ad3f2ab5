"""Measures transfers on a model of a spinning disk (spinning_disk.py). Requires root and Chromium.

    python -m tests.bench.spinning [--mebibytes 1024]

The node, ext4 and the clients are real, and the network is loopback. The counts are for a gigabyte.
A slow machine has a few more flushes, because more of the node's timers expire during a transfer.
Each download starts with a cold cache.
"""

from __future__ import annotations

import argparse
import base64
import contextlib
import hashlib
import http.client
import os
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote

from playwright.sync_api import Browser, Page, expect, sync_playwright

from tests.bench.loads import MIB, send, signed
from tests.bench.servers import BUCKET
from tests.bench.spinning_disk import Counts, SpinningDisk, spinning_disk
from tests.durability.power import own_mounts
from tests.e2e.browser import launch, opened
from tests.e2e.conftest import ConsoleNode

S3_PART_BYTES, S3_CONNECTIONS = 8 * MIB, 10
"""The defaults of aws-cli."""
WAIT_SECONDS = 900


class Cost(NamedTuple):
    seconds: float
    counts: Counts


def cost_of(disk: SpinningDisk, work: Callable[[], object]) -> Cost:
    disk.forget()
    before, began = disk.counts(), time.monotonic()
    work()
    return Cost(time.monotonic() - began, disk.counts().since(before))


class Box:
    """A node with one bucket, and the ways in which a household fills it."""

    def __init__(self, node: ConsoleNode, film: Path, size: int) -> None:
        self.node, self.film, self.size = node, film, size
        self._key, self._session = node.create_key("bench"), node.claim()
        with self._client() as client:
            client.make_bucket(BUCKET)

    def _client(self):
        return self.node.s3_client(self._key)

    def new_film(self) -> None:
        """Give the film new content, so that no block of it is stored already."""
        with self.film.open("wb") as file:
            for _ in range(self.size // MIB):
                file.write(os.urandom(MIB))

    def upload_by_drive(self, name: str) -> None:
        login = base64.b64encode(f"{self._key.access_key}:{self._key.secret_key}".encode())
        headers = {"authorization": f"Basic {login.decode()}", "content-length": str(self.size)}
        link = http.client.HTTPConnection("127.0.0.1", self.node.admin_port, blocksize=MIB)
        with contextlib.closing(link), self.film.open("rb") as file:
            link.request("PUT", f"/dav/{BUCKET}/{name}", file, headers)
            assert link.getresponse().status == 201

    @contextlib.contextmanager
    def console(self, browser: Browser) -> Iterator[Page]:
        bucket = self.node.asked(f"GetBucketInfo?globalAlias={BUCKET}")["id"]
        with opened(browser) as (page, _):
            cookie = {"name": "gl_s", "value": self._session, "url": self.node.url}
            page.context.add_cookies([cookie])
            page.goto(f"{self.node.url}/#/buckets/{bucket}/files")
            page.get_by_test_id("files").wait_for(state="attached")
            yield page

    def upload_by_console(self, page: Page) -> None:
        page.get_by_test_id("files").set_input_files(self.film)
        expect(page.get_by_text("1 file uploaded")).to_be_visible(timeout=1000 * WAIT_SECONDS)

    def upload_in_parts(self, name: str) -> None:
        with self._client() as client:
            upload = f"uploadId={quote(client.begin_upload(BUCKET, name), safe='')}"

        def put_part(number: int) -> str:
            with self.film.open("rb") as file, self._client() as client:
                body = os.pread(file.fileno(), S3_PART_BYTES, (number - 1) * S3_PART_BYTES)
                reply = client.call("PUT", BUCKET, name, f"partNumber={number}&{upload}", body)
            assert reply.status == 200, reply
            etag = hashlib.md5(body).hexdigest()
            return f'<Part><PartNumber>{number}</PartNumber><ETag>"{etag}"</ETag></Part>'

        with ThreadPoolExecutor(S3_CONNECTIONS) as pool:
            parts = "".join(pool.map(put_part, range(1, -(-self.size // S3_PART_BYTES) + 1)))
        document = f"<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>".encode()
        with self._client() as client:
            reply = client.call("POST", BUCKET, name, upload, document)
        assert b"<CompleteMultipartUploadResult" in reply.body, reply

    def download(self, name: str) -> None:
        with self._client() as client:
            assert send(client, 1, [signed(client, "GET", name)]) == [self.size]

    def files_per_second(self, disk: SpinningDisk, size: int, count: int, at_once: int) -> float:
        with self._client() as client:
            requests = [signed(client, "PUT", os.urandom(8).hex(), size) for _ in range(count)]
            return count / cost_of(disk, partial(send, client, at_once, requests)).seconds


@contextlib.contextmanager
def box_on(disk: SpinningDisk, film: Path, size: int) -> Iterator[Box]:
    (directory := disk.path / "node").mkdir()
    with ConsoleNode(directory).running() as node:
        yield Box(node, film, size)


def large_transfers(box: Box, disk: SpinningDisk, browser: Browser) -> Iterator[tuple[str, Cost]]:
    """Upload a new film in each way, and download it with one GET."""
    box.new_film()
    yield "upload by the drive", cost_of(disk, partial(box.upload_by_drive, "whole"))
    yield "its download", cost_of(disk, partial(box.download, "whole"))
    box.new_film()
    with box.console(browser) as page:
        yield "upload by the console", cost_of(disk, partial(box.upload_by_console, page))
    yield "its download", cost_of(disk, partial(box.download, box.film.name))
    box.new_film()
    yield "upload by S3, ten parts at once", cost_of(disk, partial(box.upload_in_parts, "parts"))
    yield "its download", cost_of(disk, partial(box.download, "parts"))


def backup_and_restore(scratch: Path, disk: SpinningDisk, size: int) -> Iterator[tuple[str, Cost]]:
    """The other side of each is on this machine's own disk."""
    (directory := scratch / "source").mkdir()
    with ConsoleNode(directory).running() as node:
        box = Box(node, scratch / "film", size)
        box.new_film()
        box.upload_by_drive("whole")
        back_up = partial(node.cli, "backup", "create", timeout=WAIT_SECONDS)
        yield "backup to the disk", cost_of(disk, partial(back_up, str(disk.path / "backup")))
        back_up(str(scratch / "backup"))
    (directory := disk.path / "restored").mkdir()
    restore = partial(ConsoleNode(directory).cli, "backup", "restore", timeout=WAIT_SECONDS)
    yield "restore onto the disk", cost_of(disk, partial(restore, str(scratch / "backup")))


def print_row(size: int, name: str, cost: Cost) -> None:
    gigabytes, counts = size / 1e9, cost.counts
    print(
        f"| {name} | {size / 1e6 / cost.seconds:.0f} | {counts.flushes / gigabytes:.0f}"
        f" | {counts.seeks / gigabytes:.0f} | {counts.busy_seconds / gigabytes:.1f} |",
        flush=True,
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.split("\n", 1)[0])
    parser.add_argument("--mebibytes", type=int, default=1024, help="of each large file [1024]")
    size = parser.parse_args().mebibytes * MIB
    with contextlib.ExitStack() as stack:
        temporary = tempfile.TemporaryDirectory(prefix="spinning-", dir="/var/tmp")
        scratch = Path(stack.enter_context(temporary))
        stack.enter_context(own_mounts())
        disk = stack.enter_context(spinning_disk(scratch / "disk"))
        browser = launch(stack.enter_context(sync_playwright()))
        stack.callback(browser.close)
        print("| Transfer | MB/s | Flushes | Seeks | The disk's seconds |\n|---|---|---|---|---|")
        with box_on(disk, scratch / "film", size) as box:
            for row in large_transfers(box, disk, browser):
                print_row(size, *row)
            rates = {
                name: [box.files_per_second(disk, *load, at_once) for at_once in (1, 4, 16)]
                for name, load in {"20 KB": (20_000, 160), "3 MB": (3_000_000, 64)}.items()
            }
        for row in backup_and_restore(scratch, disk, size):
            print_row(size, *row)
        print("\n| Files a second | One at a time | 4 at once | 16 at once |\n|---|---|---|---|")
        for name, row in rates.items():
            print(f"| {name} | {' | '.join(f'{rate:.0f}' for rate in row)} |")


if __name__ == "__main__":
    main()
