"""Tests for mapping a request to a site. No ambiguous request may reach a bucket."""

from __future__ import annotations

import re

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from garage_lite.core.errors import BadRequest
from garage_lite.web.site.host import BadHost, bucket_name, domain_of, read_target


@pytest.mark.parametrize(
    ("authority", "domain"),
    [
        ("blog.example.org", "blog.example.org"),
        ("Blog.EXAMPLE.org:3902", "blog.example.org"),
        ("blog.example.org.", "blog.example.org"),
        ("blog.example.org.:80", "blog.example.org"),
        ("blog:", "blog"),
        ("127.0.0.1:80", "127.0.0.1"),
        ("[::1]:3902", "[::1]"),
        ("[2001:DB8::7]", "[2001:db8::7]"),
        ("with_underscore", "with_underscore"),
    ],
)
def test_domain_of(authority: str, domain: str) -> None:
    assert domain_of(authority) == domain


@pytest.mark.parametrize(
    "authority",
    [
        "",
        ":80",
        ".",
        ".blog",
        "blog..org",
        "blog.org..",
        "user@blog.org",
        "user:secret@blog.org",
        "blog.org:80:80",
        "blog.org:http",
        "blog.org:123456",
        "blog org",
        " blog.org",
        "blog.org\t",
        "blog.org,other.org",
        "blog.org/path",
        "blog.org?q",
        "blog.org#f",
        "blog\\org",
        "bl%6fg.org",
        "blög.org",
        "[::1",
        "::1",
        "[::1]x",
        "[blog]",
        "a" * 254,
        "blog.org\udcff",
    ],
)
def test_hosts_that_are_refused(authority: str) -> None:
    with pytest.raises(BadHost):
        domain_of(authority)


@pytest.mark.parametrize(
    ("domain", "root", "bucket"),
    [
        ("blog.web.org", "web.org", "blog"),
        ("blog.web.org", ".web.org", "blog"),
        ("blog.web.org", ".Web.Org.", "blog"),
        ("www.blog.web.org", ".web.org", "www.blog"),
        ("web.org", ".web.org", "web.org"),
        ("blogweb.org", "web.org", "blogweb.org"),
        ("blog.web.org.evil", "web.org", "blog.web.org.evil"),
        ("example.net", ".web.org", "example.net"),
        ("example.net", None, "example.net"),
        ("blog.web.org", None, "blog.web.org"),
        ("example.net", "", "example.net"),
    ],
)
def test_bucket_name(domain: str, root: str | None, bucket: str) -> None:
    assert bucket_name(domain, root) == bucket


def test_target() -> None:
    asked = read_target("/a%20b/%C3%A9?q=%41&r=\udcff#f", ["Blog:80"])
    assert asked.domain == "blog"
    assert asked.path == "/a b/é".encode()
    assert asked.key == "a b/é".encode()
    assert asked.query == "q=%41&r=%FF"


def test_absolute_targets_must_name_the_same_host() -> None:
    assert read_target("http://BLOG:80/a?b", ["blog"]).path == b"/a"
    assert read_target("HTTPS://blog", ["blog:443"]).path == b"/"
    assert read_target("http://blog?x", ["blog"]).query == "x"
    for target in ("http://other/a", "http://blog@other/a", "http://other@blog/a", "http:///a"):
        with pytest.raises(BadHost):
            read_target(target, ["blog"])


@pytest.mark.parametrize("hosts", [[], ["a", "a"], ["a", "b"], ["a,b"]])
def test_no_host_or_two(hosts: list[str]) -> None:
    with pytest.raises(BadHost):
        read_target("/", hosts)


@pytest.mark.parametrize(
    "target", ["*", "", "a", "blog:443", "ftp://blog/a", "?q", "/%ff", "/\udcff"]
)
def test_targets_that_are_no_path(target: str) -> None:
    with pytest.raises(BadRequest):
        read_target(target, ["blog"])


@given(st.text(max_size=60))
@example("a.b.:1")
def test_a_host_is_a_plain_name_or_refused(authority: str) -> None:
    try:
        domain = domain_of(authority)
    except BadHost:
        return
    assert re.fullmatch(r"[a-z0-9_-]+(\.[a-z0-9_-]+)*|\[[0-9a-f:.]+\]", domain)
    assert authority.lower().startswith(domain)
    assert domain_of(domain) == domain


@given(st.text(max_size=40), st.lists(st.text(max_size=12), max_size=3))
def test_any_target_is_read_or_refused(target: str, hosts: list[str]) -> None:
    try:
        asked = read_target(target, hosts)
    except BadRequest:
        return
    assert len(hosts) == 1
    assert asked.path.startswith(b"/")
    asked.path.decode()
    assert asked.query.isascii()
