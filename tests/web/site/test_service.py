"""Tests websites on a real socket: pages, redirects, errors, and requests that must see nothing."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from garage_lite.core.errors import QuorumNotReached, StorageFailed
from garage_lite.core.model.website import RedirectTo, RoutingRule
from garage_lite.web.media_types import media_type
from garage_lite.web.site.content import type_headers
from garage_lite.web.site.service import UNIX_SOCKET_MODE, SiteService
from tests.web.listener import listen
from tests.web.s3.handlers.sse_c import KEY
from tests.web.site.world import ROOT, SiteWorld
from tests.web.world import Wire, request_bytes

CURL_TYPE = "application/x-www-form-urlencoded"
PAGES = {
    "index.html": b"<h1>home</h1>",
    "docs/index.html": b"<h1>docs</h1>",
    "style.css": b"a { color: red }",
    "404.html": b"<h1>lost</h1>",
    "data": bytes(range(256)) * 1000,
}


@pytest_asyncio.fixture
async def w(tmp_path: Path) -> AsyncIterator[SiteWorld]:
    async with SiteWorld(tmp_path) as world:
        await world.site("blog", PAGES, error_document="404.html")
        yield world


async def configure(w: SiteWorld, **settings: Any) -> None:
    bucket = w.names.resolve("blog")
    document = {**bucket.website.value, **settings}
    await w.buckets.configure(bucket.id, {"website": document})


# --- pages


async def test_a_page(w: SiteWorld) -> None:
    answer = await w.visit("/")
    assert (answer.status, answer.body) == (200, PAGES["index.html"])
    assert answer.headers["content-type"] == "text/html; charset=utf-8"
    assert answer.headers["x-content-type-options"] == "nosniff"
    assert answer.headers["accept-ranges"] == "bytes"
    assert answer.headers["etag"].startswith('"')
    assert "x-amz-request-id" not in answer.headers


async def test_head_is_get_without_the_body(w: SiteWorld) -> None:
    for target in ("/", "/data", "/nowhere"):
        get, head = await w.visit(target), await w.visit(target, method="HEAD")
        assert head.body == b""
        assert head.status == get.status
        if get.status == 200:
            assert head.headers == {**get.headers, "date": head.headers["date"]}


async def test_folders(w: SiteWorld) -> None:
    assert (await w.visit("/docs/")).body == PAGES["docs/index.html"]
    moved = await w.visit("/docs?page=2")
    assert (moved.status, moved.headers["location"]) == (302, "/docs/?page=2")
    assert (moved.body, moved.headers["content-length"]) == (b"", "0")
    assert (await w.visit("/style.css/")).status == 404


async def test_stored_headers_are_sent(w: SiteWorld) -> None:
    await w.page(
        "blog",
        "page",
        b"x",
        content_type="text/x-mine",
        cache_control="max-age=60",
        content_disposition="inline",
        content_language="fr",
        expires="Thu, 01 Dec 2050 16:00:00 GMT",
        x_amz_meta_by="me",
    )
    headers = (await w.visit("/page")).headers
    assert headers["content-type"] == "text/x-mine"
    assert headers["cache-control"] == "max-age=60"
    assert headers["content-disposition"] == "inline"
    assert headers["content-language"] == "fr"
    assert headers["expires"] == "Thu, 01 Dec 2050 16:00:00 GMT"
    assert headers["x-amz-meta-by"] == "me"


async def test_names_are_decoded_and_opaque(w: SiteWorld) -> None:
    await w.page("blog", "a%20%C3%A9/../b", b"odd")
    assert (await w.visit("/a%20%C3%A9/../b")).body == b"odd"
    assert (await w.visit("/%61%20%c3%a9%2F..%2Fb")).body == b"odd"
    assert (await w.visit("/b")).status == 404
    assert (await w.visit("/%ff")).status == 400
    assert (await w.visit("/" + "k" * 1025)).status == 404


async def test_ranges(w: SiteWorld) -> None:
    part = await w.visit("/data", Range="bytes=100000-100003")
    assert (part.status, part.body) == (206, PAGES["data"][100_000:100_004])
    assert part.headers["content-range"] == "bytes 100000-100003/256000"
    assert len((await w.visit("/data", Range="bytes=-5")).body) == 5
    assert (await w.visit("/data", Range="bytes=0-1,3-4")).status == 200
    beyond = await w.visit("/data", Range="bytes=256000-")
    assert (beyond.status, beyond.headers["content-range"]) == (416, "bytes */256000")
    assert beyond.body == PAGES["404.html"], "the page for errors"
    assert (await w.visit("/data", method="HEAD", Range="bytes=0-1")).status == 200


async def test_a_part_only_of_what_the_client_has_the_rest_of(w: SiteWorld) -> None:
    whole = (await w.visit("/data")).headers
    for good in (whole["etag"], whole["last-modified"]):
        assert (await w.visit("/data", Range="bytes=0-1", If_Range=good)).status == 206
    for bad in ('"other"', "W/" + whole["etag"], "Thu, 01 Jan 1970 00:00:00 GMT", "nonsense"):
        assert (await w.visit("/data", Range="bytes=0-1", If_Range=bad)).status == 200


async def test_conditions(w: SiteWorld) -> None:
    etag = (await w.visit("/")).headers["etag"]
    same = await w.visit("/", If_None_Match=etag)
    assert (same.status, same.body, same.headers["etag"]) == (304, b"", etag)
    assert same.headers["vary"] == "Accept-Encoding"
    assert "content-type" not in same.headers
    changed = await w.visit("/", If_Match='"other"')
    assert (changed.status, changed.body) == (412, PAGES["404.html"])


async def test_deleted_in_a_versioned_bucket(w: SiteWorld) -> None:
    body = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
    assert (await w.call("PUT", "/blog", "versioning=", body=body)).status == 200
    await w.page("blog", "page", b"new")
    assert "x-amz-version-id" not in (await w.visit("/page")).headers
    assert (await w.call("DELETE", "/blog/page")).status == 204
    assert (await w.visit("/page")).status == 404
    assert (await w.visit("/page?versionId=null")).status == 404


async def test_what_only_its_customer_can_decrypt(w: SiteWorld) -> None:
    assert (await w.call("PUT", "/blog/secret", body=b"x", headers=KEY)).status == 200
    answer = await w.visit("/secret")
    assert (answer.status, answer.body) == (400, PAGES["404.html"])
    assert (await w.visit("/secret", method="HEAD")).status == 400


# --- types and encodings


@pytest.mark.parametrize(
    "stored", [None, "binary/octet-stream", "Application/Octet-Stream; charset=binary", CURL_TYPE]
)
def test_scripts_and_style_sheets_without_a_type(stored: str | None) -> None:
    def sent(key: str, destination: str | None = None) -> dict[str, str]:
        headers = {"content-type": stored} if stored else {}
        return dict(type_headers(headers, key.encode(), destination))

    for key, kind in {
        "a.js": "text/javascript; charset=utf-8",
        "a.MJS": "text/javascript; charset=utf-8",
        "a.css": "text/css; charset=utf-8",
        "a.json": "application/json",
        "a.wasm": "application/wasm",
    }.items():
        assert sent(key)["Content-Type"] == kind
    assert sent("loader", "script") == {"Content-Type": "text/javascript", "Vary": "Sec-Fetch-Dest"}
    assert sent("theme", "style")["Content-Type"] == "text/css"
    for key in ("a.html", "a.svg", "a.xml", "a.xhtml", "a.png", "a"):
        as_before = media_type(stored, key.encode())
        assert sent(key, "document")["Content-Type"] == as_before
    assert sent("a.png", "script")["Content-Type"] == media_type(stored, b"a.png")


async def test_only_the_website_guesses_a_type(w: SiteWorld) -> None:
    await w.page("blog", "a.js", b"1", content_type="application/octet-stream")
    headers = (await w.visit("/a.js")).headers
    assert headers["content-type"] == "text/javascript; charset=utf-8"
    assert headers["content-disposition"] == "attachment", "a link still downloads it"
    assert (await w.call("GET", "/blog/a.js")).headers["content-type"] == "application/octet-stream"
    await w.page("blog", "a.js", b"1", content_type="text/plain")
    assert (await w.visit("/a.js")).headers["content-type"] == "text/plain"


async def test_what_is_not_looked_for_compressed(w: SiteWorld) -> None:
    await w.page("blog", "photo.png", b"png")
    await w.page("blog", "photo.png.br", b"BROTLI")
    await w.page("blog", "page.html", b"stored packed", content_encoding="gzip")
    await w.page("blog", "page.html.br", b"BROTLI")
    await w.page("blog", "only.html.br", b"BROTLI")
    photo = await w.visit("/photo.png", Accept_Encoding="br")
    assert photo.body == b"png"
    assert "vary" not in photo.headers
    page = await w.visit("/page.html", Accept_Encoding="br")
    assert (page.body, page.headers["content-encoding"]) == (b"stored packed", "gzip")
    assert (await w.visit("/only.html", Accept_Encoding="br")).status == 404


# --- redirects


async def test_an_object_that_leads_elsewhere(w: SiteWorld) -> None:
    await w.page("blog", "old", b"x", x_amz_website_redirect_location="https://example.net/new")
    for method in ("GET", "HEAD"):
        answer = await w.visit("/old", method=method)
        assert (answer.status, answer.body) == (301, b"")
        assert answer.headers["location"] == "https://example.net/new"


async def test_routing_rules(w: SiteWorld) -> None:
    rules = [
        RoutingRule(prefix="old/", redirect=RedirectTo(code=307, replace_prefix="docs/")),
        RoutingRule(prefix="app/", error=404, redirect=RedirectTo(code=200, replace_key="data")),
        RoutingRule(prefix="gone", redirect=RedirectTo(code=404, replace_key="404.html")),
        RoutingRule(error=400, redirect=RedirectTo(code=302, replace_key="docs/")),
    ]
    await configure(w, rules=rules)
    moved = await w.visit("/old/index.html")
    assert (moved.status, moved.headers["location"]) == (307, "/docs/index.html")
    app = await w.visit("/app/any/where", Range="bytes=0-1")
    assert (app.status, app.body) == (206, PAGES["data"][:2])
    gone = await w.visit("/gone", Range="bytes=0-1", If_None_Match="*")
    assert (gone.status, gone.body) == (404, PAGES["404.html"])
    assert "x-garage-error" not in gone.headers
    assert (await w.call("PUT", "/blog/secret", body=b"x", headers=KEY)).status == 200
    assert (await w.visit("/secret")).headers["location"] == "/docs/"
    assert (await w.visit("/nowhere")).status == 404


async def test_redirect_of_all_requests(w: SiteWorld) -> None:
    await configure(w, redirect_all={"host": "example.net"}, error_document=None)
    answer = await w.visit("/docs/?a")
    assert (answer.status, answer.headers["location"]) == (301, "//example.net/docs/?a")
    assert (await w.visit("/", method="POST")).status == 405


# --- errors


async def test_the_sites_own_page_for_errors(w: SiteWorld) -> None:
    answer = await w.visit("/nowhere", Range="bytes=0-1", If_None_Match="*")
    assert (answer.status, answer.body) == (404, PAGES["404.html"])
    assert answer.headers["x-garage-error"] == "The specified key does not exist."
    assert answer.headers["content-type"] == "text/html; charset=utf-8"
    await configure(w, error_document="/missing.html")
    answer = await w.visit("/<nowhere>")
    assert answer.status == 404
    assert b"<h1>Page not found</h1>" in answer.body and b"NoSuchKey" not in answer.body
    assert answer.headers["x-garage-error"] == "The specified key does not exist."
    assert b"Page introuvable" in (await w.visit("/nowhere", Accept_Language="fr-CH")).body


async def test_a_page_for_errors_that_leads_elsewhere_is_shown_all_the_same(w: SiteWorld) -> None:
    await w.page("blog", "404.html", b"moved", x_amz_website_redirect_location="/elsewhere")
    answer = await w.visit("/nowhere")
    assert (answer.status, answer.body) == (404, b"moved")
    assert "location" not in answer.headers


async def test_errors_are_escaped(w: SiteWorld) -> None:
    await configure(w, error_document=None)
    answer = await w.visit("/%3Cscript%3E")
    assert answer.status == 404
    assert b"<script>" not in answer.body


async def test_other_methods(w: SiteWorld) -> None:
    for method in ("POST", "PUT", "DELETE", "PATCH", "TRACE"):
        answer = await w.visit("/", method=method)
        assert (answer.status, answer.headers["allow"]) == (405, "GET, HEAD, OPTIONS")
    refused = await w.send(
        request_bytes("PUT", "/", {"Host": f"blog.{ROOT}", "Content-Length": "1000000"}, b"x")
    )
    assert (refused.status, refused.headers["connection"]) == (405, "close")


async def test_a_fault_of_the_node(w: SiteWorld, monkeypatch: pytest.MonkeyPatch) -> None:
    for fault, status in ((QuorumNotReached(), 503), (StorageFailed("disk x/y"), 500)):

        async def fail(*_: object, fault: Exception = fault) -> None:
            raise fault

        monkeypatch.setattr(w.objects, "head", fail)
        answer = await w.visit("/")
        assert answer.status == status
        assert b"x/y" not in answer.body


# --- requests that must see nothing


async def test_a_bucket_that_is_no_website_is_as_one_that_is_not_there(w: SiteWorld) -> None:
    await w.call("PUT", "/private")
    await w.page("private", "index.html", b"secret")
    answers = [await w.visit("/", host=f"{name}.{ROOT}") for name in ("private", "nobody")]
    assert [answer.status for answer in answers] == [404, 404]
    assert answers[0].body == answers[1].body
    assert b"NoSuch" not in answers[0].body
    assert (await w.visit("/", host=f"private.{ROOT}", method="OPTIONS")).status == 404


async def test_domains(w: SiteWorld) -> None:
    bucket = w.names.resolve("blog")
    await w.buckets.add_alias(bucket.id, "www.example.net")
    await w.buckets.add_alias(bucket.id, "example.net")
    for host in ("www.example.net", "EXAMPLE.NET.:80", f"blog.{ROOT}:3902", "blog", f"BLOG.{ROOT}"):
        assert (await w.visit("/", host=host)).status == 200, host
    for host in (ROOT, f".{ROOT}", "blog.example.net", "[::1]:80", "127.0.0.1", bucket.id.hex()):
        assert (await w.visit("/", host=host)).status in (400, 404), host


async def test_names_of_a_key_are_no_domains(w: SiteWorld) -> None:
    bucket = w.names.resolve("blog")
    await w.buckets.add_local_alias(bucket.id, w.key.id, "mine.example.net")
    assert (await w.visit("/", host="mine.example.net")).status == 404


@pytest.mark.parametrize(
    "head",
    [
        b"GET / HTTP/1.1\r\n",
        b"GET / HTTP/1.1\r\nHost: blog\r\nHost: other\r\n",
        b"GET / HTTP/1.1\r\nHost: other\r\nHost: blog\r\n",
        b"GET / HTTP/1.1\r\nHost: user@blog\r\n",
        b"GET / HTTP/1.1\r\nHost: blog, other\r\n",
        b"GET / HTTP/1.1\r\nHost: blog/\r\n",
        b"GET / HTTP/1.1\r\nHost:\r\n",
        b"GET / HTTP/1.0\r\n",
        b"GET http://blog/ HTTP/1.1\r\nHost: other\r\n",
        b"GET http://other@blog/ HTTP/1.1\r\nHost: blog\r\n",
        b"OPTIONS * HTTP/1.1\r\nHost: blog\r\n",
    ],
)
async def test_a_doubtful_host_reaches_no_bucket(w: SiteWorld, head: bytes) -> None:
    answer = await w.send(head + b"\r\n")
    assert answer.status == 400
    assert b"home" not in answer.body


async def test_a_target_with_the_same_host(w: SiteWorld) -> None:
    sent = b"GET http://blog:80/ HTTP/1.1\r\nHost: blog\r\n\r\n"
    assert (await w.send(sent)).body == PAGES["index.html"]


async def test_a_node_without_a_layout(w: SiteWorld) -> None:
    service = SiteService(replace(w.sites, has_layout=lambda: False))
    listener = await listen(service, ["127.0.0.1:0"])
    w.site_port = listener.ports[0]
    assert (await w.visit("/")).status == 503
    await listener.stop(1)


async def test_unix_sockets(w: SiteWorld, tmp_path: Path) -> None:
    path = tmp_path / "web.sock"
    listener = await listen(SiteService(w.sites), [str(path)], unix_mode=UNIX_SOCKET_MODE)
    assert path.stat().st_mode & 0o777 == 0o222
    wire = Wire(*await asyncio.open_unix_connection(str(path)))
    for _ in range(2):
        await wire.send(b"GET / HTTP/1.1\r\nHost: blog\r\n\r\n")
        assert (await wire.answer()).body == PAGES["index.html"]
    wire.close()
    await listener.stop(1)


async def test_requests_that_come_at_once(w: SiteWorld) -> None:
    wire = Wire(*await asyncio.open_connection("127.0.0.1", w.site_port))
    await wire.send(b"GET / HTTP/1.1\r\nHost: blog\r\n\r\n" * 3)
    for _ in range(3):
        assert (await wire.answer()).body == PAGES["index.html"]
    wire.close()


async def test_the_log_names_the_host(w: SiteWorld, caplog: pytest.LogCaptureFixture) -> None:
    with caplog.at_level("INFO"):
        await w.visit("/x?a")
        await w.visit("/", host="user@blog")
    lines = [r.getMessage() for r in caplog.records if r.name.endswith("middleware")]
    assert len(lines) == 2
    assert lines[0].startswith("GET /x?a 404") and f" host blog.{ROOT} request " in lines[0]
    assert lines[1].startswith("GET / 400") and " host - request " in lines[1]


# --- cross-origin requests


async def test_other_origins(w: SiteWorld) -> None:
    asked = {"Origin": "https://app.example", "Access_Control_Request_Method": "GET"}
    assert (await w.visit("/", method="OPTIONS")).status == 204
    assert (await w.visit("/", method="OPTIONS", **asked)).status == 403
    assert "access-control-allow-origin" not in (await w.visit("/", Origin="https://a")).headers
    bucket = w.names.resolve("blog")
    document = {"rules": [{"origins": ["https://*.example"], "methods": ["GET"], "max_age": 60}]}
    await w.buckets.configure(bucket.id, {"cors": document})
    preflight = await w.visit("/", method="OPTIONS", **asked)
    assert preflight.status == 200
    assert preflight.headers["access-control-allow-origin"] == "https://app.example"
    assert preflight.headers["access-control-max-age"] == "60"
    refused = await w.visit("/", method="OPTIONS", **{**asked, "Origin": "https://evil.test"})
    assert refused.status == 403
    for target in ("/", "/docs", "/nowhere"):
        answer = await w.visit(target, Origin="https://app.example")
        assert answer.headers["access-control-allow-origin"] == "https://app.example", target
        assert "Origin" in answer.headers["vary"]
