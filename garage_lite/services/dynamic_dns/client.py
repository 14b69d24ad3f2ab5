"""Sends updates to a dynamic DNS provider, and reads the page that shows the public address."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Mapping
from socket import AF_INET, AF_UNSPEC
from typing import Final
from urllib.parse import urlsplit

import aiohttp

from garage_lite import __version__
from garage_lite.services.alerts.webhook import describe_error
from garage_lite.services.dynamic_dns.protocols import (
    PublicAddresses,
    UpdateFailed,
    check_answer,
    public_ipv4_in,
    queries,
)
from garage_lite.services.dynamic_dns.settings import DnsSettings

REQUEST_SECONDS: Final = 30.0
ANSWER_BYTES_MAX: Final = 4096


async def update(settings: DnsSettings, found: PublicAddresses) -> PublicAddresses:
    """Send the addresses, and return those that the provider now has. Raises UpdateFailed."""
    headers = {}
    if settings.username:
        login = b64encode(f"{settings.username}:{settings.secret}".encode()).decode()
        headers["Authorization"] = f"Basic {login}"
    for query in queries(settings, found):
        detects = query.get("ip") == ""
        status, body = await _get(settings.server, query, headers, over_ipv4=detects)
        check_answer(settings, status, body)
        if detects:
            found = found._replace(ipv4=public_ipv4_in(body))
    return found


async def checked_address(url: str) -> str:
    """Return the public IPv4 address that a page shows. Raises UpdateFailed."""
    status, body = await _get(url, {}, {}, over_ipv4=True)
    if status != 200 or (address := public_ipv4_in(body)) is None:
        raise UpdateFailed("The address check page shows no public IPv4 address.")
    return address


async def _get(
    url: str, query: Mapping[str, str], headers: Mapping[str, str], *, over_ipv4: bool
) -> tuple[int, str]:
    """Return the status and the start of the body. Redirects are not followed."""
    host, body = urlsplit(url).hostname, b""
    try:
        async with (
            aiohttp.ClientSession(
                connector=aiohttp.TCPConnector(family=AF_INET if over_ipv4 else AF_UNSPEC),
                timeout=aiohttp.ClientTimeout(total=REQUEST_SECONDS),
                headers={"User-Agent": f"garage-lite/{__version__}", **headers},
            ) as session,
            session.get(url, params=query, allow_redirects=False) as response,
        ):
            while part := await response.content.read(ANSWER_BYTES_MAX - len(body)):
                body += part
            return response.status, body.decode("ascii", "replace")
    # The errors of aiohttp contain the URL, and thus a token.
    except TimeoutError:
        raise UpdateFailed(f"{host} did not respond in time.") from None
    except (aiohttp.ClientError, ValueError) as error:
        raise UpdateFailed(f"{host} can't be reached: {describe_error(error)}.") from None
