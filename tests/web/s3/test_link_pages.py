"""Tests the page of a link to one file, its addresses, and the figures on a folder's page."""

import asyncio
import html
import re
from pathlib import Path
from urllib.parse import urljoin

import aiohttp
import pytest
import pytest_asyncio

import garage_lite.web
from garage_lite.core.store.objects.thumbnails import store_thumbnail
from garage_lite.core.store.share_links import ShareLink
from garage_lite.web.http.redaction import redacted
from garage_lite.web.s3.links import addresses, icons, media, pages, tally
from tests.support.thumbnail_images import jpeg
from tests.web.s3.auth.policies import deny
from tests.web.s3.auth.sample_requests import CONTENT
from tests.web.s3.handlers.sse_c import KEY
from tests.web.s3.link_world import LinkWorld
from tests.web.world import Answer

BROWSER = {"Accept": "text/html,application/xhtml+xml,*/*;q=0.8"}
SSE_S3 = {"x-amz-server-side-encryption": "AES256"}
WEB = Path(garage_lite.web.__file__).parent


@pytest_asyncio.fixture
async def w(tmp_path):
    async with LinkWorld(tmp_path) as world:
        await world.call("PUT", "/bucket")
        yield world


async def fetch(w, path, headers=BROWSER, method="GET"):
    async with aiohttp.request(method, f"http://{w.host}{path}", headers=headers) as got:
        return Answer(got.status, got.headers, await got.read())


async def shared(w, key, secret=b"", **options):
    """Store a file and share it. Return the link, and the path that a visitor ends up on."""
    await w.fill(key, **options)
    link = await w.link("file", key, secret)
    proof = (await w.enter(link, secret.decode())).headers["location"] if secret else ""
    return link, addresses.link_path(link) + proof


def found(answer, pattern):
    return html.unescape(re.search(pattern, answer.body.decode())[1]).replace("\u00a0", " ")


def facts(answer):
    return found(answer, '<p class="facts">([^<]*)')


def source(answer):
    return found(answer, 'data-source="([^"]*)')


@pytest.mark.parametrize(
    ("key", "path"),
    [
        ("Holiday/IMG_1.JPG", "/_s/abc/IMG_1.jpg"),
        ("Déclaration d’impôts (2025).pdf", "/_s/abc/Declaration-d-impots-2025.pdf"),
        ('-_<b>"?#%/..\u202e$(x).mov', "/_s/abc/x.mov"),
        ("写真.heic", "/_s/abc/file.heic"),
        ("a" * 39 + " b.mkv", "/_s/abc/" + "a" * 39 + ".mkv"),
        ("letter.docx", "/_s/abc"),
        ("a.pdf/notes", "/_s/abc"),
        ("pdf", "/_s/abc"),
    ],
)
def test_the_address_of_a_photo_video_or_pdf_ends_with_a_plain_name(key, path):
    link = ShareLink("abc", "00", key, "etag", 1)
    assert addresses.link_path(link) == path
    assert addresses.link_path(link._replace(password_hash="hash")) == "/_s/abc"
    assert addresses.link_path(link._replace(kind="folder", key=f"{key}/")) == "/_s/abc"


@pytest.mark.parametrize("name", ["a.jpg", "a.mp4", "a.pdf", "a.svg"])
async def test_only_a_browser_gets_a_page_and_old_addresses_keep_their_meaning(w, name):
    link, path = await shared(w, name)
    page = await fetch(w, path)
    assert (found(page, "<h1><bdi>(.*?)<"), facts(page)) == (name, f"{len(CONTENT)} bytes")
    assert found(page, "<time [^>]*>([^<]*)") == "May 15, 2109, 07:35 UTC"
    bare, download = f"/_s/{link.token}", found(page, 'class="button" href="([^"]*)')
    old_addresses = [bare + end for end in ("", ".", "/", "/.", "?a=/b")]
    had_page = name in ("a.jpg", "a.mp4")  # Release 0.5.0 showed these in its viewer.
    if had_page:
        assert b'class="preview"' in (await fetch(w, bare)).body
    for target, headers in (
        *((address, {"Accept": "*/*"} if had_page else BROWSER) for address in old_addresses),
        (path + download, BROWSER),
        (path, {"Accept": "*/*"}),
        (path, {"Accept": "image/avif,image/webp,image/*,*/*;q=0.8"}),
        (path, {"Accept": "text/html, image/jpeg, */*"}),
    ):
        answer = await fetch(w, target, headers)
        assert (answer.status, answer.body) == (200, CONTENT)
        assert answer.headers["content-disposition"] == f"attachment; filename*=UTF-8''{name}"
        assert answer.headers["content-type"] == "application/octet-stream"
        assert answer.headers["cache-control"] == "no-store"
    resumed = await fetch(w, path, BROWSER | {"Range": "bytes=1-2"})
    assert (resumed.status, resumed.body) == (206, CONTENT[1:3])


@pytest.mark.parametrize("secret", [b"", b"1"])
@pytest.mark.parametrize(
    ("name", "kind"),
    [("a.jpg", "image/jpeg"), ("a.mp4", "video/mp4"), ("a.pdf", "application/pdf")],
)
async def test_the_name_decides_the_type_of_a_preview(w, name, kind, secret):
    _, path = await shared(w, name, secret, headers={"content-type": "text/html"} | SSE_S3)
    preview = await fetch(w, urljoin(path, source(await fetch(w, path))))
    assert (preview.body, preview.headers["content-type"]) == (CONTENT, kind)
    assert preview.headers["x-content-type-options"] == "nosniff"
    assert preview.headers["content-security-policy"].startswith("default-src 'none';")


@pytest.mark.parametrize("name", ["a.svg", "a.html", "a.avi"])
async def test_other_files_get_an_icon_in_a_sandbox(w, name):
    link, _ = await shared(w, name, headers={"content-type": "application/pdf"})
    page = await w.visit(link, "/a.pdf", headers=BROWSER)
    assert b"data-source" not in page.body and b'class="kind"' in page.body
    policy = page.headers["content-security-policy"]
    assert policy.endswith("sandbox allow-scripts allow-forms allow-downloads")
    assert (await fetch(w, addresses.pdf_path(link))).status == 404


@pytest.mark.parametrize(
    ("is_secure", "has_frame", "end", "opener"),
    [
        (False, False, "; sandbox allow-scripts allow-same-origin allow-downloads", None),
        (False, True, "; frame-ancestors 'none'; frame-src 'self'", None),
        (True, False, "; frame-ancestors 'none'", "same-origin"),
        (True, True, "; frame-ancestors 'none'; frame-src 'self'", "same-origin"),
    ],
)
def test_the_isolation_of_a_preview(is_secure, has_frame, end, opener):
    heading = pages.Heading("", "")
    page = pages.Pages("").preview(heading, "", is_secure=is_secure, has_frame=has_frame)
    policy = dict(page.headers)["Content-Security-Policy"]
    assert policy.endswith(end) and re.search("script-src( 'sha256-[^']*'){2};", policy)
    assert dict(page.headers).get("Cross-Origin-Opener-Policy") == opener


async def test_a_pdf_s_address_has_no_secret_and_opens_nothing_else(w):
    link, path = await shared(w, "a.pdf", b"1")
    other, _ = await shared(w, "b.pdf")
    pdf = source(await fetch(w, path))
    assert re.fullmatch(f"/_s/_pdf/{link.id}/[0-9a-f]{{32}}/a.pdf", pdf)
    assert link.token not in pdf and path[-32:] not in pdf
    assert redacted(pdf) == redacted(addresses.link_path(other)) == "/_s/..."
    for query in ("", "?file=", "?zip=", "?thumbnail=", "?content=1"):
        answer = await fetch(w, pdf + query)
        assert (answer.body, answer.headers["cache-control"]) == (CONTENT, "no-store")
    assert (await fetch(w, pdf, {"Range": "bytes=1-2"})).body == CONTENT[1:3]
    assert [(await fetch(w, pdf, method=each)).status for each in ("POST", "PUT")] == [405, 405]
    for forged in (
        pdf.replace(link.id, other.id),
        addresses.pdf_path(link._replace(password_hash="")),
        "/_s/_pdf/",
    ):
        assert (await fetch(w, forged)).status == 404


@pytest.mark.parametrize(
    ("change", "status"),
    [
        ("revoked", 404),
        ("expired", 404),
        ("deleted", 404),
        ("replaced", 404),
        ("denied", 403),
        ("blocked", 403),
    ],
)
async def test_a_page_and_its_pdf_end_with_the_link(w, monkeypatch, change, status):
    versioning = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
    assert (await w.call("PUT", "/bucket", "versioning=", body=versioning)).status == 200
    link, path = await shared(w, "diary.pdf")
    pdf = source(await fetch(w, path))
    if change == "revoked":
        await w.links.revoke(link, 0)
    elif change == "expired":
        monkeypatch.setattr(w.clock, "now_ms", lambda: link.expires_ms)
    elif change == "deleted":
        await w.call("DELETE", "/bucket/diary.pdf")
    elif change == "replaced":
        await w.call("PUT", "/bucket/diary.pdf", body=b"later")
    elif change == "denied":
        await w.set_policy(deny("*", "s3:GetObject"))
    else:
        await w.block("RestrictPublicBuckets")
    for answer in (await fetch(w, path), await fetch(w, pdf)):
        assert (answer.status, found(answer, "<h1><bdi>(.*?)<")) == (status, "Not available")
        assert b"diary" not in answer.body


async def link_to_pdf(w, content, headers):
    stored = await w.call("PUT", "/bucket/a.pdf", body=content, headers=headers)
    bucket, etag = w.names.resolve("bucket").id.hex(), stored.headers["etag"].strip('"')
    await w.links.add(link := ShareLink("a" * 26, bucket, "a.pdf", etag, 2**42), 0)
    return link


async def test_an_empty_pdf_has_no_preview(w):
    page = await fetch(w, addresses.link_path(await link_to_pdf(w, b"", {})))
    assert facts(page) == "0 bytes" and b"data-source" not in page.body


async def test_a_file_with_a_customer_s_key_gets_no_page(w):
    link = await link_to_pdf(w, CONTENT, KEY)
    for path in (addresses.link_path(link), addresses.pdf_path(link)):
        answer = await fetch(w, path)
        assert answer.status == 400 and b"(SSE-C)" in answer.body


async def test_only_a_stored_thumbnail_stands_in_for_a_photo(w):
    for name in ("a.heic", "small.jpg"):
        _, path = await shared(w, name)
        assert b"<img" not in (await fetch(w, path)).body
    bucket, objects = w.names.resolve("bucket"), w.context.objects
    version = await objects.head(bucket.id, b"small.jpg")
    await store_thumbnail(objects.storage, bucket, b"small.jpg", version, jpeg(), 4, 3)
    assert (await fetch(w, path + found(await fetch(w, path), '<img src="([^"]*)'))).body == jpeg()


async def test_a_name_is_neither_markup_nor_reordered(w):
    _, path = await shared(w, '<i>"\u202e/<b>"\u202egpj.pdf')
    album = await w.link("folder", '<i>"\u202e/')
    page, listing = (await fetch(w, path)).body.decode(), (await w.visit(album)).body.decode()
    assert "<h1><bdi>&lt;b&gt;&quot;\ufffdgpj.pdf</bdi></h1>" in page
    assert "<h1><bdi>&lt;i&gt;&quot;\ufffd</bdi></h1>" in listing
    assert not re.search("<[bi]>|\u202e", page + listing)


async def test_a_folder_counts_only_what_can_be_downloaded(w):
    async def put(key, size, **headers):
        await w.call("PUT", f"/bucket/{key}", body=bytes(size), headers=headers)

    for key, size in {"in/a": 1, "in/empty": 0, "in/b/c": 20, "in/b/": 0, "inner": 9000}.items():
        await put(key, size)
    for key in ("in/.DS_Store", "in/b/._c", "in/denied", "in/unlisted/x", "in/deleted"):
        await put(key, 9000)
    await w.call("DELETE", "/bucket/in/deleted")
    await put("in/sse-s3", 300, **SSE_S3)
    await put("in/sse-c", 9000, **KEY)
    await put("in/tagged", 9000, **{"x-amz-tagging": "use=own"})
    await w.set_policy(
        deny("*", "s3:GetObject", "/in/denied"),
        deny("*", "s3:GetObject", StringEquals={"s3:ExistingObjectTag/use": "own"}),
        deny("*", "s3:ListBucket", "", StringEquals={"s3:prefix": "in/unlisted/"}),
    )
    link = await w.link("folder")
    assert facts(await w.visit(link)) == "4 files · 321 bytes"
    in_french = await w.visit(link, "?folder=b/", headers={"Accept-Language": "fr"})
    assert facts(in_french) == "1 fichier · 20 octets"
    empty = await w.visit(link, "?folder=none/")
    assert facts(empty) == "" and b"zip=" not in empty.body


@pytest.mark.parametrize(
    ("limits", "shown"),
    [
        ({"KEYS_MAX": 8}, "8 files · 80 bytes"),
        ({"KEYS_MAX": 6}, "More than 5 files · more than 59 bytes"),
        ({"TIME_US_MAX": 0}, "More than 1 file · more than 19 bytes"),
    ],
)
async def test_the_count_is_bounded(w, monkeypatch, limits, shown):
    for name, value in {"BATCH_KEYS": 2, **limits}.items():
        monkeypatch.setattr(tally, name, value)
    for number in range(8):
        await w.call("PUT", f"/bucket/in/{number}/a", body=bytes(10))
    assert facts(await w.visit(await w.link("folder"))) == shown


async def test_a_crowd_gets_its_pages_without_more_counts(w, monkeypatch):
    await w.fill("in/a")
    link, count, go_on = await w.link("folder"), tally.count, asyncio.Event()

    async def held(*arguments):
        await go_on.wait()
        return await count(*arguments)

    monkeypatch.setattr(tally, "count", held)
    visits = [asyncio.create_task(w.visit(link)) for _ in range(5)]
    assert facts(await asyncio.wait_for(next(asyncio.as_completed(visits)), 5)) == ""
    go_on.set()
    assert sum(bool(facts(page)) for page in await asyncio.gather(*visits)) == 4
    assert facts(await w.visit(link)).startswith("1 file")


@pytest.mark.parametrize("query", ["?past=a", "?after=a"])
async def test_later_pages_count_nothing(w, query):
    await w.fill("in/a", "in/b")
    page = await w.visit(await w.link("folder"), query)
    assert facts(page) == "" and b"zip=" in page.body


@pytest.mark.parametrize(
    ("counted", "language", "texts"),
    [
        ((1099, 1_999_999, True), "en", ["1,099 files", "2\u00a0MB"]),
        ((1100, 1_999_999, False), "en", ["More than 1,000 files", "more than 1.9\u00a0MB"]),
        ((1100, 10**9, False), "fr", ["Plus de 1\u202f000 fichiers", "plus de 990\u00a0Mo"]),
        ((40, 0, False), "en", ["More than 39 files"]),
        ((1, 500, False), "en", []),
        ((0, 0, False), "en", []),
    ],
)
def test_a_lower_bound_is_never_rounded_up(counted, language, texts):
    assert tally.describe(tally.Tally(*counted), language) == texts


def test_the_pages_have_the_console_s_types_icons_and_colours():
    static = WEB / "console/static"
    types = (static / "panels/bucket/browser/file-types.js").read_text().partition("};")[0]
    assert dict(re.findall(r'(\w+): "([^"]*)"', types)) == media.EXTENSIONS
    paths = re.findall(r'(\w+): "([^"]*)"', (static / "parts/icon.js").read_text())
    assert set(icons.PATHS.items()) <= set(paths)
    styles = (static / "style.css").read_text() + (static / "files.css").read_text()
    pattern = r'(?:--|type=")([\w-]+)(?:"\] \{ --colour)?: light-dark\((#\w+), (#\w+)\)'
    console = {name: [light, dark] for name, light, dark in re.findall(pattern, styles)}
    own = {}
    for name, colour in re.findall(r"--([\w-]+): (#\w+)", pages._STYLE):
        own.setdefault(name, []).append(colour)
    assert len(own) == 20 and own == {name: console[name] for name in own}
