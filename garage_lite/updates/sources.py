"""Reads updates from a file, a directory or an HTTPS URL."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from http.client import HTTPException
from typing import IO, Final
from urllib.error import HTTPError
from urllib.request import urlopen

from garage_lite.core.errors import UpdateRefused
from garage_lite.core.limits import KIB
from garage_lite.updates.install import Taking
from garage_lite.updates.manifest import HEAD_BYTES_MAX, MANIFEST_NAME, Head, Product, is_whole

READ_BYTES: Final = 256 * KIB
SILENT_SECONDS_MAX: Final = 30
_SECURE: Final = "https://"


class Source:
    """The location of an update, as given on the command line."""

    def __init__(self, name: str) -> None:
        """Raise UpdateRefused for a URL that is not HTTPS."""
        if "://" in name and not name.startswith(_SECURE):
            raise UpdateRefused("An update comes from a file, a folder or an https address")
        whole = name.endswith("/") if "://" in name else os.path.isdir(name)
        self._name = f"{name.rstrip('/')}/{MANIFEST_NAME}" if whole else name

    @contextlib.contextmanager
    def opened(self) -> Iterator[tuple[bytes, IO[bytes]]]:
        """Yield the update's first bytes, which include the whole header if it has one, and the
        remaining stream.

        Raises UpdateRefused or OSError.
        """
        with _opened(self._name) as stream:
            beginning = b""
            while not is_whole(beginning):
                more = stream.read(HEAD_BYTES_MAX - len(beginning))
                if not more:
                    break
                beginning += more
            yield beginning, stream

    def copy(
        self, head: Head, product: Product, beginning: bytes, rest: IO[bytes], taking: Taking
    ) -> None:
        """Copy the artifact, which either follows the header or is a file in the same directory.

        Raises UpdateRefused or OSError.
        """
        if head.carried:
            taking.write(beginning[head.length :])
            _copy(rest, taking)
        else:
            with _opened(f"{self._name.rpartition('/')[0] or '.'}/{product.name}") as stream:
                _copy(stream, taking)


def _copy(stream: IO[bytes], taking: Taking) -> None:
    try:
        while data := stream.read(READ_BYTES):
            taking.write(data)
    except HTTPException as error:
        raise UpdateRefused(f"The download broke off: {error}") from error


@contextlib.contextmanager
def _opened(name: str) -> Iterator[IO[bytes]]:
    """Open a file or URL. Raises UpdateRefused if it cannot be read."""
    with contextlib.ExitStack() as stack:
        try:
            if name.startswith(_SECURE):
                stream = stack.enter_context(urlopen(name, timeout=SILENT_SECONDS_MAX))
            else:
                stream = stack.enter_context(open(name, "rb"))
        except HTTPError as error:
            raise UpdateRefused(f"{name} was answered {error.code} {error.reason}") from error
        except (OSError, HTTPException) as error:
            told = getattr(error, "strerror", None) or error
            raise UpdateRefused(f"{name} can't be read: {told}") from error
        yield stream
