"""Who may see, restore and remove versions, and that no newer file suffers from it."""

import pytest

from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.ordering import Search
from garage_lite.core.store.files import history
from garage_lite.core.store.files.bin import BinSelection
from garage_lite.core.store.versions.deleted import FIRST
from garage_lite.core.store.versions.deletions import Deletion
from garage_lite.core.store.versions.scan import START
from tests.core.store.files.home import (
    EVERYTHING,
    IF_TAGGED,
    PUBLIC,
    TAGGED,
    before_next_call,
    deny,
    outcome,
)
from tests.core.store.files.home import home as home


async def test_the_versions_of_a_file_name_no_other_file(home, monkeypatch):
    for key in (b"a", b"a", b"a/secret", b"a/secret"):
        await home.store(key)
    for page_versions, listed, has_next in [(1, 1, True), (3, 2, False), (50, 2, False)]:
        monkeypatch.setattr(history, "PAGE_VERSIONS", page_versions)
        page = await home.admin.versions(b"a", START)
        assert [entry.key for entry in page.entries] == [b"a"] * listed
        assert (page.next is not None) == has_next


async def test_versions_and_deleted_files_need_the_right_to_list_versions(home):
    member = await home.member(EVERYTHING, deny("ListBucketVersions"))
    assert await outcome(member.versions(b"a", START)) == "denied"
    assert await outcome(member.deleted(b"", FIRST, Search(""))) == "denied"
    assert await outcome(member.selected_deleted(BinSelection((), b""), b"", FIRST)) == "denied"


@pytest.mark.parametrize(
    ("statement", "stored"),
    [
        (deny("PutObject"), {}),
        (deny("GetObjectVersion", "*", IF_TAGGED), TAGGED),
        (deny("PutObjectAcl"), PUBLIC),
    ],
)
async def test_a_restore_needs_the_rights_of_a_copy(home, statement, stored):
    version = await home.store_deleted(b"a", b"1", **stored)
    member = await home.member(EVERYTHING, statement)
    deleted, _ = await member.deleted(b"", FIRST, Search(""))
    assert await outcome(member.restore(b"a", version.version_id)) == "denied"
    assert await outcome(member.restore_deleted(b"a", version.version_id)) == "denied"
    assert list(await member.restore_found(deleted)) == [b"a"]
    assert await home.history(b"a") == [b"1", None]


async def test_a_stranger_does_not_learn_that_a_version_is_missing(home):
    stranger = await home.member(deny("*"))
    assert await outcome(stranger.restore(b"a", "null")) == "denied"


async def test_a_restore_from_the_bin_can_be_repeated_and_keeps_a_newer_file(home):
    version = await home.store_deleted(b"a", b"old")
    assert await home.admin.restore_deleted(b"a", version.version_id)
    assert await home.admin.restore_deleted(b"a", version.version_id)
    await home.store(b"a", b"new")
    assert not await home.admin.restore_deleted(b"a", version.version_id)
    assert await home.history(b"a") == [b"old", b"new"]


async def test_a_version_that_expires_during_its_restore_is_reported(home):
    version_id = (await home.store_deleted(b"a")).version_id
    before_next_call(
        home.listing, "versions", lambda: home.objects.delete(home.bucket, b"a", version_id)
    )
    assert await outcome(home.admin.restore_deleted(b"a", version_id)) == "NoSuchVersion"


async def test_a_job_does_not_undo_a_deletion_that_it_has_not_seen(home):
    await home.store_deleted(b"a", b"old")
    deleted, _ = await home.admin.deleted(b"", FIRST, Search(""))
    await home.store_deleted(b"a", b"later")
    await home.admin.restore_found(deleted)
    assert await home.history(b"a") == [b"old", b"later", None]


EARLY = Deletion.parse("job-1-1")
LATE = Deletion.parse("job-2-2")


@pytest.mark.parametrize(
    ("selection", "expected"),
    [
        (BinSelection(((b"f/", EARLY),)), [b"f/a", b"f/b"]),
        (BinSelection((), folder=b"f/"), [b"f/a", b"f/b", b"f/f"]),
        (BinSelection(excluded=((b"f/a", EARLY),), folder=b"f/"), [b"f/b", b"f/f"]),
        (BinSelection((), folder=b"f/", search="f"), [b"f/f"]),
        (BinSelection((), folder=b"f/", within=LATE), [b"f/f"]),
    ],
)
def test_what_a_stored_selection_restores(selection, expected):
    deleted = {b"f/a": EARLY, b"f/b": EARLY, b"f/f": LATE}
    stored = BinSelection.unpack(selection.pack())
    assert stored.prefixes == [b"f/"]
    assert [key for key in deleted if stored.includes(key, deleted[key])] == expected


async def test_removing_a_version_needs_its_own_right(home):
    version_id = (await home.store(b"a")).version_id
    editor = await home.member(EVERYTHING, deny("DeleteObjectVersion"))
    assert await outcome(editor.remove_version(b"a", version_id, None)) == "denied"
    await home.admin.remove_version(b"a", version_id, None)
    assert await home.history(b"a") == []


@pytest.mark.parametrize("has_conditional_writes", [True, False])
async def test_a_null_version_is_removed_only_if_it_has_the_shown_date(
    home, has_conditional_writes
):
    await home.configure(versioning=Versioning.SUSPENDED.value)
    if not has_conditional_writes:
        home.forbid_conditional_writes()
    date_ms = (await home.store(b"a")).mtime_ms
    assert await outcome(home.admin.remove_version(b"a", "null", date_ms - 1)) == "NoSuchVersion"
    await home.admin.remove_version(b"a", "null", date_ms)
    assert await home.history(b"a") == []
