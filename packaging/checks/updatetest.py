"""Test a rolling update from one build to the next while clients use the cluster.

    python3 packaging/check.py updatetest --key release.key dist/garage-lite-0.7.0-amd64

The program must have been built with the key's public half. This builds and signs the next version
from a clone of the last commit, then runs tests/updates/test_rolling.py with both. The program may
also be that of the previous release. Run it as root.
"""

from __future__ import annotations

import argparse
import os
import re
import sys
import tempfile
from pathlib import Path
from typing import Final

import environment
import release
from checks import repeattest

VERSION: Final = "99.0.0"
"""The version to update to, which tests/updates expects."""


def build_next(program: Path, key: Path, clone: Path) -> Path:
    """Build and sign the next version, and return the update file."""
    environment.run(["git", "clone", "--quiet", "--no-hardlinks", environment.ROOT, clone])
    file = clone / "garage_lite" / "__init__.py"
    text = re.sub(r'(?m)^__version__ = ".*"$', f'__version__ = "{VERSION}"', file.read_text())
    file.write_text(text)
    _, arch = repeattest.kind_and_arch(program.name)
    options = ("binary", "--arch", arch, "--update-key", f"{key}.pub")
    environment.run([sys.executable, "packaging/build.py", *options], cwd=clone)
    built = clone / "dist" / f"garage-lite-{VERSION}-{arch}"
    _, update = release.sign_files([built], key, VERSION)
    return update


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n", 1)[0])
    parser.add_argument("program", type=Path)
    parser.add_argument("--key", type=Path, required=True, help="of the program's updates")
    arguments = parser.parse_args()
    program, key = arguments.program.resolve(), arguments.key.resolve()
    with tempfile.TemporaryDirectory(prefix="garage-lite-next-", dir="/var/tmp") as name:
        update = build_next(program, key, Path(name) / "clone")
        environment.run(
            [
                environment.ensure_venv(for_tests=True),
                "-m",
                "pytest",
                "tests/updates/test_rolling.py",
            ],
            settings={**os.environ, "TESTED_UPDATE": f"{program}:{update}"},
        )
