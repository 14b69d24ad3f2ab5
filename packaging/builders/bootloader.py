"""Builds PyInstaller with a patched bootloader, the C program at the start of a frozen binary.

`unpacking.patch` changes where a one-file binary unpacks itself and how it cleans up.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from pathlib import Path
from typing import Final

import environment
from builders import roots, wheels
from builders.architectures import Architecture

PATCH: Final = environment.ROOT / "packaging" / "unpacking.patch"
GLIBC_MAX: Final = (2, 36)
"""The version in Debian 12."""


def build(arch: Architecture, work: Path) -> Path:
    """Compile the bootloader for this architecture, and return PyInstaller's package folder."""
    compiler = f"{arch.triplet}-gcc"
    absent = environment.ensure_commands(
        {
            compiler: f"gcc-{arch.triplet.replace('_', '-')}",
            "make": "make",
            "patch": "patch",
            "objdump": "binutils",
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
    program = source / "PyInstaller" / "bootloader" / arch.bootloader / "run"
    _require_old_glibc(program)
    return source / "PyInstaller"


def _c_library(arch: Architecture) -> str:
    return f"libc6-dev-{arch.debian}-cross" if roots.is_foreign(arch) else "libc6-dev"


def _require_old_glibc(program: Path) -> None:
    """Exit if the program needs a newer glibc than Debian 12 has."""
    table = subprocess.run(["objdump", "-T", program], capture_output=True, text=True, check=True)
    needed = max(
        (int(major), int(minor)) for major, minor in re.findall(r"GLIBC_(\d+)\.(\d+)", table.stdout)
    )
    if needed > GLIBC_MAX:
        shutil.rmtree(program.parent)
        raise SystemExit(f"the bootloader needs glibc {needed[0]}.{needed[1]}: build on Debian 12")
