"""Tests that vendored files are unmodified and come with their licenses."""

from __future__ import annotations

import tomllib
from hashlib import sha256
from pathlib import Path
from typing import Any

import garage_lite

STATIC = Path(garage_lite.__file__).parent / "web" / "console" / "static"
VENDOR = STATIC / "vendor"


def vendored() -> list[dict[str, Any]]:
    listed: list[dict[str, Any]] = tomllib.loads((VENDOR / "VENDOR.toml").read_text())["file"]
    return listed


def test_files_are_those_that_were_taken() -> None:
    for file in vendored():
        assert sha256((STATIC / file["path"]).read_bytes()).hexdigest() == file["sha256"], file


def test_every_file_is_listed_and_has_its_licence() -> None:
    listed = {file["path"].removeprefix("vendor/") for file in vendored()}
    assert {path.name for path in VENDOR.glob("*.js")} <= listed
    licenses = {name for file in vendored() for name in file["license_files"]}
    assert licenses == {path.name for path in (VENDOR / "licenses").iterdir()}
