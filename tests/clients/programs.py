"""Locates the applications that are installed only for the tests, in separate environments."""

from __future__ import annotations

import os
from pathlib import Path

from tests.support.requirements import require_programs, unavailable

ROOT = Path(__file__).parent.parent.parent
APPLICATIONS = ROOT / ".venv-applications" / "bin"
GENERATORS = ROOT / ".venv-generators" / "bin"


def application(name: str) -> str:
    """Return the path of a program from packaging/lock/applications.txt, which CI must have."""
    return _installed(APPLICATIONS / name)


def generator(name: str) -> str:
    """Like `application`, for a program from packaging/lock/generators.txt."""
    return _installed(GENERATORS / name)


def _installed(path: Path) -> str:
    if not path.exists():
        unavailable(f"{path.name} is not installed; README's test command installs it")
    return str(path)


def need_fuse(*programs: str) -> None:
    """Require these programs, and /dev/fuse, which some sandboxes lack."""
    require_programs(*programs, "fusermount3")
    try:
        os.close(os.open("/dev/fuse", os.O_RDWR))
    except OSError as error:
        unavailable(f"no FUSE on this machine: /dev/fuse: {error.strerror}")
