"""Check that a build is reproducible.

    python3 packaging/check.py repeattest dist/garage-lite_0.7.0_amd64.deb

This clones the last commit into a temporary folder, builds there, and compares every output with
the files beside the product. Run it as root. The product must have been built from a committed
tree. Further arguments go to build.py.
"""

from __future__ import annotations

import argparse
import filecmp
import re
import sys
import tempfile
from pathlib import Path

import environment


def build_again(product: Path, clone: Path, options: list[str]) -> Path:
    """Rebuild `product` from a clone of the last commit, and return the clone's dist/ folder."""
    kind, arch = kind_and_arch(product.name)
    environment.run(["git", "clone", "--quiet", "--no-hardlinks", environment.ROOT, clone])
    command = [sys.executable, "packaging/build.py", kind, "--arch", arch, *options]
    environment.run(command, cwd=clone)
    return clone / "dist"


def kind_and_arch(name: str) -> tuple[str, str]:
    """The product and architecture arguments with which build.py makes a file of this name."""
    plain = name.replace("-nonroot.", ".")
    match = re.fullmatch(r"garage-lite[_-].+[_-]([a-z0-9]+?)(\.deb|\.oci\.tar)?", plain)
    if match is None:
        raise SystemExit(f"{name} is no product of build.py")
    return {None: "binary", ".deb": "deb", ".oci.tar": "container"}[match[2]], match[1]


def differing(ours: Path, theirs: Path) -> list[str]:
    """The files in `theirs` that are missing or different in `ours`.

    SHA256SUMS is ignored, because it covers everything else that a folder happens to hold.
    """
    names = sorted(path.name for path in theirs.iterdir() if path.name != "SHA256SUMS")
    _, unequal, absent = filecmp.cmpfiles(ours, theirs, names, shallow=False)
    return sorted(unequal + absent)


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n", 1)[0])
    parser.add_argument("product", type=Path)
    arguments, options = parser.parse_known_args()
    with tempfile.TemporaryDirectory(prefix="garage-lite-again-", dir="/var/tmp") as name:
        made = build_again(arguments.product, Path(name) / "clone", options)
        names = sorted(path.name for path in made.iterdir() if path.name != "SHA256SUMS")
        different = differing(arguments.product.resolve().parent, made)
    if different:
        raise SystemExit(f"built again, these have other bytes: {', '.join(different)}")
    print(f"built again to the same bytes: {', '.join(names)}")
