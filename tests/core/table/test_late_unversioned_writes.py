"""Tests of a write from before versioning was enabled that arrives above versions with an id."""

from __future__ import annotations

import pytest

from garage_lite.core.model.objects import Supersedes, VersionKind, live_versions
from garage_lite.core.model.rowkeys import Table
from garage_lite.core.table.read_merge import ReadResponse, merge_responses
from garage_lite.core.table.version_history import decode_versions
from tests.core.table.sample_versions import put, version
from tests.core.table.views import DictView

WITH_ID = version(1, floor=Supersedes.NONE)._replace(null=False)


@pytest.mark.parametrize("kind", [VersionKind.INLINE, VersionKind.DELETE_MARKER])
def test_a_version_with_an_id_stays_in_either_order_of_arrival(kind: VersionKind) -> None:
    late = version(2, kind)
    stored = []
    for order in ((WITH_ID, late), (late, WITH_ID)):
        view = DictView()
        for one in order:
            view.apply(put(one), alone=False)
        stored.append({key: view.rows[key] for key in view.of(Table.OBJECT)})
    assert stored[0] == stored[1]
    versions = decode_versions(sorted(stored[0].items()))
    assert live_versions(versions) == ([late, WITH_ID] if late.has_data else [WITH_ID])
    assert versions[0].removed is not late.has_data


def test_a_read_marks_a_tombstone_above_a_live_version_as_removed() -> None:
    rows = [put(one)[0] for one in (version(2, VersionKind.DELETE_MARKER), WITH_ID)]
    merged = merge_responses({at: ReadResponse(dict([row]), None) for at, row in enumerate(rows)})
    tombstone, kept = decode_versions(sorted(merged.rows.items()))
    assert tombstone.removed and kept == WITH_ID
