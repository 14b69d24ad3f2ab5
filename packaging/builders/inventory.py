"""Writes the software bill of materials (SBOM) of a binary or an image, as CycloneDX JSON."""

from __future__ import annotations

import hashlib
import json
import subprocess
from pathlib import Path
from typing import Any, Final

from builders import roots, wheels
from builders.architectures import Architecture
from builders.freezing import Frozen

_SHOWN: Final = "${Package} ${Version} ${Architecture}\\n"


def write(path: Path, frozen: Frozen, arch: Architecture, version: str) -> None:
    """List the bundled Python packages, the bootloader and the bundled Debian libraries."""
    _write(path, "application", frozen.file, version, _program_components(frozen, arch))


def write_container(
    image: Path, frozen: Frozen, arch: Architecture, version: str, debian: list[tuple[str, str]]
) -> None:
    """List, beside `image`, the parts of its program and these Debian packages with versions."""
    components = _program_components(frozen, arch)
    added = [_component("deb/debian", *each, f"?arch={arch.debian}") for each in debian]
    components += [each for each in added if each not in components]
    _write(image.with_name(f"{image.name}.cdx.json"), "container", image, version, components)


def _program_components(frozen: Frozen, arch: Architecture) -> list[dict[str, Any]]:
    components = [
        _component("pypi", name, each)
        for name, each in sorted(
            {
                **wheels.versions("run"),
                "pyinstaller": wheels.versions("tools")["pyinstaller"],
            }.items()
        )
        if name != "pycparser"  # cffi names it, and never imports it at run time
    ]
    return components + _debian_components(frozen, arch)


def write_system(path: Path, image: Path, root: Path, version: str) -> None:
    """List the Debian packages installed in the system at `root`, which `image` holds."""
    query = ["dpkg-query", f"--admindir={root}/var/lib/dpkg", "--show", f"--showformat={_SHOWN}"]
    listed = subprocess.run(query, check=True, capture_output=True, text=True).stdout
    components = [
        _component("deb/debian", name, version, f"?arch={architecture}")
        for name, version, architecture in (line.split() for line in listed.splitlines())
    ]
    _write(path, "operating-system", image, version, components)


def _write(path: Path, kind: str, file: Path, version: str, parts: list[dict[str, Any]]) -> None:
    document = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "version": 1,
        "metadata": {
            "component": {
                "type": kind,
                "name": "garage-lite",
                "version": version,
                "hashes": [
                    {
                        "alg": "SHA-256",
                        "content": hashlib.sha256(file.read_bytes()).hexdigest(),
                    }
                ],
            }
        },
        "components": parts,
    }
    path.write_text(json.dumps(document, indent=1) + "\n")


def _component(kind: str, name: str, version: str, suffix: str = "") -> dict[str, Any]:
    return {
        "type": "library",
        "name": name,
        "version": version,
        "purl": f"pkg:{kind}/{name}@{version}{suffix}",
    }


def _debian_components(frozen: Frozen, arch: Architecture) -> list[dict[str, Any]]:
    """The Debian packages that contain a library with the name of a bundled one."""
    taken = {path.name for path in frozen.directory.rglob("*") if ".so" in path.name}
    return [
        _component("deb/debian", name, version, f"?arch={arch.debian}")
        for name, version, files in roots.unpacked_packages(frozen.root)
        if taken & {Path(file).name for file in files}
    ]
