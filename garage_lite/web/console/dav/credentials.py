"""Parses and verifies Basic (RFC 7617) and Digest (RFC 7616, MD5) credentials. Pure.

A Digest nonce is signed and has the monotonic time of its issue, so a challenge takes no memory and
a wrong clock does not matter. All its parts are in hex:

    time in microseconds (16 digits), signature (24 digits)[, "-", MD5 of an upload's path]
"""

from __future__ import annotations

import base64
import hashlib
import hmac
import re
from collections import OrderedDict
from typing import Final, NamedTuple
from urllib.parse import unquote

from garage_lite.web.console.dav.target import path_of

REALM: Final = "Garage Lite"
NONCE_SECONDS: Final = 600
USED_MAX: Final = 4096
"""The Digest responses that are remembered, so that none works twice. Each takes 200 bytes."""
_TIME_DIGITS: Final = 16
_FIELD: Final = re.compile(r'\b(\w{1,20}) ?= ?(?:"([^"]*)"|([^\s,]*))')


class Basic(NamedTuple):
    username: str
    secret: str


class Digest(NamedTuple):
    """The fields of the Authorization header. A missing one is empty."""

    username: str
    uri: str
    nonce: str
    nc: str
    """The number of requests that the client has sent with this nonce, in hex."""
    cnonce: str
    response: str


Credentials = Basic | Digest


def _md5(*parts: str) -> str:
    text = ":".join(parts).encode(errors="surrogateescape")
    return hashlib.md5(text, usedforsecurity=False).hexdigest()


def _is_equal(one: str, other: str) -> bool:
    """Compare two texts in a time that does not reveal where they differ."""
    return hmac.compare_digest(one.encode(errors="replace"), other.encode(errors="replace"))


def parse_credentials(header: str) -> Credentials | None:
    """Return the credentials in an Authorization header, or None if it has no readable ones."""
    scheme, _, rest = header.partition(" ")
    if scheme.lower() == "digest":
        fields = {name.lower(): quoted or bare for name, quoted, bare in _FIELD.findall(rest)}
        return Digest._make(fields.get(name, "") for name in Digest._fields)
    if scheme.lower() != "basic":
        return None
    try:
        text = base64.b64decode(rest).decode(errors="replace")
    except ValueError:
        return None
    username, _, secret = text.partition(":")
    return Basic(username, secret)


def proves_secret(credentials: Credentials, secret: str, method: str, url: str) -> bool:
    """Return whether the client knows the secret. A Digest must also be for this method and path.

    The nonce of a Digest is not checked here.
    """
    if isinstance(credentials, Basic):
        return _is_equal(credentials.secret.strip(), secret.strip())
    if _comparable_path(credentials.uri) != _comparable_path(url):
        return False
    username = credentials.username.replace("\\\\", "\\")  # The header escapes `PC\name`.
    expected = _md5(
        _md5(username, REALM, secret),
        credentials.nonce,
        credentials.nc,
        credentials.cnonce,
        "auth",
        _md5(method, credentials.uri),
    )
    return _is_equal(credentials.response, expected)


def _comparable_path(url: str) -> str:
    return unquote(path_of(url)).rstrip("/")


def repeats_upload(credentials: Credentials | None, path: str) -> bool:
    """Return whether these are the first answer to the challenge of an upload to this path."""
    if not isinstance(credentials, Digest):
        return False
    return credentials.nc == "00000001" and credentials.nonce.endswith(_md5(path))


class Nonces:
    """Issues the nonces of one process, and accepts each Digest response only once."""

    def __init__(self, secret: bytes) -> None:
        self._secret = secret
        self._used: OrderedDict[str, int] = OrderedDict()
        """For each of the latest responses, the time at which its nonce was issued."""
        self._valid_from_us = 0
        """Older nonces are stale, because a response to one may have been dropped from `_used`."""

    def issue(self, now_us: int, upload_path: str | None) -> str:
        """Return a new nonce. If an upload is challenged, it is marked for `repeats_upload`."""
        nonce = self._signed(f"{now_us:0{_TIME_DIGITS}x}")
        if upload_path is None:
            return nonce
        return f"{nonce}-{_md5(upload_path)}"

    def _signed(self, time_digits: str) -> str:
        signature = hmac.digest(self._secret, time_digits.encode(errors="replace"), "sha256")
        return time_digits + signature[:12].hex()

    def _issued_us(self, nonce: str) -> int | None:
        """Return when this process has issued a nonce, or None if it has not."""
        time_digits = nonce[:_TIME_DIGITS]
        signed_part, _, _upload_mark = nonce.partition("-")
        if not _is_equal(signed_part, self._signed(time_digits)):
            return None
        return int(time_digits, 16)

    def accept(self, digest: Digest, method: str, now_s: float) -> bool:
        """Return whether a correct response is new and its nonce is recent. If so, remember it."""
        issued_us = self._issued_us(digest.nonce)
        if issued_us is None:
            return False
        may_be_replayed = digest.response in self._used or issued_us < self._valid_from_us
        if may_be_replayed:
            return False
        # An upload should not be sent twice. So it may use an older nonce, and one of the small
        # requests around it gets the new challenge.
        age_max_s = 2 * NONCE_SECONDS if method == "PUT" else NONCE_SECONDS
        if now_s - issued_us / 1e6 > age_max_s:
            return False
        self._remember(digest.response, issued_us)
        return True

    def _remember(self, response: str, issued_us: int) -> None:
        """Record a used response. If the oldest must be dropped, its nonce becomes stale."""
        self._used[response] = issued_us
        if len(self._used) > USED_MAX:
            _, dropped_us = self._used.popitem(last=False)
            self._valid_from_us = max(self._valid_from_us, dropped_us + 1)
