"""The Python packages inside a release: exactly those of the lock, each checked by its hash.

`lock/run.txt` is what a node imports, `lock/tools.txt` what builds it. PyPI has no wheel of some
packages for ARMv7: `armv7/` makes those.

To move the lock up, with uv from PyPI (`tools.in` in the place of pyproject.toml for `tools.txt`):

    uv pip compile --no-header --no-annotate --generate-hashes --python-version 3.11 \\
        --python-platform linux --upgrade pyproject.toml -o packaging/lock/run.txt
"""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Final

import environment
from builders.architectures import Architecture

LOCK: Final = environment.ROOT / "packaging" / "lock"
TOOLS: Final = environment.ROOT / "build" / "tools"
"""A virtual environment of this machine with what `lock/tools.txt` lists."""

PYTHON: Final = "3.11"
"""Of Debian 12, which all binaries are frozen with."""
GLIBC_MINORS: Final = (17, 28, 31, 34, 36)


def locked(listing: str) -> dict[str, str]:
    """Each package's lines, name and version and hashes, by its name."""
    text = (LOCK / f"{listing}.txt").read_text()
    blocks = re.findall(r"^([\w.-]+)(==.*(?:\n .*)*)", text, re.MULTILINE)
    return {name: f"{name}{rest}\n" for name, rest in blocks}


def versions(listing: str) -> dict[str, str]:
    return {name: re.split(r"[=\s]+", lines)[1] for name, lines in locked(listing).items()}


def ensure_tools() -> Path:
    """The Python that builds."""
    environment.ensure_listed(TOOLS, LOCK / "tools.txt")
    return TOOLS / "bin" / "python"


def install(listing: str, names: Iterable[str], arch: Architecture, target: Path) -> None:
    """Put these packages' wheels for another machine into a folder."""
    platforms = [f"--platform=manylinux_2_{minor}_{arch.machine}" for minor in GLIBC_MINORS]
    pip(
        listing,
        names,
        target.parent,
        "install",
        *("--only-binary=:all:", "--no-compile", "--upgrade", "--target", str(target)),
        *(f"--python-version={PYTHON}", "--implementation=cp"),
        *("--abi=cp311", "--abi=abi3", "--abi=none"),
        *(f"--platform=manylinux2014_{arch.machine}", *platforms),
        *(f"--platform=manylinux1_{arch.machine}", f"--platform=linux_{arch.machine}"),
    )


def fetch_source(listing: str, name: str, directory: Path) -> Path:
    """The unpacked source of one package."""
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    # pip builds a package to learn its name. PyInstaller's build would compile a bootloader, unless
    # it believes that there is one.
    settings = {"PYI_PLATFORM": "Darwin-64bit"}
    options = ("--no-build-isolation", "--no-binary=:all:", "--dest", str(directory))
    pip(listing, [name], directory, "download", *options, settings=settings)
    (archive,) = directory.glob("*.tar.gz")
    environment.run(["tar", "-xzf", archive, "-C", directory])
    return directory / archive.name.removesuffix(".tar.gz")


def pip(
    listing: str,
    names: Iterable[str],
    work: Path,
    verb: str,
    *options: str,
    settings: Mapping[str, str] | None = None,
) -> None:
    """pip on some of the locked packages, which it verifies."""
    work.mkdir(parents=True, exist_ok=True)
    lock = locked(listing)
    wanted = work / f"{listing}-wanted.txt"
    wanted.write_text("".join(lock[name] for name in names))
    environment.run(
        [
            ensure_tools(),
            *("-m", "pip", verb, "--quiet", "--disable-pip-version-check", "--no-deps"),
            *("--require-hashes", "-r", str(wanted), *options),
        ],
        settings={**os.environ, **(settings or {})},
    )
