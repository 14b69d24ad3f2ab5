"""Tests which rows remain when the response of one replica is shorter than that of another."""

import pytest

from garage_lite.core.table.read_merge import ReadResponse, SkippedRange, merge_responses
from tests.core.table.sample_versions import put, version

A1, A2, B = (put(version(1), name)[0] for name in (b"a/1", b"a/2", b"b"))
REST_OF_A = SkippedRange(A1.key, A1.key.rindex(b"a/") + len(b"a/"))

WHOLE = ReadResponse(dict([A1, A2, B]), covered_to=None)
LACKS_ROWS = ReadResponse(dict([A1]), covered_to=None)
ENDS_EARLY = LACKS_ROWS._replace(covered_to=A2.key)
SKIPS_A_FOLDER = LACKS_ROWS._replace(gaps=(REST_OF_A,))


@pytest.mark.parametrize(
    ("other", "rows", "lacking"),
    [
        pytest.param(WHOLE, [A1, A2, B], {}, id="agrees"),
        pytest.param(LACKS_ROWS, [A1, A2, B], {"other": [A2, B]}, id="lacks rows"),
        pytest.param(ENDS_EARLY, [A1, A2], {"other": [A2]}, id="ends early"),
        pytest.param(SKIPS_A_FOLDER, [A1, B], {"other": [B]}, id="skips a folder"),
    ],
)
def test_a_range_has_the_keys_for_which_all_replicas_have_answered(other, rows, lacking):
    merged = merge_responses({"whole": WHOLE, "other": other}, start=b"")
    assert merged.rows == dict(rows)
    assert merged.lacking == lacking


def test_a_read_of_specific_rows_is_not_cut_off():
    assert merge_responses({"whole": WHOLE, "other": ENDS_EARLY}).rows == WHOLE.rows


@pytest.mark.parametrize(
    ("other", "undecided"),
    [
        pytest.param(WHOLE, set(), id="has the rows"),
        pytest.param(LACKS_ROWS, {A2.key, B.key}, id="lacks them"),
        pytest.param(ENDS_EARLY, {A2.key}, id="ends early"),
        pytest.param(SKIPS_A_FOLDER, {B.key}, id="skips a folder"),
    ],
)
def test_proposals_are_undecided_only_within_the_merged_range(other, undecided):
    acceptor = LACKS_ROWS._replace(undecided=(A2.key, B.key))
    assert merge_responses({"acceptor": acceptor, "other": other}, start=b"").undecided == undecided
