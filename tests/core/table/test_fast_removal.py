"""Tests when the fast path may remove the version that a write supersedes."""

import pytest

from garage_lite.core.crdt import Lww, LwwMap
from garage_lite.core.model.objects import THUMBNAIL, Supersedes, VersionKind
from garage_lite.core.table.apply import try_fast_path
from garage_lite.core.table.schema import Removal
from garage_lite.core.table.write_batch import WriteBatch
from tests.core.table.sample_versions import put, version, version_id
from tests.core.table.views import DictView

OLD = version(2)
NEW = version(3)
WITH_THUMBNAIL = OLD._replace(attributes=LwwMap({THUMBNAIL: Lww(1, [version_id(9), 1, 1, 1])}))


def batch_over(stored, *, single_node=True):
    view = DictView()
    for each in stored:
        view.rows.update(put(each))
    view.settle()
    return WriteBatch(view, 1, single_node)


@pytest.mark.parametrize(
    ("kind", "single_node"),
    [
        (VersionKind.INLINE, True),
        (VersionKind.INLINE, False),
        (VersionKind.DELETE_MARKER, False),
        (VersionKind.BLOCKS, True),
    ],
)
def test_the_only_version_is_removed_with_its_data(kind, single_node):
    batch = batch_over([OLD], single_node=single_node)
    assert try_fast_path(batch, put(version(3, kind)))
    assert [batch.get(row.key) for row in put(OLD)] == [None, None]


LEFT_TO_THE_FULL_PATH = {
    "the new version may be aborted": ([OLD], version(3, VersionKind.BLOCKS)),
    "it supersedes nothing": ([OLD], version(3, floor=Supersedes.NONE)),
    "it supersedes only a null version": ([OLD], version(3, floor=Supersedes.NULL)),
    "it arrives late": ([NEW], OLD),
    "it arrives again": ([OLD], OLD),
    "it has the same data": ([OLD], NEW._replace(timestamp=NEW.timestamp._replace(id=OLD.id))),
    "two versions are stored": ([version(1), OLD], NEW),
    "the old version has an id": ([version(2, floor=Supersedes.NONE)], NEW),
    "the old version is removed": ([OLD._replace(removed=True)], NEW),
    "the old version has a thumbnail": ([WITH_THUMBNAIL], NEW),
}


@pytest.mark.parametrize("case", LEFT_TO_THE_FULL_PATH)
def test_other_overwrites_take_the_full_path(case):
    stored, new = LEFT_TO_THE_FULL_PATH[case]
    assert not try_fast_path(batch_over(stored, single_node=False), put(new))


def test_the_removal_of_a_row_takes_the_full_path():
    assert not try_fast_path(batch_over([OLD]), [Removal(row.key) for row in put(OLD)])
