"""The signed manifest of an update, and the checks that it is compatible with a node. No I/O.

An update file starts with a header of four lines:

    garage-lite update 1                        file type and format version
    <128 hex digits>                            Ed25519 signature of the first and third lines
    {"version": "1.2.0", "date": ..., ...}      the manifest, as one line of JSON
    garage-lite-1.2.0-amd64                     name of the file that follows, if any

If the fourth line is empty, the release's files are in the same directory. Only the manifest is
trusted. The fourth line merely selects one of its files, and a wrong name is detected by the file's
hash.

Unknown members of the manifest and unknown kinds of products are ignored.
"""

from __future__ import annotations

import json
import re
from dataclasses import asdict, dataclass
from typing import Final

from nacl.exceptions import BadSignatureError
from nacl.signing import SigningKey, VerifyKey

from garage_lite.core.errors import UpdateRefused
from garage_lite.core.limits import KIB
from garage_lite.core.text.message import coded, said

MAGIC: Final = b"garage-lite update 1\n"
HEADER_BYTES_MAX: Final = 16 * KIB
MANIFEST_NAME: Final = "garage-lite.update"
"""Name of the list of releases (feed.py) in a directory that holds their files."""
PROGRAM: Final = "program"
"""The `form` of a single-file program."""
PACKAGE: Final = "deb"
BAD_SIGNATURE: Final = (
    "The update's signature is not valid: the file was modified, or is not from the publisher of"
    " this program"
)
_HEADER_LINES: Final = 4
_VERSION: Final = re.compile(r"(\d+(?:\.\d+)*)(?:\.?(dev|a|b|rc)(\d+))?")
_PRERELEASE_ORDER: Final = ("dev", "a", "b", "rc", None)
"""Pre-release labels in ascending order. None stands for the final release."""


@dataclass(frozen=True, slots=True)
class Artifact:
    """One file of a release."""

    name: str
    arch: str
    """The Debian architecture name."""
    form: str
    size: int
    sha256: str


@dataclass(frozen=True, slots=True)
class ReleaseManifest:
    version: str
    date: str
    """The release date, such as 2026-12-31."""
    format: int
    """The data format that this version writes once its trial has ended."""
    reads: int
    """The oldest data format that this version can read."""
    since: str
    """The oldest version that can be updated to this one, or be its peer in a cluster."""
    products: tuple[Artifact, ...]


@dataclass(frozen=True, slots=True)
class UpdateHeader:
    """The parsed header of an update file."""

    manifest: ReleaseManifest
    embedded_name: str
    """Name of the file that follows the header, or "" if there is none."""
    length: int


@dataclass(frozen=True, slots=True)
class InstalledVersion:
    """The installed program that an update would replace."""

    version: str
    format: int
    arch: str
    form: str = PROGRAM


def version_key(version: str) -> tuple[list[int], int, int]:
    """Return the sort key of a version: 1.2.dev4 < 1.2rc1 < 1.2 = 1.2.0 < 1.10.

    Raises UpdateRefused for an invalid version.
    """
    match = _VERSION.fullmatch(version)
    if match is None:
        raise UpdateRefused(said(t"{version!r} is not a valid version"))
    numbers = [int(number) for number in match[1].split(".")]
    while numbers and not numbers[-1]:
        numbers.pop()
    return numbers, _PRERELEASE_ORDER.index(match[2]), int(match[3] or 0)


def signed_header(manifest: ReleaseManifest, key: SigningKey, carried: str = "") -> bytes:
    """Sign a manifest and return the header of an update file."""
    text = json.dumps(asdict(manifest), sort_keys=True, separators=(",", ":")).encode()
    signature = key.sign(MAGIC + text).signature.hex().encode()
    return MAGIC + signature + b"\n" + text + b"\n" + carried.encode() + b"\n"


def is_header_complete(beginning: bytes) -> bool:
    """Return whether enough has been read: the header is complete, or the data cannot be a
    header."""
    return (
        beginning.count(b"\n") >= _HEADER_LINES
        or len(beginning) >= HEADER_BYTES_MAX
        or not beginning.startswith(MAGIC[: len(beginning)])
    )


def read_header(beginning: bytes, *public_keys: str) -> UpdateHeader:
    """Parse the header at the start of an update file. Raises UpdateRefused unless one of the
    keys verifies it. Empty keys are ignored."""
    if not any(public_keys):
        raise UpdateRefused(
            "This build of Garage Lite can't install updates, because it has no key to verify "
            "them. Install the new version manually"
        )
    if not is_signed_with(beginning, *public_keys):
        raise UpdateRefused(BAD_SIGNATURE)
    return parse_header(beginning)


def is_signed_with(beginning: bytes, *public_keys: str) -> bool:
    """Return whether one of the keys verifies a header. Raises UpdateRefused if there is none."""
    _, signature, text, _ = _header_lines(beginning)
    return any(verifies(key, MAGIC + text, signature) for key in public_keys)


def parse_header(beginning: bytes) -> UpdateHeader:
    """Parse a header without verifying it. Raises UpdateRefused."""
    _, _, text, carried = lines = _header_lines(beginning)
    length = sum(len(line) + 1 for line in lines)
    return UpdateHeader(_manifest(text), carried.decode("utf-8", "replace"), length)


def _header_lines(beginning: bytes) -> list[bytes]:
    lines = beginning[:HEADER_BYTES_MAX].split(b"\n", _HEADER_LINES)
    if not beginning.startswith(MAGIC) or len(lines) <= _HEADER_LINES:
        raise UpdateRefused("This file is not a Garage Lite update, or is incomplete")
    return lines[:_HEADER_LINES]


def verifies(public_key: str, message: bytes, signature: bytes) -> bool:
    """The key and the signature are in hex. An empty key verifies nothing."""
    try:
        VerifyKey(bytes.fromhex(public_key)).verify(message, bytes.fromhex(signature.decode()))
    except BadSignatureError, ValueError:
        return False
    return True


def _manifest(text: bytes) -> ReleaseManifest:
    """A manifest that lacks a known member is assumed to come from a later version."""
    try:
        found = json.loads(text)
    except ValueError:
        found = None
    match found:
        case {
            "version": str(version),
            "date": str(date),
            "format": int(writes),
            "reads": int(reads),
            "since": str(since),
            "products": list(listed),
        }:
            version_key(version)
            products = tuple(filter(None, map(_artifact, listed)))
            return ReleaseManifest(version, date, writes, reads, since, products)
    raise UpdateRefused(
        "The update requires a newer version: install an intermediate version first"
    )


def _artifact(listed: object) -> Artifact | None:
    match listed:
        case {
            "name": str(name),
            "arch": str(arch),
            "form": str(form),
            "size": int(size),
            "sha256": str(sha256),
        }:
            return Artifact(name, arch, form, size, sha256)
    return None


def select_artifact(head: UpdateHeader, installed: InstalledVersion) -> Artifact:
    """Return the file to install. Raises UpdateRefused if the update is incompatible."""
    manifest = head.manifest
    _check_versions(manifest, installed)
    of_this_form = [each for each in manifest.products if each.form == installed.form]
    carried = next((each for each in manifest.products if each.name == head.embedded_name), None)
    if carried is not None and carried.arch != installed.arch:
        raise UpdateRefused(
            said(t"This update is for {carried.arch}; this node needs {installed.arch}")
        )
    if carried is not None and carried.form != installed.form:
        raise UpdateRefused(
            said(t"{carried.name} is a different package type from the installed program")
        )
    for product in of_this_form:
        if product.arch == installed.arch and head.embedded_name in ("", product.name):
            return product
    there = ", ".join(sorted(each.arch for each in of_this_form)) or "no file of this package type"
    raise UpdateRefused(said(t"This update has no file for {installed.arch}: it has {there}"))


def _check_versions(manifest: ReleaseManifest, installed: InstalledVersion) -> None:
    ours, theirs = version_key(installed.version), version_key(manifest.version)
    if theirs == ours:
        raise UpdateRefused(said(t"Version {manifest.version} is installed already"))
    if theirs < ours:
        raise UpdateRefused(
            coded(
                "update.older",
                t"Version {manifest.version} is older than the installed {installed.version}",
                names="version installed",
            )
        )
    if manifest.format < installed.format:
        raise UpdateRefused(
            coded(
                "update.older_format",
                t"Version {manifest.version} can't read this node's data, which has format"
                t" {installed.format}",
                names="version format",
            )
        )
    if manifest.reads > installed.format or ours < version_key(manifest.since):
        raise UpdateRefused(
            said(
                t"Version {manifest.version} requires version {manifest.since} or newer, but this"
                t" is {installed.version}: install an intermediate version first"
            )
        )
