#!/usr/bin/env python3
"""Make a signing key or a whole release, or sign single products as updates.

    python3 packaging/release.py key release.key
    python3 packaging/release.py make --key release.key --gpg-key ID --url URL --maintainer WHO
    python3 packaging/release.py sign --key release.key dist/garage-lite-0.3.0-amd64

Signing writes `<file>.update` beside each product, which contains it, and `garage-lite.update`,
which lists all of them. A single-file program also gets `<file>.no-way-back.update`, for the
console of a version with an older data format. A container image is not an update, so it is
skipped. See garage_lite/web/manual/releasing.md.
"""

from __future__ import annotations

import argparse
import datetime
import hashlib
import os
import re
import shutil
import sys
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Final

import build
import environment
import publishing
from builders import freezing, publisher, repository, roots
from builders.architectures import ARCHITECTURES

if TYPE_CHECKING:
    from nacl.signing import SigningKey

FIRST_VERSION: Final = "0.1.0"
NAMES: Final = {
    "program": re.compile(r"garage-lite-(?P<version>[^-_]+)-(?P<arch>[a-z0-9]+)"),
    "deb": re.compile(r"garage-lite_(?P<version>[^-_]+)_(?P<arch>[a-z0-9]+)\.deb"),
}
"""By form, what build.py calls its products."""


def main() -> None:
    arguments = argument_parser().parse_args()
    with_packages()
    if arguments.verb == "key":
        make_key(arguments.file)
        print(f"{arguments.file}.pub")
        return
    if arguments.verb == "make":
        roots.require_root()
        os.umask(0o022)  # the products' files must be readable by everyone
        print(make_release(arguments))
        return
    files = [file for file in arguments.files if not file.name.endswith(".oci.tar")]
    if not files:
        raise SystemExit("a container image is not an update: sign SHA256SUMS with GnuPG instead")
    made = sign_files(files, arguments.key, freezing.version(), since=arguments.since)
    made += sign_no_way_back(made[0], arguments.key)
    build.write_checksums(made[0].parent)
    print(*made, sep="\n")


def argument_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n", 1)[0])
    verbs = parser.add_subparsers(dest="verb", required=True)
    key = verbs.add_parser("key", help="make a key; its public half gets the ending .pub")
    key.add_argument("file", type=Path)
    make = verbs.add_parser("make", help="build and sign a whole release, or resume one")
    sign = verbs.add_parser("sign", help="make updates of built files")
    for signing in (make, sign):
        signing.add_argument("--key", type=Path, required=True, help="file with the secret key")
        signing.add_argument(
            "--since",
            default=FIRST_VERSION,
            metavar="VERSION",
            help=f"the oldest that can be updated to this one [{FIRST_VERSION}]",
        )
    sign.add_argument("files", type=Path, nargs="+", metavar="FILE")
    make.add_argument("--gpg-key", required=True, help="signs the apt repository and SHA256SUMS")
    publisher.add_options(make, required=True)
    make.add_argument(
        "--arch", choices=sorted(ARCHITECTURES), action="append", help="build only this one"
    )
    make.add_argument(
        "--output", type=Path, default=build.DIST / "release", help="folder [dist/release]"
    )
    return parser


def make_release(arguments: argparse.Namespace) -> Path:
    """Check the inputs, build and sign everything, and return the folder to publish."""
    from garage_lite.core.errors import UpdateRefused
    from garage_lite.updates.manifest import version_key

    try:
        version_key(arguments.since)
    except UpdateRefused as error:
        raise SystemExit(f"--since: {error}") from None
    key = _read_key(arguments.key)
    if arguments.second_key == bytes(key).hex():
        raise SystemExit("--second-key is the secret of --key: give another key's public half")
    settings = publisher.from_options(bytes(key.verify_key).hex(), arguments)
    output: Path = arguments.output.resolve()
    publishing.require_replaceable(output)
    repository.require_key(arguments.gpg_key)
    with publishing.exclusively():
        products = publishing.build_products(arguments.arch or list(ARCHITECTURES), settings)
        with publishing.replacing(output) as folder:
            copies = [Path(shutil.copy2(product, folder)) for product in products]
            files = [file for file in copies for form in NAMES if NAMES[form].fullmatch(file.name)]
            made = sign_files(files, arguments.key, freezing.version(), since=arguments.since)
            sign_no_way_back(made[0], arguments.key)
            publishing.complete(folder, settings.url, arguments.gpg_key)
    return output


def _read_key(file: Path) -> SigningKey:
    from nacl.signing import SigningKey

    if file.suffix == ".pub":
        raise SystemExit(f"{file} is a public key: signing needs the secret one")
    try:
        if file.stat().st_mode & 0o077:
            raise SystemExit(f"others can read {file}: chmod 600 it, if it is still a secret")
        return SigningKey(bytes.fromhex(file.read_text().strip()))
    except OSError as error:
        raise SystemExit(f"{file}: {error.strerror}") from None
    except ValueError:
        raise SystemExit(f"{file} is not a key that `release.py key` made") from None


def with_packages() -> None:
    """Go on in the tree's environment, which has what a node needs."""
    python = environment.ensure_venv()
    if Path(sys.prefix) != environment.VENV:
        os.execv(python, [str(python), *sys.argv])


def make_key(file: Path) -> None:
    """Never over another one. The key is for its owner's eyes alone."""
    from nacl.signing import SigningKey

    key = SigningKey.generate()
    try:
        descriptor = os.open(file, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    except FileExistsError:
        raise SystemExit(f"{file} is there already; nodes that trust it would be lost") from None
    with os.fdopen(descriptor, "w") as stream:
        stream.write(bytes(key).hex() + "\n")
    file.with_name(f"{file.name}.pub").write_text(bytes(key.verify_key).hex() + "\n")


def sign_files(files: Sequence[Path], key_file: Path, version: str, *, since: str) -> list[Path]:
    """The updates made, first the one that carries nothing. `version`: of this tree, which the
    files must be built from, for it tells what data they read and write."""
    from garage_lite.core.lsm.manifest import FORMAT, FORMAT_MIN
    from garage_lite.updates.manifest import MANIFEST_NAME, Artifact, ReleaseManifest, signed_header

    if len({file.resolve().parent for file in files}) != 1:
        raise SystemExit("the files of a release lie in one folder")
    products = []
    for file in files:
        form, arch = _kind(file.name, version)
        content = file.read_bytes()
        digest = hashlib.sha256(content).hexdigest()
        products.append(Artifact(file.name, arch, form, len(content), digest))
    today = datetime.datetime.now(datetime.UTC).date().isoformat()
    manifest = ReleaseManifest(version, today, FORMAT, FORMAT_MIN, since, tuple(products))
    key = _read_key(key_file)
    alone = files[0].with_name(MANIFEST_NAME)
    alone.write_bytes(signed_header(manifest, key))
    made = [alone]
    for file in files:
        update = file.with_name(f"{file.name}.update")
        with update.open("wb") as stream, file.open("rb") as carried:
            stream.write(signed_header(manifest, key, file.name))
            shutil.copyfileobj(carried, stream)
        made.append(update)
    return made


def sign_no_way_back(release: Path, key_file: Path) -> list[Path]:
    """Write and return the second update file of each single-file program in a signed release.

    `release` is the release's header-only update file. See garage_lite/updates/manifest.py.
    """
    from garage_lite.updates.manifest import NO_WAY_BACK, PROGRAM, read_header, signed_header

    key = _read_key(key_file)
    manifest = read_header(release.read_bytes(), bytes(key.verify_key).hex()).manifest
    made = []
    for product in manifest.products:
        if product.form != PROGRAM or manifest.format == manifest.reads:
            continue
        renamed = replace(product, name=product.name + NO_WAY_BACK)
        confirmed = replace(manifest, format=manifest.reads, products=(renamed,))
        update = release.with_name(f"{renamed.name}.update")
        with update.open("wb") as stream, release.with_name(product.name).open("rb") as carried:
            stream.write(signed_header(confirmed, key, renamed.name))
            shutil.copyfileobj(carried, stream)
        made.append(update)
    return made


def _kind(name: str, version: str) -> tuple[str, str]:
    """Form and architecture of a product of this version."""
    for form, pattern in NAMES.items():
        match = pattern.fullmatch(name)
        if match and match["version"].replace("~", "") == version:
            return form, match["arch"]
    raise SystemExit(f"{name} is no product of version {version}, which this tree is")


if __name__ == "__main__":
    main()
