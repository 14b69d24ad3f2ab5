"""Tests of the merge laws as replicas apply them: on encoded rows, including tombstones, for every
table.

Also tests their consequence: a stored row only advances in the merge order, whatever a replica
receives.
"""

from __future__ import annotations

from typing import Final

import pytest
from hypothesis import given
from hypothesis import strategies as st

from garage_lite.core.ids import BucketId
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.rowkeys import TIMESTAMP_BYTES, Table, timestamp_of
from garage_lite.core.table.apply import plan_changes
from garage_lite.core.table.schema import FIRST_LOCAL_TABLE, Update
from garage_lite.core.table.specs import EMPTY_IS_REMOVED, merge_rows
from tests.core.model.rows import BUCKET
from tests.core.table.strategies import (
    ROWS,
    TABLES,
    updates,
)
from tests.core.table.views import DictView

UNMERGED: Final = {Table.COUNTER, Table.K2V_COUNTER}
"""Tables that are not merged. Each replica keeps its own counters and never sends them."""


def test_every_replicated_table_is_here() -> None:
    assert set(ROWS) | UNMERGED == {table for table in Table if table < FIRST_LOCAL_TABLE}


@pytest.mark.tier("medium")
@pytest.mark.parametrize("table", TABLES)
@given(data=st.data())
def test_i1_merging_stored_bytes_is_a_join(table: Table, data: st.DataObject) -> None:
    key, rows = ROWS[table]
    a, b, c = (data.draw(rows) for _ in range(3))

    def join(one: bytes, other: bytes) -> bytes:
        return merge_rows(key, one, other)

    assert join(a, a) == a
    assert join(a, b) == join(b, a)
    assert join(join(a, b), c) == join(a, join(b, c))
    assert join(join(a, b), a) == join(a, b)


@pytest.mark.parametrize("table", sorted(EMPTY_IS_REMOVED))
@given(data=st.data())
def test_what_is_removed_wins_every_merge(table: Table, data: st.DataObject) -> None:
    key, rows = ROWS[table]
    assert merge_rows(key, data.draw(rows), b"") == merge_rows(key, b"", data.draw(rows)) == b""


@pytest.mark.tier("medium")
@given(st.lists(st.lists(updates(), min_size=1, max_size=3), max_size=8))
def test_i3_a_stored_row_never_falls_back(batches: list[list[Update]]) -> None:
    """Each batch is applied as one message.

    A row that exists before and after it has only advanced in the merge order, even if the replica
    added derived changes.
    """
    view = DictView()
    for batch in batches:
        before = dict(view.rows)
        for key, value in plan_changes(batch, view, 1, single_node=False):
            if value is None:
                view.rows.pop(key, None)
            else:
                view.rows[key] = value
        view.settle()
        for key, old in before.items():
            new = view.rows.get(key)
            if new is not None and key[0] in ROWS:
                assert merge_rows(key, old, new) == new, Table(key[0]).name
        _check_removals_stay(before, view.rows)


def _check_removals_stay(before: dict[bytes, bytes], after: dict[bytes, bytes]) -> None:
    """Check that only tombstone garbage collection deletes the rows that record a removal."""
    for key, old in before.items():
        if key[0] in EMPTY_IS_REMOVED and old == b"":
            assert after.get(key) == b""
        if key[0] == Table.OBJECT:
            version = ObjectVersion.decode(timestamp_of(key), old)
            covered = any(
                other < key and ObjectVersion.decode(timestamp_of(other), value).supersedes
                for other, value in after.items()
                if other[:-TIMESTAMP_BYTES] == key[:-TIMESTAMP_BYTES]
            )
            assert key in after or covered, f"{version} went without a floor above it"


def test_a_bucket_id_is_where_keys_say() -> None:
    """The keys above belong to one bucket, so that their rows interact in one write batch."""
    assert {BucketId(key[2:34]) for table, (key, _) in ROWS.items() if 0x10 <= table < 0x20} == {
        BUCKET
    }
