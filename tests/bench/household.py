"""Generate a single node with a household's files, for the loads that measure one at that size.

    python -m tests.bench.household DIRECTORY 1000000

The node has the wizard's versioned bucket, with its file index. A tenth of the files are in one
flat folder, and the rest in folders of about 45 under ten top folders. 3 % are in the bin.

Like a photo, a file has two or three blocks, but they have only 32 bytes. One row lists them, as
after a copy, whereas an upload writes a row for each. Packs and SSTables are written directly.

A pack has as many blocks as a full pack of photos, and probe/sitecustomize.py keeps the node from
merging them. A frozen program ignores that file, so generate its node with `--pack-blocks 8192`.

A load runs on a copy:

    with running_copy(directory) as node:
        before = node.cpu_seconds()
        node.console().get(f"/api/objects/{node.bucket_id}", prefix=FLAT_FOLDER)
        print(node.cpu_seconds() - before)
"""

from __future__ import annotations

import argparse
import contextlib
import gc
import hashlib
import http.client
import json
import os
import random
import re
import shutil
import tempfile
import time
from collections.abc import Iterable, Iterator
from itertools import islice
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import quote, urlencode

from blake3 import blake3

from garage_lite.core.block import pack_index
from garage_lite.core.block.pack_format import Location, PackRecord, encode_header, pack_path
from garage_lite.core.block.space import PAGE_BYTES
from garage_lite.core.codec import encode
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.high_water import Mark, read_epoch, write_mark
from garage_lite.core.ids import BucketId
from garage_lite.core.model.block_lists import BlockEntry, BlockRef, encode_page
from garage_lite.core.model.counters import Counters
from garage_lite.core.model.objects import ObjectMeta, ObjectVersion, VersionKind
from garage_lite.core.model.rowkeys import (
    VersionTimestamp,
    block_ref_row,
    counter_row,
    object_prefix,
    object_row,
    page_row,
)
from garage_lite.core.table import file_index
from tests.bench.filling import add_sorted_runs, apart, opened, run_sizes, version_id
from tests.bench.usage import Processes
from tests.support.process import Key, NodeProcess

BUCKET = "files"
FLAT_FOLDER = "Camera/"
TOP_FOLDERS = (
    *("Documents", "Music", "Old laptop", "Phone backups", "Photos"),
    *("Projects", "Scans", "School", "Videos", "Work"),
)
ACCOUNT, PASSWORD = "owner", "five quiet harbour lights"
DELETED_PERCENT = 3
FACTS = "household.json"
BLOCK_BYTES = 32
PACK_BLOCKS = 320
LAST_PACK_IDS = b"\xff\xff"
"""A backup reads packs in the order of their ids. It thus begins with the files that a benchmark
uploads, whose blocks are large enough to fill its buffers."""
FLUSH_FILES = 750
"""The uploads that fill a memtable."""
PROBE = Path(__file__).with_name("probe")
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

    @property
    def blocks(self) -> int:
        return self.size // BLOCK_BYTES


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
        yield File(number, key, (2 + number % 2) * BLOCK_BYTES, seconds, is_deleted)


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


def _versions(bucket: BucketId, file: File, at_us: int) -> list[tuple[bytes, bytes]]:
    """Return the rows of a file's delete marker, if it is in the bin, and of its version."""
    stamp = VersionTimestamp(at_us, 0, version_id(file.number))
    headers = (
        ("content-type", _TYPES[file.key[-3:]]),
        ("x-amz-meta-mtime", str(file.mtime_seconds)),
    )
    etag, meta = hashlib.md5(file.content).digest(), ObjectMeta(headers)
    versions = [
        ObjectVersion(
            stamp, VersionKind.BLOCKS, at_us // 1000, file.size, etag, null=False, meta=meta
        )
    ]
    if file.is_deleted:
        stamp = VersionTimestamp(at_us + 1000, 0, version_id(1 << 40 | file.number))
        marker = ObjectVersion(stamp, VersionKind.DELETE_MARKER, stamp.clock // 1000, null=False)
        versions.insert(0, marker)
    prefix = object_prefix(bucket, file.key.encode())
    return [(object_row(prefix, each.timestamp), each.encode()) for each in versions]


class _Uploads:
    """Writes the packs of files and returns their rows, as if one was uploaded every 10 ms."""

    def __init__(
        self, data_dir: str, bucket: BucketId, first_us: int, pack_blocks: int, with_index: bool
    ) -> None:
        self._data_dir, self._bucket, self._first_us = data_dir, bucket, first_us
        self._pack_blocks, self._with_index = pack_blocks, with_index
        self._reference = BlockRef(bucket).encode()
        self._index_prefix = file_index.prefix_of(bucket, b"")
        self._folders: dict[bytes, file_index.Usage] = {}
        self._counters = Counters()
        self._unpacked: list[tuple[bytes, bytes]] = []
        self._rows: dict[bytes, bytes] = {}

    def rows_of(self, some: Iterable[File]) -> dict[bytes, bytes]:
        """The totals in the rows include the files of earlier calls."""
        self._rows = {}
        for file in some:
            versions = _versions(self._bucket, file, self._first_us + file.number * 10_000)
            self._rows.update(versions)
            self._add_blocks(file)
            if self._with_index:
                self._add_to_index(file.key.encode(), versions)
            self._counters = self._counters.plus(Counters(not file.is_deleted, file.size))
        if self._unpacked:
            self._write_pack()
        self._rows[counter_row(self._bucket)] = self._counters.encode()
        return self._rows

    def _add_blocks(self, file: File) -> None:
        data, content, entries = version_id(file.number), file.content, []
        for at in range(0, file.size, BLOCK_BYTES):
            piece = content[at : at + BLOCK_BYTES]
            block = blake3(piece).digest()
            entries.append(BlockEntry(BLOCK_BYTES, block))
            self._rows[block_ref_row(block, data)] = self._reference
            self._unpacked.append((block, piece))
        self._rows[page_row(self._bucket, data, end=file.size)] = encode_page(entries)
        if len(self._unpacked) >= self._pack_blocks:
            self._write_pack()

    def _write_pack(self) -> None:
        pack, content = LAST_PACK_IDS + blake3(self._unpacked[0][0]).digest(length=6), bytearray()
        for block, piece in self._unpacked:
            at = Location(pack, len(content), len(piece))
            content += encode_header(PackRecord(block, at)) + piece
            self._rows[pack_index.location_row(block)] = pack_index.encode_location(at)
            record = encode(pack_index.TAG, [block, at.length, at.compressed])
            self._rows[pack_index.record_row(pack, at.offset)] = record
        content += bytes(-len(content) % PAGE_BYTES)
        Path(pack_path(self._data_dir, pack)).write_bytes(content)
        self._rows[pack_index.state_row(pack)] = pack_index.PackState(len(content), True).encode()
        self._unpacked.clear()

    def _add_to_index(self, name: bytes, versions: list[tuple[bytes, bytes]]) -> None:
        usage, row, _ = file_index.indexed(self._index_prefix, name, versions)
        folder = self._index_prefix + file_index.FOLDER + name[: name.rfind(b"/") + 1]
        total = self._folders[folder] = self._folders.get(folder, file_index.Usage()).plus(usage)
        self._rows.update([row, (folder, file_index._USAGE.pack(*total))])


async def write_files(
    directory: str, bucket: BucketId, count: int, pack_blocks: int, with_index: bool
) -> None:
    """Add the files to a stopped node whose bucket has never had any. Call it through `apart`."""
    gc.disable()  # Collections would walk through millions of rows.
    meta, first_us = f"{directory}/meta", time.time_ns() // 1000 - count * 10_000
    store, epoch = await opened(f"{meta}/metalog"), read_epoch(LocalFiles(), meta)
    if with_index:
        state = file_index.prefix_of(bucket, file_index.STATE)
        await store.commit([(state, epoch + file_index.COMPLETE)])
    uploads = _Uploads(f"{directory}/data", bucket, first_us, pack_blocks, with_index)
    left, sizes = files(count), run_sizes(count, FLUSH_FILES)
    await add_sorted_runs(store, ((tier, uploads.rows_of(islice(left, n))) for tier, n in sizes))
    await store.close()
    # Without this mark, the node would discard the file index.
    mark = Mark(*store.position, has_stopped=True)
    write_mark(LocalFiles(), meta, mark, create=False, sync=True, epoch=epoch)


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
        self.has_index: bool = facts["has_index"]
        self.environment["PYTHONPATH"] = str(PROBE)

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


def generate(
    directory: Path, count: int, *, pack_blocks: int = PACK_BLOCKS, with_index: bool = True
) -> None:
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
        node.cli("node", "limit", "4T")
    (directory / "data/packs").mkdir(mode=0o700, exist_ok=True)
    bucket_id = BucketId(bytes.fromhex(bucket))
    apart(write_files, str(directory), bucket_id, count, pack_blocks, with_index)
    facts = {"count": count, "bucket": bucket, "key": key, "has_index": with_index}
    (directory / FACTS).write_text(json.dumps(facts))


def copy_node(source: Path, target: Path) -> None:
    """Copy a stopped node. SSTables and a backup's packs never change, so they may be linked."""

    def copy(old: str, new: str) -> None:
        is_final = re.fullmatch(r"(segment|parity)-\w+|[0-9a-f]{64}", Path(old).name)
        if is_final and source.stat().st_dev == target.stat().st_dev:
            os.link(old, new)
        else:
            shutil.copy2(old, new)

    shutil.copytree(source, target, copy_function=copy, dirs_exist_ok=True)


@contextlib.contextmanager
def stopped_copy(source: Path, first_port: int | None = None) -> Iterator[Household]:
    """Copy a generated node to a temporary directory. At the end it is killed and deleted."""
    with tempfile.TemporaryDirectory(prefix="household-") as directory:
        copy_node(source, Path(directory))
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
    parser.add_argument("--pack-blocks", type=int, default=PACK_BLOCKS, help="in each pack")
    parser.add_argument("--no-index", action="store_true", help="leave out the file index")
    options = parser.parse_args()
    generate(
        options.directory.absolute(),
        options.count,
        pack_blocks=options.pack_blocks,
        with_index=not options.no_index,
    )


if __name__ == "__main__":
    main()
