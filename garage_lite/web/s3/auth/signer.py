"""Signs outgoing requests and presigned URLs with Signature Version 4."""

from __future__ import annotations

import re
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Final
from urllib.parse import quote

from garage_lite.web.s3.auth.sigv4 import ALGORITHM, UNSIGNED_PAYLOAD, SigningKeys, sign

_SIGNED: Final = ("host", "content-md5", "content-type", "x-amz-")
"""Other headers stay unsigned, because proxies may change them."""
_BLANKS: Final = re.compile(r"[ \t]+")
_KEYS: Final = SigningKeys(entries_max=8)


def query_string(query: Mapping[str, str]) -> str:
    """Return the canonical form of a query, which is also the form that is sent."""
    return "&".join(
        f"{name}={quote(value, safe='', errors='surrogateescape')}"
        for name, value in sorted(query.items())
    )


def has_blank_runs(headers: Mapping[str, str]) -> bool:
    """Return whether `collapse_blanks` can change the signature of these headers."""
    return any("  " in value or "\t" in value for value in headers.values())


class Signer:
    """Signs with one access key at one time. Paths must already be percent-encoded."""

    def __init__(self, key_id: str, secret: str, region: str, now_s: int) -> None:
        self._timestamp = datetime.fromtimestamp(now_s, UTC).strftime("%Y%m%dT%H%M%SZ")
        self._scope = f"{self._timestamp[:8]}/{region}/s3/aws4_request"
        self._credential = f"{key_id}/{self._scope}"
        self._key = _KEYS.get(secret, self._timestamp[:8], region)

    def headers(
        self,
        request_line: tuple[str, str, str],
        headers: Mapping[str, str],
        payload_hash: str = UNSIGNED_PAYLOAD,
        *,
        collapse_blanks: bool = True,
    ) -> dict[str, str]:
        """Return `headers` with a signature. They must include the host.

        `request_line` is the method, the path and the result of `query_string`.
        """
        sent = {name.lower(): value.strip(" \t") for name, value in headers.items()}
        sent |= {"x-amz-date": self._timestamp, "x-amz-content-sha256": payload_hash}
        names = sorted(name for name in sent if name.startswith(_SIGNED))
        lines = "".join(f"{name}:{sent[name]}\n" for name in names)
        if collapse_blanks:
            lines = _BLANKS.sub(" ", lines)
        signed = ";".join(names)
        sent["authorization"] = (
            f"{ALGORITHM} Credential={self._credential}, SignedHeaders={signed}, "
            f"Signature={self._sign(*request_line, lines, signed, payload_hash)}"
        )
        return sent

    def url(self, endpoint: str, path: str, query: Mapping[str, str], seconds: int) -> str:
        """Return a presigned GET URL that is valid for `seconds`."""
        parameters = {
            "X-Amz-Algorithm": ALGORITHM,
            "X-Amz-Credential": self._credential,
            "X-Amz-Date": self._timestamp,
            "X-Amz-Expires": str(seconds),
            "X-Amz-SignedHeaders": "host",
        }
        text, host = query_string({**parameters, **query}), endpoint.partition("://")[2]
        signature = self._sign("GET", path, text, f"host:{host}\n", "host", UNSIGNED_PAYLOAD)
        return f"{endpoint}{path}?{text}&X-Amz-Signature={signature}"

    def _sign(self, *canonical: str) -> str:
        return sign(self._key, self._timestamp, self._scope, "\n".join(canonical))
