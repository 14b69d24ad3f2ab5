"""Tests the pure decisions of folder jobs as tables."""

import pytest

from garage_lite.core import errors
from garage_lite.core.store.files.principal import Client, Principal
from garage_lite.core.store.files.selection import Item, Selection
from garage_lite.core.store.files.transfer import NotTransferred, Reason
from garage_lite.core.workers.folders.places import NAMES_BYTES_MAX, Place, Places
from garage_lite.core.workers.folders.record import Kind, Record, Request, Stop, Tally
from garage_lite.core.workers.folders.rules import (
    Reaction,
    needs_another_pass,
    reaction_to,
    reason_of,
    stop_for,
)


def request(words):
    """Return the request for "KIND SOURCE [TARGET [BUCKET]]"."""
    kind, *names = words.encode().split()
    target_bucket = names[2] if len(names) == 3 else b"home"
    chosen = Selection((Item(*names[:2]),))
    return Request(
        Kind(kind.decode()), Principal.of_user("", Client()), b"home", target_bucket, chosen
    )


def record(words="move a/ b/", **fields):
    return Record("id", request(words), created_ms=0, created_clock=0, **fields)


@pytest.mark.parametrize(
    ("failure", "reaction", "reason"),
    [
        (errors.DiskUnavailable(), Reaction.RETRY, Reason.ERROR),
        (errors.OperationAborted(), Reaction.RETRY, Reason.ERROR),
        (errors.ContentGone(), Reaction.REPORT, Reason.ERROR),
        (errors.ObjectLocked(), Reaction.REPORT, Reason.LOCKED),
        (NotTransferred(Reason.EXISTS), Reaction.REPORT, Reason.EXISTS),
        (NotTransferred(Reason.DENIED), Reaction.REPORT, Reason.DENIED),
        (NotTransferred(Reason.GONE), Reaction.IGNORE, Reason.GONE),
        (errors.AccessDenied(), Reaction.REPORT_AND_STOP, Reason.DENIED),
        (errors.QuotaExceeded(), Reaction.REPORT_AND_STOP, Reason.QUOTA),
        (errors.NoSuchBucket(), Reaction.REPORT_AND_STOP, Reason.ERROR),
    ],
)
def test_what_a_job_does_about_a_failure(failure, reaction, reason):
    assert reaction_to(failure, record(), must_exist=False) is reaction
    assert reason_of(failure) is reason


def test_a_missing_file_is_reported_if_it_must_exist():
    assert reaction_to(NotTransferred(Reason.GONE), record(), must_exist=True) is Reaction.REPORT


def test_a_denial_that_the_check_has_foreseen_does_not_stop_the_job():
    checked = record(total=Tally(reasons={"denied": 1}))
    assert reaction_to(errors.AccessDenied(), checked, must_exist=False) is Reaction.REPORT


def test_only_a_copy_counts_its_files_with_the_page():
    assert reaction_to(None, record("copy a/ b/"), must_exist=False) is Reaction.COUNT_WITH_PAGE
    assert reaction_to(None, record("move a/ b/"), must_exist=False) is Reaction.COUNT_NOW


@pytest.mark.parametrize(
    ("error", "is_owner_active", "stop"),
    [
        (errors.AccessDenied(), True, Stop.DENIED),
        (errors.AccessDenied(), False, Stop.ACCOUNT),
        (errors.NoSuchBucket(), True, Stop.BUCKET),
        (errors.QuotaExceeded(), True, Stop.QUOTA),
        (errors.StorageFailed(), True, Stop.ERROR),
    ],
)
def test_the_cause_of_a_stop(error, is_owner_active, stop):
    assert stop_for(error, is_owner_active=is_owner_active) is stop


@pytest.mark.parametrize(
    ("job", "has_moved_keys", "expected"),
    [
        pytest.param(record(), True, True, id="first pass"),
        pytest.param(record(passes=1), True, True, id="second pass"),
        pytest.param(record(passes=2), True, False, id="third pass"),
        pytest.param(record(), False, False, id="nothing moved"),
        pytest.param(record(was_interrupted=True), False, True, id="resumed"),
        pytest.param(record(was_interrupted=True, passes=1), False, False, id="resumed earlier"),
        pytest.param(record(done=Tally(failed=1)), True, False, id="a file failed"),
        pytest.param(record("move a b"), True, False, id="one file"),
        pytest.param(record("move a/ b/ other"), True, False, id="another bucket"),
        pytest.param(record("delete a/"), True, False, id="deletion"),
    ],
)
def test_which_jobs_look_for_files_that_came_meanwhile(job, has_moved_keys, expected):
    assert needs_another_pass(job, has_moved_keys=has_moved_keys) is expected


@pytest.mark.parametrize(
    ("one", "other", "excludes"),
    [
        ("copy a/ b/", "copy a/ c/", False),
        ("copy a/ b/", "move a/x c", True),
        ("copy a/ b/", "copy b/x/ c/", True),
        ("copy a/ b/", "copy c/ b/x/", True),
        ("copy a/ b/", "copy c/ b/ other", False),
        ("delete a/", "delete a/x", True),
        ("delete a/", "delete ab/", False),
        ("move a/ b/", "restore b/", True),
    ],
)
def test_which_jobs_exclude_each_other(one, other, excludes):
    local = Places.of(request(one))
    announced = Places.unpack(Places.of(request(other)).pack())
    assert local.excludes(announced) is excludes
    assert announced.excludes(local) is excludes


LONGEST = "a/b/".ljust(NAMES_BYTES_MAX - 3, "x")


@pytest.mark.parametrize(
    ("names", "stored"),
    [
        pytest.param([LONGEST], [LONGEST], id="fits"),
        pytest.param([LONGEST + "x"], ["a/b/"], id="too long"),
        pytest.param([LONGEST, "a/c/x"], ["a/"], id="two folders"),
        pytest.param([LONGEST, "b"], [""], id="no common folder"),
    ],
)
def test_a_stored_place_covers_all_its_names(names, stored):
    assert Place(b"\1", [name.encode() for name in names]).pack() == ["01", stored]
