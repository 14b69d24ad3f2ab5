"""Reads what renewal needs from a certificate (RFC 5280, section 4.1). No I/O.

`ssl` only decodes the certificate of a connection, and omits the issuer's key identifier.
"""

from __future__ import annotations

import base64
import re
from datetime import datetime
from typing import Final, NamedTuple

_PEM: Final = re.compile(rb"-----BEGIN CERTIFICATE-----([^-]*)-----END")
_VERSION, _EXTENSIONS, _KEY_IDENTIFIER, _UTC_TIME = 0xA0, 0xA3, 0x80, 0x17
_AUTHORITY_KEY_OID: Final = b"\x55\x1d\x23"


class LeafCertificate(NamedTuple):
    expires_ms: int
    renewal_id: str | None
    """Its identifier in RFC 9773, or None if it does not name its issuer's key."""


def read_leaf(pem: bytes) -> LeafCertificate:
    """Read the first certificate. Raises ValueError."""
    try:
        signed = _first(_first(base64.b64decode(_PEM.findall(pem)[0])))
        fields = [each for each in _elements(signed) if each[0] != _VERSION]
        tag, text = _elements(fields[3][1])[1]
        year = "%y" if tag == _UTC_TIME else "%Y"
        expires = datetime.strptime(text.decode(), f"{year}%m%d%H%M%S%z")
        extensions = dict(fields).get(_EXTENSIONS)
        key = _authority_key(extensions) if extensions else None
    except IndexError as error:
        raise ValueError("the certificate is incomplete") from error
    renewal_id = f"{_base64url(key)}.{_base64url(fields[0][1])}" if key else None
    return LeafCertificate(int(expires.timestamp()) * 1000, renewal_id)


def _authority_key(extensions: bytes) -> bytes | None:
    for _, extension in _elements(_first(extensions)):
        (_, oid), *_, (_, value) = _elements(extension)
        if oid == _AUTHORITY_KEY_OID:
            return dict(_elements(_first(value))).get(_KEY_IDENTIFIER)
    return None


def _first(data: bytes) -> bytes:
    return _elements(data)[0][1]


def _elements(data: bytes) -> list[tuple[int, bytes]]:
    """Return the tag and the content of each DER element. Raises IndexError."""
    found, at = [], 0
    while at < len(data):
        tag, length, start = data[at], data[at + 1], at + 2
        if length & 0x80:
            start += length & 0x7F
            length = int.from_bytes(data[at + 2 : start])
        at = start + length
        if at > len(data):
            raise IndexError(at)
        found.append((tag, data[start:at]))
    return found


def _base64url(data: bytes) -> str:
    return base64.urlsafe_b64encode(data, padded=False).decode()
