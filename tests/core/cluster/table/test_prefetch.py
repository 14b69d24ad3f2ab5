"""Tests of which rows are prefetched with an object's versions, and how long they are cached."""

from __future__ import annotations

from garage_lite.core.cluster.table.prefetch import Prefetch, PrefetchCache, rows_to_prefetch
from garage_lite.core.ids import BlockHash, DataId
from garage_lite.core.model.block_lists import BlockEntry, PartEntry, encode_page, encode_part_list
from garage_lite.core.model.objects import ObjectVersion, VersionKind
from garage_lite.core.model.rowkeys import (
    inline_row,
    page_row,
    pages_prefix,
    part_list_row,
    part_lists_prefix,
)
from tests.core.cluster.rows import BUCKET, ident, stamp
from tests.core.table.views import DictView

DATA = DataId(ident(1))
PART = DataId(ident(7))


def version(kind: VersionKind) -> ObjectVersion:
    return ObjectVersion(stamp(1), kind, 0)


def page(number: int, data: DataId = DATA) -> tuple[bytes, bytes]:
    block = BlockEntry(10, BlockHash(number.to_bytes(32, "big")))
    return page_row(BUCKET, data, end=10 * number), encode_page([block])


def holding(*rows: tuple[bytes, bytes]) -> DictView:
    view = DictView()
    view.rows.update(rows)
    view.settle()
    return view


def test_small_objects_come_with_their_bytes() -> None:
    row = inline_row(BUCKET, ident(1)), b"abc"
    view = holding(row, page(1))
    for along in (Prefetch.INLINE, Prefetch.BLOCK_LIST):
        assert rows_to_prefetch(view, BUCKET, version(VersionKind.INLINE), along) == (row,)
    assert (
        rows_to_prefetch(holding(), BUCKET, version(VersionKind.INLINE), Prefetch.BLOCK_LIST) == ()
    )


def test_others_come_with_the_first_pages_of_their_blocks_where_that_is_asked_for() -> None:
    pages = [page(number) for number in range(1, 100)]
    view = holding(*pages)
    assert rows_to_prefetch(view, BUCKET, version(VersionKind.BLOCKS), Prefetch.INLINE) == ()
    assert (
        list(rows_to_prefetch(view, BUCKET, version(VersionKind.BLOCKS), Prefetch.BLOCK_LIST))
        == pages[:16]
    )


def test_those_of_parts_come_with_the_first_list_and_the_pages_of_its_first_part() -> None:
    lists = []
    for number in (1, 2):
        part = PartEntry(number, PART, 10, b"e" * 16, None)
        row = part_list_row(BUCKET, ident(1), end=10 * number)
        lists.append((row, encode_part_list([part])))
    view = holding(*lists, page(1, PART), page(2))
    found = rows_to_prefetch(view, BUCKET, version(VersionKind.MULTIPART), Prefetch.BLOCK_LIST)
    assert found == (lists[0], page(1, PART))


def test_what_was_removed_does_not_come() -> None:
    view = holding((page(1)[0], b""), page(2))
    assert rows_to_prefetch(view, BUCKET, version(VersionKind.BLOCKS), Prefetch.BLOCK_LIST) == (
        page(2),
    )
    assert (
        rows_to_prefetch(holding(), BUCKET, version(VersionKind.MULTIPART), Prefetch.BLOCK_LIST)
        == ()
    )


def test_it_is_found_again_and_forgotten_when_there_is_much_else() -> None:
    carried = PrefetchCache()
    row = inline_row(BUCKET, ident(1)), b"abc"
    lists = part_list_row(BUCKET, ident(1), end=9), b"list"
    carried.add([page(2), row, lists, page(1)])
    assert carried.get(row[0]) == b"abc"
    assert carried.first_rows(pages_prefix(BUCKET, DATA)) == [page(1), page(2)]
    assert carried.first_rows(part_lists_prefix(BUCKET, ident(1))) == [lists]
    assert carried.get(inline_row(BUCKET, ident(2))) is None
    assert carried.first_rows(pages_prefix(BUCKET, PART)) == []
    for number in range(2, 30):
        carried.add([(inline_row(BUCKET, ident(number)), bytes(50_000))])
    assert carried.get(row[0]) is None
    assert carried.first_rows(pages_prefix(BUCKET, DATA)) == []
