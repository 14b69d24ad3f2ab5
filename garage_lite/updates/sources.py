"""Reads updates from a file, a directory or an HTTPS URL."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from typing import Final, Protocol

from garage_lite.core.errors import UpdateRefused
from garage_lite.core.limits import KIB
from garage_lite.core.text.message import said
from garage_lite.updates.feed import FEED_BYTES_MAX, is_feed
from garage_lite.updates.install import UpdateDownload
from garage_lite.updates.manifest import (
    HEADER_BYTES_MAX,
    MANIFEST_NAME,
    Artifact,
    UpdateHeader,
    is_header_complete,
)
lazy from garage_lite.updates.url_stream import opened_url

READ_BYTES: Final = 256 * KIB
_SECURE: Final = "https://"


class Stream(Protocol):
    def read(self, size: int, /) -> bytes: ...


class UpdateSource:
    """The location of an update, as given on the command line."""

    def __init__(self, name: str) -> None:
        """Raise UpdateRefused for a URL that is not HTTPS."""
        if "://" in name and not name.startswith(_SECURE):
            raise UpdateRefused("The update source must be a file, a folder or an https URL")
        self.is_url = "://" in name
        is_directory = name.endswith("/") if self.is_url else os.path.isdir(name)
        self._name = f"{name.rstrip('/')}/{MANIFEST_NAME}" if is_directory else name

    @contextlib.contextmanager
    def opened(self) -> Iterator[tuple[bytes, Stream]]:
        """Yield the update's first bytes and the remaining stream. The bytes include the whole
        header if it has one, and the whole list if it is a list of releases.

        Raises UpdateRefused or OSError.
        """
        with _opened(self._name) as stream:
            beginning = b""
            while not is_header_complete(beginning) or (
                is_feed(beginning) and len(beginning) < FEED_BYTES_MAX
            ):
                more = stream.read(HEADER_BYTES_MAX)
                if not more:
                    break
                beginning += more
            yield beginning, stream

    def copy(
        self,
        head: UpdateHeader,
        product: Artifact,
        beginning: bytes,
        rest: Stream,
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


def _copy(stream: Stream, download: UpdateDownload) -> None:
    while data := stream.read(READ_BYTES):
        download.write(data)


def _opened(name: str) -> contextlib.AbstractContextManager[Stream]:
    """Open a file or URL. Raises UpdateRefused if it cannot be read."""
    if name.startswith(_SECURE):
        return opened_url(name)
    try:
        return open(name, "rb")
    except OSError as error:
        raise UpdateRefused(said(t"{name} can't be read: {error.strerror:message}")) from error
