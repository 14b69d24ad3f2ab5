#!/usr/bin/env python3
"""Make a signing key, build and sign a release, keep it valid, or sign single products.

    python3 packaging/release.py key release.key
    python3 packaging/release.py build --update-key FILE --apt-key FILE --url URL --maintainer WHO
    python3 packaging/release.py sign-release dist/unsigned --key FILE --gpg-key ID --previous URL
    python3 packaging/release.py make --key release.key --gpg-key ID --url URL --maintainer WHO
    python3 packaging/release.py renew dist/release --key release.key --gpg-key ID
    python3 packaging/release.py watch URL
    python3 packaging/release.py sign --key release.key dist/garage-lite-0.7.0-amd64

`make` is `build` and `sign-release` in one. Only building needs root. It runs the self-test of each
program. github.py calls this module to publish on GitHub.

Signing writes `<file>.update` beside each product, which contains it, and `garage-lite.update`,
which lists all of them. A container image is not an update, so it is skipped. See
docs/releasing.md.
"""

from __future__ import annotations

import argparse
import contextlib
import datetime
import hashlib
import json
import os
import re
import shutil
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

lazy from nacl.signing import SigningKey

import build
import environment
import publishing
from builders import download_page, freezing, inventory, publisher, repository, roots
from builders.architectures import ARCHITECTURES
lazy import feeds
lazy import watch
lazy from garage_lite.core.lsm import manifest as data_format
lazy from garage_lite.core.wire import hello
lazy from garage_lite.updates.feed import Keys, keys_of
lazy from garage_lite.updates.manifest import (
    MANIFEST_NAME,
    Artifact,
    ReleaseManifest,
    signed_header,
)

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
    if arguments.verb == "watch":
        watch_release(arguments.place)
        return
    if arguments.verb in ("make", "build"):
        roots.require_root()
    if arguments.verb != "sign":
        os.umask(0o022)  # the products' files must be readable by everyone
        verbs = {"make": make_release, "build": build_release, "sign-release": sign_release}
        print(verbs.get(arguments.verb, renew_release)(arguments))
        return
    files = [file for file in arguments.files if not file.name.endswith(".oci.tar")]
    if not files:
        raise SystemExit("a container image is not an update: sign SHA256SUMS with GnuPG instead")
    made = sign_files(files, arguments.key, freezing.version())
    build.write_checksums(made[0].parent)
    print(*made, sep="\n")


def argument_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n", 1)[0])
    verbs = parser.add_subparsers(dest="verb", required=True)
    key = verbs.add_parser("key", help="make a key; its public half gets the ending .pub")
    key.add_argument("file", type=Path)
    make = verbs.add_parser("make", help="build and sign a whole release, or resume one")
    building = verbs.add_parser("build", help="build a whole release with public keys only")
    signing = verbs.add_parser("sign-release", help="sign what `build` has made")
    renew = verbs.add_parser("renew", help="extend the validity of a signed release")
    watch = verbs.add_parser("watch", help="fail if a published release needs attention")
    sign = verbs.add_parser("sign", help="make updates of built files")
    watch.add_argument("place", metavar="URL|FOLDER")
    sign.add_argument("files", type=Path, nargs="+", metavar="FILE")
    building.add_argument(
        "--update-key", type=publisher.public_key, required=True, metavar="FILE|HEX"
    )
    building.add_argument(
        "--apt-key",
        type=publisher.apt_keys,
        required=True,
        metavar="FILE",
        help="the output of `gpg --armor --export`",
    )
    for verb in (signing, renew):
        verb.add_argument("folder", type=Path)
    for verb in (make, signing, renew, sign):
        verb.add_argument("--key", type=Path, required=True, help="file with the secret key")
    for verb in (make, signing, renew):
        _add_validity_options(verb)
    for verb in (make, signing):
        _add_previous_options(verb, required=verb is signing)
    for verb in (make, building):
        publisher.add_options(verb, required=True)
        verb.add_argument(
            "--arch", choices=sorted(ARCHITECTURES), action="append", help="build only this one"
        )
    for verb, name in ((make, "release"), (signing, "release"), (building, "unsigned")):
        verb.add_argument(
            "--output", type=Path, default=build.DIST / name, help=f"folder [dist/{name}]"
        )
    return parser


def _add_validity_options(verb: argparse.ArgumentParser) -> None:
    def days(given: str) -> int:
        if not given.isdecimal() or not 1 <= int(given) <= 3650:
            raise argparse.ArgumentTypeError("give a whole number from 1 to 3650")
        return int(given)

    verb.add_argument(
        "--gpg-key",
        required=True,
        action="append",
        help="signs the apt repository and SHA256SUMS; repeat it while you replace a key",
    )
    verb.add_argument(
        "--valid-days",
        type=days,
        default=repository.VALID_DAYS,
        help=f"when the list of releases expires [{repository.VALID_DAYS}]",
    )


def _add_previous_options(verb: argparse.ArgumentParser, *, required: bool) -> None:
    choice = verb.add_mutually_exclusive_group(required=required)
    choice.add_argument(
        "--previous", metavar="FOLDER|URL", help="the published release that this one follows"
    )
    choice.add_argument("--first", action="store_true", help="nothing has been published yet")
    verb.add_argument(
        "--offline-key", type=Path, help="secret of the previous second key, to change the keys"
    )


def make_release(arguments: argparse.Namespace) -> Path:
    """Check the inputs, build and sign everything, and return the folder to publish."""
    key = read_key(arguments.key)
    if arguments.second_key == bytes(key).hex():
        raise SystemExit("--second-key is the secret of --key: give another key's public half")
    settings = publisher.from_options(bytes(key.verify_key).hex(), arguments)
    output: Path = arguments.output.resolve()
    publishing.require_replaceable(output)
    if not (arguments.previous or arguments.first):
        if (output / publishing.LIST).exists():
            arguments.previous = str(output)
        else:
            environment.say("This counts as the first release. If it is not, give --previous.")
    plan = _plan(arguments, Keys(settings.update_key, settings.second_key))
    apt_keys = repository.exported(arguments.gpg_key)
    with _built(output, arguments, settings, apt_keys) as folder:
        _sign_folder(folder, arguments, plan)
    return output


def build_release(arguments: argparse.Namespace) -> Path:
    """Build everything without a secret, and return the folder to sign."""
    settings = publisher.from_options(arguments.update_key, arguments)
    output: Path = arguments.output.resolve()
    publishing.require_replaceable(output)
    if (output / publishing.LIST).exists():
        raise SystemExit(f"{output} holds a signed release: choose another folder")
    with _built(output, arguments, settings, arguments.apt_key) as folder:
        build.write_checksums(folder)
    return output


def sign_release(arguments: argparse.Namespace) -> Path:
    """Sign a copy of what `build_release` made, and return the folder to publish."""
    publishing.require_unsigned(arguments.folder)
    record = json.loads((arguments.folder / publishing.BUILD_RECORD).read_text())
    if record["version"] != freezing.version():
        raise SystemExit(f"sign this in a checkout of version {record['version']}")
    output: Path = arguments.output.resolve()
    publishing.require_replaceable(output)
    plan = _plan(arguments, keys_of(record["keys"]))
    repository.require_key(*arguments.gpg_key)
    with publishing.replacing(output) as folder:
        shutil.copytree(arguments.folder, folder, dirs_exist_ok=True)
        (folder / "SHA256SUMS").unlink()
        _sign_folder(folder, arguments, plan)
    return output


@contextlib.contextmanager
def _built(
    output: Path, arguments: argparse.Namespace, settings: publisher.Publisher, apt_keys: str
) -> Iterator[Path]:
    """Provide an unsigned release, which takes the place of `output` if the body succeeds."""
    with publishing.exclusively():
        products = publishing.build_products(arguments.arch or list(ARCHITECTURES), settings)
        with publishing.replacing(output) as folder:
            for product in products:
                shutil.copy2(product, folder)
            publishing.complete(folder, settings, apt_keys)
            yield folder


def _plan(arguments: argparse.Namespace, keys: Keys) -> feeds.Plan:
    """Check the options of signing against the previous release."""
    secrets = [read_key(file) for file in (arguments.key, arguments.offline_key) if file]
    previous = None
    if arguments.previous:
        content = feeds.fetch_list(arguments.previous)
        previous = feeds.read_previous(arguments.previous, content, keys)
    feeds.check_path(previous, hello.PREVIOUS_VERSION)
    return feeds.plan(previous, freezing.version(), keys, secrets)


def _sign_folder(folder: Path, arguments: argparse.Namespace, plan: feeds.Plan) -> None:
    url = json.loads((folder / publishing.BUILD_RECORD).read_text())["url"]
    (folder / publishing.BUILD_RECORD).unlink()
    key, version, now_s = read_key(arguments.key), freezing.version(), int(time.time())
    signer = arguments.key if plan.signer == feeds.public(key) else arguments.offline_key
    files = [
        file
        for file in sorted(folder.iterdir())
        for form in NAMES.values()
        if form.fullmatch(file.name)
    ]
    sign_files(files, signer, version)
    kept = feeds.write(folder, plan, key, now_s, arguments.valid_days)
    earlier = feeds.copy_kept(folder, arguments.previous, kept)
    repository.sign_suite(folder / "apt", arguments.gpg_key, now_s, arguments.valid_days)
    download_page.write(folder, version, url, earlier)
    # GitHub can't replace several files at once, so a renewal there must change only the list.
    is_on_github = url.endswith(publisher.GITHUB_PATH)
    build.write_checksums(folder, without=publishing.LIST if is_on_github else "")
    repository.sign(folder / "SHA256SUMS", *arguments.gpg_key)


def renew_release(arguments: argparse.Namespace) -> Path:
    """Give the list and the apt repository new dates. Only text that these keys have signed before
    is signed again, so the folder may be a download."""
    folder: Path = arguments.folder
    key, signers, now_s = read_key(arguments.key), arguments.gpg_key, int(time.time())
    repository.require_key(*signers)
    suite = Path("apt", "dists", repository.SUITE)
    with tempfile.TemporaryDirectory() as directory:
        new = Path(directory)
        (new / suite).mkdir(parents=True)
        published = feeds.read_published(str(folder))
        feeds.fetch(str(folder / "apt"), repository.KEYRING, new / "apt" / repository.KEYRING)
        if feeds.public(key) not in published.feed.keys[-1]:
            raise SystemExit(f"{arguments.key} is not a key of this release")
        (new / MANIFEST_NAME).write_bytes(
            feeds.signed(published.header, published.members, key, now_s, arguments.valid_days)
        )
        sums = repository.signed_text(signers, folder / "SHA256SUMS.asc", folder / "SHA256SUMS")
        digest = inventory.sha256(new / MANIFEST_NAME)
        sums = re.sub(rf"(?m)^\w+(?=  {re.escape(MANIFEST_NAME)}$)", digest, sums)
        (new / "SHA256SUMS").write_text(sums)
        repository.sign(new / "SHA256SUMS", *signers)
        release = repository.signed_text(signers, folder / suite / "InRelease")
        (new / suite / "Release").write_text(release)
        repository.sign_suite(new / "apt", signers, now_s, arguments.valid_days)
        changed = [f"{suite}/Release", f"{suite}/InRelease", "SHA256SUMS", "SHA256SUMS.asc"]
        _replace_files(new, folder, [*changed, MANIFEST_NAME])
    environment.say(f"Version {published.feed.version} is valid for {arguments.valid_days} days.")
    return folder


def _replace_files(source: Path, target: Path, names: Sequence[str]) -> None:
    """Replace all of the files or, on a full disk, none."""
    try:
        with tempfile.TemporaryDirectory(prefix=".renew-", dir=target) as directory:
            copies = [shutil.copy(source / name, directory) for name in names]
            for copy, name in zip(copies, names, strict=True):
                os.replace(copy, target / name)
    except OSError as error:
        raise SystemExit(f"{target}: {error.strerror}") from None


def watch_release(place: str) -> None:
    needs_attention = False
    for finding in watch.findings(place, datetime.datetime.now(datetime.UTC).date()):
        print(finding, flush=True)
        needs_attention = True
    if needs_attention:
        raise SystemExit(1)
    print("The release needs no attention.")


def read_key(file: Path) -> SigningKey:
    if file.suffix == ".pub":
        raise SystemExit(f"{file} is a public key: signing needs the secret one")
    try:
        if file.stat().st_mode & 0o077:
            raise SystemExit(
                f"others can read {file}: if it is still a secret, chmod 600 it or a copy"
            )
        digits = file.read_text().strip().removeprefix(publisher.SECRET_PREFIX)
        return SigningKey(bytes.fromhex(digits))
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
    key = SigningKey.generate()
    try:
        descriptor = os.open(file, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    except FileExistsError:
        raise SystemExit(f"{file} is there already; nodes that trust it would be lost") from None
    with os.fdopen(descriptor, "w") as stream:
        stream.write(f"{publisher.SECRET_PREFIX}{bytes(key).hex()}\n")
    file.with_name(f"{file.name}.pub").write_text(bytes(key.verify_key).hex() + "\n")


def sign_files(files: Sequence[Path], key_file: Path, version: str) -> list[Path]:
    """The updates made, first the one that carries nothing. `version`: of this tree, which the
    files must be built from, for it tells what data they read and write, and which release they
    work beside."""
    if len({file.resolve().parent for file in files}) != 1:
        raise SystemExit("the files of a release lie in one folder")
    products = []
    for file in files:
        form, arch = _kind(file.name, version)
        content = file.read_bytes()
        digest = hashlib.sha256(content).hexdigest()
        products.append(Artifact(file.name, arch, form, len(content), digest))
    today = datetime.datetime.now(datetime.UTC).date().isoformat()
    manifest = ReleaseManifest(
        version,
        today,
        data_format.FORMAT,
        data_format.FORMAT_MIN,
        hello.PREVIOUS_VERSION,
        tuple(products),
    )
    key = read_key(key_file)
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


def _kind(name: str, version: str) -> tuple[str, str]:
    """Form and architecture of a product of this version."""
    for form, pattern in NAMES.items():
        match = pattern.fullmatch(name)
        if match and match["version"].replace("~", "") == version:
            return form, match["arch"]
    raise SystemExit(f"{name} is no product of version {version}, which this tree is")


if __name__ == "__main__":
    main()
