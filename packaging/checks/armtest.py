"""Build the release for ARM, test it under emulation, and record the outcome.

    python3 packaging/check.py armtest arm64 armhf

For each architecture, this builds the Debian package and the single file, runs the self-test on an
emulated board, and checks that the build is reproducible. It takes over half an hour each. Run it
as root, on a committed tree. `results.md` records the latest outcome, including a failure.
"""

from __future__ import annotations

import argparse
import datetime
import hashlib
import re
import subprocess
import sys
import time
from pathlib import Path
from typing import Final

import environment
from builders import freezing
from checks import boardtest

RESULTS: Final = environment.ROOT / "packaging" / "results.md"
ARCHITECTURES: Final = ("arm64", "armhf")


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n", 1)[0])
    parser.add_argument("arch", nargs="+", choices=ARCHITECTURES)
    commit = committed()
    failed = []
    for arch in parser.parse_args().arch:
        started = time.monotonic()
        try:
            outcome = build_and_try(arch)
        except SystemExit as failure:
            print(failure, file=sys.stderr)
            outcome = "**failed**: " + str(failure).replace(str(environment.ROOT), ".")
            failed.append(arch)
        minutes = round((time.monotonic() - started) / 60)
        today = f"{datetime.datetime.now(datetime.UTC):%Y-%m-%d}"
        line = f"| {arch} | {today} | {commit} | {minutes} min | {outcome} |"
        RESULTS.write_text(with_row(RESULTS.read_text(), arch, line))
    if failed:
        raise SystemExit(f"failed: {', '.join(failed)}")


def committed() -> str:
    """The current commit. Exits if the tree has uncommitted changes."""
    git = ("git", "-C", str(environment.ROOT))
    ours = f":!{RESULTS.relative_to(environment.ROOT)}"
    changed = subprocess.check_output([*git, "status", "--porcelain", "--", ".", ours], text=True)
    if changed:
        raise SystemExit(f"commit this first, for results name a commit:\n{changed}")
    return subprocess.check_output([*git, "rev-parse", "--short=12", "HEAD"], text=True).strip()


def build_and_try(arch: str) -> str:
    """Build and test, and return a description of the products. Exits at the first failure."""
    script = environment.ROOT / "packaging"
    build = [sys.executable, str(script / "build.py"), "deb", "--arch", arch]
    done = subprocess.run(build, stdout=subprocess.PIPE, text=True)
    if done.returncode:
        raise SystemExit(f"build.py ended with status {done.returncode}")
    package = Path(done.stdout.strip())
    single = package.parent / f"garage-lite-{freezing.version()}-{arch}"
    boardtest.try_programs(arch, package)
    environment.run([sys.executable, script / "check.py", "repeattest", package])
    return "; ".join(described(path) for path in (single, package))


def described(product: Path) -> str:
    content = product.read_bytes()
    digest = hashlib.sha256(content).hexdigest()
    return f"`{product.name}` {len(content) / 1e6:.1f} MB, SHA-256 `{digest}`"


def with_row(text: str, arch: str, line: str) -> str:
    """The results with this architecture's row replaced, or added at the table's end."""
    without = re.sub(rf"^\| {arch} \|.*\n", "", text, flags=re.MULTILINE)
    rows = [*without.splitlines(), line]
    return "\n".join(rows) + "\n"
