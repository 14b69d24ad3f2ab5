"""What a copy or move refuses, and that it replaces and deletes only what it was asked to."""

import pytest

from garage_lite.core.model.access.settings import acl_of
from garage_lite.core.model.ordering import Search
from garage_lite.core.store.files import transfer
from garage_lite.core.store.versions.deleted import FIRST
from garage_lite.core.store.versions.rename_plan import Obstacle, Options, RenameRefused
from tests.core.store.files.home import (
    EVERYTHING,
    GOVERNED,
    IF_TAGGED,
    LOCKED,
    PUBLIC,
    SSE_C,
    TAGGED,
    before_next_call,
    deny,
    outcome,
)
from tests.core.store.files.home import home as home

TOO_LONG = b"b" * 1025


async def attempt(files, verb, bucket, key=b"a", new_key=b"b", *, replace=False, **options):
    """Return the outcome of a "copy" or "move". Its check must have predicted it."""
    names = key, files.in_bucket(bucket), new_key
    predicted = await outcome(getattr(files, f"check_{verb}")(*names, replace=replace, **options))
    assert await outcome(getattr(files, verb)(*names, replace=replace, **options)) == predicted
    return predicted


@pytest.fixture(params=["within", "across"])
def target(request, home):
    return home.bucket if request.param == "within" else home.other


@pytest.mark.parametrize(
    ("statement", "stored", "copy", "move"),
    [
        (EVERYTHING, {}, "done", "done"),
        (deny("GetObject", "home/a"), {}, "denied", "denied"),
        (deny("GetObject", "home/a", IF_TAGGED), TAGGED, "denied", "denied"),
        (deny("PutObject"), {}, "denied", "denied"),
        (deny("DeleteObject", "home/a"), {}, "done", "denied"),
        (EVERYTHING, LOCKED, "done", "locked"),
        (EVERYTHING, SSE_C, "customer_key", "customer_key"),
    ],
)
async def test_what_the_source_and_the_rights_allow(home, target, statement, stored, copy, move):
    await home.store(b"a", **stored)
    member = await home.member(EVERYTHING, statement)
    assert await attempt(member, "copy", target, new_key=b"c") == copy
    assert await attempt(member, "move", target) == move
    (source,) = await home.admin.existing([b"a"])
    assert (source is None) == (move == "done")


async def test_a_move_does_not_bypass_a_retention_in_governance_mode(home):
    await home.store(b"a", **GOVERNED)
    assert await attempt(home.admin, "move", home.other) == "locked"


@pytest.mark.parametrize(
    ("action", "is_move", "expected"),
    [
        ("PutObject", False, "denied"),
        ("DeleteObject", False, "done"),
        ("DeleteObject", True, "denied"),
    ],
)
async def test_the_names_alone_can_refuse_a_folder(home, action, is_move, expected):
    member = await home.member(EVERYTHING, deny(action))
    check = member.require_transfer(b"a/", member, b"b/", is_move=is_move, replace=False)
    assert await outcome(check) == expected


@pytest.mark.parametrize("verb", ["copy", "move"])
async def test_only_who_may_list_learns_that_a_file_is_gone(home, target, verb):
    await home.store_deleted(b"a")
    assert await attempt(home.admin, verb, target) == "gone"
    assert await attempt(await home.member(EVERYTHING, deny("List*")), verb, target) == "denied"


async def test_a_new_name_has_at_most_1024_bytes(home, target):
    await home.store(b"a")
    assert await attempt(home.admin, "copy", target, new_key=TOO_LONG) == "too_long"
    assert await attempt(home.admin, "move", target, new_key=TOO_LONG, deleted=True) == "too_long"
    assert await attempt(home.admin, "copy", target, new_key=TOO_LONG[:1024]) == "done"


@pytest.mark.parametrize("verb", ["copy", "move"])
@pytest.mark.parametrize(("suffix", "content"), [(b"", b"new"), (b"", b""), (b"/", b"new")])
async def test_a_file_is_replaced_only_on_request(home, target, verb, suffix, content):
    key = b"a" + suffix
    new_key = b"b" + suffix
    await home.store(key, content)
    await home.store(new_key, b"old", target)
    assert await attempt(home.admin, verb, target, key, new_key) == "exists"
    assert await home.history(key) == [content]
    assert await attempt(home.admin, verb, target, key, new_key, replace=True) == "done"
    assert await home.history(new_key, target) == [b"old", content]


@pytest.mark.parametrize("replace", [False, True])
async def test_the_copy_of_a_folder_marker_replaces_nothing(home, replace):
    await home.store(b"a/", b"")
    await home.store(b"b/", b"old")
    assert await attempt(home.admin, "copy", home.bucket, b"a/", b"b/", replace=replace) == "done"
    assert await home.history(b"b/") == [b"old"]


@pytest.mark.parametrize(
    ("existing", "expected"), [(b"protected", "newer"), (b"old", "done"), (None, "done")]
)
async def test_a_job_can_protect_the_new_name(home, target, existing, expected):
    await home.store(b"a")
    if existing:
        await home.store(b"b", existing, target)
    files = home.admin
    files.keeps = lambda _, there: there.size == len(b"protected")
    assert await outcome(files.move(b"a", files.in_bucket(target), b"b", replace=True)) == expected


async def test_a_job_that_replaces_nothing_may_use_the_name_of_a_deleted_file(home):
    await home.store(b"a")
    await home.store_deleted(b"b")
    home.admin.keeps = lambda *_: True
    assert await attempt(home.admin, "move", home.bucket) == "done"


@pytest.mark.parametrize("exists", [False, True])
async def test_a_job_keeps_a_file_that_arrives_after_its_check(home, exists):
    await home.store(b"a")
    if exists:
        await home.store(b"b")
    home.admin.keeps = lambda *_: False
    before_next_call(home.copies, "copy_object", lambda: home.store(b"b", b"later"))
    assert await outcome(home.admin.copy(b"a", home.admin, b"b", replace=True)) == "newer"
    assert await home.get(b"b") == b"later"


async def test_a_job_can_replace_without_conditional_writes(home):
    await home.store(b"a")
    home.admin.keeps = lambda *_: False
    home.forbid_conditional_writes()
    assert await attempt(home.admin, "copy", home.bucket, replace=True) == "done"


@pytest.mark.parametrize(("has_changed", "expected"), [(False, [b"1"]), (True, [b"1", b"2"])])
async def test_a_resumed_move_copies_again_if_the_source_has_changed(home, has_changed, expected):
    copied = await home.store(b"a", b"1")
    await home.store(b"b", b"1", home.other)
    if has_changed:
        await home.store(b"a", b"2")
    await home.admin.move(b"a", home.admin.in_bucket(home.other), b"b", replace=True, copied=copied)
    assert await home.history(b"b", home.other) == expected


async def test_a_history_that_may_not_be_read_stays_in_the_bin(home):
    await home.store(b"a", b"old")
    await home.store(b"a", b"current")
    member = await home.member(EVERYTHING, deny("GetObjectVersion"))
    assert await home.admin.check_move(b"a", home.admin, b"b", replace=False)
    assert not await member.check_move(b"a", member, b"b", replace=False)
    await member.move(b"a", member, b"b", replace=False)
    assert await home.history(b"a") == [b"old", b"current", None]
    assert await home.history(b"b") == [b"current"]
    (deleted,), _ = await home.admin.deleted(b"", FIRST, Search(""))
    assert deleted.deletion.cause == "move"


async def test_a_moved_file_is_public_only_in_its_own_bucket(home, target):
    await home.store(b"a", **PUBLIC)
    member = await home.member(EVERYTHING, deny("DeleteObjectVersion", "home/a"))
    assert await attempt(member, "move", target) == "done"
    acl = acl_of(target, await home.objects.head(target.id, b"b"))
    assert acl == ("public-read" if target is home.bucket else None)


async def test_a_drive_gives_a_moved_file_the_headers_that_it_lacks(home, target):
    await home.store(b"a")
    header = ("content-type", "text/plain")
    files = home.admin
    await files.move(b"a", files.in_bucket(target), b"b", replace=False, options=Options((header,)))
    assert header in (await home.objects.head(target.id, b"b")).headers


async def test_only_a_drive_leaves_a_locked_history_behind(home):
    await home.store(b"a", b"old", **LOCKED)
    await home.store(b"a", b"current")
    assert await attempt(home.admin, "move", home.bucket) == "locked"
    await home.admin.move(b"a", home.admin, b"b", replace=False, options=Options())
    assert await home.history(b"a") == [b"old", None]
    assert await home.history(b"b") == [b"current"]


async def test_a_drive_does_not_copy_a_file_that_keeps_changing(home, monkeypatch):
    async def refuse(*_):
        raise RenameRefused(Obstacle.CHANGED)

    await home.store(b"a")
    monkeypatch.setattr(transfer, "rename", refuse)
    moving = home.admin.move(b"a", home.admin, b"b", replace=False, options=Options())
    assert await outcome(moving) == "changed"


async def test_a_rename_reports_a_file_that_stays_under_the_old_name(home, monkeypatch):
    async def incomplete(*arguments):
        return (await rename(*arguments))._replace(is_complete=False)

    rename = transfer.rename
    await home.store(b"a")
    monkeypatch.setattr(transfer, "rename", incomplete)
    assert await outcome(home.admin.move(b"a", home.admin, b"b", replace=False)) == "kept"


async def test_a_forbidden_file_that_arrives_after_the_check_is_not_renamed(home):
    await home.store(b"a")
    member = await home.member(EVERYTHING, deny("GetObject", "home/a", IF_TAGGED))
    before_next_call(home.objects, "heads", lambda: home.store(b"a", **TAGGED))
    assert await outcome(member.move(b"a", member, b"b", replace=True)) == "denied"
    assert await home.history(b"b") == []


async def test_a_deleted_file_moves_only_within_its_bucket_and_for_who_sees_the_bin(home):
    await home.store_deleted(b"a", b"1")
    stranger = await home.member(EVERYTHING, deny("ListBucketVersions"))
    assert await attempt(stranger, "move", home.bucket, deleted=True) == "denied"
    member = await home.member(EVERYTHING)
    assert await attempt(member, "move", home.other, deleted=True) == "done"
    assert await home.history(b"a") == [b"1", None]
    assert await member.move(b"a", member, b"b", replace=False, deleted=True) is None
    assert await home.history(b"b") == [b"1", None]


async def test_a_move_returns_the_size(home, target):
    await home.store(b"a", b"123")
    assert await home.admin.move(b"a", home.admin.in_bucket(target), b"b", replace=False) == 3


async def test_a_file_without_old_versions_is_renamed_without_the_right_to_read_any(home):
    await home.store(b"a")
    member = await home.member(EVERYTHING, deny("GetObjectVersion"))
    assert await member.check_move(b"a", member, b"b", replace=False)
