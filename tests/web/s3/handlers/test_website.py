"""Tests for parsing, serializing and validating the XML website configuration."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio

from garage_lite.core.limits import XML_BYTES_MAX
from garage_lite.core.model.website import WebsiteDocument
from garage_lite.web.s3.documents.website import read, write
from garage_lite.web.s3.protocol.config_xml import tree_xml
from garage_lite.web.s3.protocol.xml import document, parse
from tests.web.world import Answer, S3World

INDEX = "<IndexDocument><Suffix>index.html</Suffix></IndexDocument>"
REDIRECT = "<Redirect><ReplaceKeyWith>a</ReplaceKeyWith></Redirect>"


@pytest_asyncio.fixture
async def w(tmp_path: Path) -> AsyncIterator[S3World]:
    async with S3World(tmp_path) as world:
        assert (await world.call("PUT", "/bucket")).status == 200
        yield world


async def put_website(w: S3World, content: str, root: str = "WebsiteConfiguration") -> Answer:
    body = f"<{root}>{content}</{root}>".encode()
    return await w.call("PUT", "/bucket", "website=", body=body)


async def test_never_set(w: S3World) -> None:
    answer = await w.call("GET", "/bucket", "website=")
    assert (answer.status, answer.code) == (404, "NoSuchWebsiteConfiguration")
    assert (await w.call("DELETE", "/bucket", "website=")).status == 204


async def test_put_get_delete(w: S3World) -> None:
    content = (
        "<IndexDocument>\n <Suffix>start.html</Suffix> </IndexDocument>"
        "<ErrorDocument><Key>errors/&lt;404&gt;.html</Key></ErrorDocument>"
        "<RoutingRules>"
        "<RoutingRule><Condition><KeyPrefixEquals>docs/</KeyPrefixEquals></Condition>"
        "<Redirect><ReplaceKeyPrefixWith/><Protocol>https</Protocol>"
        "<HostName>example.net</HostName></Redirect></RoutingRule>"
        "<RoutingRule><Condition>"
        "<HttpErrorCodeReturnedEquals> 404 </HttpErrorCodeReturnedEquals></Condition>"
        "<Redirect><ReplaceKeyWith>app.html</ReplaceKeyWith>"
        "<HttpRedirectCode>200</HttpRedirectCode></Redirect></RoutingRule>"
        "</RoutingRules>"
    )
    assert (await put_website(w, content)).status == 200
    stored: WebsiteDocument = w.names.resolve("bucket").website.value
    assert stored == {
        "index_document": "start.html",
        "error_document": "errors/<404>.html",
        "rules": [
            {
                "prefix": "docs/",
                "redirect": {
                    "code": 302,
                    "unnamed_code": True,
                    "replace_prefix": "",
                    "protocol": "https",
                    "host": "example.net",
                },
            },
            {"error": 404, "redirect": {"code": 200, "replace_key": "app.html"}},
        ],
    }
    answer = await w.call("GET", "/bucket", "website=")
    assert read(answer.xml("WebsiteConfiguration")) == stored
    assert answer.body.count(b"<HttpRedirectCode>") == 1, "told back as it was sent"
    assert (await w.call("DELETE", "/bucket", "website=")).status == 204
    assert (await w.call("GET", "/bucket", "website=")).status == 404


@pytest.mark.parametrize(
    "shown",
    [
        WebsiteDocument(index_document="i", error_document=None),
        WebsiteDocument(
            index_document="index.html",
            error_document=None,
            redirect_all={"host": "a&b", "protocol": "https"},
        ),
        WebsiteDocument(
            index_document="index.html", error_document=None, redirect_all={"host": "h"}
        ),
    ],
)
def test_what_is_written_can_be_read(shown: WebsiteDocument) -> None:
    xml = document("WebsiteConfiguration", tree_xml(write(shown)))
    assert read(parse(xml, "WebsiteConfiguration")) == shown


async def test_defaults_are_garages(w: S3World) -> None:
    assert (await put_website(w, "<ErrorDocument><Key>e</Key></ErrorDocument>")).status == 200
    assert w.names.resolve("bucket").website.value["index_document"] == "index.html"


async def test_only_an_owner_may(w: S3World) -> None:
    other = await w.new_key("other")
    for method in ("GET", "PUT", "DELETE"):
        answer = await w.call(method, "/bucket", "website=", key=other)
        assert (answer.status, answer.code) == (403, "AccessDenied")


@pytest.mark.parametrize(
    ("content", "code"),
    [
        ("", "InvalidArgument"),
        ("<IndexDocument/>", "MalformedXML"),
        ("<IndexDocument><Suffix/></IndexDocument>", "InvalidArgument"),
        ("<IndexDocument><Suffix>a/b</Suffix></IndexDocument>", "InvalidArgument"),
        ("<IndexDocument><Suffix><a/></Suffix></IndexDocument>", "MalformedXML"),
        (f"{INDEX}{INDEX}", "MalformedXML"),
        (f"{INDEX}<ErrorDocument><Key/></ErrorDocument>", "InvalidArgument"),
        (f"{INDEX}<ErrorDocument><Other/></ErrorDocument>", "MalformedXML"),
        ("<IndexDocument><Unknown/></IndexDocument>", "MalformedXML"),
        ("<RedirectAllRequestsTo/>", "MalformedXML"),
        ("<RedirectAllRequestsTo><HostName/></RedirectAllRequestsTo>", "MalformedXML"),
        (
            f"{INDEX}<RedirectAllRequestsTo><HostName>h</HostName></RedirectAllRequestsTo>",
            "InvalidRequest",
        ),
        (
            "<RedirectAllRequestsTo><HostName>h</HostName><Protocol>gopher</Protocol>"
            "</RedirectAllRequestsTo>",
            "InvalidRequest",
        ),
        (f"{INDEX}<RoutingRules><Rule/></RoutingRules>", "MalformedXML"),
        (f"{INDEX}<RoutingRules><RoutingRule/></RoutingRules>", "MalformedXML"),
        (
            f"{INDEX}<RoutingRules><RoutingRule><Redirect/></RoutingRule></RoutingRules>",
            "MalformedXML",
        ),
        (
            f"{INDEX}<RoutingRules><RoutingRule>{REDIRECT}{REDIRECT}</RoutingRule></RoutingRules>",
            "MalformedXML",
        ),
        (
            f"{INDEX}<RoutingRules><RoutingRule><Redirect><HttpRedirectCode>many"
            "</HttpRedirectCode></Redirect></RoutingRule></RoutingRules>",
            "MalformedXML",
        ),
        (
            f"{INDEX}<RoutingRules><RoutingRule><Redirect><HttpRedirectCode>300"
            "</HttpRedirectCode></Redirect></RoutingRule></RoutingRules>",
            "InvalidRequest",
        ),
        (
            f"{INDEX}<RoutingRules>"
            + f"<RoutingRule>{REDIRECT}</RoutingRule>" * 1001
            + "</RoutingRules>",
            "InvalidRequest",
        ),
    ],
)
async def test_refused(w: S3World, content: str, code: str) -> None:
    answer = await put_website(w, content)
    assert (answer.status, answer.code) == (400, code)
    assert w.names.resolve("bucket").website.value is None


@pytest.mark.parametrize(
    "body",
    [
        b"",
        b"not xml",
        b"<Other/>",
        b"<!DOCTYPE a [<!ENTITY b 'c'>]><WebsiteConfiguration>&b;</WebsiteConfiguration>",
        b"<WebsiteConfiguration>" + b"<a>" * 500 + b"</a>" * 500 + b"</WebsiteConfiguration>",
        b"<WebsiteConfiguration>" + b" " * XML_BYTES_MAX + b"</WebsiteConfiguration>",
    ],
)
async def test_hostile_documents(w: S3World, body: bytes) -> None:
    answer = await w.call("PUT", "/bucket", "website=", body=body)
    assert (answer.status, answer.code) == (400, "MalformedXML")


async def test_rules_without_children_are_no_rules(w: S3World) -> None:
    assert (await put_website(w, f"{INDEX}<RoutingRules/>")).status == 200
    assert "rules" not in w.names.resolve("bucket").website.value
