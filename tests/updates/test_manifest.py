"""Tests for release manifests: parsing, signature verification and compatibility."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st
from nacl.signing import SigningKey

from garage_lite.core.errors import UpdateRefused
from garage_lite.updates.manifest import (
    PACKAGE,
    PROGRAM,
    Artifact,
    InstalledVersion,
    ReleaseManifest,
    UpdateHeader,
    is_header_complete,
    read_header,
    select_artifact,
    signed_header,
    version_key,
)

KEY = SigningKey(b"k" * 32)
PUBLIC = bytes(KEY.verify_key).hex()
AMD64 = Artifact("garage-lite-0.2.0-amd64", "amd64", PROGRAM, 1000, "aa")
ARM64 = Artifact("garage-lite-0.2.0-arm64", "arm64", PROGRAM, 1001, "bb")
DEB = Artifact("garage-lite_0.2.0_amd64.deb", "amd64", PACKAGE, 1002, "cc")
MANIFEST = ReleaseManifest("0.2.0", "2026-12-31", 1, 1, "0.1.0", (DEB, AMD64, ARM64))
HERE = InstalledVersion("0.1.0", 1, "amd64")


def test_a_signed_head_comes_back_and_no_changed_one_does() -> None:
    head = signed_header(MANIFEST, KEY, AMD64.name)
    assert read_header(head + b"\x7fELF\n\n", PUBLIC) == UpdateHeader(
        MANIFEST, AMD64.name, len(head)
    )
    signed_part = len(head) - len(AMD64.name) - 1
    for byte in range(signed_part):
        bad = bytearray(head)
        bad[byte] ^= 1
        with pytest.raises(UpdateRefused):
            read_header(bytes(bad), PUBLIC)
    for length in range(len(head)):
        with pytest.raises(UpdateRefused):
            read_header(head[:length], PUBLIC)
        assert not is_header_complete(head[:length])
    assert is_header_complete(head)


def test_only_the_built_in_key_counts() -> None:
    with pytest.raises(UpdateRefused, match="signature is not valid"):
        read_header(signed_header(MANIFEST, SigningKey(b"x" * 32)), PUBLIC)
    with pytest.raises(UpdateRefused, match="has no key to verify"):
        read_header(signed_header(MANIFEST, KEY), "")


@given(st.binary(max_size=300))
def test_any_bytes_are_refused_in_plain_words(data: bytes) -> None:
    with pytest.raises(UpdateRefused):
        read_header(data, PUBLIC)
    with pytest.raises(UpdateRefused):
        read_header(signed_header(MANIFEST, KEY)[:21] + data, PUBLIC)


def test_versions_have_an_order() -> None:
    versions = [
        "0.9",
        "1.0.dev1",
        "1.0a1",
        "1.0b2",
        "1.0rc1",
        "1.0rc2",
        "1.0",
        "1.0.1",
        "1.2",
        "1.10",
    ]
    assert sorted(sorted(versions), key=version_key) == versions
    assert version_key("1.0") == version_key("1") == version_key("1.0.0")
    for text in ("", "one", "1..2", "1/../2", "1.0-2"):
        with pytest.raises(UpdateRefused):
            version_key(text)


def test_the_file_for_this_machine_is_chosen() -> None:
    assert select_artifact(UpdateHeader(MANIFEST, "", 0), HERE) == AMD64
    assert select_artifact(UpdateHeader(MANIFEST, AMD64.name, 0), HERE) == AMD64
    assert select_artifact(UpdateHeader(MANIFEST, "", 0), replace(HERE, arch="arm64")) == ARM64
    assert select_artifact(UpdateHeader(MANIFEST, "", 0), replace(HERE, form=PACKAGE)) == DEB


@pytest.mark.parametrize(
    ("manifest", "carried", "installed", "told"),
    [
        (MANIFEST, ARM64.name, HERE, "is for arm64; this node needs amd64"),
        (MANIFEST, DEB.name, HERE, "is a different package type"),
        (MANIFEST, "", replace(HERE, arch="armhf"), "no file for armhf: it has amd64, arm64"),
        (MANIFEST, "", replace(HERE, version="0.2.0"), "is installed already"),
        (MANIFEST, "", replace(HERE, version="0.3.0"), "is older than the installed 0.3.0"),
        (MANIFEST, "", replace(HERE, format=2), "can't read this node's data"),
        (replace(MANIFEST, format=3, reads=2), "", HERE, "an intermediate version first"),
        (replace(MANIFEST, since="0.1.5"), "", HERE, "an intermediate version first"),
    ],
)
def test_what_does_not_fit_is_refused(
    manifest: ReleaseManifest, carried: str, installed: InstalledVersion, told: str
) -> None:
    with pytest.raises(UpdateRefused, match=told):
        select_artifact(UpdateHeader(manifest, carried, 0), installed)


def test_a_new_data_format_is_accepted_if_the_release_reads_the_stored_one() -> None:
    assert select_artifact(UpdateHeader(replace(MANIFEST, format=2), "", 0), HERE) == AMD64
