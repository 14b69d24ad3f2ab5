"""Tests that the home-screen icons are those that packaging/icons.py draws from the logo."""

import runpy
import zlib
from pathlib import Path

import pytest

ICONS = runpy.run_path(str(Path(__file__).parents[3] / "packaging/icons.py"))


@pytest.mark.parametrize("size", ICONS["SIZES"])
def test_an_icon_is_up_to_date_and_small(size):
    """The pixels are compared, because versions of zlib compress differently."""
    content = (ICONS["STATIC"] / f"icon-{size}.png").read_bytes()
    drawn = ICONS["chunks"]((ICONS["STATIC"] / "icon.svg").read_text(), size)
    assert zlib.decompressobj().decompress(content.partition(b"IDAT")[2]) == drawn[b"IDAT"]
    assert drawn[b"PLTE"] in content and len(content) < 3000
