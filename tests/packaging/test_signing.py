"""Signing, renewing and watching releases, and what a release keeps of the earlier ones."""

import datetime
import os
import shutil
import subprocess
import time

import pytest

import build
import environment
import feeds
import release
import watch
from builders import inventory, repository, security
from builders.licences import Component
from garage_lite.core.lsm import manifest as data_format
from garage_lite.updates.feed import DAY_SECONDS
from garage_lite.updates.manifest import MANIFEST_NAME, parse_header, read_header
from tests.packaging.stand_ins import OWNER, Publishing, gnupg, make_gpg_key
from tests.release.archives import PREVIOUS_RELEASE, version_of
from tests.updates.releases import serving_releases

pytestmark = pytest.mark.tier("slow")


@pytest.fixture
def publisher(tmp_path, monkeypatch):
    with gnupg(monkeypatch):
        yield Publishing(tmp_path, monkeypatch)


def feed_of(folder):
    return feeds.parse(str(folder), (folder / MANIFEST_NAME).read_bytes()).feed


def versions(folder):
    return [each.manifest.version for each in feed_of(folder).releases]


def contents(folder):
    files = filter(os.path.isfile, folder.rglob("*"))
    return {str(file.relative_to(folder)): file.read_bytes() for file in files}


def test_building_needs_no_secret_and_signing_only_gnupg(publisher, tmp_path, monkeypatch):
    def sign():
        publisher.run("sign-release", unsigned, "--first", f"--output={signed}")

    unsigned, signed, publisher.version = tmp_path / "unsigned", tmp_path / "signed", "1.0"
    (tmp_path / "apt.asc").write_text(repository.exported([OWNER]))
    public = [f"--update-key={publisher.key('everyday')}.pub", f"--apt-key={tmp_path}/apt.asc"]
    with monkeypatch.context() as without_secrets:
        without_secrets.delattr(release, "read_key")
        without_secrets.setenv("GNUPGHOME", os.devnull)
        publisher.run("build", *public, f"--output={unsigned}")
    assert not [*unsigned.glob("*.update"), *unsigned.rglob("InRelease")]

    (tmp_path / "bin").mkdir()
    (tmp_path / "bin/gpg").symlink_to(shutil.which("gpg"))
    with monkeypatch.context() as bare:
        bare.setenv("PATH", str(tmp_path / "bin"))
        bare.setattr(release.roots, "require_root", pytest.fail)
        bare.setattr(
            environment, "install_packages", lambda packages: all(map(pytest.fail, packages))
        )
        sign()
        publisher.run("renew", signed)
    subprocess.run(["sha256sum", "--check", "SHA256SUMS"], cwd=signed, check=True)
    before = contents(signed)

    def refused(message):
        with pytest.raises(SystemExit, match=message):
            sign()
        assert contents(signed) == before

    make_gpg_key("other@example.org")
    publisher.gpg_keys = ["other@example.org"]
    refused("not built with the public half")
    publisher.keys = ("other", "offline")
    refused("neither of the keys")
    publisher.version = "2.0"
    refused("checkout of version 1.0")
    (unsigned / "extra").touch()
    refused("extra in .* has changed")
    (unsigned / "apt/link").symlink_to(publisher.key("everyday"))
    refused("symbolic link")


def test_a_release_keeps_only_the_steps_that_nodes_need(publisher, monkeypatch):
    publisher.release("1")
    assert versions(publisher.release("2")) == ["2"]
    publisher.follows("3")
    with pytest.raises(SystemExit, match="no node could get to 3"):
        publisher.release("4")
    publisher.follows("2")
    assert versions(publisher.release("3")) == ["2", "3"]
    monkeypatch.setattr(data_format, "FORMAT", 3)
    assert versions(publisher.release("4")) == ["2", "4"]
    monkeypatch.setattr(data_format, "FORMAT_MIN", 3)
    with serving_releases() as server:
        server.files, publisher.published = contents(publisher.published), server.url
        (name,) = (
            name
            for name in server.files
            if name.startswith("garage-lite_2") and name.endswith("deb")
        )
        package, server.files[name] = server.files[name], b"changed"
        with pytest.raises(SystemExit, match="does not match its signature"):
            publisher.release("5")
        server.files[name] = package
        folder = publisher.release("5")
    assert versions(folder) == versions(publisher.release("5")) == ["2", "4", "5"]
    assert parse_header((folder / MANIFEST_NAME).read_bytes()).manifest.version == "5"
    update = (folder / f"{name}.update").read_bytes()
    head = read_header(update, *feed_of(folder).keys[0])
    assert (head.embedded_name, update[head.length :]) == (name, package)
    current, earlier = (folder / "index.html").read_text().split("Earlier versions")
    assert name in earlier and name not in current


def test_a_first_list_requires_the_previous_release_and_says_so(publisher, capfd):
    (listed,) = feed_of(publisher.release("90")).releases
    previous = version_of(PREVIOUS_RELEASE)
    assert listed.manifest.since == previous
    assert f"nodes older than {previous} must be updated by hand" in "".join(capfd.readouterr())


def test_only_the_offline_key_changes_keys(publisher):
    publisher.release("1")
    offline = f"--offline-key={publisher.key('offline')}"
    for publisher.keys in (("next", "offline"), ("everyday", "next")):
        with pytest.raises(SystemExit, match="only the key .* may change them"):
            publisher.release("2")
    publisher.keys = ("next", "offline")
    with serving_releases() as server, pytest.raises(SystemExit, match="your own copy"):
        server.files = contents(publisher.published)
        publisher.release("2", offline, f"--previous={server.url}")
    for _ in range(2):
        assert len(feed_of(publisher.release("2", offline)).keys) == 2
    assert versions(publisher.release("3")) == ["2", "3"]
    publisher.keys = ("everyday", "offline")
    with pytest.raises(SystemExit, match="can't be used again"):
        publisher.release("4", offline)
    publisher.keys = ("offline", "last")  # The offline key becomes the everyday one.
    assert len(feed_of(publisher.release("4")).keys) == 3


def test_renewing_changes_only_dates_and_signs_nothing_new(publisher):
    folder = publisher.release("1", "--valid-days=1")
    before, old = contents(folder), feed_of(folder)
    for name in (MANIFEST_NAME, "SHA256SUMS", "apt/dists/stable/InRelease"):
        (folder / name).write_bytes(before[name].replace(b"age", b"aGe"))
        changed = contents(folder)
        with pytest.raises(SystemExit, match=r"can't be used|not a valid signature"):
            publisher.run("renew", folder)
        assert contents(folder) == changed
        (folder / name).write_bytes(before[name])
    with pytest.raises(SystemExit, match="not a key of this release"):
        publisher.run("renew", folder, f"--key={publisher.key('other')}")
    publisher.run("renew", folder)
    new = feed_of(folder)
    assert new.releases == old.releases and new.signed_s > old.signed_s
    assert new.expires_s == new.signed_s + 180 * DAY_SECONDS
    changed = {os.path.basename(name) for name, _ in contents(folder).items() - before.items()}
    assert changed == {MANIFEST_NAME, "SHA256SUMS", "SHA256SUMS.asc", "Release", "InRelease"}
    subprocess.run(["sha256sum", "--check", "SHA256SUMS"], cwd=folder, check=True)


def test_a_list_from_the_future_does_not_date_the_next_one(publisher, monkeypatch):
    future = time.time() + 3000 * DAY_SECONDS
    with monkeypatch.context() as ahead:
        ahead.setattr(time, "time", lambda: future)
        publisher.release("1")
    assert feed_of(publisher.release("2")).signed_s <= time.time()


def test_the_watch_names_what_the_publisher_must_do(publisher, tmp_path, monkeypatch):
    def found(days):
        return list(watch.findings(server.url, today + datetime.timedelta(days)))

    folder, fixed = publisher.release("1"), {"libexpat1": "2.5.0-1"}
    today = datetime.datetime.fromtimestamp(feed_of(folder).signed_s, datetime.UTC).date()
    end = today + datetime.timedelta(600)
    (tmp_path / "debian.csv").write_text(f"series,eol,eol-lts\ntrixie,2020-01-01,{end}\n")
    monkeypatch.setattr(watch, "DEBIAN_RELEASES", tmp_path / "debian.csv")
    monkeypatch.setattr(security, "fixed_versions", lambda *_: fixed)
    with serving_releases() as server:
        server.files = contents(folder)
        publisher.run("watch", server.url)
        assert found(134) == [] and "renew" in found(135)[0] and len(found(234)) == 1
        assert found(235)[1].startswith(f"Debian trixie is supported until {end}")
        fixed["libexpat1"] += "+deb12u1"
        assert "libexpat1 2.5.0-1 < 2.5.0-1+deb12u1" in found(0)[0]
        with pytest.raises(SystemExit, match="1"):
            publisher.run("watch", server.url)
        server.files = {}
        with pytest.raises(SystemExit, match="404"):
            found(0)


def test_the_watch_knows_that_backports_end_first_and_unstable_never(
    publisher, tmp_path, monkeypatch
):
    def ending(day):
        found = watch.findings(str(folder), datetime.date.fromisoformat(day))
        return [each.partition(":")[0] for each in found if "Debian" in each]

    folder = publisher.release("1")
    parts = [
        Component(name, "1", "deb/debian", ("MIT",), (), f"?arch=arm64&distro={suite}")
        for name, suite in (
            ("systemd", "trixie"),
            ("linux-image", "trixie-backports"),
            ("libpython3.15", "sid"),
        )
    ]
    (image := folder / "garage-lite-1-pi5.img.xz").touch()
    inventory.write(image, "operating-system", "1", parts)
    build.write_checksums(folder)
    (tmp_path / "debian.csv").write_text("series,eol,eol-lts\ntrixie,2028-08-09,2030-06-30\n")
    monkeypatch.setattr(watch, "DEBIAN_RELEASES", tmp_path / "debian.csv")
    monkeypatch.setattr(security, "fixed_versions", lambda *_: {})
    assert ending("2027-08-09") == []
    assert ending("2027-08-10") == ["Debian trixie-backports is supported until 2028-08-09"]
