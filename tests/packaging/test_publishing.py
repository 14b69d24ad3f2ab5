"""What a second run of a release builds again, and which folders it may replace."""

from __future__ import annotations

from pathlib import Path

import pytest

import build
import publishing
from builders import freezing, inventory, security
from builders.publisher import Publisher
from checks import boardtest


def test_a_release_builds_only_what_is_missing_or_outdated(tmp_path: Path, monkeypatch) -> None:
    built, tested, failing, outdated = [], [], {"amd64.img"}, set()

    def make(self: build.Build, package: Path | None = None, name: str = "", **_: bool) -> None:
        product = self.target / (f"{name}.img" if package else f"{self.arch.debian}.deb")
        product.write_text(str(outdated))
        inventory.path_of(product).touch()
        if product.name in failing:
            raise SystemExit(failing.pop())
        built.append(product.name)
        outdated.discard(product.name)

    def self_test(arch: str, package: Path) -> None:
        if arch in failing:
            raise SystemExit(failing.pop())
        tested.append(package.name)

    def run(arch: str, url: str = "") -> tuple[list[str], set[str]]:
        built.clear()
        files = publishing.build_products([arch], Publisher(url=url))
        return built, {file.name.partition(".")[0] for file in files}

    monkeypatch.setattr(build.Build, "programs", make)
    monkeypatch.setattr(build.Build, "image", make)
    monkeypatch.setattr(boardtest, "try_programs", self_test)
    monkeypatch.setattr(freezing, "BUILD", tmp_path)
    monkeypatch.setattr(publishing, "WORK", tmp_path)
    monkeypatch.setattr(publishing, "source_digest", lambda: "one")
    monkeypatch.setattr(security, "outdated", lambda product, _: outdated & {product.name})
    with pytest.raises(SystemExit):
        run("amd64")
    assert run("amd64") == (["amd64.img"], {"amd64"})
    failing.add("armhf")
    with pytest.raises(SystemExit, match="armhf"):
        run("armhf")
    assert built == ["armhf.deb"]
    assert run("amd64") == ([], {"amd64"}), "a program that failed its self-test is left out"
    assert run("armhf") == (["armhf.img"], {"amd64", "armhf"})
    assert run("amd64") == ([], {"amd64", "armhf"})
    (tmp_path / "amd64-image/amd64.img").write_text("damaged")
    assert run("amd64")[0] == ["amd64.img"]
    outdated.add("amd64.deb")
    assert run("amd64")[0] == ["amd64.deb", "amd64.img"]
    assert tested == ["amd64.deb", "armhf.deb", "amd64.deb"]
    assert run("amd64", "elsewhere") == (["amd64.deb", "amd64.img"], {"amd64"})
    monkeypatch.setattr(publishing, "source_digest", lambda: "two")
    assert run("amd64", "elsewhere")[0] == ["amd64.deb", "amd64.img"]
    assert run("arm64") == (["arm64.deb", "arm64.img", "pi5.img"], {"arm64", "pi5"})


def test_only_a_complete_release_replaces_only_a_release(tmp_path: Path) -> None:
    output = tmp_path / "out"
    for version in "12":
        with publishing.replacing(output) as folder:
            (folder / "garage-lite.update").write_text(version)
            build.write_checksums(folder)
    with pytest.raises(OSError, match="full"), publishing.replacing(output):
        raise OSError("full")
    (output / "notes").touch()
    with pytest.raises(SystemExit, match="holds notes"), publishing.replacing(output):
        pass
    assert (output / "garage-lite.update").read_text() == "2"
    assert list(tmp_path.iterdir()) == [output]


@pytest.mark.tier("medium")
@pytest.mark.parametrize(("end", "outcome"), [("true", "failed"), ("sleep 60", "did not finish")])
def test_a_board_that_does_not_pass_shows_how_far_it_came(end, outcome, monkeypatch, capsys):
    monkeypatch.setattr(boardtest, "SECONDS_MAX", 3)
    with pytest.raises(SystemExit, match=f"^the program {outcome}"):
        boardtest.require_pass(["sh", "-c", f"echo ready in 9 s; exec {end}"], "the program")
    assert "ready in 9 s" in capsys.readouterr().err
