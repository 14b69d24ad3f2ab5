"""Tests that the object location in a response is a URL that the client can follow."""

from __future__ import annotations

from typing import Any

import pytest

from garage_lite.web.s3.protocol.context import S3Settings
from garage_lite.web.s3.protocol.request import S3Request
from garage_lite.web.s3.protocol.responses import object_location

ROOT = ".s3.example"


@pytest.mark.parametrize(
    ("headers", "settings", "expected"),
    [
        ({"host": "10.0.0.7:3900"}, {}, "http://10.0.0.7:3900/bucket/a%20b"),
        ({"host": "[fe80::1]:3900"}, {}, "http://[fe80::1]:3900/bucket/a%20b"),
        ({"host": "10.0.0.7:3900"}, {"secure": True}, "https://10.0.0.7:3900/bucket/a%20b"),
        ({"host": "s3.example"}, {"root_domain": ROOT}, "https://s3.example/bucket/a%20b"),
        ({"host": "[fe80::1]"}, {}, "https://[fe80::1]/bucket/a%20b"),
        (
            {"host": "s3.example", "x-forwarded-proto": "http"},
            {},
            "http://s3.example/bucket/a%20b",
        ),
        (
            {"host": "s3.example:8443", "x-forwarded-proto": "https"},
            {},
            "https://s3.example:8443/bucket/a%20b",
        ),
        ({}, {}, "/bucket/a%20b"),
        ({"host": 'x"><y'}, {}, "/bucket/a%20b"),
    ],
)
def test_the_way_the_request_came(
    headers: dict[str, str], settings: dict[str, Any], expected: str
) -> None:
    request = S3Request("PUT", "/bucket/a%20b", headers, None)
    assert object_location(S3Settings("garage", **settings), request) == expected


def test_by_host_name() -> None:
    request = S3Request("PUT", "/a%20b", {"host": "bucket.s3.example:3900"}, ROOT)
    settings = S3Settings("garage", root_domain=ROOT)
    assert object_location(settings, request) == "http://bucket.s3.example:3900/a%20b"


@pytest.mark.parametrize(
    ("path_style", "root", "expected"),
    [
        (None, None, "https://s3.example:8443/bucket/a%20b"),
        (True, ROOT, "https://s3.example:8443/bucket/a%20b"),
        (None, ROOT, "https://bucket.s3.example:8443/a%20b"),
    ],
)
def test_the_public_endpoint_comes_first(
    path_style: bool | None, root: str | None, expected: str
) -> None:
    request = S3Request("PUT", "/bucket/a%20b", {"host": "10.0.0.7:3900"}, root)
    settings = S3Settings("garage", root, "https://s3.example:8443", path_style)
    assert object_location(settings, request) == expected
