"""Builds PyInstaller with a patched bootloader, the C program at the start of a frozen binary.

`unpacking.patch` changes where a one-file binary unpacks itself and how it cleans up.
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

import environment
from builders import old_glibc, roots, wheels
from builders.architectures import Architecture

PATCH: Final = environment.ROOT / "packaging" / "unpacking.patch"


def build(arch: Architecture, work: Path) -> Path:
    """Compile the bootloader for this architecture, and return PyInstaller's package folder."""
    compiler = f"{arch.triplet}-gcc"
    absent = environment.ensure_commands(
        {
            compiler: f"gcc-{arch.triplet.replace('_', '-')}",
            "make": "make",
            "patch": "patch",
        }
    )
    absent += environment.ensure_libraries([_c_library(arch)])
    if absent:
        raise SystemExit(f"needed to build, and not installable here: {', '.join(absent)}")
    source = wheels.fetch_source("tools", "pyinstaller", work)
    environment.run(["patch", "--quiet", "-p1", "-i", PATCH], cwd=source)
    # Without 64-bit offsets the ARMv7 one can't remove what it unpacked.
    flags = "-O2 -D_FILE_OFFSET_BITS=64 -D_TIME_BITS=64"
    environment.run(
        [wheels.ensure_tools(), "./waf", "configure", "build_release", "install_release"],
        cwd=source / "bootloader",
        settings={
            **os.environ,
            "CC": compiler,
            "STRIP": f"{arch.triplet}-strip",
            "CFLAGS": flags,
            "PYI_STATIC_ZLIB": "1",
        },
    )
    # It is linked with this machine's glibc, so this fails on a Debian newer than 12.
    old_glibc.require_compatible(source / "PyInstaller" / "bootloader" / arch.bootloader / "run")
    return source / "PyInstaller"


def _c_library(arch: Architecture) -> str:
    return f"libc6-dev-{arch.debian}-cross" if roots.is_foreign(arch) else "libc6-dev"
