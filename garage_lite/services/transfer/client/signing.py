"""Signs outgoing requests with Signature Version 4."""

from __future__ import annotations

import functools
import hmac
import re
from collections.abc import Mapping
from datetime import UTC, datetime
from hashlib import sha256
from typing import Final
from urllib.parse import quote

from garage_lite.services.transfer.client.endpoint import Endpoint

UNSIGNED_PAYLOAD: Final = "UNSIGNED-PAYLOAD"
_SIGNED: Final = ("host", "content-md5", "content-type", "x-amz-")
"""Other headers stay unsigned, because proxies may change them."""
_BLANKS: Final = re.compile(r"[ \t]+")


def query_string(query: Mapping[str, str]) -> str:
    """Return the canonical form of a query, which is also the form that is sent."""
    return "&".join(
        f"{name}={quote(value, safe='', errors='surrogateescape')}"
        for name, value in sorted(query.items())
    )


def has_blank_runs(headers: Mapping[str, str]) -> bool:
    """Return whether `collapse_blanks` can change the signature of these headers."""
    return any("  " in value or "\t" in value for value in headers.values())


def signed_headers(
    endpoint: Endpoint,
    region: str,
    request_line: tuple[str, str, str],
    headers: Mapping[str, str],
    payload_hash: str,
    now_s: int,
    *,
    collapse_blanks: bool = True,
) -> dict[str, str]:
    """Return `headers` with a signature. They must include the host.

    `request_line` is the method, the encoded path and the result of `query_string`.
    """
    timestamp = datetime.fromtimestamp(now_s, UTC).strftime("%Y%m%dT%H%M%SZ")
    sent = {name.lower(): value.strip(" \t") for name, value in headers.items()}
    sent |= {"x-amz-date": timestamp, "x-amz-content-sha256": payload_hash}
    names = sorted(name for name in sent if name.startswith(_SIGNED))
    lines = "".join(f"{name}:{sent[name]}\n" for name in names)
    if collapse_blanks:
        lines = _BLANKS.sub(" ", lines)
    canonical = "\n".join((*request_line, lines, ";".join(names), payload_hash))
    scope = f"{timestamp[:8]}/{region}/s3/aws4_request"
    digest = sha256(canonical.encode("utf-8", "surrogateescape")).hexdigest()
    text = f"AWS4-HMAC-SHA256\n{timestamp}\n{scope}\n{digest}"
    key = _signing_key(endpoint.secret_access_key, scope)
    sent["authorization"] = (
        f"AWS4-HMAC-SHA256 Credential={endpoint.access_key_id}/{scope}, "
        f"SignedHeaders={';'.join(names)}, "
        f"Signature={hmac.digest(key, text.encode(), 'sha256').hex()}"
    )
    return sent


@functools.lru_cache(maxsize=8)
def _signing_key(secret: str, scope: str) -> bytes:
    key = f"AWS4{secret}".encode()
    for part in scope.split("/"):
        key = hmac.digest(key, part.encode(), "sha256")
    return key
