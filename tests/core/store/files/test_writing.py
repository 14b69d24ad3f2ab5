"""An upload or deletion needs its right, and destroys no file that the person has not seen."""

import pytest

from garage_lite.core.errors import AccessDenied, QuotaExceeded
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.confirmation import Confirmation
from garage_lite.core.store.files.writing import token_of
from garage_lite.core.store.objects.requests import WriteCondition
from tests.core.store.files.home import EVERYTHING, allow, before_next_call, deny, outcome
from tests.core.store.files.home import home as home
from tests.support.objects import Bytes

COMPOSED = "\u00e9".encode()
DECOMPOSED = "e\u0301".encode()
IN_THE_WAY = "PreconditionFailed"


async def try_write(files, key, **options):
    return await outcome(files.write(key, Bytes(b"new"), (), **options))


async def test_a_reader_changes_nothing(home):
    version = await home.store(b"a", b"old")
    begun = await home.admin.begin_upload(b"a", "", ())
    part = await home.admin.write_part(b"a", begun, 1, Bytes(b"new"))
    reader = await home.member(allow("Get*"), allow("List*"))
    assert await try_write(reader, b"a") == "denied"
    assert await outcome(reader.set_date(b"a", version, 0)) == "denied"
    assert await outcome(reader.begin_upload(b"a", "", ())) == "denied"
    assert await outcome(reader.write_part(b"a", begun, 2, Bytes(b""))) == "denied"
    assert await outcome(reader.parts(b"a", begun)) == "denied"
    assert await outcome(reader.complete_upload(b"a", begun, [part.etag_text], 3, None)) == "denied"
    assert await outcome(reader.abort_upload(b"a", begun)) == "denied"
    assert await outcome(reader.delete([b"a"])) == "denied"
    assert await home.history(b"a") == [b"old"]
    assert await home.admin.parts(b"a", begun) == {1: (part.etag_text, 3)}


@pytest.mark.parametrize(
    ("action", "expected"), [("ListBucket", "done"), ("PutObject", "done"), ("GetObject", "denied")]
)
async def test_who_may_ask_whether_a_name_is_taken(home, action, expected):
    member = await home.member(allow(action))
    assert await outcome(member.existing([b"a"])) == expected


async def test_a_clients_condition_holds_and_needs_the_right_to_read(home):
    await home.store(b"a")
    condition = WriteCondition(if_match='"other"')
    assert await try_write(home.admin, b"a", condition=condition) == IN_THE_WAY
    writer = await home.member(EVERYTHING, deny("GetObject"))
    assert await try_write(writer, b"a", condition=condition) == "denied"
    assert await outcome(writer.delete([b"a"], condition)) == "denied"


async def test_an_upload_replaces_only_the_listed_files(home):
    assert await try_write(home.admin, b"a", replaces=[], token="first") == "done"
    assert await try_write(home.admin, b"a", replaces=["other"]) == IN_THE_WAY
    assert await try_write(home.admin, b"a", replaces=["first"]) == "done"
    assert await try_write(home.admin, b"a", replaces=["first"]) == IN_THE_WAY
    assert await try_write(home.admin, b"a", replaces=None) == "done"


async def test_another_unicode_form_of_the_name_is_always_in_the_way(home):
    version = await home.store(DECOMPOSED)
    assert await try_write(home.admin, COMPOSED, replaces=[token_of(version)]) == IN_THE_WAY


@pytest.mark.parametrize("exists", [False, True])
async def test_a_file_that_arrives_just_before_the_commit_stays(home, exists):
    replaces = [token_of(await home.store(b"a"))] if exists else []
    before_next_call(home.tables.active, "compare_and_set", lambda: home.store(b"a", b"later"))
    assert await try_write(home.admin, b"a", replaces=replaces) == IN_THE_WAY
    assert await home.get(b"a") == b"later"


async def test_another_unicode_form_that_arrives_during_the_upload_is_in_the_way(home):
    before_next_call(home.objects, "put", lambda: home.store(DECOMPOSED))
    assert await try_write(home.admin, COMPOSED, replaces=[]) == IN_THE_WAY


async def test_without_conditional_writes_the_name_is_checked_after_the_body(home):
    home.forbid_conditional_writes()
    assert await try_write(home.admin, b"free", replaces=[]) == "done"
    before_next_call(home.objects, "put", lambda: home.store(b"a", b"later"))
    assert await try_write(home.admin, b"a", replaces=[]) == IN_THE_WAY


async def test_an_upload_in_parts_is_checked_at_both_ends_and_can_be_repeated(home):
    files = home.admin
    begun = await files.begin_upload(b"a", "", (), replaces=[])
    etags = [(await files.write_part(b"a", begun, 1, Bytes(b"new"))).etag_text]
    await home.store(b"a", b"later")
    assert await outcome(files.begin_upload(b"a", "", (), replaces=[])) == IN_THE_WAY
    assert await outcome(files.complete_upload(b"a", begun, etags, 3, replaces=[])) == IN_THE_WAY
    assert await outcome(files.complete_upload(b"a", begun, etags, 3, replaces=None)) == "done"
    assert await outcome(files.complete_upload(b"a", begun, etags, 3, replaces=[])) == "done"
    assert await home.history(b"a") == [b"later", b"new"]


def confirm(home):
    now_us = home.clock.now_us()
    return Confirmation(created_ms=now_us // 1000, created_clock=now_us, launched_us=now_us)


async def test_a_job_deletes_only_permitted_files_from_before_its_confirmation(home):
    member = await home.member(EVERYTHING, deny("DeleteObject", "home/forbidden"))
    await home.store(b"old", b"1")
    await home.store(b"forbidden", b"2")
    confirmed = confirm(home)
    await home.store(b"later", b"3")
    keys = [b"old", b"forbidden", b"later", b"missing"]
    old, forbidden, later, missing = await member.delete_older(keys, confirmed)
    assert (old, type(forbidden), later.reason, missing) == (None, AccessDenied, "newer", None)
    assert [await home.history(key) for key in keys] == [[b"1", None], [b"2"], [b"3"], []]


@pytest.mark.parametrize("versioning", [Versioning.OFF, Versioning.SUSPENDED])
async def test_without_a_bin_a_job_keeps_a_file_that_arrives_after_its_check(home, versioning):
    await home.configure(versioning=versioning.value)
    await home.store(b"a")
    before_next_call(home.objects, "delete_many", lambda: home.store(b"a", b"later"))
    (error,) = await home.admin.delete_older([b"a"], confirm(home))
    assert error.reason == "changed"
    assert await home.get(b"a") == b"later"


async def test_with_a_bin_a_job_needs_no_conditional_writes(home):
    await home.store(b"a")
    home.forbid_conditional_writes()
    assert await home.admin.delete_older([b"a"], confirm(home)) == [None]


async def test_a_job_reports_a_deletion_that_the_store_refuses(home, monkeypatch):
    async def refuse(*_):
        return [error]

    error = QuotaExceeded()
    await home.store(b"a")
    monkeypatch.setattr(home.objects, "delete_many", refuse)
    assert await home.admin.delete_older([b"a"], confirm(home)) == [error]
