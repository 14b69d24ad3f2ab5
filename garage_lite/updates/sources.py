"""Reads updates from a file, a directory or an HTTPS URL."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from http.client import HTTPException
from typing import IO, Final
from urllib.error import HTTPError
from urllib.request import build_opener

from garage_lite.core.errors import UpdateRefused
from garage_lite.core.limits import KIB
from garage_lite.updates.install import UpdateDownload
from garage_lite.updates.manifest import (
    HEADER_BYTES_MAX,
    MANIFEST_NAME,
    Artifact,
    UpdateHeader,
    is_header_complete,
)

READ_BYTES: Final = 256 * KIB
SOCKET_TIMEOUT_SECONDS: Final = 30
_SECURE: Final = "https://"


class UpdateSource:
    """The location of an update, as given on the command line."""

    def __init__(self, name: str) -> None:
        """Raise UpdateRefused for a URL that is not HTTPS."""
        if "://" in name and not name.startswith(_SECURE):
            raise UpdateRefused("The update source must be a file, a folder or an https URL")
        is_directory = name.endswith("/") if "://" in name else os.path.isdir(name)
        self._name = f"{name.rstrip('/')}/{MANIFEST_NAME}" if is_directory else name

    @contextlib.contextmanager
    def opened(self) -> Iterator[tuple[bytes, IO[bytes]]]:
        """Yield the update's first bytes, which include the whole header if it has one, and the
        remaining stream.

        Raises UpdateRefused or OSError.
        """
        with _opened(self._name) as stream:
            beginning = b""
            while not is_header_complete(beginning):
                more = stream.read(HEADER_BYTES_MAX - len(beginning))
                if not more:
                    break
                beginning += more
            yield beginning, stream

    def copy(
        self,
        head: UpdateHeader,
        product: Artifact,
        beginning: bytes,
        rest: IO[bytes],
        download: UpdateDownload,
    ) -> None:
        """Copy the artifact, which either follows the header or is a file in the same directory.

        Raises UpdateRefused or OSError.
        """
        if head.embedded_name:
            download.write(beginning[head.length :])
            _copy(rest, download)
        else:
            with _opened(f"{self._name.rpartition('/')[0] or '.'}/{product.name}") as stream:
                _copy(stream, download)


def _copy(stream: IO[bytes], download: UpdateDownload) -> None:
    try:
        while data := stream.read(READ_BYTES):
            download.write(data)
    except HTTPException as error:
        raise UpdateRefused(f"The download was interrupted: {error}") from error


@contextlib.contextmanager
def _opened(name: str) -> Iterator[IO[bytes]]:
    """Open a file or URL. Raises UpdateRefused if it cannot be read."""
    with contextlib.ExitStack() as stack:
        try:
            if name.startswith(_SECURE):
                # On newer Pythons, urlopen keeps the trusted authorities of its first call.
                response = build_opener().open(name, timeout=SOCKET_TIMEOUT_SECONDS)
                stream: IO[bytes] = stack.enter_context(response)
            else:
                stream = stack.enter_context(open(name, "rb"))
        except HTTPError as error:
            error.close()
            raise UpdateRefused(
                f"The server responded to the request for {name} with {error.code} {error.reason}"
            ) from error
        except (OSError, HTTPException) as error:
            reason = getattr(error, "strerror", None) or error
            raise UpdateRefused(f"{name} can't be read: {reason}") from error
        yield stream
