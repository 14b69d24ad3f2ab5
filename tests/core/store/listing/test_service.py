"""Tests listings with every page size against a naive listing of a sorted list."""

from __future__ import annotations

import asyncio
from bisect import bisect_left
from collections.abc import AsyncIterator, Iterable
from dataclasses import dataclass

import pytest
from hypothesis import given
from hypothesis import strategies as st

from garage_lite.core.cluster.table.scan import ReadFolded
from garage_lite.core.errors import StorageFailed
from garage_lite.core.model.objects import (
    Supersedes,
    VersionKind,
)
from garage_lite.core.store.listing.pages import ListEntry
from garage_lite.core.store.listing.service import SCANS_MAX, Listing
from garage_lite.core.table.prefix_skip import Delimiter, RowRun
from tests.core.store.listing.model import (
    BUCKET,
    DELIMITERS,
    MODELS,
    NAMES,
    NEIGHBOURS,
    PREFIXES,
    Model,
    version,
)


@dataclass
class SortedRows:
    """A row source backed by a sorted list, with any batch size. It counts scans and rows read."""

    rows: list[tuple[bytes, bytes]]
    batch: int = 32
    scans: int = 0
    rows_read: int = 0
    single_node = True

    def __post_init__(self) -> None:
        self.rows.sort()
        self.keys = [key for key, _ in self.rows]

    async def scan(
        self, start: bytes, end: bytes
    ) -> AsyncIterator[tuple[list[bytes], list[bytes]]]:
        self.scans += 1
        position = bisect_left(self.keys, start)
        stop = bisect_left(self.keys, end)
        while position < stop:
            rows = self.rows[position : min(position + self.batch, stop)]
            position += len(rows)
            self.rows_read += len(rows)
            if self.batch % 3 == 0:
                yield [], []
            yield [key for key, _ in rows], [value for _, value in rows]

    def listing_reader(self, wanted: int) -> ReadFolded:
        async def read(start: bytes, end: bytes, fold: Delimiter, most: int) -> list[RowRun]:
            rows = self.rows[bisect_left(self.keys, start) : bisect_left(self.keys, end)]
            self.rows_read += len(rows)
            return [RowRun(start, [key for key, _ in rows], [value for _, value in rows], end)]

        return read

    async def versions(
        self, prefix: bytes, named: Iterable[bytes] | None = None
    ) -> list[tuple[bytes, bytes]]:
        """Return all rows of the key. Those that a real replica omits do not affect the result."""
        return [row for row in self.rows if row[0].startswith(prefix)]


def listing_of(model: Model, batch: int) -> Listing:
    """Return a listing of BUCKET, whose rows are surrounded by those of other buckets."""
    foreign = Model({b"a/foreign": [version(1)], b"\xff\xff": [version(1)]})
    rows = model.rows() + [row for bucket in NEIGHBOURS for row in foreign.rows(bucket)]
    return Listing(SortedRows(rows, batch))


@pytest.mark.tier("medium")
@given(MODELS, PREFIXES, DELIMITERS, st.integers(1, 16), st.integers(1, 6))
async def test_pages_to_the_end_give_the_naive_listing(
    model: Model, prefix: bytes, delimiter: bytes, limit: int, batch: int
) -> None:
    listing = listing_of(model, batch)
    expected = model.items(prefix, delimiter)
    met: list[tuple[bytes, ListEntry | None]] = []
    after, inclusive = b"", False
    while True:
        page = await listing.objects(
            BUCKET,
            prefix=prefix,
            delimiter=delimiter,
            after=after,
            inclusive=inclusive,
            limit=limit,
        )
        items = [(entry.key, entry) for entry in page.entries]
        met += sorted([*items, *((group, None) for group in page.prefixes)])
        assert len(met) <= len(expected)
        if page.next is None:
            break
        assert len(page.entries) + len(page.prefixes) == limit
        assert len(met) < len(expected), "truncated, but nothing follows"
        after, inclusive = page.next
    assert met == expected


@pytest.mark.tier("medium")
@given(MODELS, PREFIXES, DELIMITERS, st.booleans(), st.integers(1, 4), st.data())
async def test_any_marker_goes_on_with_the_greater_items(
    model: Model,
    prefix: bytes,
    delimiter: bytes,
    inclusive: bool,
    batch: int,
    data: st.DataObject,
) -> None:
    items = [item for item, _ in model.items(prefix, delimiter)]
    marker = data.draw(st.sampled_from([*items, *sorted(model.versions), b"a/a"]) | NAMES)
    page = await listing_of(model, batch).objects(
        BUCKET, prefix=prefix, delimiter=delimiter, after=marker, inclusive=inclusive
    )
    keys = [entry.key for entry in page.entries]
    assert sorted([*keys, *page.prefixes]) == [
        item for item in items if item > marker or (inclusive and item == marker)
    ]


@pytest.mark.tier("medium")
@given(MODELS, PREFIXES, DELIMITERS, st.integers(1, 16), st.integers(1, 6))
async def test_version_pages_to_the_end_give_the_naive_listing(
    model: Model, prefix: bytes, delimiter: bytes, limit: int, batch: int
) -> None:
    listing = listing_of(model, batch)
    expected = model.all_versions(prefix, delimiter)
    met: list[tuple[bytes, str | None, bool]] = []
    key_marker, version_marker = b"", None
    while True:
        page = await listing.versions(
            BUCKET,
            prefix=prefix,
            delimiter=delimiter,
            key_marker=key_marker,
            version_marker=version_marker,
            limit=limit,
        )
        entries = [(e.key, e.version_id, e.is_latest) for e in page.entries]
        groups = [(group, None, False) for group in page.prefixes]
        met += sorted([*entries, *groups], key=lambda item: item[0])
        assert len(met) <= len(expected)
        if page.next is None:
            break
        assert len(entries) + len(groups) == limit
        assert len(met) < len(expected), "truncated, but nothing follows"
        key_marker, version_marker = page.next
    assert met == expected


async def test_no_room_means_an_empty_page_that_is_not_truncated() -> None:
    listing = listing_of(Model({b"a": [version(1)]}), 32)
    assert (await listing.objects(BUCKET, limit=0)).next is None
    assert (await listing.versions(BUCKET, limit=0)).next is None
    assert not (await listing.objects(BUCKET, limit=0)).entries


async def test_versions_show_markers_null_ids_and_the_latest() -> None:
    model = Model(
        {
            b"k": [
                version(3, VersionKind.DELETE_MARKER, null=False),
                version(2, null=False),
                version(1, null=True),
            ],
            b"tombstone": [version(1, VersionKind.DELETE_MARKER, supersedes=Supersedes.ALL)],
        }
    )
    page = await listing_of(model, 2).versions(BUCKET)
    shown = [(e.key, e.version_id, e.is_marker, e.is_latest) for e in page.entries]
    assert shown == [
        (b"k", version(3).timestamp.text, True, True),
        (b"k", version(2).timestamp.text, False, False),
        (b"k", "null", False, False),
    ]


@pytest.mark.parametrize("inclusive", [True, False])
async def test_a_marker_inside_a_group_skips_the_group(inclusive: bool) -> None:
    model = Model({key: [version(1)] for key in (b"a/1", b"a/5", b"c/1")})
    page = await listing_of(model, 2).objects(
        BUCKET, delimiter=b"/", after=b"a/3", inclusive=inclusive
    )
    assert page.prefixes == [b"c/"]


async def test_a_version_marker_of_a_key_that_is_gone_goes_on_with_the_next_key() -> None:
    model = Model({b"a": [version(1)], b"c": [version(1)]})
    page = await listing_of(model, 2).versions(BUCKET, key_marker=b"b", version_marker="null")
    assert [entry.key for entry in page.entries] == [b"c"]


async def test_a_version_marker_that_was_removed_meanwhile_still_marks() -> None:
    versions = [version(number, null=False) for number in (4, 3, 2, 1)]
    page = await listing_of(Model({b"k": versions}), 2).versions(BUCKET, limit=2)
    assert page.next is not None
    versions[1] = versions[1]._replace(removed=True)
    page = await listing_of(Model({b"k": versions}), 2).versions(
        BUCKET, key_marker=page.next.key, version_marker=page.next.version_id
    )
    assert [entry.size for entry in page.entries] == [2, 1]


async def test_a_big_group_is_sought_past_not_read_through() -> None:
    model = Model({b"a/%06d" % number: [version(1)] for number in range(20_000)})
    model.versions[b"b"] = [version(1)]
    rows = SortedRows(model.rows())
    page = await Listing(rows).objects(BUCKET, delimiter=b"/")
    assert page.prefixes == [b"a/"]
    assert [entry.key for entry in page.entries] == [b"b"]
    assert rows.scans == 2
    assert rows.rows_read < 300


async def test_many_old_versions_of_a_key_are_sought_past() -> None:
    versions = [version(number, null=False) for number in range(20_000, 0, -1)]
    rows = SortedRows(Model({b"a": versions, b"b": [version(1)]}).rows())
    page = await Listing(rows).objects(BUCKET)
    assert [(entry.key, entry.size) for entry in page.entries] == [(b"a", 20_000), (b"b", 1)]
    assert rows.rows_read < 300


@pytest.mark.tier("medium")
async def test_a_page_of_versions_begins_at_its_marker() -> None:
    versions = [version(number, null=number == 50) for number in range(20_000, 0, -1)]
    rows = SortedRows(Model({b"a": versions, b"b": [version(1)]}).rows())
    for marker, first in ((version(9_000).timestamp.text, 8_999), ("null", 49)):
        rows.rows_read = 0
        page = await Listing(rows).versions(
            BUCKET, key_marker=b"a", version_marker=marker, limit=100
        )
        assert [e.size for e in page.entries[:49]] == list(range(first, first - 49, -1))
        assert not any(e.is_latest for e in page.entries[:49])
        assert rows.rows_read < 200


async def test_a_marker_that_is_gone_still_marks_its_place() -> None:
    versions = [version(number, null=False) for number in (5, 3, 2)]
    listing = listing_of(Model({b"k": versions, b"l": versions[:1]}), 2)
    gone = version(4).timestamp.text
    page = await listing.versions(BUCKET, key_marker=b"k", version_marker=gone)
    assert [(e.size, e.is_latest) for e in page.entries] == [(3, False), (2, False), (5, True)]
    above = version(6).timestamp.text
    page = await listing.versions(BUCKET, key_marker=b"k", version_marker=above)
    assert [(e.size, e.is_latest) for e in page.entries[:2]] == [(5, True), (3, False)]
    page = await listing.versions(BUCKET, key_marker=b"k", version_marker="no such thing")
    assert [(e.key, e.size) for e in page.entries] == [(b"l", 5)]


async def test_small_groups_are_read_on_without_seeking() -> None:
    model = Model({b"%04d/%d" % divmod(number, 10): [version(1)] for number in range(2000)})
    rows = SortedRows(model.rows())
    page = await Listing(rows).objects(BUCKET, delimiter=b"/")
    assert len(page.prefixes) == 200
    assert rows.scans == 1


@pytest.mark.parametrize("value", [b"", b"\x90", b"\x01", b"\xc1", version(1).encode()[:-1]])
async def test_a_row_that_cannot_be_read_is_an_error_never_skipped(value: bytes) -> None:
    rows = Model({b"a": [version(1)], b"b": [version(1)]}).rows()
    listing = Listing(SortedRows([rows[0], (rows[1][0], value)]))
    with pytest.raises(StorageFailed):
        await listing.objects(BUCKET)
    with pytest.raises(StorageFailed):
        await listing.versions(BUCKET)


async def test_few_pages_are_filled_at_once() -> None:
    rows = SortedRows(Model({b"%04d" % n: [version(1)] for n in range(600)}).rows())
    listing = Listing(rows)
    pages = asyncio.gather(*(listing.objects(BUCKET) for _ in range(3 * SCANS_MAX)))
    await asyncio.sleep(0)
    assert rows.scans == SCANS_MAX
    assert [len(page.entries) for page in await pages] == [600] * (3 * SCANS_MAX)
