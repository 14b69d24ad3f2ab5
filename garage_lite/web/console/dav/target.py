"""Converts between a drive's URLs and the bucket and path that they name. Pure."""

from __future__ import annotations

import re
from typing import Final, NamedTuple
from urllib.parse import quote_from_bytes, unquote_to_bytes

from garage_lite.core.errors import KeyTooLong
from garage_lite.core.limits import STORED_KEY_BYTES_MAX
from garage_lite.core.store.files.tree import has_no_path
from garage_lite.web.console.dav.errors import DavError

_SERVER: Final = re.compile(r"^[A-Za-z]+://[^/]*")


def path_of(url: str) -> str:
    """Return the path of a URL. Its host does not count, because a proxy may have changed it."""
    path, _, _query = _SERVER.sub("", url).partition("?")
    return path


def _is_valid_name(name: bytes) -> bool:
    """Return whether a decoded segment of a URL can be the name of one file or folder."""
    return b"/" not in name and not has_no_path(name)


class Target(NamedTuple):
    """A URL as the client has spelled it."""

    bucket: str
    """Empty for the top of the drive."""
    path: bytes

    @classmethod
    def parse(cls, url: str) -> Target:
        """Return what a URL below /dav/ names. Raises DavError or KeyTooLong."""
        raw = path_of(url).encode(errors="surrogateescape")
        names = [unquote_to_bytes(segment) for segment in raw.split(b"/") if segment]
        if names[:1] != [b"dav"]:
            raise DavError(400, "The address is not on this drive.")
        has_fragment = b"#" in raw
        if has_fragment or not all(map(_is_valid_name, names)):
            raise DavError(400, "No file can have this path.")
        try:
            bucket, _, path = b"/".join(names[1:]).decode().partition("/")
        except UnicodeDecodeError as error:
            raise DavError(400, "A name must be valid UTF-8.") from error
        if len(path.encode()) > STORED_KEY_BYTES_MAX:
            raise KeyTooLong
        return cls(bucket, path.encode())

    @property
    def href(self) -> str:
        """The path for a response, without a final slash."""
        return quote_from_bytes(b"/dav/%b/%b" % (self.bucket.encode(), self.path)).rstrip("/")
