"""Which folder a typed name means, and so which files a grant of that name opens."""

from unittest.mock import AsyncMock

import pytest

from garage_lite.core.errors import InvalidArgument, Unavailable
from garage_lite.core.store.files import folder_names
from garage_lite.core.store.files.folder_names import FolderNames, Found
from tests.core.store.files.sharing import configure
from tests.core.workers.folders.household import simulated

COMPOSED = "\u00e9"
DECOMPOSED = "e\u0301"


async def names_among(h, *keys):
    await configure(h)
    await h.put(*keys)
    return FolderNames(h.node.listing, h.bucket, lambda _: True, [])


GRANTS = {
    "a star is the bucket": (["*/1"], "*", ""),
    "stars and slashes too": ([], "/*/", ""),
    "unless a folder has that name": (["*/1"], "*/", "*/"),
    "a final star": ([], "/a/*", "a/"),
    "stray spaces": ([], "a / /b", "a/b/"),
    "a blank name between folders": ([f"a/{DECOMPOSED}/1"], f"a/ /{COMPOSED}", f"a/{DECOMPOSED}/"),
    "a blank name matches no other": (["a/  /1"], "a/ /b", "a/b/"),
    "nor the empty one": (["a//1"], "a/ /b", "a/b/"),
    "the bucket's name": (["a/1"], " /home/a", "a/"),
    "the bucket's name before a new folder": ([], "home/a", "home/a/"),
    "the bucket's name further down": (["a/1", "home/b/1"], "a/home/b", "a/home/b/"),
    "the bucket's name alone": ([" /1"], "home/ ", "home/"),
    "another first name": (["a/1"], "other/a", "other/a/"),
    "the exact spelling": ([f"{COMPOSED}/b/1", f"{DECOMPOSED}/1"], COMPOSED, f"{COMPOSED}/"),
    "then without spaces": ([f"{COMPOSED}/1", f"{DECOMPOSED}/1"], f"{COMPOSED} ", f"{COMPOSED}/"),
    "then the same spaces": ([f"{DECOMPOSED}/1", f"{DECOMPOSED} /1"], COMPOSED, f"{DECOMPOSED}/"),
    "then other spaces": ([" a/1", "ab/1"], "a", " a/"),
    "a file is no folder": ([DECOMPOSED], COMPOSED, f"{COMPOSED}/"),
}


@pytest.mark.parametrize(("keys", "text", "folder"), GRANTS.values(), ids=GRANTS)
@simulated
async def test_the_folder_of_a_grant(h, keys, text, folder):
    names = await names_among(h, *keys)
    assert await names.granted(text) == folder


@simulated
async def test_a_grant_needs_one_whole_folder(h):
    names = await names_among(h, " twin/1", "twin /1")
    for text in ("s3://home/a", "a*", "${aws:username}", "/ /", "twin", "\ud800", "a" * 1024):
        with pytest.raises(InvalidArgument):
            await names.granted(text)


@simulated
async def test_without_a_listing_only_an_ascii_name_is_granted(h):
    names = await names_among(h)
    h.node.listing.objects = AsyncMock(side_effect=Unavailable())
    assert await names.granted("a") == "a/"
    with pytest.raises(Unavailable):
        await names.granted(COMPOSED)


@simulated
async def test_a_lookup_reveals_only_granted_and_listable_folders(h):
    await h.put("secret/1")
    names = FolderNames(h.node.listing, h.bucket, lambda _: False, ["a/b/", "c/", "c /", " c/"])
    assert await names.typed("", "secret") == Found(existing="", new="secret/")
    assert await names.typed("", "a/b//c") == Found(existing="a/b/", new="c/")
    assert await names.typed("", " c ") == Found(existing="c/", new="")


@simulated
async def test_only_an_upload_keeps_stray_spaces_and_empty_names(h):
    names = await names_among(h, "/1", "a/1")
    assert (await names.uploaded("", " /b /")).folder == " /b /"
    assert (await names.typed("", "home/a/b ")).folder == "a/b/"
    assert (await names.typed("", "/")).folder == ""


@simulated
async def test_a_spelling_is_found_beyond_the_first_page(h, monkeypatch):
    monkeypatch.setattr(folder_names, "PAGE_ENTRIES", 1)
    names = await names_among(h, "a/1", f"{DECOMPOSED}/1", f"{DECOMPOSED}/2")
    await h.put(f"{DECOMPOSED} 1", f"{DECOMPOSED} 2")
    assert await names.granted(COMPOSED) == f"{DECOMPOSED}/"
