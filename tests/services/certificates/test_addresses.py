"""Tests the parsing of the public S3 address of the owner's proxy."""

from __future__ import annotations

import pytest

from garage_lite.web.admin.handlers.addresses import parse_endpoint
from garage_lite.web.admin.protocol.errors import AdminError


@pytest.mark.parametrize(
    ("typed", "url"),
    [
        ("s3.example.org", "https://s3.example.org"),
        ("HTTPS://S3.Example.org.:443/", "https://s3.example.org"),
        ("http://nas:80", "http://nas"),
        ("bücher.example:8443", "https://xn--bcher-kva.example:8443"),
        ("http://192.168.1.7:3900", "http://192.168.1.7:3900"),
        ("https://[2001:DB8:0::1]", "https://[2001:db8::1]"),
    ],
)
def test_an_address_is_written_as_browsers_send_it(typed, url):
    assert parse_endpoint(typed) == url


@pytest.mark.parametrize(
    "typed",
    ["ftp://a.example", "https://", "a b.example", "me:secret@a.example", "a.example:0", "a.b:x",
     "a.example/s3", "a.example?x", "a'$(id).example", "*.example.org", "[::1", "1.2.3", "a..b"],
)  # fmt: skip
def test_anything_else_is_refused(typed):
    with pytest.raises(AdminError):
        parse_endpoint(typed)
