#!/usr/bin/env python3
"""Build one product from source. `release.py make` builds a whole release.

    python3 packaging/build.py binary --arch amd64
    python3 packaging/build.py deb --arch arm64
    python3 packaging/build.py image --arch amd64 --update-key release.key.pub
    python3 packaging/build.py image --arch arm64 --board pi5 --update-key release.key.pub
    python3 packaging/build.py container --arch arm64
    python3 packaging/build.py apt --key release@example.org
    python3 packaging/build.py imager --url https://download.example.org

A program accepts updates only if it is built with the public signing key (packaging/release.py):

    python3 packaging/build.py binary --arch amd64 --update-key release.key.pub

Run it as root on Debian 12, with Python 3.15. It installs what it needs, writes the product, its
SBOM and SHA256SUMS to dist/, and prints the product's path. `container` also writes the image with
the tag `-nonroot` beside it. The same tree and the same Debian packages give the same bytes.

`apt` and `imager` work on the files in dist/. They make an apt repository of the packages, and the
list from which Raspberry Pi Imager offers the images. With --key, GnuPG signs the repository and
SHA256SUMS.
"""

from __future__ import annotations

import argparse
import datetime
import shutil
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

import environment
from builders import (
    container,
    freezing,
    inventory,
    licences,
    packages,
    publisher,
    repository,
    security,
)
from builders.architectures import ARCHITECTURES, Architecture
from builders.cache import Cache
from image import boards, imager, images

DIST: Final = environment.ROOT / "dist"


class Build(NamedTuple):
    """Builds the products of one architecture, each with its SBOM, into `target`."""

    arch: Architecture
    publisher: publisher.Publisher
    target: Path
    cache: Cache | None = None

    def programs(self, *, deb: bool, oci: bool) -> Path:
        """Build the single file, then the containers and the package if asked. Returns the last."""
        frozen = freezing.freeze(self.arch, self.publisher, self.cache)
        product = self.target / f"garage-lite-{freezing.version()}-{self.arch.debian}"
        product.unlink(missing_ok=True)  # the old one may be running
        shutil.copy2(frozen.file, product)
        inventory.write(product, "application", freezing.version(), frozen.components)
        self._checked(product)
        Path(f"{product}.{licences.FILE}").write_text(licences.notice(frozen.components))
        if oci:
            product = self._checked(*container.build(frozen, self.arch, self.target, self.cache))
        if deb:
            maintainer, is_test = self.publisher.maintainer, self.cache is not None
            product = packages.build(frozen, self.arch, self.target, maintainer, for_tests=is_test)
        return product

    def image(self, package: Path, *, name: str) -> Path:
        return self._checked(images.build(self.arch, name, package, self.target))

    def _checked(self, *products: Path) -> Path:
        """Check products that have the same components, and return the last."""
        if self.cache is None:
            security.require_current(products[-1], self.arch, products[:-1])
        else:
            for product in products:
                environment.say(f"{product.name} is for tests: it may lack recent security updates")
        return products[-1]


def main(words: Sequence[str] | None = None) -> None:
    arguments = _parser().parse_args(words)
    if arguments.product == "apt":
        product = repository.build(DIST, DIST / "apt", arguments.key)
    elif arguments.product == "imager":
        product = imager.write(DIST, arguments.url, datetime.datetime.now(datetime.UTC).date())
    else:
        product = _build(arguments)
    write_checksums(DIST)
    if getattr(arguments, "key", None):
        repository.sign(DIST / "SHA256SUMS", arguments.key)
    print(product)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n", 1)[0])
    products = parser.add_subparsers(dest="product", required=True)
    for name in ("container", "binary", "deb", "image"):
        built = products.add_parser(name)
        built.set_defaults(container=name == "container")
        built.add_argument("--arch", choices=sorted(ARCHITECTURES), required=True)
        keys = built.add_mutually_exclusive_group()
        keys.add_argument(
            "--update-key",
            type=publisher.public_key,
            metavar="FILE|HEX",
            help="public key of who may make updates; without one the program takes none",
        )
        if name == "image":
            keys.add_argument(
                "--no-update-key", action="store_true", help="its console can never update it"
            )
            built.add_argument(
                "--board", choices=[boards.PI_5], help="for a Raspberry Pi 5, with --arch arm64"
            )
        publisher.add_options(built, required=False)
        built.add_argument(
            "--cache",
            action="store_true",
            help="reuse a build root of up to a week ago; for tests, not for releases",
        )
        if name == "deb":
            built.add_argument(
                "--container", action="store_true", help="also make the container images of it"
            )
    apt = products.add_parser("apt")
    listed = products.add_parser("imager")
    listed.add_argument("--url", required=True, help="of the folder with the images")
    for signed in (apt, listed):
        signed.add_argument("--key", help="of GnuPG, to sign with")
    return parser


def _build(arguments: argparse.Namespace) -> Path:
    is_image = arguments.product == "image"
    if is_image and not (arguments.update_key or arguments.no_update_key):
        raise SystemExit(
            "an image without an update key can never be updated in its console. Make a key with"
            " `packaging/release.py key FILE` and give --update-key FILE.pub, or --no-update-key"
        )
    name = (is_image and arguments.board) or arguments.arch
    if boards.IMAGES[name] != arguments.arch:
        raise SystemExit(f"--board {name} needs --arch {boards.IMAGES[name]}")
    build = Build(
        ARCHITECTURES[arguments.arch],
        publisher.from_options(arguments.update_key or "", arguments),
        DIST,
        Cache() if arguments.cache else None,
    )
    DIST.mkdir(exist_ok=True)
    product = build.programs(deb=is_image or arguments.product == "deb", oci=arguments.container)
    return build.image(product, name=name) if is_image else product


def write_checksums(directory: Path, *, without: str = "") -> None:
    """Write SHA256SUMS for the files in the directory, and remove its outdated signature."""
    (directory / "SHA256SUMS.asc").unlink(missing_ok=True)
    lines = [
        f"{inventory.sha256(path)}  {path.name}\n"
        for path in sorted(directory.iterdir())
        if path.is_file() and path.name not in ("SHA256SUMS", without)
    ]
    (directory / "SHA256SUMS").write_text("".join(lines))


if __name__ == "__main__":
    main()
