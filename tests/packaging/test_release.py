"""The lock, versions and lists that a release is made by."""

from __future__ import annotations

import runpy
import shutil
import subprocess
import tomllib
from pathlib import Path
from types import SimpleNamespace

import pytest

import build
import release
from armv7 import compiling
from builders import freezing, packages, publisher, roots, wheels
from checks import armtest, repeattest
from tests.support.requirements import unavailable

ROOT = Path(__file__).parent.parent.parent


def test_the_lock_has_all_that_a_node_needs() -> None:
    """Each with a hash, or pip would refuse it; and ARMv7's are built from what is locked."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    needed = {each.split(">=")[0] for each in project["dependencies"]}
    locked = wheels.locked("run")
    assert needed <= set(locked)
    assert all("--hash=sha256:" in lines for lines in locked.values())
    assert set(compiling.PACKAGES) <= set(locked)


@pytest.mark.parametrize(
    ("version", "debian"),
    [("1.2.3", "1.2.3"), ("1.2rc1", "1.2~rc1"), ("1.2.dev4", "1.2~dev4"), ("2.0b2", "2.0~b2")],
)
def test_a_release_candidate_is_older_than_its_release(version: str, debian: str) -> None:
    assert packages.debian_version(version) == debian


def test_checksums_are_those_that_sha256sum_reads(tmp_path: Path) -> None:
    (tmp_path / "one").write_bytes(b"1")
    (tmp_path / "two").write_bytes(b"2")
    build.write_checksums(tmp_path)
    build.write_checksums(tmp_path)  # the list is not in the list
    check = ["sha256sum", "--check", "--strict", "SHA256SUMS"]
    done = subprocess.run(check, cwd=tmp_path, capture_output=True, text=True)
    assert done.stdout.splitlines() == ["one: OK", "two: OK"]


def test_what_was_unpacked_is_known_by_package(tmp_path: Path) -> None:
    listing = "@ zlib1g 1:1.2\n/lib/libz.so.1.2\n/usr/share/doc/a b\n@ dash 0.5\n/bin/dash\n"
    (tmp_path / roots.LISTING).write_text(listing)
    assert roots.unpacked_packages(tmp_path) == [
        ("dash", "0.5", ["/bin/dash"]),
        ("zlib1g", "1:1.2", ["/lib/libz.so.1.2", "/usr/share/doc/a b"]),
    ]


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("image", "can never be updated"),
        ("binary --url=https://example.org", "need --update-key"),
        (f"binary --update-key={'ab' * 32} --second-key={'AB' * 32}", "same as the first"),
        ("binary --url=example.org", "address of a folder"),
        ("binary --url=https://me:secret@example.org", "without a password"),
        ("binary --url=https://example.org:99999", "invalid folder_url"),
        ("deb --maintainer=me", "NAME <EMAIL>"),
        ("deb --maintainer=Acme,Inc.<a@example.org>", "without a comma"),
        ("deb --maintainer=Al<al@garage.local>", "public domain"),
        ("binary --update-key=key", "is the secret key"),
    ],
)
def test_unusable_options_build_nothing(words, message, tmp_path, monkeypatch, capsys) -> None:
    monkeypatch.delattr(build.Build, "programs")
    monkeypatch.chdir(tmp_path)
    release.make_key(tmp_path / "key")
    with pytest.raises(SystemExit) as refusal:
        build.main([*words.split(), "--arch=amd64"])
    assert message in f"{refusal.value} {capsys.readouterr().err}"


def test_both_keys_and_the_address_are_built_in(tmp_path: Path) -> None:
    (tmp_path / "updates").mkdir()
    file = shutil.copy(ROOT / "garage_lite/updates/key.py", tmp_path / "updates")
    url = publisher.folder_url(" http://[::1]:8037/a ")
    freezing.build_in(tmp_path, publisher.Publisher("ab" * 32, "cd" * 32, url))
    built = runpy.run_path(file)
    assert (built["PUBLIC_KEY"], built["SECOND_KEY"]) == ("ab" * 32, "cd" * 32)
    assert built["RELEASE_URL"] == "http://[::1]:8037/a/"


@pytest.mark.parametrize(
    ("name", "built"),
    [
        ("garage-lite_1.2~rc1_armhf.deb", ("deb", "armhf")),
        ("garage-lite-1.2rc1-amd64", ("binary", "amd64")),
        ("garage-lite-1.2-arm64.oci.tar", ("container", "arm64")),
        ("garage-lite-1.2-armhf-nonroot.oci.tar", ("container", "armhf")),
    ],
)
def test_a_product_says_how_it_was_built(name: str, built: tuple[str, str]) -> None:
    assert repeattest.kind_and_arch(name) == built


def test_other_bytes_and_absent_files_are_seen(tmp_path: Path) -> None:
    ours, theirs = tmp_path / "ours", tmp_path / "theirs"
    for place, last in ((ours, b"1"), (theirs, b"2")):
        place.mkdir()
        (place / "same").write_bytes(b"0")
        (place / "other").write_bytes(last)
    (theirs / "absent").write_bytes(b"3")
    assert repeattest.differing(ours, theirs) == ["absent", "other"]


def test_a_result_replaces_the_one_before() -> None:
    page = "# Results\n\n| Arch |\n|---|\n| arm64 | bad |\n| armhf | good |\n"
    again = armtest.with_row(page, "arm64", "| arm64 | good |")
    assert again.splitlines()[4:] == ["| armhf | good |", "| arm64 | good |"]
    assert armtest.with_row(again, "arm64", "| arm64 | good |") == again


@pytest.mark.tier("medium")
def test_a_failed_build_leaves_no_mount_behind(tmp_path, monkeypatch) -> None:
    if subprocess.run(["unshare", "--mount", "true"], capture_output=True).returncode:
        unavailable("only root can mount")
    (target := tmp_path / "shm").mkdir()
    (stand_in := tmp_path / "mmdebstrap").write_text(
        f"#!/bin/sh\nmount -t tmpfs tmpfs {target} && touch {tmp_path}/mounted; kill -9 $$\n"
    )
    stand_in.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    monkeypatch.setattr(roots, "is_foreign", lambda _: False)
    monkeypatch.setattr(roots, "ensure_emulation", lambda _: None)
    with pytest.raises(SystemExit, match="status -9"):
        roots.make_root(tmp_path / "root", SimpleNamespace(debian="amd64"), [])
    assert (tmp_path / "mounted").exists() and not target.is_mount()
