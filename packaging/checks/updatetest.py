#!/usr/bin/env python3
"""Prove that a program is updated to another build while clients use its cluster.

    python3 packaging/check.py updatetest --key release.key dist/garage-lite-0.1.0-amd64

The program was built with that key's public half. The next version is built from a clone of the
last commit and signed; then tests/updates/test_rolling.py runs with both. Run it as root.
"""

from __future__ import annotations

import argparse
import os
import re
import tempfile
from pathlib import Path
from typing import Final

import environment
import release
from checks import repeattest

VERSION: Final = "0.2.0"
"""Of the next one, as tests/updates expects it."""


def build_next(program: Path, key: Path, clone: Path) -> Path:
    """The update to the next version."""
    environment.run(["git", "clone", "--quiet", "--no-hardlinks", environment.ROOT, clone])
    file = clone / "garage_lite" / "__init__.py"
    text = re.sub(r'(?m)^__version__ = ".*"$', f'__version__ = "{VERSION}"', file.read_text())
    file.write_text(text)
    _, arch = repeattest.kind_and_arch(program.name)
    options = ("binary", "--arch", arch, "--update-key", f"{key}.pub")
    environment.run(["/usr/bin/python3", "packaging/build.py", *options], cwd=clone)
    built = clone / "dist" / f"garage-lite-{VERSION}-{arch}"
    _, update = release.sign_files([built], key, VERSION, since=release.FIRST_VERSION)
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
            [environment.ensure_venv(["test"]), "-m", "pytest", "tests/updates/test_rolling.py"],
            settings={**os.environ, "TESTED_UPDATE": f"{program}:{update}"},
        )


if __name__ == "__main__":
    main()
