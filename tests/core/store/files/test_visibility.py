"""Which files, names and sizes a member or a link gets to see."""

from dataclasses import replace
from functools import partial

import pytest

from garage_lite.core.errors import AccessDenied
from garage_lite.core.model.access.settings import OWNERSHIP, Ownership
from garage_lite.core.model.objects import thumbnail_of
from garage_lite.core.model.ordering import Order, Search
from garage_lite.core.model.thumbnail_images import jpeg_size
from garage_lite.core.store.files.bin import BinView
from garage_lite.core.store.files.listing import START
from garage_lite.core.store.files.search import View
from garage_lite.core.store.listing.pages import ListMarker
from garage_lite.core.store.versions.deleted import FIRST
from tests.core.store.files.home import (
    EVERYTHING,
    IF_TAGGED,
    TAGGED,
    allow,
    before_next_call,
    below,
    deny,
    outcome,
)
from tests.core.store.files.home import home as home
from tests.support.thumbnail_images import jpeg

HIDES_SECRET = deny("ListBucket*", "home", below("secret/"))


def sorted_view(words=""):
    return View(b"", Order(), Search(words))


def keys_of(entries):
    return [entry.key for entry in entries]


async def store_all(home, *keys):
    for key in keys:
        await home.store(key, b"x")


# --- one file


async def test_a_file_is_read_only_with_the_right_for_its_tags(home):
    await home.store(b"open", b"123" * 100)
    await home.store(b"tagged", **TAGGED)
    member = await home.member(EVERYTHING, deny("GetObject", "*", IF_TAGGED))
    assert await outcome(member.stat(b"tagged")) == "denied"
    file = await member.stat(b"open")
    assert [piece async for piece in await member.read(file)] == [b"123" * 100]
    assert [piece async for piece in await member.read(file, 1, 2)] == [b"2"]


async def test_only_who_may_list_learns_that_a_file_is_missing(home):
    assert await outcome(home.admin.stat(b"a")) == "NoSuchKey"
    assert await outcome((await home.member(allow("GetObject"))).stat(b"a")) == "denied"


async def test_a_link_to_a_file_shows_only_the_content_that_was_shared(home):
    link = home.link(home.admin, "a", (await home.store(b"a", b"shared")).etag_text)
    assert await outcome(link.stat(b"a")) == "done"
    await store_all(home, b"a", b"b")
    assert await outcome(link.stat(b"a")) == "NoSuchKey"
    assert await outcome(link.stat(b"b")) == "denied"
    assert await outcome(home.link(home.admin).stat(b"a")) == "done"


async def test_a_thumbnail_needs_the_rights_to_its_file_and_belongs_to_one_version(home):
    content = (await home.store(b"a")).id.hex()
    image = jpeg()
    size = jpeg_size(image)
    reader = await home.member(allow("GetObject"))
    writer = await home.member(allow("PutObject"))
    for member in (reader, writer):
        assert await outcome(member.set_thumbnail(b"a", content, image, *size)) == "denied"
    thumbnail = (await home.admin.set_thumbnail(b"a", content, image, *size)).data.hex()
    assert await reader.thumbnail(b"a", thumbnail) == image
    assert await outcome(reader.thumbnail(b"a", "other")) == "NoSuchKey"
    assert await outcome(writer.thumbnail(b"a", thumbnail)) == "denied"
    await home.admin.copy(b"a", home.admin, b"copy", replace=False)
    assert thumbnail_of((await reader.stat(b"copy")).version.attributes)

    await home.store(b"a", b"other")
    assert await outcome(reader.thumbnail(b"a", thumbnail)) == "NoSuchKey"
    too_late = home.admin.set_thumbnail(b"a", content, image, *size)
    assert await outcome(too_late) == "PreconditionFailed"


# --- links to folders


async def test_a_link_lists_only_what_it_can_read(home):
    await store_all(home, b"open", b"open/a", b"secret/a", b"unreadable", b"unreadable/a")
    await home.store(b"tagged", **TAGGED)
    unreadable = deny("GetObject", "home/unreadable*"), deny("GetObject", "*", IF_TAGGED)
    member = await home.member(EVERYTHING, HIDES_SECRET, *unreadable)
    link = home.link(member)
    page = await link.list_folder(b"")
    assert (page.prefixes, keys_of(page.entries)) == ([b"open/"], [b"open"])
    assert keys_of(await link.list_by_name(b"", b"", 9, 9)) == [b"open/", b"open"]
    assert await outcome(link.list_by_name(b"secret/", b"", 9, 9)) == "denied"
    # The member sees every name, as in S3.
    assert len((await member.list_folder(b"")).entries) == 3
    assert len(await member.list_by_name(b"", b"", 9, 9)) == 6


async def test_a_link_hides_a_file_that_is_denied_by_its_name_alone(home):
    without_acls = home.bucket.documents.set(OWNERSHIP, Ownership.ENFORCED.value, 2)
    await home.keep_bucket(replace(home.bucket, documents=without_acls))
    await store_all(home, b"a", b"b")
    link = home.link(await home.member(EVERYTHING, deny("GetObject", "home/a")))
    assert keys_of((await link.list_folder(b"")).entries) == [b"b"]


async def test_a_link_hides_a_file_whose_tags_can_no_longer_be_read(home):
    await home.store(b"a", **TAGGED)
    link = home.link(await home.member(EVERYTHING, deny("GetObject", "*", IF_TAGGED)))
    before_next_call(home.objects, "head", lambda: home.objects.delete(home.bucket, b"a"))
    assert (await link.list_folder(b"")).entries == []


async def test_a_link_gets_no_listing_that_does_not_check_each_file(home):
    link = home.link(home.admin)
    assert await outcome(link.list_below(b"", b"", 9)) == "denied"
    assert await outcome(link.search(sorted_view())) == "denied"
    assert await outcome(link.search_small("a", 9)) == "denied"
    assert await outcome(link.measure(b"")) == "denied"
    with pytest.raises(AccessDenied):
        link.folder_names()


@pytest.mark.parametrize(
    ("after", "expected"), [(b"", [b"y/", b"z/"]), (b"y/", [b"z/", b"2"]), (b"2", [b"10"])]
)
async def test_a_link_continues_after_a_name_and_has_no_system_files(home, after, expected):
    await store_all(home, b".DS_Store", b"10", b"2", b"y/a", b"z/a")
    link = home.link(home.admin)
    assert keys_of(await link.list_by_name(b"", after, limit=2, keys_max=5)) == expected
    assert await link.list_by_name(b"", after, limit=2, keys_max=4) is None


async def test_the_first_name_can_be_on_a_later_page(home):
    await store_all(home, b"10", b"2")
    home.listing.objects = partial(home.listing.objects, limit=1)
    assert keys_of(await home.admin.list_by_name(b"", b"", limit=1, keys_max=9)) == [b"2"]


async def test_a_link_walks_a_folder_that_its_member_may_list_only_level_by_level(home):
    by_level = allow("ListBucket", "home", {"StringEquals": {"s3:delimiter": "/"}})
    member = await home.member(by_level, HIDES_SECRET)
    home.link(member).require_walk(b"open/")
    with pytest.raises(AccessDenied):
        home.link(member).require_walk(b"secret/")
    with pytest.raises(AccessDenied):
        member.require_walk(b"open/")
    assert await outcome(member.list_below(b"open/", b"", 9)) == "denied"


# --- members


async def member_of(home, folder):
    return await home.member(allow("List*", "home", below(folder)), allow("*", f"home/{folder}*"))


async def test_above_a_grant_only_the_way_to_it_is_shown(home):
    await store_all(home, b"a", b"m/a", b"m/b", b"m/own/", b"m/own/a", b"secret/a", b"secret/b")
    member = await member_of(home, "m/own/")
    page = await member.list_folder(b"")
    assert (page.prefixes, page.entries) == ([b"m/"], [])
    assert keys_of((await member.search(sorted_view())).entries) == [b"m/"]
    assert keys_of((await member.search(sorted_view("a"))).entries) == [b"m/own/a"]
    assert keys_of(await member.search_small("a", keys_max=3)) == [b"m/own/a"]
    for folder in (b"", b"m/"):
        page = await member.list_shown(folder, ListMarker(folder[:1], inclusive=False), limit=3)
        assert (keys_of(page.entries), page.next) == ([b"m/own/", b"m/own/a"], None)
    assert await member.shows_folder(b"m/")
    assert not await member.shows_folder(b"m/own/missing/")
    assert not await member.shows_folder(b"secret/")


async def test_no_page_and_no_position_names_a_hidden_file(home):
    await store_all(home, b"a", b"secret/a", b"secret/b", b"secret0", b"z")
    member = await home.member(EVERYTHING, HIDES_SECRET)
    start = START
    for expected in ([b"a"], [], [b"secret0"], [b"z"]):
        page = await member.list_shown(b"", start, limit=1)
        assert keys_of(page.entries) == expected
        assert "secret/" not in repr(page.next)
        start = page.next
    assert start is None
    member.list_shown = partial(member.list_shown, limit=1)
    assert [key async for key in member.walk(b"")] == [b"a", b"secret0", b"z"]


async def test_searches_sizes_and_the_bin_count_nothing_hidden(home):
    await store_all(home, b"a", b"secret/a")
    await home.store_deleted(b"secret/deleted")
    member = await home.member(EVERYTHING, HIDES_SECRET)
    first = await member.search(View(b"", Order(), Search("a"), limit=1))
    assert (keys_of(first.entries), first.found) == ([b"a"], 1)
    assert (await member.measure(b"")).files == 1
    assert (await member.bin(BinView(b"", Search("")), b"", FIRST)).rows == []


async def test_the_results_of_the_index_are_checked_against_the_rights(home, monkeypatch):
    """This second check matters if a policy has a gap that `wholly_listable` does not know."""
    await store_all(home, b"a", b"secret/a")
    await home.store_deleted(b"secret/deleted")
    member = await home.member(EVERYTHING, HIDES_SECRET)
    monkeypatch.setattr(member.rights, "wholly_listable", lambda *_: [b""])
    assert keys_of((await member.search(sorted_view("a"))).entries) == [b"a"]
    assert (await member.bin(BinView(b"", Search("")), b"", FIRST)).rows == []


@pytest.mark.parametrize(
    ("statements", "is_shown"),
    [
        ([EVERYTHING], True),
        ([], False),
        ([EVERYTHING, deny("ListBucketVersions", "home", below("secret/"))], False),
        ([allow("ListBucketVersions", "home", {"StringEquals": {"s3:delimiter": "/"}})], False),
    ],
)
async def test_the_size_of_the_bin_needs_the_right_to_list_all_of_it(home, statements, is_shown):
    await home.store_deleted(b"secret/a")
    member = await home.member(allow("ListBucket"), *statements)
    size = await member.measure(b"")
    assert size.is_whole
    assert size.is_exact
    assert (size.usage is not None) == is_shown
