#!/usr/bin/env python3
"""Build what a release is made of, from source.

    python3 packaging/build.py binary --arch amd64
    python3 packaging/build.py deb --arch arm64
    python3 packaging/build.py image --arch amd64
    python3 packaging/build.py container --arch arm64
    python3 packaging/build.py apt --key release@example.org
    python3 packaging/build.py imager --url https://download.example.org

A program accepts updates only if it is built with the public signing key (packaging/release.py):

    python3 packaging/build.py binary --arch amd64 --update-key release.key.pub

Run it as root on Debian 12. It installs what it needs, writes the product, its SBOM and SHA256SUMS
to dist/, and prints the product's path. The same tree and the same Debian packages give the same
bytes.

`apt` and `imager` work on the files in dist/. They make an apt repository of the packages, and the
list from which Raspberry Pi Imager offers the images. With --key, GnuPG signs the repository and
SHA256SUMS.
"""

from __future__ import annotations

import argparse
import datetime
import functools
import hashlib
import re
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Final

import environment
from builders import container, freezing, inventory, packages, repository
from builders.architectures import ARCHITECTURES, Architecture
from builders.cache import Cache
from builders.freezing import Frozen
from image import imager, images

DIST: Final = environment.ROOT / "dist"


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n", 1)[0])
    products = parser.add_subparsers(dest="product", required=True)
    for name in PRODUCTS:
        built = products.add_parser(name)
        built.add_argument("--arch", choices=sorted(ARCHITECTURES), required=True)
        built.add_argument(
            "--update-key",
            type=update_key,
            metavar="FILE|HEX",
            help="public key of who may make updates; without one the program takes none",
        )
        built.add_argument(
            "--cache",
            action="store_true",
            help="reuse a build root of up to a week ago; for tests, not for releases",
        )
        if name == "deb":
            built.add_argument(
                "--container", action="store_true", help="also make the container image of it"
            )
    apt = products.add_parser("apt")
    listed = products.add_parser("imager")
    listed.add_argument("--url", required=True, help="of the folder with the images")
    for signed in (apt, listed):
        signed.add_argument("--key", help="of GnuPG, to sign with")
    arguments = parser.parse_args()
    DIST.mkdir(exist_ok=True)
    if arguments.product == "apt":
        product = repository.build(DIST, DIST / "apt", arguments.key)
    elif arguments.product == "imager":
        product = imager.write(DIST, arguments.url, datetime.datetime.now(datetime.UTC).date())
    else:
        build = PRODUCTS[arguments.product]
        if getattr(arguments, "container", False):
            build = functools.partial(build_package, with_container=True)
        cache = Cache() if arguments.cache else None
        product = build(ARCHITECTURES[arguments.arch], arguments.update_key or "", cache)
    write_checksums(DIST)
    if getattr(arguments, "key", None):
        repository.sign(DIST / "SHA256SUMS", arguments.key)
    print(product)


def update_key(given: str) -> str:
    """Parse a public key given as 64 hex digits, or as a file that contains them."""
    text = Path(given).read_text().strip() if Path(given).is_file() else given
    if not re.fullmatch(r"[0-9a-f]{64}", text):
        raise argparse.ArgumentTypeError(f"{given} is no public key, which has 64 hex digits")
    return text


def build_binary(arch: Architecture, key: str, cache: Cache | None) -> Path:
    """Build the single executable and its SBOM."""
    return _keep_binary(freezing.freeze(arch, key, cache), arch)


def build_package(
    arch: Architecture, key: str, cache: Cache | None, with_container: bool = False
) -> Path:
    """Build the Debian package, and keep the single executable of the same build."""
    frozen = freezing.freeze(arch, key, cache)
    _keep_binary(frozen, arch)
    if with_container:
        container.build(frozen, arch, DIST, cache)
    return packages.build(frozen, arch, DIST)


def build_container(arch: Architecture, key: str, cache: Cache | None) -> Path:
    """Build the container image, and keep the single executable of the same build."""
    frozen = freezing.freeze(arch, key, cache)
    _keep_binary(frozen, arch)
    return container.build(frozen, arch, DIST, cache)


def build_image(arch: Architecture, key: str, cache: Cache | None) -> Path:
    """Build a disk image, and keep the package of the same build."""
    return images.build(arch, build_package(arch, key, cache), DIST)


def _keep_binary(frozen: Frozen, arch: Architecture) -> Path:
    version = freezing.version()
    product = DIST / f"garage-lite-{version}-{arch.debian}"
    product.unlink(missing_ok=True)  # the old one may be running
    shutil.copy2(frozen.file, product)
    inventory.write(DIST / f"{product.name}.cdx.json", frozen, arch, version)
    return product


def write_checksums(directory: Path) -> None:
    """Write SHA256SUMS for all files in the directory, and remove its outdated signature."""
    (directory / "SHA256SUMS.asc").unlink(missing_ok=True)
    lines = [
        f"{hashlib.sha256(path.read_bytes()).hexdigest()}  {path.name}\n"
        for path in sorted(directory.iterdir())
        if path.is_file() and path.name != "SHA256SUMS"
    ]
    (directory / "SHA256SUMS").write_text("".join(lines))


PRODUCTS: Final[dict[str, Callable[[Architecture, str, Cache | None], Path]]] = {
    "container": build_container,
    "binary": build_binary,
    "deb": build_package,
    "image": build_image,
}


if __name__ == "__main__":
    main()
