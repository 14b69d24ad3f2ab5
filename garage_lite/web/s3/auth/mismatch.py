"""The SignatureDoesNotMatch error, with the text that the server signed and a likely cause.

Anyone who knows an access key id can get this error, and can name any header as signed. It
therefore shows only the values of headers that are known to hold no secret. A proxy may have added
the others.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Final

from garage_lite.web.s3.protocol.errors import S3Error

HIDDEN: Final = "(hidden)"
_SECRET: Final = r"x-amz-(?:[a-z-]*-customer-key|security-token)"
_IS_SECRET: Final = re.compile(_SECRET).fullmatch
_SECRET_PARAMETER: Final = re.compile(rf"((?:^|&){_SECRET}=)[^&]*", re.IGNORECASE)
_IS_PUBLIC: Final = re.compile(
    r"(?:x-amz|amz-sdk|content|if|accept)-.*|accept|cache-control|connection|date|expect|expires"
    r"|host|range|transfer-encoding|user-agent"
).fullmatch
_PROXY_HEADERS: Final = ("forwarded", "via", "x-forwarded-for", "x-forwarded-proto", "x-real-ip")
WRONG_SECRET: Final = "The secret key is probably wrong."


def mismatch(access_key_id: str, cause: str, *details: tuple[str, str]) -> S3Error:
    return S3Error(
        "SignatureDoesNotMatch",
        "The request signature we calculated does not match the signature you provided."
        f" Check your key and signing method. {cause}",
        ("AWSAccessKeyId", access_key_id),
        *details,
    )


def public_headers(headers: Mapping[str, str]) -> dict[str, str]:
    """Return the headers without the values that may be secret."""
    return {
        name: value if _IS_PUBLIC(name) and not _IS_SECRET(name) else HIDDEN
        for name, value in headers.items()
    }


def public_query(query: str) -> str:
    """Return a canonical query without the values that are secret."""
    return _SECRET_PARAMETER.sub(rf"\1{HIDDEN}", query)


def likely_cause(headers: Mapping[str, str], signed: Iterable[str]) -> str:
    """Return a sentence or two about why a Version 4 signature does not match."""
    host = headers.get("host", "")
    original = headers.get("x-forwarded-host", "").partition(",")[0].strip()
    if original and original != host:
        return (
            f"A proxy seems to have changed the Host header from '{original}' to '{host}'."
            " Configure it to pass Host unchanged."
        )
    if missing := [name for name in signed if name not in headers]:
        return (
            f"These signed headers did not arrive: {', '.join(missing)}. Either the client did not"
            " send them, a proxy removed them, or the secret key is wrong."
        )
    if "authorization" in headers and "x-amz-content-sha256" not in headers:
        return (
            "If the request has a body, send its hash in the header x-amz-content-sha256."
            " Otherwise the secret key is probably wrong."
        )
    if any(name in headers for name in _PROXY_HEADERS):
        return (
            f"The request came through a proxy and arrived with the Host header '{host}'. If the"
            " secret key is right, check that the proxy passes Host with its port, the path and"
            " the signed headers unchanged."
        )
    return (
        f"{WRONG_SECRET} If the client did not send the request to '{host}', a proxy has changed"
        " the Host header."
    )
