"""Generate a single node with a household's files, for the loads that measure one at that size.

    python -m tests.bench.household DIRECTORY 50000

The node has the wizard's versioned bucket. Its files have about 3.5 KB, so each is one block. A
tenth of them are in one flat folder, and the rest in folders of about 45 under ten top folders.
3 % are in the bin. Rows and packs are written without HTTP, and the node is left stopped and
compacted. A load runs on a copy:

    with running_copy(directory) as node:
        before = node.cpu_seconds()
        node.console().get(f"/api/objects/{node.bucket_id}", prefix=FLAT_FOLDER)
        print(node.cpu_seconds() - before)
"""

from __future__ import annotations

import argparse
import contextlib
import hashlib
import http.client
import json
import random
import re
import subprocess
import tempfile
import time
from collections.abc import Iterator
from itertools import islice
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import quote, urlencode

from blake3 import blake3

from garage_lite.core.block.markers import DataDirectory
from garage_lite.core.cluster.table.node_state import NodeState
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.monitor import Disks
from garage_lite.core.disk.pack.index import PackIndex
from garage_lite.core.disk.pack.store import PackedBlocks
from garage_lite.core.disk.replica import Replica
from garage_lite.core.ids import BucketId
from garage_lite.core.model.block_lists import BlockEntry, BlockRef, encode_page
from garage_lite.core.model.objects import ObjectMeta, ObjectVersion, VersionKind
from garage_lite.core.model.rowkeys import (
    VersionTimestamp,
    block_ref_row,
    object_prefix,
    object_row,
    page_row,
)
from garage_lite.core.table.schema import Update
from garage_lite.system import SystemClock, SystemEntropy
from tests.bench.filling import apart, compacted, opened, version_id
from tests.bench.usage import Processes
from tests.process import Key, NodeProcess
from tests.waiting import until

BUCKET = "files"
FLAT_FOLDER = "Camera/"
TOP_FOLDERS = (
    *("Documents", "Music", "Old laptop", "Phone backups", "Photos"),
    *("Projects", "Scans", "School", "Videos", "Work"),
)
ACCOUNT, PASSWORD = "owner", "five quiet harbour lights"
DELETED_PERCENT = 3
FACTS = "household.json"
BATCH_FILES = 400
YEAR_SECONDS = 31_557_600
_WORDS = (
    *("anniversary", "bank", "beach", "birthday", "concert", "contract", "draft", "family"),
    *("garden", "hiking", "holiday", "homework", "insurance", "invoice", "kitchen", "letter"),
    *("Ferien", "Küche", "receipt", "recording", "report", "summer", "tax", "wedding", "winter"),
)
_TYPES = {"jpg": "image/jpeg", "pdf": "application/pdf", "mp3": "audio/mpeg"}
_OLD_VERSIONS_RULE = {
    "ID": "expire-old-versions",
    "Status": "Enabled",
    "NoncurrentVersionExpiration": {"NoncurrentDays": 30},
    "Expiration": {"ExpiredObjectDeleteMarker": True},
}


# --- the files


class File(NamedTuple):
    number: int
    key: str
    size: int
    mtime_seconds: int
    """The date that rclone sends as x-amz-meta-mtime."""
    is_deleted: bool

    @property
    def content(self) -> bytes:
        return blake3(version_id(self.number)).digest(length=self.size)


def files(count: int) -> Iterator[File]:
    """Yield the files of a household in the order of their upload. They depend only on `count`."""
    chance = random.Random(count)
    in_folders = _in_folders(chance)
    for number in range(count):
        if number % 10 == 9:
            seconds = 45 * YEAR_SECONDS + number * 10 * YEAR_SECONDS // count
            taken = time.strftime("%Y%m%d_%H%M%S", time.gmtime(seconds))
            key = f"{FLAT_FOLDER}IMG_{taken}.jpg"
        else:
            key, seconds = next(in_folders)
        is_deleted = chance.randrange(100) < DELETED_PERCENT
        yield File(number, key, chance.randrange(3100, 3900), seconds, is_deleted)


def _in_folders(chance: random.Random) -> Iterator[tuple[str, int]]:
    """Yield keys and their dates, one folder after the other."""

    def words(count: int) -> str:
        return " ".join(chance.choices(_WORDS, k=count))

    while True:
        seconds = chance.randrange(38 * YEAR_SECONDS, 55 * YEAR_SECONDS)
        day = time.strftime("%Y/%Y-%m-%d", time.gmtime(seconds))
        folder = f"{chance.choice(TOP_FOLDERS)}/{day} {words(3)}/"
        if chance.randrange(2):
            folder += f"{words(2)}/"
        for place in range(chance.randrange(5, 86)):
            ending = chance.choice(["jpg", *_TYPES])
            name = f"{place:03} {words(2)} {chance.randrange(10**6)}.{ending}"
            yield folder + name, seconds + chance.randrange(30 * 86_400)


def _rows(bucket: BucketId, file: File, content: bytes, at_us: int) -> list[Update]:
    """Return the rows of a file's upload, and of its deletion if it is in the bin."""
    prefix, block = object_prefix(bucket, file.key.encode()), blake3(content).digest()
    stamp = VersionTimestamp(at_us, 0, version_id(file.number))
    headers = (
        ("content-type", _TYPES[file.key[-3:]]),
        ("x-amz-meta-mtime", str(file.mtime_seconds)),
    )
    etag, meta = hashlib.md5(content).digest(), ObjectMeta(headers)
    version = ObjectVersion(
        stamp, VersionKind.BLOCKS, at_us // 1000, file.size, etag, null=False, meta=meta
    )
    rows = [
        Update(
            page_row(bucket, stamp.id, end=file.size), encode_page([BlockEntry(file.size, block)])
        ),
        Update(block_ref_row(block, stamp.id), BlockRef(bucket).encode()),
        Update(object_row(prefix, stamp), version.encode()),
    ]
    if file.is_deleted:
        stamp = VersionTimestamp(at_us + 1000, 0, version_id(1 << 40 | file.number))
        marker = ObjectVersion(stamp, VersionKind.DELETE_MARKER, stamp.clock // 1000, null=False)
        rows.append(Update(object_row(prefix, stamp), marker.encode()))
    return rows


async def write_files(directory: str, bucket: BucketId, count: int) -> None:
    """Add the files to a stopped node, as if one had been uploaded every 10 ms until now."""
    metadata, clock = await opened(f"{directory}/meta/metalog"), SystemClock()
    replica = Replica(metadata)
    blocks = await PackedBlocks.open(
        Disks(LocalFiles(), clock),
        [DataDirectory(f"{directory}/data")],
        NodeState(replica, clock),
        PackIndex(replica, clock),
        SystemEntropy(),
    )
    await blocks.enable_packs()
    first_us, left = clock.now_us() - count * 10_000, files(count)
    while batch := [(file, file.content) for file in islice(left, BATCH_FILES)]:
        with blocks.begin_write() as write:
            await write.add([(blake3(one).digest(), [one]) for _, one in batch], compress=False)
            rows = write.rows()
            for file, content in batch:
                rows += _rows(bucket, file, content, first_us + file.number * 10_000)
            await replica.apply(rows, clock.now_ms(), None, False, single_node=True)
    await blocks.close()
    await metadata.compact()
    await compacted(metadata)
    await metadata.close()


# --- the node


class Console:
    """A browser's session in the console."""

    def __init__(self, port: int) -> None:
        self._port = port
        self.cookie = ""

    def call(self, method: str, path: str, body: bytes | None, content_type: str) -> Any:
        """Return the decoded JSON or else the bytes of a response, which must not be an error."""
        headers = {
            "origin": f"http://127.0.0.1:{self._port}",
            "cookie": self.cookie,
            "content-type": content_type,
            "x-garage-lite": "1",
            "x-garage-lite-password": quote(PASSWORD),
        }
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self._port)) as connection:
            connection.request(method, path, body, headers)
            reply = connection.getresponse()
            content = reply.read()
        assert reply.status < 400, (path, reply.status, content)
        self.cookie = reply.getheader("set-cookie", self.cookie).split(";")[0]
        return json.loads(content) if "json" in reply.getheader("content-type", "") else content

    def get(self, path: str, /, **query: object) -> Any:
        return self.call("GET", f"{path}?{urlencode(query)}", None, "application/json")

    def submit(self, path: str, /, **form: str) -> None:
        self.call("POST", path, urlencode(form).encode(), "application/x-www-form-urlencoded")


class Household(NodeProcess):
    """The node in a directory that `generate` has filled, or in a copy of it.

    With `first_port`, S3 listens there, and the Admin API and RPC on the next two ports.
    """

    def __init__(self, directory: Path, first_port: int | None = None) -> None:
        super().__init__(directory)
        if first_port is not None:
            text = self.config.read_text()
            chosen = {str(self.s3_port): first_port, str(self.admin_port): first_port + 1}
            text = re.sub(
                r'(?<=:)\d+(?=")', lambda old: str(chosen.get(old[0], first_port + 2)), text
            )
            self.config.write_text(text)
            self.s3_port, self.admin_port = chosen.values()
        facts = json.loads((directory / FACTS).read_text())
        self.count: int = facts["count"]
        self.bucket_id: str = facts["bucket"]
        self.key = Key.of(facts["key"])

    def console(self) -> Console:
        """Log in as the administrator."""
        console = Console(self.admin_port)
        console.submit("/login", name=ACCOUNT, password=PASSWORD)
        return console

    def cpu_seconds(self) -> float:
        """Return the CPU time that the running node has used."""
        assert self.process is not None, "not running"
        return Processes([self.process.pid]).cpu_seconds()


def is_idle(node: NodeProcess, worker: str) -> bool:
    (workers,) = node.asked("ListWorkers?node=self", {})["success"].values()
    return all(each["state"] in ("idle", "done") for each in workers if each["name"] == worker)


def generate(directory: Path, count: int) -> None:
    """Create `directory` with a stopped node that has `count` files."""
    directory.mkdir(parents=True)
    with NodeProcess(directory).running() as node:
        key = node.asked("CreateKey", {"name": "rclone"})
        bucket = node.asked("CreateBucket", {"globalAlias": BUCKET})["id"]
        node.asked("SetBucketVersioning", {"bucketId": bucket, "enabled": True})
        node.asked(f"UpdateBucket?id={bucket}", {"lifecycleRules": [_OLD_VERSIONS_RULE]})
        rights = {"read": True, "write": True, "owner": True}
        allowed = {"bucketId": bucket, "accessKeyId": key["accessKeyId"], "permissions": rights}
        node.asked("AllowBucketKey", allowed)
        account = node.asked("CreateAccount", {"name": ACCOUNT, "administrator": True})
        invitation = account["invitation"]["path"]
        Console(node.admin_port).submit(invitation, password=PASSWORD, again=PASSWORD)
    (directory / FACTS).write_text(json.dumps({"count": count, "bucket": bucket, "key": key}))
    apart(write_files, str(directory), BucketId(bytes.fromhex(bucket)), count)
    with Household(directory).running(lay_out=False) as node:
        node.cli("node", "limit", "100G", timeout=300)
        until(lambda: is_idle(node, "Pack worker"), 3600, pause=2)  # It reviews each new pack once.


@contextlib.contextmanager
def stopped_copy(source: Path, first_port: int | None = None) -> Iterator[Household]:
    """Copy a generated node to a temporary directory. At the end it is killed and deleted."""
    with tempfile.TemporaryDirectory(prefix="household-") as directory:
        subprocess.run(["cp", "-a", f"{source}/.", directory], check=True)
        with Household(Path(directory), first_port) as node:
            yield node


@contextlib.contextmanager
def running_copy(source: Path, first_port: int | None = None) -> Iterator[Household]:
    """Like `stopped_copy`, but the node has been started."""
    with stopped_copy(source, first_port) as node:
        node.start()
        yield node


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n", 1)[0])
    parser.add_argument("directory", type=Path, help="is created")
    parser.add_argument("count", type=int, help="the number of files")
    options = parser.parse_args()
    generate(options.directory.absolute(), options.count)


if __name__ == "__main__":
    main()
