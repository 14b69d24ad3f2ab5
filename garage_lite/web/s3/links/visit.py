"""One request to a valid share link."""

from __future__ import annotations

import hmac
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final
from urllib.parse import quote, urlencode

from garage_lite.core.store.files.service import Files
from garage_lite.core.store.share_links import ShareLink
from garage_lite.web.http.request import HttpExchange
from garage_lite.web.s3.links.pages import Pages
from garage_lite.web.s3.protocol.context import S3Context
from garage_lite.web.s3.protocol.request import S3Request

PROOF: Final = "access"
"""The query parameter which proves that the visitor has entered the password."""


class Refusal(Exception):
    """A request is refused with a status and the text `key`."""

    def __init__(self, status: int, key: str, **values: object) -> None:
        super().__init__(key)
        self.status, self.key, self.values = status, key, values


@dataclass(frozen=True, slots=True)
class Visit:
    context: S3Context
    exchange: HttpExchange
    request: S3Request
    pages: Pages
    link: ShareLink
    address: str | None
    files: Files
    """What the link may do."""

    @property
    def is_secure(self) -> bool:
        """Whether the visitor's browser uses HTTPS, perhaps to a proxy."""
        client = self.files.rights.principal.client
        return client is not None and client.secure

    def url(self, **query: str) -> str:
        """Return the relative URL of another page of the link. It is safe in an HTML attribute."""
        if self.link.password_hash:
            query[PROOF] = self.request.query[PROOF]
        return _url(query)

    def lasting_url(self, **query: str) -> str:
        """Like `url`, for a query that names one exact content. It is the same at every visit.

        With a password, its proof therefore does not expire, and opens nothing but this content.
        """
        if self.link.password_hash:
            query[PROOF] = self.proof_of(query)
        return _url(query)

    def proof_of(self, query: Mapping[str, str]) -> str:
        fields = urlencode(
            sorted(pair for pair in query.items() if pair[0] != PROOF), errors="replace"
        )
        signed = f"{self.link.token}?{fields}".encode()
        return hmac.digest(self.link.password_hash.encode(), signed, "sha256")[:16].hex()


def _url(query: Mapping[str, str]) -> str:
    return "?" + urlencode(query, quote_via=quote).replace("&", "&amp;")


def base_name(key: str) -> str:
    return key.rstrip("/").rpartition("/")[2]
