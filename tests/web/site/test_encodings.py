"""Tests for which compressed encodings of a page a client accepts."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from garage_lite.web.site.encodings import CODINGS, accepted


@pytest.mark.parametrize(
    ("header", "names"),
    [
        ("gzip, deflate, br, zstd", ["br", "zstd", "gzip"]),
        ("gzip", ["gzip"]),
        ("GZip ; Q=0.5, br;q=0.2", ["gzip", "br"]),
        ("x-gzip", ["gzip"]),
        ("*", ["br", "zstd", "gzip"]),
        ("*;q=0.5, br;q=0", ["zstd", "gzip"]),
        ("gzip;q=0", []),
        ("identity", []),
        ("", []),
        ("deflate", []),
        ("gzip;q=0.5, identity", []),
        ("gzip;q=0.5, identity;q=0.5", ["gzip"]),
        ("gzip, identity;q=0", ["gzip"]),
        ("gzip;q=high", []),
        ("gzip;q=-1", []),
        ("gzip;q=9", ["gzip"]),
        ("gzip;level=1;q=0.1", ["gzip"]),
        ("gzip;q=.", []),
        ("gzip;q=1e3", []),
        (";;,,;q=", []),
    ],
)
def test_accepted(header: str, names: list[str]) -> None:
    assert [coding.name for coding in accepted(header)] == names


@given(st.text(alphabet="gzipbr*,;q=01. tsdx", max_size=40))
def test_any_header_is_read(header: str) -> None:
    found = accepted(header)
    assert len(set(found)) == len(found)
    assert set(found) <= set(CODINGS)
