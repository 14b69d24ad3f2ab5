"""The apt repository, read by apt itself."""

from __future__ import annotations

import json
import lzma
import os
import re
import shutil
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

import publishing
import release
from builders import changelog, freezing, inventory, repository
from builders.architectures import ARCHITECTURES
from garage_lite.updates.manifest import read_header
from tests.clients.pages import shown
from tests.packaging.stand_ins import OWNER, Publishing, gnupg, make_gpg_key

CONTROL = """\
Package: garage-lite
Version: 1.0
Architecture: all
Maintainer: Nobody <nobody@example.org>
Description: a package to be found
"""


@pytest.fixture
def key(monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    with gnupg(monkeypatch):
        yield OWNER


def ask_apt(directory: Path, source: str, *words: str) -> subprocess.CompletedProcess[str]:
    """Run apt-get on that source alone, as if it had never read it, unless to download."""
    if words == ("update",):
        shutil.rmtree(directory / "state", ignore_errors=True)
    for needed in ("state/lists/partial", "cache/archives/partial", "etc/preferences.d"):
        (directory / needed).mkdir(parents=True, exist_ok=True)
    (directory / "status").touch()
    (directory / "sources.list").write_text(f"{source}\n")
    options = {
        "Dir::State": directory / "state",
        "Dir::State::status": directory / "status",
        "Dir::Cache": directory / "cache",
        "Dir::Etc::SourceList": directory / "sources.list",
        "Dir::Etc::SourceParts": "-",
        "Dir::Etc::Trusted": directory / "none.gpg",
        "Dir::Etc::TrustedParts": directory / "none",
        "APT::Architecture": "amd64",
        "APT::Sandbox::User": "",
        "Acquire::Languages": "none",
        "Acquire::Check-Date": "true",
        "Acquire::Check-Valid-Until": "true",
    }
    return subprocess.run(
        ["apt-get", *(f"-o{name}={value}" for name, value in options.items()), *words],
        cwd=directory,
        env={**os.environ, "LC_ALL": "C.UTF-8"},
        capture_output=True,
        text=True,
    )


def test_apt_takes_a_signed_repository_and_no_other(tmp_path: Path, key: str) -> None:
    (tmp_path / "tree/DEBIAN").mkdir(parents=True)
    (tmp_path / "tree/DEBIAN/control").write_text(CONTROL)
    packages = tmp_path / "packages"
    packages.mkdir()
    package = packages / "garage-lite_1.0_amd64.deb"
    make = ["dpkg-deb", "--root-owner-group", "--build", f"{tmp_path}/tree", f"{package}"]
    subprocess.run(make, check=True, capture_output=True)

    made = repository.build(packages, tmp_path / "signed", key)
    place = f"file:{made} {repository.SUITE} {repository.COMPONENT}"
    source = f"deb [signed-by={made / repository.KEYRING}] {place}"
    updated = ask_apt(tmp_path, source, "update")
    assert updated.returncode == 0 and "W:" not in updated.stderr, updated.stderr
    got = ask_apt(tmp_path, source, "download", "garage-lite")
    assert got.returncode == 0, got.stderr
    assert (tmp_path / "garage-lite_1.0_all.deb").read_bytes() == package.read_bytes()

    index = made / "dists/stable/main/binary-amd64/Packages"
    index.write_text(index.read_text().replace("to be found", "of somebody else"))
    index.with_suffix(".gz").unlink()
    assert ask_apt(tmp_path, source, "update").returncode != 0, "a changed list was taken"

    unsigned = repository.build(packages, tmp_path / "unsigned", None)
    source = f"deb file:{unsigned} stable main"
    assert ask_apt(tmp_path, source, "update").returncode != 0, "no signature was taken for one"


@pytest.mark.tier("slow")
def test_an_expired_repository_is_refused_alone_until_it_is_renewed(tmp_path, key, monkeypatch):
    def update():
        sources = [
            f"deb [signed-by={folder}/apt/garage-lite.asc] file:{folder}/apt stable main",
            f"deb [trusted=yes] file:{other} stable main",
        ]
        return ask_apt(tmp_path, "\n".join(sources), "update")

    publisher = Publishing(tmp_path, monkeypatch)
    folder = publisher.release("1.0")
    other = repository.build(folder, tmp_path / "other", None)
    for days_ago, is_valid in ((359, True), (361, False)):
        repository.sign_suite(folder / "apt", [key], int(time.time()) - days_ago * 86400, 180)
        assert (update().returncode == 0) == is_valid
    assert "is expired" in update().stderr
    (listed,) = tmp_path.glob("state/lists/*_Packages*")
    assert "_other_" in listed.name
    publisher.run("renew", folder)
    assert update().returncode == 0


@pytest.mark.tier("slow")
def test_a_package_brings_the_next_key_to_a_machine_with_the_old_one(tmp_path, key, monkeypatch):
    def update(folder):
        return ask_apt(tmp_path, source.format(folder), "update").returncode == 0

    publisher, root = Publishing(tmp_path, monkeypatch), tmp_path / "root"
    (root / "etc/apt/keyrings").mkdir(parents=True)
    trusted = shutil.copy(
        publisher.release("1.0") / "apt/garage-lite.asc", root / "etc/apt/keyrings"
    )
    source = f"deb [signed-by={trusted}] file:{{}}/apt stable main"
    make_gpg_key("next@example.org")
    publisher.gpg_keys.append("next@example.org")
    both = publisher.release("2.0")
    publisher.gpg_keys.remove(key)
    only_next = publisher.release("3.0")
    assert not update(only_next) and update(both)
    ask_apt(tmp_path, source.format(both), "download", repository.KEYRING_PACKAGE)
    (package,) = tmp_path.glob("*-keyring_2.0_all.deb")
    dpkg = [
        "dpkg",
        f"--root={root}",
        f"--log={root}/log",
        "--force-script-chrootless,not-root,bad-path",
    ]
    subprocess.run([*dpkg, "--install", package], check=True)
    subprocess.run([*dpkg, "--purge", repository.KEYRING_PACKAGE], check=True)
    assert update(only_next)


def test_a_signature_is_one_that_gpg_verifies(tmp_path: Path, key: str) -> None:
    listed = tmp_path / "SHA256SUMS"
    listed.write_text("of a release\n")
    repository.sign(listed, key)
    verify = ["gpg", "--verify", f"{listed}.asc", f"{listed}"]
    assert subprocess.run(verify, capture_output=True).returncode == 0
    listed.write_text("of somebody else\n")
    assert subprocess.run(verify, capture_output=True).returncode != 0


def test_a_release_lists_and_signs_all_architectures(tmp_path: Path, key: str, monkeypatch) -> None:
    (tmp_path / "tree/DEBIAN").mkdir(parents=True)
    for arch in ARCHITECTURES:
        (tmp_path / "tree/DEBIAN/control").write_text(CONTROL.replace("all", arch))
        subprocess.run(["dpkg-deb", "--build", tmp_path / "tree", tmp_path], check=True)
        for end in ("", ".oci.tar", "-nonroot.oci.tar", ".img.xz"):
            (tmp_path / f"garage-lite-1.0-{arch}{end}").write_bytes(lzma.compress(b"", preset=0))
    monkeypatch.setattr(freezing, "version", lambda: "1.0")
    monkeypatch.setattr(changelog, "section", lambda version: f"- News of {version}")
    monkeypatch.setattr(publishing, "WORK", tmp_path / "work")
    monkeypatch.setattr(publishing, "build_products", lambda *_: list(tmp_path.glob("garage*")))
    release.make_key(tmp_path / "key")
    words = ["make", f"--key={tmp_path}/key", f"--gpg-key={key}", f"--output={tmp_path}/out"]
    words += ["--url=https://example.org/a/", f"--maintainer=Nobody <{OWNER}>"]
    for _ in range(2):
        folder = release.make_release(release.argument_parser().parse_args(words))

    public = (tmp_path / "key.pub").read_text().strip()
    listed = read_header((folder / "garage-lite.update").read_bytes(), public).manifest.products
    assert len({(each.arch, each.form) for each in listed}) == len(listed) == 6
    assert len(list(folder.glob("apt/dists/stable/main/*/Packages"))) == 3
    urls = [each["url"] for each in json.loads((folder / "imager.json").read_text())["os_list"]]
    assert urls == [f"https://example.org/a/garage-lite-1.0-arm{x}.img.xz" for x in ("64", "hf")]
    subprocess.run(["sha256sum", "--check", "SHA256SUMS"], cwd=folder, check=True)
    page = (folder / "index.html").read_text()
    assert "News of 1.0" in page
    assert (folder / "garage-lite.asc").read_text() == (folder / "apt/garage-lite.asc").read_text()
    files = {*os.listdir(folder)} - {"index.html", "apt"}
    assert sorted(re.findall('href="(.*?)"', page)) == sorted(files)
    assert re.search(r"Pi 2 \(armhf\)</h2>\n<ul>\n.*armhf.img.xz.*Image to flash", page)
    summed = (folder / "SHA256SUMS").read_text()
    for arch in ARCHITECTURES:
        assert re.search(rf'{arch}-nonroot\.oci\.tar" download>Container image that never', page)
        assert f"{arch}-nonroot.oci.tar\n" in summed

    def verifies():
        """Follow the manual's steps in a folder with one download."""
        steps = ["sh", "-c", shown("../install", "sh")]
        settings = {**os.environ, "URL": folder.as_uri()}
        return subprocess.run(steps, cwd=download.parent, env=settings).returncode == 0

    download = Path(shutil.copy(folder / "garage-lite-1.0-arm64", tmp_path / "tree"))
    assert verifies()
    for place in (download, folder / download.name):
        place.write_text("changed")
    assert not verifies()
    (folder / "SHA256SUMS").write_text(f"{inventory.sha256(download)}  {download.name}\n")
    assert not verifies()
