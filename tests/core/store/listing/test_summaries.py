"""Tests listings over replicas that send summaries, against a naive listing of their merged rows.

The replicas hold arbitrary subsets of the rows, and change between and during the listings. Each
mutant removes one rule and must be caught.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Iterator
from random import Random
from typing import Any

import pytest

from garage_lite.core.cluster.table import scan
from garage_lite.core.cluster.table.messages import (
    pack_segments,
    read_segments,
    read_summary_request,
)
from garage_lite.core.disk import range_reads
from garage_lite.core.errors import DamagedRow, InvalidArgument, StorageFailed
from garage_lite.core.model.objects import ObjectVersion, Supersedes, VersionKind, live_versions
from garage_lite.core.model.rowkeys import (
    Table,
    after_prefix,
    in_bucket,
    object_name_of,
    object_prefix,
    object_prefix_of,
    object_row,
    timestamp_of,
)
from garage_lite.core.store.listing import service
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.table.listing import chunks, summary
from garage_lite.core.table.read_merge import merge_responses
from garage_lite.core.table.specs import merge_rows
from garage_lite.core.table.version_history import decode_versions
from tests.core.store.listing.model import BUCKET, Model, version

NAMES = [folder + b"%d" % n for folder in (b"", b"a/", b"a/\x00", b"b/") for n in range(4)]
START = in_bucket(Table.OBJECT, BUCKET)


class Store:
    """The part of a metadata store that range reads use. A scan sees no later writes."""

    def __init__(self, batch: int) -> None:
        self.rows: dict[bytes, bytes | None] = {}
        self.batch = batch
        self.damaged = False
        self.reads = range_reads.RangeReads(self)

    def write(self, key: bytes, value: bytes | None) -> None:
        value = value and merge_rows(key, self.rows.get(key), value)
        self.reads.written({key: value}, (), self.rows.get)
        self.rows[key] = value
        self._remove_stray_tombstone(object_prefix_of(key))

    def _remove_stray_tombstone(self, prefix: bytes) -> None:
        """Mark a tombstone above a live version as removed, as a replica does."""
        rows = [row for row in self.rows.items() if row[1] and row[0].startswith(prefix)]
        stored = decode_versions(sorted(rows))
        alive = live_versions(stored)
        for one in stored:
            if (
                one.is_tombstone
                and not one.removed
                and alive
                and one.timestamp > alive[-1].timestamp
            ):
                self.write(object_row(prefix, one.timestamp), one.as_removed().encode())

    def drop(self) -> None:
        self.reads.written({}, [(START[:2], after_prefix(START[:2]))], self.rows.get)
        self.rows = {}

    def scan_with_deletions(self, start: bytes, end: bytes) -> Iterator[Any]:
        if self.damaged:
            raise DamagedRow
        rows = sorted(row for row in self.rows.items() if start <= row[0] < end)
        for at in range(0, len(rows), self.batch):
            yield tuple(map(list, zip(*rows[at : at + self.batch], strict=True)))

    def scan(self, start: bytes, end: bytes) -> Iterator[Any]:
        for keys, values in self.scan_with_deletions(start, end):
            if live := [row for row in zip(keys, values, strict=True) if row[1]]:
                yield [key for key, _ in live], [value for _, value in live]

    def with_prefix(self, prefix: bytes, most: int | None = None) -> list[tuple[bytes, bytes]]:
        batches = self.scan(prefix, after_prefix(prefix))
        return [row for batch in batches for row in zip(*batch, strict=True)][:most]


class Quorum:
    """A listing's source that reads and repairs some stores. Those in `old` send no summaries."""

    single_node = False
    reads = 0

    def __init__(self, stores: list[Store], most: int = 1000, old: Any = ()) -> None:
        self.stores, self.most, self.old = stores, most, old

    def listing_reader(self, wanted: int) -> scan.ListingReader:
        return scan.ListingReader(self.read, wanted)

    async def read(self, query: scan.ListingQuery) -> Any:
        start, end, fold, most, request = query
        self.reads += 1
        assert self.reads < 2000, "the listing makes no progress"
        responses = {}
        for store in self.stores:
            asked = None if store in self.old else request
            one = await store.reads.read_for_listing(start, end, fold, min(most, self.most), asked)
            if one.segments is not None:
                sent = [list(each) for each in pack_segments(one.segments)]
                assert read_segments(sent) == one.segments
            responses[store] = one
        responses, disputed = summary.without_disputed(responses)
        merged = merge_responses(responses, start)
        for store, rows in merged.lacking.items():
            for row in rows:
                store.write(*row)
        return merged._replace(disputed=disputed)

    async def versions(self, prefix: bytes, named: Any = None) -> list[tuple[bytes, bytes]]:
        return sorted(row for row in merged_rows(self.stores).items() if row[0].startswith(prefix))


def merged_rows(stores: list[Store]) -> dict[bytes, bytes]:
    rows: dict[bytes, bytes] = {}
    for store in stores:
        for key, value in store.rows.items():
            if value:
                rows[key] = merge_rows(key, rows.get(key), value)
    return rows


def model_of(stores: list[Store]) -> Model:
    model = Model()
    for key, value in sorted(merged_rows(stores).items()):
        found = ObjectVersion.decode(timestamp_of(key), value)
        model.versions.setdefault(object_name_of(key), []).append(found)
    return model


async def objects(source: Quorum, prefix: bytes, delimiter: bytes, limit: int) -> list[Any]:
    found: list[Any] = []
    after = b""
    while True:
        page = await Listing(source).objects(
            BUCKET, prefix=prefix, delimiter=delimiter, after=after, limit=limit
        )
        found += sorted([*((e.key, e) for e in page.entries), *((p, None) for p in page.prefixes)])
        if page.next is None:
            return found
        after = page.next.key


async def versions(source: Quorum, prefix: bytes, delimiter: bytes, limit: int) -> list[Any]:
    found: list[Any] = []
    key, marker = b"", None
    while True:
        page = await Listing(source).versions(
            BUCKET,
            prefix=prefix,
            delimiter=delimiter,
            key_marker=key,
            version_marker=marker,
            limit=limit,
        )
        items = [(e.key, e.version_id, e.is_latest) for e in page.entries]
        found += sorted([*items, *((p, None, False) for p in page.prefixes)], key=lambda i: i[0])
        if page.next is None:
            return found
        key, marker = page.next


def change(stores: list[Store], random: Random, seed: int) -> None:
    """Write, remove or garbage-collect a version on all stores or on some."""
    name, number = random.choice(NAMES), random.randrange(4)
    fixed = Random(f"{seed} {name!r} {number}")  # the immutable fields of that version
    floor = fixed.choice([Supersedes.NONE, Supersedes.ALL])
    row = version(
        number,
        fixed.choice([VersionKind.INLINE, VersionKind.DELETE_MARKER]),
        null=floor is Supersedes.ALL,
        supersedes=floor,
        replaces=version(number - 1).timestamp if number == 3 and fixed.random() < 0.5 else None,
        removed=random.random() < 0.2,
    )
    value = None if random.random() < 0.15 else row.encode()
    for store in stores if random.random() < 0.6 else random.sample(stores, random.choice([1, 2])):
        store.write(object_row(object_prefix(BUCKET, name), row.timestamp), value)


async def check_seed(seed: int, patching: pytest.MonkeyPatch) -> None:
    random = Random(seed)
    patching.setattr(summary, "KEYS_PER_SEGMENT", random.choice([2, 5, 128]))
    patching.setattr(summary, "ROWS_RESPONSE_BYTES_MAX", random.choice([400, 1 << 20, 1 << 20]))
    patching.setattr(range_reads, "ROWS_RESPONSE_BYTES_MAX", random.choice([400, 1 << 20, 1 << 20]))
    patching.setattr(range_reads, "SCANNED_ROWS_MAX", random.choice([5, 1000]))
    patching.setattr(range_reads, "_CHUNK_DELETIONS_MAX", random.choice([1, 1000]))
    patching.setattr(range_reads, "_ROWS_PER_YIELD", 1)
    patching.setattr(chunks, "DEAD_ROWS_MIN", 1)
    patching.setattr(chunks, "DEAD_PER_LISTED_MIN", 0)
    patching.setattr(chunks, "_KEY_ROWS_MAX", random.choice([1, 8]))
    patching.setattr(chunks, "_WRITES_PER_SCAN_MAX", random.choice([1, 1000]))
    patching.setattr(scan, "DISPUTES_AT_ONCE", random.choice([1, 8]))
    patching.setattr(scan, "_DISPUTED_ROWS", random.choice([2, 1000]))
    patching.setattr(service, "_SPARE_ROWS", 0)
    stores = [Store(random.choice([1, 3])) for _ in range(3)]
    old = stores[:1] if seed % 10 == 9 else []
    for _ in range(40):
        change(stores, random, seed)
    for _ in range(20):
        source = Quorum(random.sample(stores, 2), random.choice([1, 3]), old)
        prefix, delimiter = random.choice([b"", b"", b"a/"]), random.choice([b"", b"", b"/"])
        listed, expected = random.choice([(objects, Model.items), (versions, Model.all_versions)])
        asked = (source, prefix, delimiter, random.choice([1, 3, 1000]))
        if random.random() < 0.1:
            random.choice(stores).drop()
        during = asyncio.create_task(listed(*asked)) if random.random() < 0.3 else None
        for _ in range(random.randrange(8)):
            for _ in range(random.randrange(6)):
                await asyncio.sleep(0)
            change(stores, random, seed)
        if during is not None:
            await during
        right = expected(model_of(source.stores), prefix, delimiter)
        assert await listed(*asked) == right, seed
        if not delimiter:  # What was listed is on a quorum, so no later listing goes back.
            for store in source.stores:
                assert expected(model_of([store]), prefix, delimiter) == right, seed


SEEDS = 500 if os.environ.get("HYPOTHESIS_PROFILE") == "deep" else 15


@pytest.mark.tier("slow")
async def test_listings_are_those_of_the_merged_rows(monkeypatch: pytest.MonkeyPatch) -> None:
    for seed in range(SEEDS):
        await check_seed(seed, monkeypatch)


def _blind_to_writes(self: chunks.ChunkCache, chunk: chunks.Chunk, _: chunks.OpenScan) -> None:
    _OFFER(self, chunk, chunks.OpenScan(b"", b""))


_OFFER = chunks.ChunkCache.offer
MUTANTS = {
    "hidden rows are not compared": (summary.SummaryBuilder, "_end_segment", lambda *_: None),
    "writes leave the cache alone": (chunks.ChunkCache, "before_write", lambda *_: None),
    "drops leave the cache alone": (chunks.ChunkCache, "before_drop", lambda *_: None),
    "changed keys are not read again": (chunks.ChunkCache, "refresh", lambda *_: True),
    "writes during a scan are missed": (chunks.ChunkCache, "offer", _blind_to_writes),
    "replacements merge like other rows": (summary, "_unshared_replacements", lambda _: []),
    "a summary starts among the rows of a key": (range_reads, "object_around", lambda _: None),
    "disputed ranges count as empty": (scan, "runs_outside", lambda runs, _: list(runs)),
}


@pytest.mark.tier("medium")
@pytest.mark.parametrize("name", MUTANTS)
async def test_a_mutant_is_caught(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(*MUTANTS[name])
    with pytest.raises(AssertionError):
        await test_a_write_during_a_scan_is_in_the_next_listing()
        await test_replacements_on_different_replicas_uncover_a_hidden_version()
        for seed in range(100):
            await check_seed(seed, monkeypatch)


def deleted(count: int) -> Store:
    store = Store(32)
    tombstone = version(1, VersionKind.DELETE_MARKER, supersedes=Supersedes.ALL)
    for number in range(count):
        key = object_row(object_prefix(BUCKET, b"%05d" % number), tombstone.timestamp)
        store.rows[key] = tombstone.encode()
    return store


async def test_a_key_that_is_dead_on_each_replica_can_be_live() -> None:
    one, other = deleted(500), deleted(500)
    data, marker = version(1, null=False), version(2, VersionKind.DELETE_MARKER, null=False)
    prefix = object_prefix(BUCKET, b"00400x")
    one.write(object_row(prefix, data.timestamp), data.encode())
    one.write(object_row(prefix, marker.timestamp), marker.encode())
    other.write(object_row(prefix, marker.timestamp), marker.as_removed().encode())
    assert await objects(Quorum([one]), b"", b"", 1) == []
    assert await objects(Quorum([other]), b"", b"", 1) == []
    assert [key for key, _ in await objects(Quorum([one, other]), b"", b"", 1)] == [b"00400x"]


async def test_a_write_during_a_scan_is_in_the_next_listing() -> None:
    store, data = deleted(600), version(2)
    during = asyncio.create_task(objects(Quorum([store]), b"", b"", 1))
    await asyncio.sleep(0)
    assert store.reads.chunks.in_use and not during.done()
    store.write(object_row(object_prefix(BUCKET, b"00590x"), data.timestamp), data.encode())
    await during
    assert [key for key, _ in await objects(Quorum([store]), b"", b"", 1)] == [b"00590x"]


async def test_replacements_on_different_replicas_uncover_a_hidden_version() -> None:
    """Each replica hides version 1 under a version that the other replica knows as replaced."""
    stores = [deleted(200), deleted(200)]
    for store, own, other in ((stores[0], 2, 3), (stores[1], 3, 2)):
        for row in (
            version(1),
            version(own, supersedes=Supersedes.ALL),
            version(own + 2, null=False, replaces=version(other).timestamp),
        ):
            store.write(object_row(object_prefix(BUCKET, b"key"), row.timestamp), row.encode())
    expected = model_of(stores).all_versions(b"", b"")
    assert len(expected) == 3
    assert await versions(Quorum(stores, most=1), b"", b"", 1000) == expected


async def test_the_cache_is_bounded_and_damage_is_not_hidden() -> None:
    store = deleted(3000)
    cache = store.reads.chunks = chunks.ChunkCache(store.with_prefix, bytes_max=5000)
    assert await objects(Quorum([store]), b"", b"", 1) == []
    assert 4000 < cache.bytes <= 5000
    store.damaged = True
    for key in list(store.rows):
        store.reads.written({key: None}, (), store.rows.get)
    assert cache.bytes == 0 and not cache.in_use
    with pytest.raises(DamagedRow):
        await objects(Quorum([store]), b"", b"", 1)


@pytest.mark.parametrize("sent", [7, [[0, b"a"]], [[0, b"b", b"x"], [0, b"a", b"x"]]])
def test_malformed_segments_are_rejected(sent: Any) -> None:
    with pytest.raises(StorageFailed):
        read_segments(sent)


@pytest.mark.parametrize(
    ("sent", "start", "end"),
    [
        ([1], START, after_prefix(START)),
        ([False, True, 1], in_bucket(Table.UPLOAD, BUCKET), b"\x7f"),
        ([False, True, 1], START, b"\xff"),
        ([False, True, 1], START, object_prefix(BUCKET, b"key") + b"\x80"),
    ],
)
def test_malformed_requests_are_rejected(sent: Any, start: bytes, end: bytes) -> None:
    with pytest.raises(InvalidArgument):
        read_summary_request(sent, start, end)
