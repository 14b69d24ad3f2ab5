"""What a product says about the works that it bundles, and the check of their versions."""

from __future__ import annotations

import contextlib
import json
from pathlib import Path
from types import SimpleNamespace

import pytest

from builders import archive, inventory, licences, roots, security
from builders.architectures import ARCHITECTURES

WHEEL = "opt/run/pynacl-1.6.dist-info"
CRATE = {"name": "hex", "version": "0.4", "licenses": [{"expression": "MIT OR Apache-2.0"}]}
FILES = {
    roots.LISTING: "@ zlib1g 1:1.2+u9\n/lib/libz.so.1\n@ libbz2-1.0 1.0\n/lib/libbz2.so.1\n",
    licences.PYINSTALLER_TEXT: "the bootloader's text",
    f"{WHEEL}/METADATA": "Name: PyNaCl\nVersion: 1.6\nLicense: Apache-2.0\n",
    f"{WHEEL}/licenses/LICENSE.libsodium.txt": "libsodium's text",
    f"{WHEEL}/sboms/a.json": json.dumps({"components": [CRATE]}),
    "usr/share/doc/zlib1g/copyright": "Format: 1\nLicense: Zlib\n See common-licenses/GPL-2.",
    "usr/share/common-licenses/Apache-2.0": "Apache's text",
    "usr/share/common-licenses/GPL-2": "the GPL's text",
}


def bundled(root: Path, files: dict[str, str] = FILES) -> list[licences.Component]:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    return licences.of_program(root, "amd64", ["libz.so.1", "libpython.so"])


@pytest.fixture
def product(tmp_path: Path) -> Path:
    (tmp_path / "program").write_bytes(b"frozen")
    inventory.write(tmp_path / "program", "application", "1.0", bundled(tmp_path))
    return tmp_path / "program"


def test_an_sbom_names_what_is_bundled_and_its_licence(product: Path) -> None:
    named = {x["name"]: x["licenses"][0]["license"]["name"] for x in inventory.read(product)}
    expected = {"zlib1g": "Zlib", "libsodium": "ISC", "htm": "Apache-2.0", "preact": "MIT"}
    assert expected.items() <= named.items() and {"hex", "lean-qr", "pynacl"} <= named.keys()
    assert "libbz2-1.0" not in named
    assert [x["name"] for x in inventory.read(product)].count("photoswipe") == 1
    assert inventory.sha256(product) in inventory.path_of(product).read_text()


def test_the_notice_has_each_text_once(tmp_path: Path) -> None:
    notice = licences.notice(bundled(tmp_path))
    for text in ("GNU AFFERO GENERAL", "libsodium's text", "Apache's text", "the GPL's text"):
        assert notice.count(text) == 1


@pytest.mark.parametrize(
    "changed",
    [
        {"opt/run/new-1.dist-info/METADATA": "Name: new\nVersion: 1\nLicense: MIT\n"},
        {"opt/run/new.libs/libnew.so": ""},
        {roots.LISTING: "@ new 1\n/lib/libz.so.1\n"},
        {f"{WHEEL}/sboms/a.json": json.dumps({"components": [{"name": "new", "version": "1"}]})},
    ],
)
def test_a_missing_licence_ends_the_build(tmp_path: Path, changed: dict[str, str]) -> None:
    with pytest.raises(SystemExit, match=r"new\S* is missing"):
        licences.notice(bundled(tmp_path, FILES | changed))


def test_a_product_without_a_security_update_is_deleted(product: Path, monkeypatch) -> None:
    fixed = {"libbz2-1.0": "2.0", "pynacl": "9"}
    monkeypatch.setattr(security, "fixed_versions", lambda suite, _: {"trixie": fixed}[suite])
    for version in ("1:1.2+u9", "1.3"):
        fixed["zlib1g"] = version
        security.require_current(product, ARCHITECTURES["amd64"])
    fixed["zlib1g"] = "1:1.2+u10"
    (variant := product.with_name("program-nonroot")).write_bytes(b"frozen")
    inventory.write(variant, "container", "1.0", [], product)
    with pytest.raises(SystemExit, match=r"zlib1g 1:1.2\+u9 < 1:1.2\+u10"):
        security.require_current(product, ARCHITECTURES["amd64"], [variant])
    assert not list(product.parent.glob("program*"))


def test_python_is_compared_with_unstable(tmp_path: Path, monkeypatch) -> None:
    files = {
        roots.LISTING: FILES[roots.LISTING] + "@ libpython3.15 3.15.2-1\n/lib/libpython.so\n",
        "usr/share/doc/libpython3.15/copyright": "Python's text",
    }
    (program := tmp_path / "program").write_bytes(b"frozen")
    inventory.write(program, "application", "1.0", bundled(tmp_path, FILES | files))
    parts = {part["name"]: part for part in inventory.read(program)}
    assert parts["libpython3.15"]["purl"].endswith("&distro=sid")
    assert parts["libpython3.15"]["licenses"] == [{"license": {"name": "Python-2.0"}}]
    assert parts["zlib1g"]["purl"].endswith("&distro=trixie")

    def outdated(unstable: dict[str, str]) -> list[str]:
        suites = {"trixie": {}, "sid": unstable | {"zlib1g": "2:1"}}
        monkeypatch.setattr(security, "fixed_versions", lambda suite, _: suites[suite])
        return security.outdated(program, ARCHITECTURES["amd64"])

    assert outdated({"libpython3.15": "3.15.2-1"}) == []
    assert outdated({"libpython3.15": "3.15.2-2"}) == ["libpython3.15 3.15.2-1 < 3.15.2-2"]
    assert outdated({}) == ["libpython3.15 has left sid, and gets no more fixes there"]


@pytest.mark.parametrize(
    ("suite", "source"),
    [
        ("trixie", "Debian-Security trixie-security"),
        ("trixie-backports", "Debian trixie-backports"),
        ("sid", "Debian sid"),
    ],
)
def test_each_suite_has_its_source_of_fixes(suite: str, source: str, monkeypatch) -> None:
    def opened(sources, arch):
        assert sources == [f"deb {source} main non-free-firmware"]
        listed = [{"Package": "some", "Version": "2", "Architecture": arch}]
        return contextlib.nullcontext(SimpleNamespace(packages=lambda: listed))

    monkeypatch.setattr(roots, "mirror", lambda name="Debian": name)
    monkeypatch.setattr(archive, "opened", opened)
    assert security.fixed_versions.__wrapped__(suite, "armhf") == {"some": "2"}


def test_a_static_library_gets_its_licence_from_its_smallest_package() -> None:
    lego = {"Package": "lego", "Size": "1", "Static-Built-Using": "dns (= 2), go-1.21 (= 1.21.3)"}
    packages = [
        lego,
        {"Package": "dns", "Size": "10"},
        {"Package": "dns-doc", "Source": "dns (2)", "Size": "9"},
        {"Package": "dns+tls", "Source": "dns", "Size": "1", "Depends": "dns (= 2)"},
        {"Package": "go-1.24", "Size": "1", "Static-Built-Using": "unused (= 1)"},
    ]
    assert licences.static_sources(packages, {"lego"}) == [
        ("dns", "2", "dns-doc"),
        ("go-1.21", "1.21.3", "go-1.24"),
    ]
    with pytest.raises(SystemExit, match="licence of dns is missing"):
        licences.static_sources([lego], {"lego"})
