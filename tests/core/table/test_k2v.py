"""Tests that a partition key's counters match its items, and that tombstones are collected
later.
"""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from garage_lite.core.model.k2v import Counts, Item, counts_of
from garage_lite.core.model.rowkeys import Table, k2v_counter_row, k2v_prefix
from garage_lite.core.table.apply import plan_changes
from garage_lite.core.table.schema import Change, Removal, Update
from garage_lite.core.table.tombstones import is_tombstone_row, row_of
from tests.core.model.rows import BUCKET, k2v_items
from tests.core.table.views import DictView

PREFIXES = [k2v_prefix(BUCKET, name) for name in (b"", b"a\x00", b"a")]

changes = st.builds(
    lambda prefix, name, item: (
        Update(prefix + name, item.encode()) if item is not None else Removal(prefix + name)
    ),
    st.sampled_from(PREFIXES),
    st.sampled_from([b"", b"x", b"\x00\x01"]),
    st.none() | k2v_items,
)


def truth(view: DictView, prefix: bytes) -> Counts:
    rows = view.of(Table.K2V_ITEM).items()
    total = Counts()
    for key, value in rows:
        if key.startswith(prefix):
            total = total.plus(counts_of(Item.decode(value)))
    return total


@pytest.mark.parametrize("alone", [False, True])
@given(batches=st.lists(st.lists(changes, min_size=1, max_size=4), max_size=6))
def test_counters_never_part_from_the_items(alone: bool, batches: list[list[Change]]) -> None:
    view = DictView()
    for batch in batches:
        for key, value in plan_changes(batch, view, 1, single_node=alone):
            if value is None:
                view.rows.pop(key, None)
            else:
                view.rows[key] = value
        view.settle()
        for prefix in PREFIXES:
            stored = view.get(k2v_counter_row(prefix))
            counted = Counts.decode(stored) if stored else Counts()
            assert counted == truth(view, prefix)
            assert stored is None or any(counted), "nothing is left of what holds nothing"


@pytest.mark.parametrize("alone", [False, True])
def test_a_deleted_item_stays_until_it_may_be_forgotten(alone: bool) -> None:
    view = DictView()
    key = PREFIXES[0] + b"x"
    deleted = Item().with_write(1, 1, b"v", {}).with_write(1, 2, None, {1: 1})
    planned = dict(plan_changes([Update(key, deleted.encode())], view, 1, single_node=alone))
    assert planned[key] == deleted.encode() and is_tombstone_row(key, deleted.encode())
    (todo,) = [row for row in planned if row[0] == Table.TOMBSTONE]
    assert row_of(todo) == key
    beside = deleted.merge(Item().with_write(2, 1, b"beside", {}))
    assert not is_tombstone_row(key, beside.encode())
