"""Builds the Debian package: the frozen program as a folder, its units, and the images' files."""

from __future__ import annotations

import datetime
import os
import re
import shutil
from pathlib import Path
from typing import Final

import environment
from builders import changelog, freezing, inventory
from builders.architectures import Architecture
from builders.cache import Cache
from builders.freezing import Frozen
from builders.publisher import NO_MAINTAINER
from image import bios, system

RECIPE: Final = environment.ROOT / "packaging" / "debian"
BUILD_TOOLS: Final = {"dh": "debhelper", "dpkg-buildpackage": "dpkg-dev", "lintian": "lintian"}


def build(
    frozen: Frozen, arch: Architecture, target: Path, maintainer: str, *, for_tests: bool
) -> Path:
    """Build the package, check it with lintian, and return the path of the .deb in `target`.

    A package for tests is compressed less, which takes less time.
    """
    absent = environment.ensure_commands(BUILD_TOOLS)
    if absent:
        raise SystemExit(f"needed to build, and not installable here: {', '.join(absent)}")
    work = freezing.BUILD / arch.debian / "package"
    shutil.rmtree(work, ignore_errors=True)
    source = work / "source"
    shutil.copytree(RECIPE, source / "debian")
    shutil.copytree(frozen.directory, source / "program", symlinks=True)
    system.package_files(source / "image")
    components = list(frozen.components)
    if arch.debian == "amd64":
        cache = Cache() if for_tests else None
        components += bios.add_to_package(arch, work / "loaders", source / "image/tree", cache)
    control = source / "debian" / "control"
    control.write_text(control.read_text().replace("@MAINTAINER@", maintainer))
    version = debian_version(freezing.version())
    stamp = int(freezing.commit_time())
    (source / "debian" / "changelog").write_text(debian_changelog(stamp, maintainer), "utf-8")
    # dpkg keeps modification times that are older than SOURCE_DATE_EPOCH. Reset them all, or the
    # package would depend on when the tree was cloned.
    for path in source.rglob("*"):
        os.utime(path, (stamp, stamp), follow_symlinks=False)
    options = ("-us", "-uc", "-b", "-d", f"--host-arch={arch.debian}")
    level = {"DPKG_DEB_COMPRESSOR_LEVEL": "0"} if for_tests else {}
    environment.run(
        ["dpkg-buildpackage", *options],
        cwd=source,
        settings={**os.environ, **level, "SOURCE_DATE_EPOCH": str(stamp)},
    )
    made = work / f"garage-lite_{version}_{arch.debian}.deb"
    lintian = ["lintian", "--fail-on", "error,warning", "--allow-root"]
    if maintainer == NO_MAINTAINER:
        lintian.append("--suppress-tags=bogus-mail-host,bogus-mail-host-in-debian-changelog")
    environment.run([*lintian, made])
    product = Path(shutil.copy2(made, target))
    inventory.write(product, "application", freezing.version(), components)
    return product


def debian_version(version: str) -> str:
    """Convert 1.2rc1 to 1.2~rc1, which Debian sorts before 1.2."""
    return re.sub(r"(?<=\d)\.?(a|b|rc|dev)(?=\d)", r"~\1", version)


def debian_changelog(stamp: int, maintainer: str) -> str:
    version = freezing.version()
    moment = datetime.datetime.fromtimestamp(stamp, datetime.UTC)
    return (
        f"garage-lite ({debian_version(version)}) unstable; urgency=medium\n\n"
        f"{changelog.debian_items(version)}\n\n"
        f" -- {maintainer}  {moment:%a, %d %b %Y %H:%M:%S} +0000\n"
    )
