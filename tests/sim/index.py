"""Asks simulated nodes what their file indexes serve, and compares that with a scan."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from itertools import groupby, product
from types import SimpleNamespace
from typing import Any, Final, NamedTuple
from unittest.mock import patch

from garage_lite.core.disk.file_index import FileIndexes
from garage_lite.core.errors import AccessDenied
from garage_lite.core.ids import BucketId
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.ordering import SORTS, Order, Search
from garage_lite.core.model.rowkeys import (
    OBJECT_PREFIX,
    Table,
    after_prefix,
    in_bucket,
    object_name_of_prefix,
)
from garage_lite.core.store.files.bin import BinView
from garage_lite.core.store.files.indexed import indexed_usage
from garage_lite.core.store.files.principal import Client, Principal
from garage_lite.core.store.files.service import Files
from garage_lite.core.store.versions import scan
from garage_lite.core.table import file_index
from garage_lite.node import Node
from tests.core.store.files.answers import all_entries, bin_rows, size_of
from tests.sim.harness.cluster import SimNode

ADMINISTRATOR: Final = Principal.of_user("", Client("192.0.2.1"))
ORDERS: Final = [Order(*each) for each in product(SORTS, (False, True))]
ENTRIES, BIN, SIZE, USAGE = "entries", "bin", "size", "usage"
INEXACT, REFUSED = "inexact", "refused"


class Question(NamedTuple):
    kind: str
    bucket: Bucket
    folder: bytes = b""
    words: str = ""
    order: Order = ORDERS[0]
    who: Principal = ADMINISTRATOR

    def __repr__(self) -> str:
        return repr((self.kind, self.bucket.id.hex()[:8], *self[2:5], self.who.id))


class Answer(NamedTuple):
    value: Any
    has_scanned: bool


class _WatchedListing:
    """Notes whether a caller scans. Reading one disputed entry is no scan."""

    def __init__(self, listing: Any, index: Any) -> None:
        self._listing, self.index, self.has_scanned = listing, index, False

    async def objects(self, *arguments: Any, **options: Any) -> Any:
        self.has_scanned |= options.get("limit") != 1
        return await self._listing.objects(*arguments, **options)

    async def versions(self, *arguments: Any, **options: Any) -> Any:
        self.has_scanned = True
        return await self._listing.versions(*arguments, **options)


def files_on(node: Node, bucket: Bucket, who: Principal, listing: Any) -> Files:
    store = SimpleNamespace(
        catalog=node.catalog, objects=node.objects, listing=listing, clock=node.storage.clock
    )
    return Files(store, who, bucket)


async def ask(node: Node, question: Question, *, scans: Any = None) -> Answer:
    """Answer as the console does. With the listing `scans`, the indexes are not asked."""
    kind, bucket, folder, words, order, who = question
    listing: Any = _WatchedListing(scans or node.listing, None if scans else node.listing.index)
    files = files_on(node, bucket, who, listing)
    try:
        if kind == ENTRIES:
            value = await all_entries(files, folder, order, Search(words))
        elif kind == BIN:
            value = await bin_rows(files, BinView(folder, Search(words)))
        elif kind == SIZE:
            size = await files.measure(folder)
            value = await size_of(files, folder) if size.next else size[:2]
            value = value if size.is_exact else INEXACT
        elif found := await indexed_usage(listing, bucket.id, [b""], build=False):
            value = found[0] if found[1] else INEXACT
        else:
            value, _, _ = await scan.measure(listing, bucket.id, scan.START, False)
    except AccessDenied:
        value = REFUSED
    return Answer(value, listing.has_scanned)


async def ask_all(node: Node, questions: list[Question], *, scans: Any = None) -> list[Answer]:
    await node.catalog.ensure_fresh()
    return [await ask(node, each, scans=scans) for each in questions]


def assert_same(questions: list[Question], found: list[Answer], scanned: list[Answer]) -> None:
    for question, one, other in zip(questions, found, scanned, strict=True):
        assert one.value in (other.value, INEXACT), f"the index and a scan differ in {question}"


def assert_indexed(questions: list[Question], found: list[Answer], *, agree: bool = True) -> None:
    """Unless a quorum of replicas `agree`, the bin may be scanned, and a size be inexact."""
    for question, (value, has_scanned) in zip(questions, found, strict=True):
        if agree or question.kind != BIN:
            assert not has_scanned, f"the index did not answer {question}"
        assert not agree or value != INEXACT, f"the replicas differ in {question}"


def stored_rows(sim: SimNode, prefix: bytes) -> dict[bytes, bytes]:
    assert sim.running is not None
    batches = sim.running.metadata.scan(prefix, after_prefix(prefix))
    return {key: value for batch in batches for key, value in zip(*batch, strict=True)}


def index_rows(sim: SimNode, bucket: BucketId) -> dict[bytes, bytes]:
    """Return the rows of a bucket's index without the state, which differs between nodes."""
    rows = stored_rows(sim, file_index.prefix_of(bucket, b""))
    rows.pop(file_index.prefix_of(bucket, file_index.STATE), None)
    return rows


def has_index(sim: SimNode, bucket: BucketId) -> bool:
    assert sim.running is not None
    indexes = sim.running.tables.replica.file_indexes
    return indexes.position(bucket, sim.running.metadata) == file_index.COMPLETE


def assert_follows_objects(sim: SimNode, bucket: BucketId) -> None:
    """Compare every row of a replica's index with what its own object rows give."""
    assert has_index(sim, bucket), f"node {sim.number} has lost its index"
    base, wanted, folders = file_index.prefix_of(bucket, b""), {}, {}
    objects = stored_rows(sim, in_bucket(Table.OBJECT, bucket)).items()
    for prefix, own in groupby(objects, lambda row: row[0][OBJECT_PREFIX]):
        name = object_name_of_prefix(prefix)
        usage, row, _ = file_index.indexed(base, name, own)
        wanted.update([row] if row else [])
        if any(usage):
            key = base + file_index.FOLDER + name[: name.rfind(b"/") + 1]
            folders[key] = folders.get(key, file_index.Usage()).plus(usage)
    found = {
        key: file_index.sum_of([value]) if key.startswith(base + file_index.FOLDER) else value
        for key, value in index_rows(sim, bucket).items()
    }
    assert found == wanted | folders, f"the index of node {sim.number} differs from its objects"


@contextmanager
def counted_builds() -> Iterator[Any]:
    """Yield a mock that counts the steps of all builds."""
    step = FileIndexes.build_step
    with patch.object(FileIndexes, "build_step", autospec=True, side_effect=step) as steps:
        yield steps
