"""Tests with which of its data directories a node starts."""

import pytest

from garage_lite.core.block.markers import (
    DataDirectory,
    IdentifiedDirectory,
    check_any_present,
    still_emptied,
)
from garage_lite.core.errors import DataDirError


def directory(name, *, is_absent=False, read_only=False):
    configured = DataDirectory(f"/{name}", read_only=read_only)
    absence = f"{name} is absent" if is_absent else None
    return IdentifiedDirectory(name.encode(), configured, new=False, absence=absence)


OLD = directory("old")
NEW = directory("new")
ABSENT_OLD = directory("old", is_absent=True)
ABSENT_NEW = directory("new", is_absent=True)


@pytest.mark.parametrize(
    ("configured", "out_of_use"),
    [
        pytest.param([OLD, NEW], {OLD.id}, id="another takes data"),
        pytest.param([OLD, ABSENT_NEW], {OLD.id}, id="the other is only absent"),
        pytest.param([OLD], set(), id="it is the only one"),
        pytest.param([OLD, directory("new", read_only=True)], set(), id="the other is read-only"),
        pytest.param([ABSENT_OLD], {OLD.id}, id="it is absent"),
    ],
)
def test_an_emptied_directory_is_used_only_if_no_other_takes_data(configured, out_of_use):
    assert still_emptied(configured, {OLD.id}) == out_of_use


def test_a_node_starts_with_one_directory_that_is_present_or_hangs():
    check_any_present([ABSENT_OLD, NEW], emptied=(), hung_paths=())
    check_any_present([ABSENT_OLD, ABSENT_NEW], emptied=(), hung_paths={"/new"})


@pytest.mark.parametrize(
    ("emptied", "named"), [(set(), "old"), ({OLD.id}, "new"), ({OLD.id, NEW.id}, "old")]
)
def test_without_any_directory_the_error_prefers_one_that_has_data(emptied, named):
    with pytest.raises(DataDirError, match=f"{named} is absent"):
        check_any_present([ABSENT_OLD, ABSENT_NEW], emptied, hung_paths=())
