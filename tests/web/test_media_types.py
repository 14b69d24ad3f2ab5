"""Tests for guessing the media type from a name."""

from __future__ import annotations

import re

import pytest

from garage_lite.web.media_types import _TABLE, TYPES, UNKNOWN, is_compressible, media_type


@pytest.mark.parametrize(
    ("stored", "key", "shown"),
    [
        (None, "index.html", "text/html; charset=utf-8"),
        ("binary/octet-stream", "a/b.c/Photo.JPEG", "image/jpeg"),
        ("Binary/Octet-Stream", "a.wasm", "application/wasm"),
        ("", "a.mjs", "text/javascript; charset=utf-8"),
        ("application/octet-stream", "setup.js", "application/octet-stream"),
        ("text/plain", "index.html", "text/plain"),
        (None, "README", UNKNOWN),
        (None, "html", UNKNOWN),
        (None, "a.b/html", UNKNOWN),
        (None, ".html", "text/html; charset=utf-8"),
        (None, "a.é", UNKNOWN),
        (None, "page.html.br", UNKNOWN),
    ],
)
def test_media_type(stored: str | None, key: str, shown: str) -> None:
    assert media_type(stored, key.encode()) == shown


def test_a_name_that_is_no_utf8() -> None:
    assert media_type(None, b"\xff.\xfe") == UNKNOWN


def test_the_table_is_sound() -> None:
    endings = [word for line in _TABLE.strip().splitlines() for word in line.split()[1:]]
    assert len(endings) == len(set(endings)), "an ending has one type"
    for ending, kind in TYPES.items():
        assert ending == ending.lower()
        assert re.fullmatch(r"[a-z]+/[a-z0-9.+-]+", kind), kind


def test_what_is_worth_packing() -> None:
    for kind in ("text/html; charset=utf-8", "image/svg+xml", "Application/JSON", "font/ttf"):
        assert is_compressible(kind)
    for kind in ("image/png", "font/woff2", "video/mp4", "application/zip", UNKNOWN):
        assert not is_compressible(kind)
