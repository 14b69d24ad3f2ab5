"""Tests that derived changes commit in the same record as their row, in any order of arrival."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from garage_lite.core.block.resync import due_of
from garage_lite.core.ids import BlockHash, DataId, NodeId
from garage_lite.core.limits import BLOCK_DELETE_DELAY_MS
from garage_lite.core.model import rowkeys
from garage_lite.core.model.block_lists import BlockRef, Pending, PendingState
from garage_lite.core.model.counters import Counters
from garage_lite.core.model.objects import ObjectVersion, Supersedes, VersionKind, live_versions
from garage_lite.core.model.rowkeys import CascadeKind, Table, VersionTimestamp, timestamp_of
from garage_lite.core.model.uploads import Upload, UploadPart, UploadState
from garage_lite.core.table.schema import Removal, Update
from garage_lite.core.table.write_batch import TOMBSTONE_DELAY_MS
from tests.core.table.sample_versions import BUCKET, put, version, version_id
from tests.core.table.views import DictView

NODE = NodeId(bytes(32))


def counters(view: DictView) -> Counters:
    stored = view.get(rowkeys.counter_row(BUCKET))
    return Counters.decode(stored) if stored else Counters()


def cascades(view: DictView) -> set[tuple[bytes, bytes]]:
    return {rowkeys.cascade_of(key)[1:] for key in view.of(Table.CASCADE)}


def test_an_overwrite_drops_the_version_below_it_with_its_bytes() -> None:
    view = DictView()
    view.apply(put(version(1)))
    view.apply(put(version(2)))
    assert [timestamp_of(key).clock for key in view.of(Table.OBJECT)] == [2]
    assert list(view.of(Table.INLINE)) == [rowkeys.inline_row(BUCKET, version_id(2))]
    assert counters(view) == Counters(objects=1, total_bytes=2)


def test_an_overwrite_that_is_confirmed_after_the_other_nodes_have_left_drops_the_bytes() -> None:
    view, new = DictView(), version(2, VersionKind.BLOCKS)
    view.apply(put(version(1)), alone=False)
    view.apply(put(new), alone=False)
    assert list(view.of(Table.INLINE)) == [rowkeys.inline_row(BUCKET, version_id(1))]
    view.apply(put(new._replace(quorum_confirmed=True)), alone=True)
    assert not view.of(Table.INLINE)


def test_a_late_version_leaves_nothing_behind() -> None:
    view = DictView()
    view.apply(put(version(2)))
    view.apply(put(version(1)))
    assert [timestamp_of(key).clock for key in view.of(Table.OBJECT)] == [2]
    assert list(view.of(Table.INLINE)) == [rowkeys.inline_row(BUCKET, version_id(2))]


def test_an_overwritten_big_object_cascades() -> None:
    view = DictView()
    view.apply(put(version(1, VersionKind.BLOCKS)))
    view.apply(put(version(2, VersionKind.MULTIPART)))
    assert cascades(view) == {(version_id(1), CascadeKind.DATA)}
    view.apply(put(version(3, VersionKind.DELETE_MARKER)))
    assert (version_id(2), CascadeKind.PARTS) in cascades(view)
    assert counters(view) == Counters()


def test_a_deletion_is_queued_to_be_forgotten_and_then_leaves_nothing() -> None:
    view = DictView()
    view.apply(put(version(1)))
    view.apply(put(version(2, VersionKind.DELETE_MARKER)), now_ms=7)
    (todo,) = view.of(Table.TOMBSTONE)
    marker = todo[10:]
    assert int.from_bytes(todo[2:10], "big") == (7 + TOMBSTONE_DELAY_MS) * 1000
    assert timestamp_of(marker).clock == 2
    view.apply([Removal(marker), Update(todo, b"")])
    assert {key[0] for key in view.rows} == {Table.COUNTER}


def test_what_says_only_removed_is_queued_to_be_forgotten_once() -> None:
    view = DictView()
    gone = version(1, floor=Supersedes.NONE)._replace(removed=True)
    view.apply(put(gone), now_ms=7, alone=False)
    view.apply(put(gone._replace(order_final=True)), now_ms=8, alone=False)
    assert len(view.of(Table.TOMBSTONE)) == 1
    marker = version(2, VersionKind.DELETE_MARKER)
    view.apply(put(marker, b"other"), now_ms=9, alone=False)
    view.apply(put(marker._replace(order_final=True), b"other"), now_ms=10, alone=False)
    assert len(view.of(Table.TOMBSTONE)) == 2


def test_versions_without_a_floor_stay_until_removed_one_by_one() -> None:
    view = DictView()
    for number in (1, 2, 3):
        view.apply(put(version(number, floor=Supersedes.NONE)))
    assert counters(view) == Counters(objects=1, total_bytes=6)
    view.apply(put(version(3, floor=Supersedes.NONE)._replace(removed=True)))
    assert rowkeys.inline_row(BUCKET, version_id(3)) not in view.rows
    assert counters(view) == Counters(objects=1, total_bytes=3)
    assert len(view.of(Table.OBJECT)) == 3


@pytest.mark.parametrize("floor", list(Supersedes))
def test_an_overwrite_keeps_a_version_that_has_an_id(floor: Supersedes) -> None:
    view = DictView()
    view.apply(put(version(1, floor=floor)._replace(null=False)))
    view.apply(put(version(2)))
    assert [timestamp_of(key).clock for key in sorted(view.of(Table.OBJECT))] == [2, 1]


def test_a_repeated_update_changes_nothing() -> None:
    view = DictView()
    view.apply(put(version(1)))
    assert view.apply(put(version(1))) == []


@given(st.data())
def test_every_order_of_arrival_ends_in_the_same_rows(data: st.DataObject) -> None:
    kinds = st.sampled_from(list(VersionKind))
    floors = st.sampled_from(list(Supersedes))
    rows = [
        version(number, data.draw(kinds), data.draw(floors))._replace(
            null=data.draw(st.booleans()),
            removed=data.draw(st.integers(0, 4)) == 0,
        )
        for number in range(1, data.draw(st.integers(2, 6)))
    ]
    ends = []
    for order in (rows, data.draw(st.permutations([*rows, *rows]))):
        view = DictView()
        for row in order:
            view.apply(put(row))
        kept = [ObjectVersion.decode(timestamp_of(k), v) for k, v in view.of(Table.OBJECT).items()]
        alive = live_versions(kept)
        assert counters(view) == Counters(
            objects=int(bool(alive) and alive[0].has_data),
            total_bytes=sum(row.size for row in alive),
        )
        ends.append(view.of(Table.OBJECT))
        for row in alive:
            if row.kind is VersionKind.INLINE:
                assert rowkeys.inline_row(BUCKET, row.id) in view.rows
    assert ends[0] == ends[1]


def test_pending_data_counts_and_cascades_when_removed() -> None:
    view = DictView()
    data = DataId(version_id(9))
    row = rowkeys.pending_row(BUCKET, data)
    pending = Pending(PendingState.WRITING, 5, NODE, b"run")
    view.apply([Update(row, pending.encode())])
    assert counters(view).pending == 1
    view.apply([Update(row, replace(pending, state=PendingState.REMOVED).encode())])
    assert row not in view.rows
    assert cascades(view) == {(data, CascadeKind.DATA)}
    assert counters(view).pending == 0


def test_pending_data_that_became_an_object_does_not_cascade() -> None:
    view = DictView()
    row = rowkeys.pending_row(BUCKET, DataId(version_id(4)))
    view.apply([Update(row, Pending(PendingState.WRITING, 5, NODE, b"run").encode())])
    view.apply(put(version(4, VersionKind.BLOCKS)))
    assert row not in view.rows
    assert cascades(view) == set()
    assert counters(view) == Counters(objects=1, total_bytes=4)


def test_the_last_live_reference_queues_the_block() -> None:
    view = DictView()
    block = BlockHash(b"b" * 32)
    one, two = (rowkeys.block_ref_row(block, DataId(version_id(n))) for n in (1, 2))
    live, dead = BlockRef(BUCKET).encode(), BlockRef(BUCKET, deleted=True).encode()
    view.apply([Update(one, live), Update(two, live)])
    view.apply([Update(one, dead)])
    assert view.of(Table.RESYNC) == {}
    view.apply([Update(two, dead)], now_ms=3)
    (due,) = view.of(Table.RESYNC_DUE)
    assert due_of(due) == ((3 + BLOCK_DELETE_DELAY_MS) * 1000, block)


def test_a_reference_that_comes_deleted_queues_a_block_that_may_have_come_without_it() -> None:
    view = DictView()
    block = BlockHash(b"b" * 32)
    one, two = (rowkeys.block_ref_row(block, DataId(version_id(n))) for n in (1, 2))
    live, dead = BlockRef(BUCKET).encode(), BlockRef(BUCKET, deleted=True).encode()
    view.apply([Update(one, live)])
    view.apply([Update(two, dead)])
    assert view.of(Table.RESYNC) == {}
    for single_node in (True, False):
        view = DictView()
        view.apply([Update(two, dead)], now_ms=3, alone=single_node)
        (due,) = view.of(Table.RESYNC_DUE)
        assert due_of(due) == ((3 + BLOCK_DELETE_DELAY_MS) * 1000, block)
        assert len(view.of(Table.BLOCK_REF)) == len(view.of(Table.TOMBSTONE)) == (not single_node)
    assert view.apply([Update(two, dead)], now_ms=4, alone=False) == []


def test_a_part_sent_again_replaces_the_earlier_one_in_any_order() -> None:
    upload = version_id(1)
    old, new = (UploadPart(DataId(version_id(n)), n, b"e" * 16, 0) for n in (10, 20))
    rows = [
        Update(
            rowkeys.part_row(BUCKET, upload, 3, VersionTimestamp(n, 0, version_id(n))),
            part.encode(),
        )
        for n, part in ((1, old), (2, new))
    ]
    other = rowkeys.part_row(BUCKET, upload, 4, VersionTimestamp(1, 0, version_id(1)))
    for order in (rows, rows[::-1]):
        view = DictView()
        view.apply([Update(other, old.encode())])
        for row in order:
            view.apply([row])
        assert list(view.of(Table.PART)) == sorted([rows[1].key, other])
        assert cascades(view) == {(old.data, CascadeKind.DATA)}
        assert counters(view) == Counters(parts=2, part_bytes=30)


def test_an_upload_counts_until_completed_or_removed() -> None:
    for state, kind in (
        (UploadState.COMPLETED, CascadeKind.COMPLETED),
        (UploadState.REMOVED, CascadeKind.UPLOAD),
    ):
        view = DictView()
        row = rowkeys.upload_row(BUCKET, b"film", version_id(1))
        upload = Upload(UploadState.OPEN, 0, "GK")
        view.apply([Update(row, upload.encode())])
        assert counters(view).uploads == 1
        view.apply([Update(row, replace(upload, state=state).encode())])
        assert counters(view).uploads == 0
        assert cascades(view) == {(version_id(1), kind)}


def test_what_is_replaced_removes_nothing_any_more() -> None:
    """A write that reached few replicas is rewritten as a version that may supersede less."""
    view = DictView()
    first = version(1)._replace(null=False)
    view.apply(put(first))
    view.apply(put(version(3, VersionKind.BLOCKS)), alone=False)
    assert counters(view).total_bytes == 3 + 1, "a version with an id is never superseded"
    again = version(4, VersionKind.BLOCKS, Supersedes.NONE)._replace(replaces=version(3).timestamp)
    view.apply(put(again), alone=False)
    view.apply(put(version(2, floor=Supersedes.NONE)._replace(null=False)), alone=False)
    assert [timestamp_of(key).clock for key in view.of(Table.OBJECT)] == [4, 3, 2, 1]
    assert rowkeys.inline_row(BUCKET, first.id) in view.rows
    assert counters(view) == Counters(objects=1, total_bytes=4 + 2 + 1)


@pytest.mark.tier("medium")
@given(st.data())
def test_what_replaces_a_version_under_its_id_keeps_the_bytes(data: st.DataObject) -> None:
    """A late write is rewritten as the successor of the version that it encountered.

    Messages of the first attempt may arrive at any time, and more than once.
    """
    floor = data.draw(st.sampled_from(list(Supersedes)))
    late = version(2, floor=floor)
    again = late._replace(timestamp=VersionTimestamp(5, 1, late.id), replaces=late.timestamp)
    others = [
        put(version(number, floor=Supersedes.NONE)._replace(null=False))
        for number in (1, 3, *range(5, 12))
    ]
    messages = [put(late), put(again), *others]
    repeated = data.draw(st.lists(st.sampled_from(messages), max_size=6))
    view = DictView()
    for message in data.draw(st.permutations([*messages, *repeated])):
        view.apply(message, alone=False)
    assert rowkeys.inline_row(BUCKET, late.id) in view.rows
    for message in messages:
        view.apply(message + messages[0] + message, alone=False)
        assert rowkeys.inline_row(BUCKET, late.id) in view.rows
