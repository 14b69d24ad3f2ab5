"""What a drive refuses after an upload was challenged for a login, or has failed."""

import pytest

from garage_lite.web.console.dav.challenged_uploads import (
    ChallengedUpload,
    ChallengedUploads,
    SeenBody,
    is_cut_short,
    possibly_repeated,
    record_repetition,
)
from garage_lite.web.console.dav.failed_uploads import FailedUploads
from tests.core.store.files.drive_names import file, folder, free_name

CLIENT = 7


def body(*chunks):
    seen = SeenBody()
    for chunk in chunks:
        seen.add(chunk)
    return seen


def challenged(content, *, is_resolved=False):
    return ChallengedUpload(CLIENT, body(content), until_s=600, is_resolved=is_resolved)


def test_only_the_start_of_a_body_is_kept():
    assert body(b"a" * 200, b"b" * 200, b"c") == SeenBody(401, b"a" * 200 + b"b" * 56)


@pytest.mark.parametrize(
    ("content", "earlier", "expected"),
    [
        pytest.param(b"", [], False, id="an empty file"),
        pytest.param(b"whole", [], False, id="no challenge"),
        pytest.param(b"whole", [challenged(b"whole")], False, id="repeated whole"),
        pytest.param(b"whole", [challenged(b"who")], False, id="longer than was seen"),
        pytest.param(b"", [challenged(b"whole")], True, id="nothing left"),
        pytest.param(b"", [challenged(b"")], True, id="nothing seen and nothing left"),
        pytest.param(b"ole", [challenged(b"wh")], True, id="another start"),
        pytest.param(bytes(299), [challenged(bytes(300))], True, id="the same start, but shorter"),
        pytest.param(b"b", [challenged(b"a")], False, id="one byte has no rest"),
        pytest.param(b"two", [challenged(b"one"), challenged(b"two")], False, id="parallel saves"),
        pytest.param(b"two", [challenged(b"one", is_resolved=True)], False, id="resolved since"),
    ],
)
def test_an_upload_that_is_cut_short(content, earlier, expected):
    assert is_cut_short(body(content), earlier) is expected


@pytest.mark.parametrize(
    ("upload", "now_s", "is_new_file", "is_empty_from_windows", "is_compared"),
    [
        (challenged(b"a"), 599, False, False, True),
        (challenged(b"a"), 600, False, False, False),
        (challenged(b"a", is_resolved=True), 0, False, False, False),
        (challenged(b"a"), 0, False, True, True),
        (challenged(b"a"), 0, True, True, False),
        (challenged(b"a"), 0, True, False, True),
        (challenged(b""), 0, True, False, False),
        (challenged(b""), 0, False, False, True),
    ],
)
def test_the_challenges_that_count(upload, now_s, is_new_file, is_empty_from_windows, is_compared):
    compared = possibly_repeated(
        [upload], now_s, is_new_file=is_new_file, is_empty_from_windows=is_empty_from_windows
    )
    assert compared == ([upload] if is_compared else [])


def test_a_repetition_resolves_only_its_own_challenge():
    uploads = [challenged(b"one"), challenged(b"two")]
    record_repetition(body(b"two"), uploads, now_s=0)
    assert uploads == [challenged(b"one"), challenged(b"two", is_resolved=True)]


def test_after_an_empty_repetition_any_content_is_expected_for_ten_minutes():
    upload = challenged(b"whole")
    record_repetition(body(), [upload], now_s=100)
    assert upload == ChallengedUpload(CLIENT, SeenBody(size=1), until_s=700)


@pytest.mark.parametrize(
    ("content", "is_complete", "is_pending"),
    [(b"", True, False), (b"", False, True), (b"a", True, True)],
)
def test_the_wait_begins_after_a_body_that_may_have_had_content(content, is_complete, is_pending):
    upload = challenged(content)
    upload.end_body(1000, is_complete=is_complete)
    assert upload.is_pending(1599) is is_pending


@pytest.mark.parametrize(
    ("origin", "now_s", "is_resolved", "sizes"),
    [
        pytest.param(CLIENT, 599, False, [5], id="pending"),
        pytest.param(CLIENT, 600, True, [5], id="resolved"),
        pytest.param(CLIENT, 600, False, [5, 1], id="lapsed"),
        pytest.param(CLIENT + 1, 0, False, [1], id="another address"),
    ],
)
def test_a_nonce_adds_only_a_forgotten_challenge(origin, now_s, is_resolved, sizes):
    uploads = ChallengedUploads()
    uploads.add(CLIENT, size_min=5, now_s=0).is_resolved = is_resolved
    uploads.add_if_forgotten(origin, now_s)
    assert [upload.body.size for upload in uploads.of(origin)] == sizes


def after_failure_of(*paths):
    failed = FailedUploads()
    for path in paths:
        failed.add("laptop", free_name(path), now_s=100)
    return failed


@pytest.mark.parametrize(
    ("failed", "deleted", "expected"),
    [
        pytest.param(b"a", file(b"a", size=1), True, id="the file itself"),
        pytest.param(b"a.doc.partial", file(b"a.doc"), True, id="the document of an upload"),
        pytest.param(b"a.doc", file(b"old.tmp"), True, id="a safety copy"),
        pytest.param(b"a.doc", file(b"b.doc"), False, id="another file"),
        pytest.param(b"a.doc", file(b"in/old.tmp"), False, id="another folder"),
        pytest.param(b"a", file(b"a", bucket=b"other"), False, id="another bucket"),
        pytest.param(b"a", file(b"a", size=0), False, id="an empty file"),
        pytest.param(b"a.doc", folder(b"a"), False, id="a folder"),
    ],
)
def test_the_deletions_that_a_failed_upload_forbids(failed, deleted, expected):
    assert after_failure_of(failed).forbids_deleting("laptop", deleted, now_s=100) is expected


def test_a_failure_binds_one_key_for_one_minute():
    failed = after_failure_of(b"a")
    assert failed.forbids_deleting("laptop", file(b"a"), now_s=159)
    assert not failed.forbids_deleting("laptop", file(b"a"), now_s=160)
    assert not failed.forbids_deleting("phone", file(b"a"), now_s=100)


def test_a_repeated_failure_takes_one_entry_and_counts_from_its_last_time():
    failed = after_failure_of(b"first", *[b"again"] * 300)
    assert failed.forbids_deleting("laptop", file(b"first"), now_s=100)
    failed.add("laptop", free_name(b"again"), now_s=150)
    assert failed.forbids_deleting("laptop", file(b"again"), now_s=200)


def test_a_full_table_forgets_the_file_whose_last_failure_is_the_oldest():
    others = [b"in/%d" % number for number in range(255)]
    failed = after_failure_of(b"a", b"b", b"a", *others)
    assert failed.forbids_deleting("laptop", file(b"a"), now_s=100)
    assert not failed.forbids_deleting("laptop", file(b"b"), now_s=100)


def test_a_success_ends_only_the_failure_of_the_same_file():
    failed = after_failure_of(b"a", b"b")
    failed.forget("laptop", file(b"a"), now_s=100)
    assert not failed.forbids_deleting("laptop", file(b"a"), now_s=100)
    assert failed.forbids_deleting("laptop", file(b"b"), now_s=100)


@pytest.mark.parametrize(
    ("source", "target", "expected"),
    [
        (file(b"new.tmp", size=0), file(b"a"), True),
        (file(b"new.tmp"), file(b"a"), False),
        (file(b"other", size=0), file(b"a"), False),
        (file(b"new.tmp", size=0), free_name(b"a"), False),
    ],
)
def test_the_replacements_that_a_failed_upload_forbids(source, target, expected):
    failed = after_failure_of(b"new.tmp")
    assert failed.forbids_replacing("laptop", target, source, now_s=100) is expected
