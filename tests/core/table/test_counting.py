"""Tests that a bucket's counters match its rows after every message, in any order of arrival."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from garage_lite.core.model.counters import Counters
from garage_lite.core.model.rowkeys import Table, counter_row
from garage_lite.core.model.uploads import UploadPart
from garage_lite.core.table.apply import plan_changes
from garage_lite.core.table.schema import Update
from tests.core.model.rows import BUCKET
from tests.core.table.recount import recount
from tests.core.table.strategies import updates
from tests.core.table.views import DictView


def of_one_size(update: Update) -> Update:
    """Give every copy of a part the same size, because a part has a single writer."""
    if update.key[0] != Table.PART or not update.value:
        return update
    return Update(update.key, replace(UploadPart.decode(update.value), size=7).encode())


@pytest.mark.tier("slow")
@pytest.mark.parametrize("alone", [False, True])
@given(batches=st.lists(st.lists(updates().map(of_one_size), min_size=1, max_size=3), max_size=8))
def test_i44_counters_never_part_from_the_rows(alone: bool, batches: list[list[Update]]) -> None:
    view = DictView()
    for batch in batches:
        for key, value in plan_changes(batch, view, 1, single_node=alone):
            if value is None:
                view.rows.pop(key, None)
            else:
                view.rows[key] = value
        view.settle()
        stored = view.get(counter_row(BUCKET))
        assert (Counters.decode(stored) if stored else Counters()) == recount(BUCKET, view.rows)
