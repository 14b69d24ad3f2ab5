"""Rewrites request headers to the spelling that policies and handlers compare with. No I/O.

This runs after the signature has been verified and before the request is authorized, so a policy's
condition sees the value that takes effect. It rejects nothing: an unknown value stays as it is.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from garage_lite.core.model.access.settings import Ownership
from garage_lite.core.model.objects import (
    STORAGE_CLASS_HEADER,
    STORAGE_CLASSES,
)
from garage_lite.web.s3.protocol.headers import CANNED_ACLS, STORED

_METADATA: Final = "x-amz-meta-"
_OPTIONAL: Final = frozenset(["if-match", "if-none-match", "if-range", "range"])
"""Standard headers that mean nothing when they are empty, like most x-amz-* headers."""
_SINGLE_VALUED: Final = (STORED | _OPTIONAL | {"content-md5"}) - {"content-encoding"}


def _folded(value: str) -> str:
    return value.strip().lower().replace("_", "-")


def _spellings(*values: str) -> dict[str, str]:
    return {_folded(value): str(value) for value in values}


_CHOICES: Final = {
    STORAGE_CLASS_HEADER: _spellings(*STORAGE_CLASSES),
    "x-amz-acl": _spellings(*CANNED_ACLS),
    "x-amz-metadata-directive": _spellings("COPY", "REPLACE"),
    "x-amz-tagging-directive": _spellings("COPY", "REPLACE"),
    "x-amz-object-lock-legal-hold": _spellings("ON", "OFF"),
    "x-amz-object-lock-mode": _spellings("GOVERNANCE", "COMPLIANCE"),
    "x-amz-object-ownership": _spellings(*Ownership),
    "x-amz-server-side-encryption": _spellings("AES256"),
    "x-amz-server-side-encryption-customer-algorithm": _spellings("AES256"),
    "x-amz-copy-source-server-side-encryption-customer-algorithm": _spellings("AES256"),
}


def normalize_headers(headers: dict[str, str]) -> None:
    """Remove optional headers that are empty, and correct the spelling of enumerated values."""
    for name, value in list(headers.items()):
        if not value:
            if _is_optional(name):
                del headers[name]
        elif name in _CHOICES:
            # A proxy may have joined the lines of a repeated header.
            first, *others = {_folded(each) for each in value.split(",")}
            if not others:
                headers[name] = _CHOICES[name].get(first, value)


def _is_optional(name: str) -> bool:
    """Return whether an empty header counts as absent.

    An empty copy source does not, since the request would replace the object with an empty one. Nor
    does an empty SSE-C header, since the object would be stored unencrypted.
    """
    if name.startswith(_METADATA) or name == "x-amz-copy-source" or "-customer-" in name:
        return False
    return name.startswith("x-amz-") or name in _OPTIONAL


def collapse_repeated(headers: dict[str, str], received: Iterable[tuple[str, str]]) -> None:
    """Undo the joining of a header that holds one value and was received several times.

    Different values stay joined, except that the first Content-Type counts, as in Garage and MinIO.
    """
    lines: dict[str, list[str]] = {}
    for name, value in received:
        lines.setdefault(name.lower(), []).append(value)
    for name, values in lines.items():
        if name in _SINGLE_VALUED or (name.startswith("x-amz-") and not name.startswith(_METADATA)):
            given = [value for value in values if value] or [""]
            if len(values) > 1 and (len(set(given)) == 1 or name == "content-type"):
                headers[name] = given[0]
