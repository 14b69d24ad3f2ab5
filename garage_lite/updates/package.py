"""An update of the Debian package: the node leaves it in its own folder, where root's caretaker
looks for it.

The node's word counts for nothing there. What gets installed was first copied out of the node's
reach, and then found to be signed, whole and newer than what runs.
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
"""What stands before the package in a signed file; the package itself lies beside it."""
PACKAGE_FILE: Final = "package.deb"
_PIECE_BYTES: Final = 256 * KIB


class Offer:
    """The node's side: one update at a time."""

    def __init__(self, files: Files, directory: str) -> None:
        self._files, self._directory = files, directory

    def take(self, product: Product) -> Taking:
        """Raises UpdateRefused where there is no room, OSError."""
        return Taking(self._files, product, f"{self._directory}/{PACKAGE_FILE}")

    def complete(self, head: bytes) -> None:
        """The package has come: here is what shows who made it. Raises OSError."""
        replace_whole(self._files, self._directory, HEAD, head)

    def withdraw(self) -> None:
        """Nobody needs it any more. Raises OSError."""
        for name in (HEAD, PACKAGE_FILE):
            if self._files.exists(f"{self._directory}/{name}"):
                self._files.remove(f"{self._directory}/{name}")


def taken_over(
    files: Files, offered: str, target: str, installed: Installed, public_key: str
) -> str:
    """Copy what a node offers in the folder `offered` to the path `target`, and return its version.
    Raises UpdateRefused for all that is not a good update, OSError."""
    with _opened(f"{offered}/{HEAD}") as stream:
        head = read_head(stream.read(HEAD_BYTES_MAX), public_key)
    # The package manager can't bring the old version back, whatever the format of the data.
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
    """A plain file that lies there itself: a link would let the node choose what root opens, and
    a pipe would hold it for good. Raises UpdateRefused."""
    flags = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC
    try:
        descriptor = os.open(path, flags)
    except OSError as error:
        raise UpdateRefused(f"No update is offered: {path}: {error.strerror}") from error
    if not stat.S_ISREG(os.fstat(descriptor).st_mode):
        os.close(descriptor)
        raise UpdateRefused(f"{path} is no plain file")
    return os.fdopen(descriptor, "rb")
