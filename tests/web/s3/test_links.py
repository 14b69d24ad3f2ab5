"""Tests links to folders, links with a password, and upload links, as visitors use them."""

import asyncio
import html
import io
import re
import zipfile

import aiohttp
import pytest
import pytest_asyncio

from garage_lite.core.errors import DiskFull, Undecided
from garage_lite.core.store import link_usage
from garage_lite.core.store.link_usage import LinkFull, LinkUsage, received
from garage_lite.core.store.objects import service as objects
from garage_lite.web.s3.links import folder, password, upload
from tests.core.layout.build import node
from tests.support.waiting import until_async
from tests.web.s3.auth.policies import deny
from tests.web.s3.auth.sample_requests import CONTENT
from tests.web.s3.link_world import LinkWorld


@pytest_asyncio.fixture
async def w(tmp_path):
    async with LinkWorld(tmp_path) as world:
        await world.call("PUT", "/bucket")
        yield world


def listed(answer):
    return list(map(html.unescape, re.findall("<li><a .*<bdi>([^<]*)", answer.body.decode())))


async def test_a_folder_shows_only_what_it_may_deliver(w, monkeypatch):
    monkeypatch.setattr(folder, "PAGE_ENTRIES", 2)
    await w.call("PUT", "/bucket/in/", body=b"")
    await w.fill("in/<a>&", "in/b/1", "in/b/2", "in/hidden/x", "in/u/v/x", "in/z", "inner")
    await w.fill("in/hidden-tag", headers={"x-amz-tagging": "use=own"})
    await w.set_policy(
        deny("*", "s3:GetObject", "/in/hidden/*"),
        deny("*", "s3:GetObject", StringEquals={"s3:ExistingObjectTag/use": "own"}),
        deny("*", "s3:ListBucket", "", StringEquals={"s3:prefix": "in/u/"}),
    )
    link = await w.link("folder")
    first = await w.visit(link)
    following = html.unescape(re.search('rel="next" href="([^"]*)', first.body.decode())[1])
    assert (listed(first), listed(await w.visit(link, following))) == (["b", "<a>&"], ["z"])
    assert listed(await w.visit(link, "?folder=b")) == ["1", "2"]
    assert (await w.visit(link, "?file=b/1")).body == CONTENT
    for path in ("../inner", "/inner", "hidden/x", "hidden-tag", "none", "x" * 2000):
        assert (await w.visit(link, f"?file={path}")).status == 404
    for version in (aiohttp.HttpVersion10, aiohttp.HttpVersion11):
        archive = zipfile.ZipFile(io.BytesIO((await w.visit(link, "?zip", version=version)).body))
        renamed = "in/_a_&~3df29fc8699f4ad6"  # so that Windows accepts it
        assert archive.namelist() == ["in/", renamed, "in/b/1", "in/b/2", "in/z"]
        assert archive.read("in/z") == CONTENT
    assert (await w.send(link, 1)).status == 405


@pytest.mark.parametrize(
    ("limit", "status"), [("LINK_ARCHIVES_MAX", 429), ("LINK_ARCHIVE_BYTES", 400)]
)
async def test_archives_are_bounded(w, monkeypatch, limit, status):
    await w.fill("in/a")
    monkeypatch.setattr(folder, limit, 0)
    assert (await w.visit(await w.link("folder"), "?zip")).status == status
    assert w.context.links.archives == 0


@pytest.mark.parametrize(
    ("kind", "key"), [("file", "in/diary"), ("folder", "in/"), ("upload", "in/")]
)
async def test_nothing_works_without_the_password(w, monkeypatch, kind, key):
    await w.fill("in/diary")
    link, other = [await w.link(kind, key, "é 1".encode(), 9) for _ in "12"]
    proof = (await w.enter(link, " e\u0301\u00a01\u200b\n")).headers["location"]
    opened = await w.visit(link, f"{proof}&file=diary")
    assert (opened.status, opened.body == CONTENT) == (200, kind != "upload")
    assert (await w.visit(link, proof)).headers["content-type"].startswith("text/html")
    assert (await w.visit(other, proof)).status == 403
    monkeypatch.setattr(password, "PROOF_MS", -1000)
    expired = (await w.enter(link, "é 1")).headers["location"]
    for query in ("", "?file=diary", "?zip", "?access=é", proof.replace("=", "=9"), expired):
        answer = await w.visit(link, query)
        assert answer.status == 403 and b"diary" not in answer.body
    assert (await w.send(link, 1)).status == (403 if kind == "upload" else 405)


@pytest.mark.tier("medium")
async def test_wrong_passwords_and_tokens_are_throttled(w, monkeypatch):
    first, second, third = [await w.link("folder", secret=b"right") for _ in "123"]
    now_us = w.clock.monotonic_us()
    monkeypatch.setattr(w.clock, "monotonic_us", lambda: now_us // 10**6 * 10**6)
    for _ in range(30):
        w.context.links.passwords_by_link.failed(third.id, now_us // 10**6)
    assert [(await w.enter(link, "right")).status for link in (third, first)] == [429, 303]
    answers = await asyncio.gather(*(w.enter(first, "wrong") for _ in range(12)))
    assert sorted(answer.status for answer in answers) == [403] * 10 + [429] * 2
    assert (await w.enter(second, "right")).status == 429
    dead = [(await w.visit(first._replace(token="a" * 26))).status for _ in range(21)]
    assert dead == [404] * 20 + [429]
    now_us += 60_000_000
    assert [(await w.enter(link, "right")).status for link in (third, first)] == [303, 303]


async def test_an_upload_stays_in_its_folder_and_learns_nothing(w):
    await w.fill("in/diary.txt")
    link = await w.link("upload", limit=10**9)
    names = ("diary.txt", "../../up", "C:\\a\\b", "/root", "é" * 300 + ".jpg", "a\u202e\0.html")
    answers = [await w.send(link, 1, name) for name in names]
    assert {(answer.status, answer.body.decode()) for answer in answers} == {(200, "1\u00a0GB")}
    assert {(await w.send(link, 1, name)).status for name in ("", "..", "a/")} == {400}
    stored = await w.stored()
    assert stored.pop("in/diary.txt") == len(CONTENT)
    expected = {"diary.txt", "up", "b", "root", "é" * 100 + ".jpg", "a__.html"}
    assert {re.sub(r"^in/(.*)-\w{8}", r"\1", key) for key in stored} == expected
    page = await w.call("GET", f"/bucket/{min(stored)}")
    assert page.headers["content-disposition"] == "attachment"
    pages = {(await w.visit(link, q)).body for q in ("", "?file=diary.txt", "?zip", "?folder=")}
    assert len(pages) == 1 and b"diary" not in pages.pop()


async def test_an_upload_that_loses_a_race_for_its_name_replaces_nothing(w, monkeypatch):
    monkeypatch.setattr(upload, "token_text", lambda random: "same")
    link = await w.link("upload", limit=9000)
    wire = await w.begin(link, 9000)
    await w.fill("in/f-same")
    await wire.send(bytes(9000))
    assert (await wire.answer()).status == 412
    wire.close()
    assert (await w.stored(), received(w.names, link)) == ({"in/f-same": len(CONTENT)}, (0, 0))


@pytest.mark.parametrize("size", [10, 50_000])
async def test_concurrent_uploads_keep_to_the_limit(w, monkeypatch, size):
    monkeypatch.setattr(link_usage, "UPLOAD_LINK_FILES_MAX", 4)
    link = await w.link("upload", limit=3 * size)
    assert (await w.send(link, size, chunked=True)).status == 411
    answers = await asyncio.gather(*(w.send(link, size) for _ in range(8)))
    assert sorted(answer.status for answer in answers) == [200] * 3 + [413] * 5
    assert [(await w.send(link, 0)).status for _ in "12"] == [200, 413]
    assert sorted((await w.stored()).values()) == [0, size, size, size]


async def test_nodes_that_count_at_once_keep_to_the_limit(w):
    link = await w.link("upload", limit=10)
    nodes = [LinkUsage(w.context.links.settings, w.names, node(number)) for number in (1, 2, 3)]
    results = await asyncio.gather(*(each.count(link, 6) for each in nodes), return_exceptions=True)
    accepted = sum(not isinstance(result, LinkFull) for result in results)
    assert accepted <= 1 and received(w.names, link) == (6 * accepted, accepted)


async def test_an_interrupted_upload_costs_nothing_and_a_revocation_stops_one(w):
    link = await w.link("upload", limit=9000)
    wire = await w.begin(link, 9000)
    assert (await w.send(link, 1)).status == 413
    wire.close()
    await until_async(lambda: not w.context.links.arriving)
    wire = await w.begin(link, 9000)
    await w.links.revoke(link, 0)
    await wire.send(bytes(9000))
    assert ((await wire.answer()).status, await w.stored()) == (404, {})
    wire.close()


@pytest.mark.parametrize(("error", "counted"), [(DiskFull, 0), (Undecided, 5)])
async def test_a_failed_commit_counts_only_if_it_may_have_stored(w, monkeypatch, error, counted):
    async def fail(*args, **options):
        raise error("for the owner")

    link = await w.link("upload", limit=10)
    monkeypatch.setattr(objects, "commit_version", fail)
    answer = await w.send(link, 5)
    assert answer.status >= 500 and b"owner" not in answer.body
    assert received(w.names, link).size == counted


async def test_a_header_without_effect_does_not_satisfy_a_policy(w):
    name = "x-amz-server-side-encryption"
    await w.set_policy(deny("*", "s3:PutObject", StringNotEquals={f"s3:{name}": "AES256"}))
    link = await w.link("upload", limit=10)
    assert (await w.send(link, 1, headers={name: "AES256"})).status == 403
