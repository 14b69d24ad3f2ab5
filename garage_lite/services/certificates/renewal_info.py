"""Asks the certificate authority when to renew (ACME Renewal Information, RFC 9773).

This is how a node learns that a certificate was revoked. The requests need no account, so the node
sends them itself and does not depend on the version of lego.
"""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import Mapping
from datetime import datetime
from typing import Any, Final

import aiohttp

from garage_lite.core.limits import KIB
from garage_lite.outgoing.client import REQUEST_SECONDS, new_session
from garage_lite.outgoing.failures import FAILURES, describe_failure, host_of
from garage_lite.outgoing.trust import own_context
from garage_lite.services.certificates.settings import HttpsSettings

log = logging.getLogger(__name__)

RESPONSE_BYTES_MAX: Final = 16 * KIB


async def suggested_times(settings: HttpsSettings, ids: Mapping[str, str]) -> dict[str, int]:
    """Return the start of each name's renewal window, as far as the authority tells it. A failure
    is only logged, because the usual schedule still applies."""
    found: dict[str, int] = {}
    try:
        pem = settings.ca_certificate
        context = await asyncio.to_thread(own_context, pem) if pem else None
        async with (
            asyncio.timeout(REQUEST_SECONDS),  # for all names together, because orders wait
            new_session(REQUEST_SECONDS, context=context) as session,
        ):
            base = str(dict(await _get(session, settings.directory_url)).get("renewalInfo"))
            if not base.startswith("https://"):
                return found
            for name, renewal_id in ids.items():
                if info := await _get(session, f"{base.rstrip('/')}/{renewal_id}"):
                    start = datetime.fromisoformat(info["suggestedWindow"]["start"])
                    found[name] = int(start.timestamp() * 1000)
    except (*FAILURES, ValueError, TypeError, KeyError) as error:
        host = host_of(settings.directory_url)
        reason = describe_failure(host, error) if isinstance(error, FAILURES) else error
        log.warning("The certificate authority gave no renewal information: %s", reason)
    return found


async def _get(session: aiohttp.ClientSession, url: str) -> Any:
    """Return a JSON document, which is empty if the server does not have it."""
    async with session.get(url, allow_redirects=False) as response:
        if response.status == 404:
            return {}
        if not response.ok:
            raise ValueError(f"HTTP status {response.status}")
        body = b""
        while part := await response.content.read(RESPONSE_BYTES_MAX - len(body)):
            body += part
        return json.loads(body)
