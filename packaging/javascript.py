#!/usr/bin/env python3
"""Checks the JavaScript that browsers load with Prettier and ESLint.

    python3 packaging/javascript.py          check, as the test command does
    python3 packaging/javascript.py --fix    first rewrite what the tools can correct

The tools, their lock file and their settings are in tests/javascript/. They only read the source:
the files are served as they are written, without their comments.
This module imports only the standard library.
"""

from __future__ import annotations

import argparse
import hashlib
import os
import shutil
import subprocess
from pathlib import Path
from typing import Final

import environment
from environment import NODE, NODE_MAJOR, ROOT

TOOLS: Final = ROOT / "tests" / "javascript"
EXEMPT: Final = TOOLS / "exempt.txt"
"""Lists the files that are older than these checks. A file leaves it when it is rewritten."""


def exempt_files() -> list[str]:
    return [line for line in EXEMPT.read_text().splitlines() if line and not line.startswith("#")]


def checked_files(root: Path = ROOT) -> list[str]:
    """Every script of the package that is neither vendored nor exempt, relative to `root`."""
    paths = (path.relative_to(root) for path in (root / "garage_lite").rglob("*js"))
    own = {str(p) for p in paths if p.suffix in (".js", ".mjs") and "vendor" not in p.parts}
    return sorted(own - set(exempt_files()))


def has_node() -> bool:
    """Whether npm and a recent enough Node.js are installed."""
    if not (shutil.which("node") and shutil.which("npm")):
        return False
    version = subprocess.run(["node", "--version"], capture_output=True, text=True).stdout
    major = version.removeprefix("v").partition(".")[0]
    return major.isdigit() and int(major) >= NODE_MAJOR


def ensure_node() -> bool:
    """Put conda-forge's Node.js first on PATH if needed. Returns whether a recent one is there."""
    if not has_node() and environment.ensure_from_conda(NODE):
        # The package's own folder also has an openssl and a zstd, which would hide the system's.
        links = NODE.parents[1] / "links"
        links.mkdir(exist_ok=True)
        for name in ("node", "npm"):
            if not (links / name).is_symlink():
                (links / name).symlink_to(NODE.with_name(name))
        os.environ["PATH"] = f"{links}:{os.environ['PATH']}"
    return has_node()


def ensure_modules(directory: Path) -> None:
    """Install exactly the npm packages of the directory's lock file."""
    files = (directory / "package.json", directory / "package-lock.json")
    fingerprint = hashlib.sha256(b"".join(file.read_bytes() for file in files)).hexdigest()
    stamp = directory / "node_modules" / ".installed"
    if stamp.exists() and stamp.read_text() == fingerprint:
        return
    environment.say(f"installing the npm packages of {directory.relative_to(ROOT)}")
    environment.run(["npm", "ci", "--no-audit", "--no-fund", "--loglevel=error"], cwd=directory)
    stamp.write_text(fingerprint)


def check(root: Path = ROOT, *, fix: bool = False) -> None:
    """Run both tools, and exit if one objects. Without Node.js, only CI exits."""
    if not ensure_node():
        reason = f"npm and Node.js {NODE_MAJOR} or newer are not installed"
        if environment.is_ci():
            raise SystemExit(f"CI must check the JavaScript, but {reason}")
        environment.say(f"SKIPPED the JavaScript's format and lint: {reason}")
        return
    ensure_modules(TOOLS)
    programs, files = TOOLS / "node_modules" / ".bin", checked_files(root)
    eslint = [f"{programs}/eslint", f"--config={TOOLS}/eslint.config.js", "--max-warnings=0"]
    prettier = [f"{programs}/prettier", f"--config={TOOLS}/prettier.config.js"]
    prettier += ["--log-level=warn", "--write" if fix else "--check"]
    if fix:  # ESLint's other findings, such as long lines, may be gone after formatting
        subprocess.run([*eslint, "--fix", *files], cwd=root, capture_output=True)
    failed = [
        Path(tool[0]).name
        for tool in (prettier, eslint)
        if subprocess.run([*tool, *files], cwd=root).returncode
    ]
    if failed:
        advice = "" if fix else "; `python3 packaging/javascript.py --fix` corrects the format"
        raise SystemExit(f"failed: {' and '.join(failed)}{advice}")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__.split("\n", 1)[0])
    parser.add_argument("--fix", action="store_true", help="rewrite what the tools can correct")
    check(fix=parser.parse_args().fix)
