"""The ETags and continuation tokens of listings.

A continuation token is opaque to clients. It is the base64 encoding of `i` (resume at the key) or
`x` (resume after it), followed by the key.
"""

from __future__ import annotations

import base64
import binascii

from garage_lite.core.limits import STORED_KEY_BYTES_MAX
from garage_lite.core.store.listing.pages import ListMarker
from garage_lite.web.s3.protocol.errors import S3Error


def etag_text(etag: bytes, parts: int) -> str:
    return f"{etag.hex()}-{parts}" if parts else etag.hex()


def encode_token(mark: ListMarker) -> str:
    kind = b"i" if mark.inclusive else b"x"
    return base64.urlsafe_b64encode(kind + mark.key).decode()


def decode_token(token: str) -> ListMarker:
    """Invert `encode_token`. Raises InvalidArgument for an invalid token."""
    try:
        data = base64.b64decode(token, altchars=b"-_", validate=True)
        data[1:].decode()
    except binascii.Error, ValueError:
        data = b""
    if data[:1] not in (b"i", b"x") or len(data) > STORED_KEY_BYTES_MAX + 1:
        raise S3Error(
            "InvalidArgument",
            "The continuation token provided is incorrect",
            ("ArgumentName", "continuation-token"),
        )
    return ListMarker(data[1:], data[:1] == b"i")
