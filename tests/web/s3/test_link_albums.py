"""Tests what links send for photos and videos. tests/e2e/test_photos.py has the browser's side."""

import html
import re

import pytest
import pytest_asyncio

from garage_lite.core.store.objects.thumbnails import store_thumbnail
from garage_lite.web.s3.links import album, assets, folder, media, pages, password
from tests.support.thumbnail_images import jpeg
from tests.web.s3.auth.policies import deny
from tests.web.s3.auth.sample_requests import CONTENT
from tests.web.s3.link_world import LinkWorld

JPEG = jpeg()


@pytest_asyncio.fixture
async def w(tmp_path):
    async with LinkWorld(tmp_path) as world:
        await world.call("PUT", "/bucket")
        yield world


def urls(answer, attribute):
    return list(map(html.unescape, re.findall(f'{attribute}="([^"]*)', answer.body.decode())))


def names(answer):
    return list(map(html.unescape, re.findall("<span>([^<]*)</span>", answer.body.decode())))


@pytest.mark.parametrize("sorted_max", [1, 100])
async def test_system_files_take_no_place_on_a_page(w, monkeypatch, sorted_max):
    monkeypatch.setattr(folder, "PAGE_ENTRIES", 2)
    monkeypatch.setattr(folder, "SORTED_ENTRIES_MAX", sorted_max)
    await w.fill(*(f"in/{key}" for key in ("._a", "._b", ".DS_Store", "a", "b", "thumbs.db")))
    page = await w.visit(await w.link("folder"))
    assert re.findall(rb'file=([^"&]*)', page.body) == [b"a", b"b"]
    assert urls(page, 'rel="next" href') == []


async def test_only_photos_and_videos_are_displayed(w, monkeypatch):
    monkeypatch.setattr(album, "PAGE_PICTURES", 1)
    keys = ("._a.jpg", 'a"><b>.JPG', "b.mov", "c.png", "d.svg", "e.html", "f/g")
    await w.fill(*(f"in/{key}" for key in keys), headers={"content-type": "text/html"})
    link = await w.link("folder")
    first = await w.visit(link)
    second = await w.visit(link, *urls(first, 'rel="next" href'))
    assert (names(first), names(second)) == (["f", *keys[1:3]], [*keys[3:6]])
    script_sources = re.search("script-src [^;]*", first.headers["content-security-policy"])[0]
    assert "self" not in script_sources and f"'nonce-{urls(first, 'nonce')[0]}'" in script_sources
    for url, kind in zip(
        urls(first, "data-source"), ("image/jpeg", "video/quicktime"), strict=True
    ):
        answer = await w.visit(link, url)
        headers = answer.headers
        assert (answer.body, headers["content-type"]) == (CONTENT, kind)
        assert headers["cache-control"].startswith("private, max-age=")
        assert headers["content-security-policy"] == "default-src 'none'; sandbox"
        assert headers["x-content-type-options"] == "nosniff"
    for name in ("d.svg", "e.html", "._a.jpg"):
        version = await w.context.objects.head(w.names.resolve("bucket").id, f"in/{name}".encode())
        headers = (await w.visit(link, f"?file={name}&content={version.id.hex()}")).headers
        assert headers["content-type"] == "application/octet-stream"
        assert headers["content-disposition"].startswith("attachment")
    await w.fill("in/b.mov")
    replaced = await w.visit(link, urls(first, "data-source")[1])
    assert (replaced.status, replaced.headers["cache-control"]) == (404, "no-store")
    script = await w.call("GET", urls(first, " src")[0])
    assert b"openViewer" in script.body and "immutable" in script.headers["cache-control"]
    assert (await w.call("GET", assets.asset_url("photos/../api.js"))).status == 404


async def all_names(w, link, query=""):
    page = await w.visit(link, query)
    following = urls(page, 'rel="next" href')
    return names(page) + (await all_names(w, link, *following) if following else [])


async def test_pages_have_the_console_s_order_unless_the_folder_is_too_large(w, monkeypatch):
    monkeypatch.setattr(folder, "PAGE_ENTRIES", 1)
    files = ["I_02.jpg", "I_2.jpg", "i_2.jpg", "I_10.jpg"]
    await w.fill("in/z/a", "in/Été/a", *(f"in/{name}" for name in files))
    link = await w.link("folder")
    monkeypatch.setattr(album.Entry, "shown_type", "image/jpeg")  # Every page is a grid.
    assert await all_names(w, link) == ["Été", "z", *files]
    by_key = [*sorted(files), "z", "Été"]
    assert await all_names(w, link, "?folder=&after=I_10.jpg") == by_key[2:]
    monkeypatch.setattr(folder, "SORTED_ENTRIES_MAX", 5)
    assert await all_names(w, link) == by_key
    assert await all_names(w, link, "?past=I_2.jpg") == files[2:]
    monkeypatch.setattr(folder, "SORTED_ENTRIES_MAX", 2)
    assert b"Many files have been added" in (await w.visit(link, "?past=I_2.jpg")).body


@pytest.mark.tier("medium")
async def test_a_photo_s_address_lasts_and_opens_nothing_else(w, monkeypatch):
    await w.fill("in/a.jpg", "in/b.jpg")
    bucket, objects = w.names.resolve("bucket"), w.context.objects
    version = await objects.head(bucket.id, b"in/a.jpg")
    await store_thumbnail(objects.storage, bucket, b"in/a.jpg", version, JPEG, 4, 3)
    link, other = [await w.link("folder", secret=b"1") for _ in "12"]
    first = await w.visit(link, (await w.enter(link, "1")).headers["location"])
    monkeypatch.setattr(password, "PROOF_MS", 5000)
    second = await w.visit(link, (await w.enter(link, "1")).headers["location"])
    source, thumbnail = (urls(first, name)[0] for name in ("data-source", "data-thumbnail"))
    assert (source, thumbnail) == (
        urls(second, "data-source")[0],
        urls(second, "data-thumbnail")[0],
    )
    assert [(await w.visit(link, url)).body for url in (source, thumbnail)] == [CONTENT, JPEG]
    proof = source[source.index("access=") :]
    for query in (f"?{proof}", f"{source}&zip", source.replace("a.jpg", "b.jpg")):
        assert (await w.visit(link, query)).status == 403
    assert (await w.visit(other, source)).status == 403
    await w.set_policy(deny("*", "s3:GetObject", "/in/a.jpg"))
    assert [(await w.visit(link, url)).status for url in (source, thumbnail)] == [404, 404]
    await w.call("DELETE", "/bucket?policy")
    await w.links.revoke(link, 0)
    assert [(await w.visit(link, url)).status for url in (source, thumbnail)] == [404, 404]


def test_a_page_of_photos_leaves_its_opener_over_https():
    plain, secure = (
        dict(pages.Pages("").album(pages.Heading("", ""), "", "n", is_secure=each).headers)
        for each in (False, True)
    )
    assert "sandbox" in plain["Content-Security-Policy"]
    assert "sandbox" not in secure["Content-Security-Policy"]
    assert secure["Cross-Origin-Opener-Policy"] == "same-origin"


@pytest.mark.parametrize(
    ("language", "day"),
    [
        ("en-GB,en", "2 Jan"),
        ("de", "2 Jan"),
        ("en-US,en", "Jan 2,"),
        ("", "Jan 2,"),
        ("fr", "2 janv."),
    ],
)
def test_a_date_without_javascript(language, day):
    assert f">{day} 1970, 00:00 UTC</time>" in pages.Pages(language).until(86_400_000)


def test_the_console_has_the_same_kinds_of_files():
    script = (assets._DIRECTORY / "photos/kinds.js").read_text()
    for name, extensions in (("IMAGE", media.IMAGES), ("VIDEO", media.VIDEOS)):
        pattern = re.search(f"{name} = /(.*)/i", script)[1]
        assert {each for each in media.TYPES if re.search(pattern, f".{each}")} == set(extensions)
    assert f"SMALL_BYTES = {media.SMALL_BYTES // 1024} * 1024" in script
