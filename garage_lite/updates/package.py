"""Staging of Debian package updates: the node stores the update for the privileged service to
install.

The privileged service does not trust the node. It copies the package out of the node's reach, and
installs the copy only if it is signed, complete and newer than the running version.
"""

from __future__ import annotations

import os
import stat
from typing import IO, Final

from garage_lite.core.disk.fs.atomic import replace_whole
from garage_lite.core.errors import UpdateRefused
from garage_lite.core.limits import KIB
from garage_lite.core.ports import Files
from garage_lite.updates.install import Taking
from garage_lite.updates.manifest import HEAD_BYTES_MAX, Installed, Product, chosen, read_head

HEAD: Final = "package.update"
"""File that holds the update's signed header. The package is a separate file in the same
directory."""
PACKAGE_FILE: Final = "package.deb"
_PIECE_BYTES: Final = 256 * KIB


class Offer:
    """The node's staging area, which holds one update at a time."""

    def __init__(self, files: Files, directory: str) -> None:
        self._files, self._directory = files, directory

    def take(self, product: Product) -> Taking:
        """Start receiving a package. Raises UpdateRefused if there is not enough space, or
        OSError."""
        return Taking(self._files, product, f"{self._directory}/{PACKAGE_FILE}")

    def complete(self, head: bytes) -> None:
        """Store the signed header after the package has been received. Raises OSError."""
        replace_whole(self._files, self._directory, HEAD, head)

    def withdraw(self) -> None:
        """Remove the staged update, if any. Raises OSError."""
        for name in (HEAD, PACKAGE_FILE):
            if self._files.exists(f"{self._directory}/{name}"):
                self._files.remove(f"{self._directory}/{name}")


def taken_over(
    files: Files, offered: str, target: str, installed: Installed, public_key: str
) -> str:
    """Verify the update in `staging_dir`, copy it to `target` and return its version.

    Raises UpdateRefused if the update is invalid, or OSError.
    """
    with _opened(f"{offered}/{HEAD}") as stream:
        head = read_head(stream.read(HEAD_BYTES_MAX), public_key)
    # The package manager cannot roll back in any case, whatever the data format.
    product = chosen(head, installed, no_way_back=True)
    with _opened(f"{offered}/{PACKAGE_FILE}") as stream:
        taking = Taking(files, product, target)
        try:
            while piece := stream.read(_PIECE_BYTES):
                taking.write(piece)
            taking.end()
        finally:
            taking.close()
    return head.manifest.version


def _opened(path: str) -> IO[bytes]:
    """Open a regular file without following a symbolic link. Raises UpdateRefused.

    A link would let the node choose which file root opens, and a pipe would block forever.
    """
    flags = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC
    try:
        descriptor = os.open(path, flags)
    except OSError as error:
        raise UpdateRefused(f"No update is offered: {path}: {error.strerror}") from error
    if not stat.S_ISREG(os.fstat(descriptor).st_mode):
        os.close(descriptor)
        raise UpdateRefused(f"{path} is no plain file")
    return os.fdopen(descriptor, "rb")
