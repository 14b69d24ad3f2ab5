"""Staging of Debian package updates: the node stores the update for the privileged service to
install.

The privileged service does not trust the node. It copies the package out of the node's reach, and
installs the copy only if it is signed, complete and newer than the running version.
"""

from __future__ import annotations

import os
import stat
from typing import IO, Final

from garage_lite.core.disk.fs.atomic import read_whole, replace_whole
from garage_lite.core.errors import UpdateRefused
from garage_lite.core.limits import KIB
from garage_lite.core.ports import Files
from garage_lite.core.text.message import said
from garage_lite.updates.install import UpdateDownload
from garage_lite.updates.manifest import (
    HEADER_BYTES_MAX,
    Artifact,
    InstalledVersion,
    read_header,
    select_artifact,
)

HEADER_FILE: Final = "package.update"
"""File that holds the update's signed header. The package is a separate file in the same
directory."""
PACKAGE_FILE: Final = "package.deb"
STATE_DIRECTORY: Final = "/var/lib/garage-lite-update"
"""Written by packaging/debian/install-update, which runs a package's trial as root."""
_PIECE_BYTES: Final = 256 * KIB


class StagedPackage:
    """The node's staging area, which holds one update at a time."""

    def __init__(self, files: Files, directory: str) -> None:
        self._files, self._directory = files, directory

    def start_download(self, product: Artifact) -> UpdateDownload:
        """Start receiving a package. Raises UpdateRefused if there is not enough space, or
        OSError."""
        return UpdateDownload(self._files, product, f"{self._directory}/{PACKAGE_FILE}")

    def complete(self, head: bytes) -> None:
        """Store the signed header after the package has been received. Raises OSError."""
        replace_whole(self._files, self._directory, HEADER_FILE, head)

    def discard(self) -> None:
        """Remove the staged update, if any. Raises OSError."""
        for name in (HEADER_FILE, PACKAGE_FILE):
            if self._files.exists(f"{self._directory}/{name}"):
                self._files.remove(f"{self._directory}/{name}")


def is_on_trial() -> bool:
    """Return whether a package update is neither final nor undone yet. Raises OSError."""
    try:
        os.stat(f"{STATE_DIRECTORY}/trial")
    except FileNotFoundError:
        return False
    return True


def rolled_back(files: Files) -> tuple[str, str] | None:
    """Return the last version that was rolled back, and the reason. Raises OSError."""
    text = read_whole(files, f"{STATE_DIRECTORY}/failed", 64 * KIB) or b""
    version, _, why = text.decode("utf-8", "replace").partition("\n")
    cause, colon, details = why.strip()[:300].partition(": ")
    return (version.replace("~", ""), said(t"{cause:message}{colon}{details}")) if why else None


def copy_verified(
    files: Files, staging_dir: str, target: str, installed: InstalledVersion, *public_keys: str
) -> str:
    """Verify the update in `staging_dir`, copy it to `target` and return its version.

    Raises UpdateRefused if the update is invalid, or OSError.
    """
    with _open_regular_file(f"{staging_dir}/{HEADER_FILE}") as stream:
        head = read_header(stream.read(HEADER_BYTES_MAX), *public_keys)
    product = select_artifact(head, installed)
    with _open_regular_file(f"{staging_dir}/{PACKAGE_FILE}") as stream:
        download = UpdateDownload(files, product, target)
        try:
            while piece := stream.read(_PIECE_BYTES):
                download.write(piece)
            download.finish()
        finally:
            download.close()
    return head.manifest.version


def _open_regular_file(path: str) -> IO[bytes]:
    """Open a regular file without following a symbolic link. Raises UpdateRefused.

    A link would let the node choose which file root opens, and a pipe would block forever.
    """
    flags = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC
    try:
        descriptor = os.open(path, flags)
    except OSError as error:
        raise UpdateRefused(
            said(t"No update is offered: {path}: {error.strerror:message}")
        ) from error
    if not stat.S_ISREG(os.fstat(descriptor).st_mode):
        os.close(descriptor)
        raise UpdateRefused(said(t"{path} is not a regular file"))
    return os.fdopen(descriptor, "rb")
