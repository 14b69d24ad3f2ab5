"""Tests for the website configuration and for resolving request paths."""

from __future__ import annotations

from itertools import islice
from typing import Any
from urllib.parse import unquote_to_bytes, urlsplit

import pytest
from hypothesis import given
from hypothesis import strategies as st

from garage_lite.core.errors import InvalidSetting
from garage_lite.core.model.website import (
    DOCUMENT_BYTES_MAX,
    RULES_MAX,
    RedirectStep,
    RoutingRule,
    RoutingStep,
    ServeStep,
    WebsiteDocument,
    WebsiteRequest,
    check,
    find_rule,
    follow,
    steps,
)


def site(*rules: RoutingRule, **settings: Any) -> WebsiteDocument:
    document = WebsiteDocument(index_document="index.html", error_document=None)
    if rules:
        document["rules"] = list(rules)
    return WebsiteDocument(**{**document, **settings})  # type: ignore[typeddict-item]


def rule(code: int = 302, *, on: dict[str, Any] | None = None, **target: Any) -> RoutingRule:
    redirect: Any = {"code": code, **target}
    found = RoutingRule(redirect=redirect)
    found.update(on or {})  # type: ignore[typeddict-item]
    return found


def tried(document: WebsiteDocument, path: str, query: str = "") -> list[RoutingStep]:
    check(document)
    return list(steps(document, WebsiteRequest("blog.example.org", path.encode(), query)))


# --- path resolution


def test_the_root_is_the_index_document() -> None:
    assert tried(site(), "/") == [ServeStep(b"index.html")]
    assert tried(site(index_document="start.htm"), "/a b/") == [ServeStep(b"a b/start.htm")]


def test_what_looks_like_a_folder_gets_a_slash_if_it_has_an_index() -> None:
    assert tried(site(), "/docs é", "a=b&c") == [
        ServeStep("docs é".encode()),
        RedirectStep("/docs%20%C3%A9/?a=b&c", 302, if_exists="docs é/index.html".encode()),
    ]


def test_keys_are_opaque() -> None:
    assert tried(site(), "/../a//./b")[0] == ServeStep(b"../a//./b")
    assert tried(site(), "//")[0] == ServeStep(b"/index.html")


def test_a_folder_never_leads_to_another_site() -> None:
    _, move = tried(site(), "//evil.example/x")
    assert isinstance(move, RedirectStep)
    assert move.location == "/%2Fevil.example/x/"
    assert move.if_exists == b"/evil.example/x/index.html"


def test_a_rule_for_a_prefix_comes_before_the_object() -> None:
    document = site(rule(301, on={"prefix": "docs/"}, replace_prefix="documents/"))
    assert tried(document, "/docs/a b", "q=1") == [RedirectStep("/documents/a%20b?q=1", 301)]
    assert tried(document, "/docs/") == [RedirectStep("/documents/", 301)], (
        "no index document's name"
    )
    assert tried(document, "/doc")[0] == ServeStep(b"doc")


def test_the_first_rule_that_fits_decides() -> None:
    document = site(
        rule(301, on={"prefix": "a/b/"}, replace_key="first"),
        rule(302, on={"prefix": "a/"}, replace_key="second"),
        rule(303, on={"prefix": "a/b/c/"}, replace_key="third"),
    )
    assert tried(document, "/a/b/c/d") == [RedirectStep("/first", 301)]
    assert tried(document, "/a/c") == [RedirectStep("/second", 302)]


@pytest.mark.parametrize(
    ("target", "location"),
    [
        ({"host": "example.net"}, "//example.net/old/page?q"),
        ({"host": "example.net", "protocol": "https"}, "https://example.net/old/page?q"),
        ({"host": "example.net/there/", "protocol": "http"}, "http://example.net/there/old/page?q"),
        ({"protocol": "https"}, "https://blog.example.org/old/page?q"),
        ({"replace_key": "new"}, "/new?q"),
        ({"replace_key": "/new"}, "/new?q"),
        ({"replace_prefix": ""}, "/page?q"),
        ({"replace_prefix": "/evil.example/"}, "/evil.example/page?q"),
        ({"replace_prefix": "//evil.example/"}, "/evil.example/page?q"),
        ({"host": "example.net", "replace_key": ""}, "//example.net/?q"),
        ({"replace_prefix": "#/"}, "/?q#/page"),
        ({"replace_prefix": "app?v=1#!/"}, "/app?v=1&q#!/page"),
        ({"replace_key": "search?q=1"}, "/search?q=1&q"),
        ({"replace_key": "a#b?c"}, "/a?q#b?c"),
        ({"replace_key": "caf%C3%A9/"}, "/caf%C3%A9/?q"),
        ({"replace_key": "café 100%/"}, "/caf%C3%A9%20100%25/?q"),
        ({"replace_key": "\\other.example\r\nA: b"}, "/%5Cother.example%0D%0AA:%20b?q"),
        ({"host": "example.net/caf%C3%A9/#"}, "//example.net/caf%C3%A9/?q#/old/page"),
        ({"host": "/", "protocol": "https"}, "https://blog.example.org/old/page?q"),
    ],
)
def test_where_a_rule_leads(target: dict[str, Any], location: str) -> None:
    document = site(rule(307, on={"prefix": "old/"}, **target))
    assert tried(document, "/old/page", "q") == [RedirectStep(location, 307)]


@pytest.mark.parametrize(
    ("written", "location"),
    [
        ("", "/%2Fa%5C%3F%23%2541&b=+%0D%0A"),
        ("#/", "/#//a%5C%3F%23%2541&b=+%0D%0A"),
        ("find?q=", "/find?q=/a%5C%3F%23%2541%26b%3D%2B%0D%0A"),
    ],
)
def test_the_visitors_part_is_only_data(written: str, location: str) -> None:
    document = site(rule(replace_prefix=written))
    assert tried(document, "//a\\?#%41&b=+\r\n") == [RedirectStep(location, 302)]


def test_a_rule_without_condition_is_for_every_request() -> None:
    assert tried(site(rule(308, host="example.net")), "/a") == [
        RedirectStep("//example.net/a", 308)
    ]


def test_rules_for_404_come_last() -> None:
    document = site(
        rule(301, on={"error": 404, "prefix": "old/"}, host="archive.example"),
        rule(200, on={"error": 404}, replace_key="index.html"),
    )
    assert tried(document, "/old/x")[-1] == RedirectStep("//archive.example/old/x", 301)
    assert tried(document, "/app/settings") == [
        ServeStep(b"app/settings"),
        RedirectStep("/app/settings/", 302, if_exists=b"app/settings/index.html"),
        ServeStep(b"index.html", 200),
    ]


def test_a_rule_that_shows_another_object() -> None:
    document = site(
        rule(200, on={"prefix": "v1/"}, replace_prefix="v2/"),
        rule(404, on={"prefix": "gone/"}, replace_key="gone.html"),
    )
    assert tried(document, "/v1/") == [ServeStep(b"v2/index.html")]
    assert tried(document, "/v1/a") == [
        ServeStep(b"v2/a"),
        RedirectStep("/v2/a/", 302, if_exists=b"v2/a/index.html"),
    ]
    assert tried(document, "/gone/a") == [ServeStep(b"gone.html", 404)]


def test_redirect_of_all_requests() -> None:
    document = site(redirect_all={"host": "example.net", "protocol": "https"})
    assert tried(document, "/a/b", "c=d") == [RedirectStep("https://example.net/a/b?c=d", 301)]
    assert tried(site(redirect_all={"host": "example.net"}), "/") == [
        RedirectStep("//example.net/", 301)
    ]


def test_rules_for_other_errors_are_not_for_404() -> None:
    only = rule(302, on={"error": 400}, replace_key="bad.html")
    assert len(tried(site(only), "/a")) == 2
    found = find_rule(site(only), b"a", 400)
    assert found is not None
    assert follow(site(only), found, WebsiteRequest("h", b"/a")) == RedirectStep("/bad.html", 302)


def test_later_steps_cost_nothing_until_they_are_asked_for() -> None:
    rules = [rule(200, on={"error": 404, "prefix": f"{n}/"}, replace_key="x") for n in range(1000)]
    first = list(islice(steps(site(*rules), WebsiteRequest("h", b"/a")), 1))
    assert first == [ServeStep(b"a")]


@given(st.text(max_size=40), st.text(max_size=10), st.text(max_size=10))
def test_a_redirect_stays_on_the_site_and_names_the_key(
    path: str, prefix: str, replaced: str
) -> None:
    document = site(rule(302, on={"prefix": prefix}, replace_prefix=replaced))
    raw = b"/" + path.encode("utf-8", "ignore")
    prefix_raw = prefix.encode("utf-8", "ignore")
    for step in steps(document, WebsiteRequest("h", raw)):
        if isinstance(step, RedirectStep):
            parts = urlsplit("http://h" + step.location)
            assert not step.location.startswith(("//", "/\\"))
            assert parts.netloc == "h"
            assert step.location.isascii()
            if raw[1:].startswith(prefix_raw):
                target = unquote_to_bytes(replaced.lstrip("/")) + raw[1 + len(prefix_raw) :]
                assert unquote_to_bytes(step.location) == b"/" + target


# --- configuration validation


@pytest.mark.parametrize(
    "document",
    [
        site(index_document=""),
        site(index_document="a/b"),
        site(index_document="é" * 600),
        site(error_document=""),
        site(error_document="e" * 1025),
        site(*[rule(replace_key="a")] * (RULES_MAX + 1)),
        site(rule(300, replace_key="a")),
        site(rule(304, replace_key="a")),
        site(rule(500, replace_key="a")),
        site(rule(200, host="example.net")),
        site(rule(404, protocol="https")),
        site(rule(on={"error": 200}, replace_key="a")),
        site(rule(replace_key="a", replace_prefix="b")),
        site(rule(host="exa mple.net")),
        site(rule(host="user@example.net")),
        site(rule(host="example.net\r\nSet-Cookie: a")),
        site(rule(host="")),
        site(rule(protocol="javascript")),
        site(rule(replace_key="k" * 1025)),
        site(rule(on={"prefix": "é" * 513}, replace_key="a")),
        site(redirect_all={"host": "a b"}),
        site(redirect_all={"host": "a", "protocol": "ftp"}),
        site(rule(replace_key="a"), redirect_all={"host": "a"}),
        site(error_document="e", redirect_all={"host": "a"}),
        site(*[rule(replace_key="k" * 500)] * (DOCUMENT_BYTES_MAX // 500 + 1)),
    ],
)
def test_refused(document: WebsiteDocument) -> None:
    with pytest.raises(InvalidSetting):
        check(document)


def test_as_much_as_is_allowed() -> None:
    check(site(*[rule(on={"prefix": "p" * 40}, replace_key="k" * 40)] * RULES_MAX))
