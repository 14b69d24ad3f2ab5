"""Names, for the log, the access key of a request whose signature was not verified.

The id is the client's text, and may be a secret that was typed into the wrong field. This module
reads the request as it arrived, because it may have been refused before it was parsed.
"""

from __future__ import annotations

import re
from typing import Final
from urllib.parse import unquote

from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.web.http.redaction import HIDDEN
from garage_lite.web.http.request import NOBODY, HttpExchange

_IN_HEADER: Final = re.compile(r"AWS4.*?\bCredential *= *([^,\s]+)|AWS +(.+):").match
_IN_QUERY: Final = re.compile(r"[?&](?:X-Amz-Credential=([^&]+)|AWSAccessKeyId=([^&]+))").search
_GENERATED: Final = re.compile(r"GK[0-9a-f]{24,32}").fullmatch
_POSSIBLE: Final = re.compile(r"[A-Za-z0-9._@+-]{3,29}").fullmatch
"""The secrets that Garage, MinIO and the providers generate are longer."""


def tried_key(exchange: HttpExchange, catalog: CatalogCache) -> str:
    """Return the id that the request names, NOBODY without one, or HIDDEN if it may be a secret."""
    if not (key_id := _claimed_id(exchange)):
        return NOBODY
    if _GENERATED(key_id) or catalog.has_had_key(key_id):
        return key_id
    return key_id if _POSSIBLE(key_id) and not catalog.resembles_secret(key_id) else HIDDEN


def _claimed_id(exchange: HttpExchange) -> str:
    """Look where `verify_signature` does, in the same order."""
    if (form := getattr(exchange.request, "form", None)) is not None:
        credential, key_id = form.fields.get("x-amz-credential"), form.fields.get("awsaccesskeyid")
    elif found := _IN_QUERY(exchange.target):
        credential, key_id = unquote(found[1] or ""), unquote(found[2] or "")
    elif found := _IN_HEADER(exchange.headers.get("Authorization", "")):
        credential, key_id = found.groups()
    else:
        return ""
    return str(credential.rsplit("/", 4)[0] if credential else key_id or "")
