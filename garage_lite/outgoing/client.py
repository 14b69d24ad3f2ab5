"""Makes every HTTP session of the program, with the process's proxy and certificate authorities.

Sessions keep no cookies. Callers decide about redirects and bound the bodies that they read.
"""

from __future__ import annotations

import asyncio
import re
import socket
import ssl
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final
from urllib.request import getproxies_environment, proxy_bypass

import aiohttp
from yarl import URL

from garage_lite import __version__
from garage_lite.core.text.message import said
from garage_lite.outgoing.failures import ProxyFailed, proxy_failure, proxy_refusal
from garage_lite.outgoing.settings import Proxy, current_settings, parse_proxy
from garage_lite.outgoing.trust import Trust, shared_trust

CONNECT_SECONDS: Final = 20.0
"""For the name lookup, the connection, the proxy's tunnel and the TLS handshake together."""
SHORT_SECONDS: Final = 15.0
"""For a whole request that others queue behind, such as an alert."""
REQUEST_SECONDS: Final = 30.0
"""For any other whole request with a small body."""
STALL_SECONDS: Final = 60.0
"""The longest silence in a transfer, which may take any time in all."""

Route = Callable[[str, str, int], Proxy | None]
"""Returns the proxy for a scheme, a host and a port, or None to connect directly."""


def configured_route(scheme: str, host: str, port: int) -> Proxy | None:
    return current_settings().proxy_for(host, port)


def direct_route(scheme: str, host: str, port: int) -> Proxy | None:
    """The route of requests whose result depends on where they come from."""
    return None


def environment_route(scheme: str, host: str, port: int) -> Proxy | None:
    """Without a configured proxy, follow HTTPS_PROXY, HTTP_PROXY and NO_PROXY as urllib does."""
    if current_settings().proxy is not None:
        return configured_route(scheme, host, port)
    url = getproxies_environment().get(scheme)
    if not url or proxy_bypass(f"[{host}]:{port}" if ":" in host else f"{host}:{port}"):
        return None
    try:
        # urllib ignores the proxy's scheme.
        return parse_proxy(re.sub(r"^\w+://", "", url), 443 if scheme == "https" else 80)
    except ValueError as error:
        raise ProxyFailed(said(t"{scheme.upper()}_PROXY is not valid: {error:message}")) from None


def new_session(
    seconds: float | None,
    *,
    stall_s: float | None = None,
    route: Route = configured_route,
    context: ssl.SSLContext | None = None,
    headers: Mapping[str, str] | None = None,
    only_ipv4: bool = False,
    connections: int = 100,
    **options: Any,
) -> aiohttp.ClientSession:
    """Return a session whose requests raise `failures.FAILURES`.

    `seconds` limits each whole request, and `stall_s` each silence of the server. `context`
    replaces the shared TLS context. `options` are those of aiohttp's session.
    """
    assert seconds or stall_s, "a server that hangs must be noticed"
    family = socket.AF_INET if only_ipv4 else socket.AF_UNSPEC
    return aiohttp.ClientSession(
        connector=_Connector(context or shared_trust(), family, connections),
        timeout=aiohttp.ClientTimeout(total=seconds, sock_read=stall_s),
        headers={"User-Agent": f"garage-lite/{__version__}", **(headers or {})},
        cookie_jar=aiohttp.DummyCookieJar(),
        requote_redirect_url=False,  # A redirect may lead to a signed URL.
        middlewares=(partial(_send, route),),
        **options,
    )


class _Connector(aiohttp.TCPConnector):
    """aiohttp's own timeouts for connecting either leave out the wait for a proxy's tunnel, or
    include the wait for a free connection of the pool."""

    def __init__(
        self, trust: Trust | ssl.SSLContext, family: socket.AddressFamily, limit: int
    ) -> None:
        self._trust = trust if isinstance(trust, Trust) else None
        context = trust.context if isinstance(trust, Trust) else trust
        super().__init__(ssl=context, family=family, limit=limit)

    async def _create_connection(self, req: aiohttp.ClientRequest, *rest: Any, **named: Any) -> Any:
        if req.is_ssl() and self._trust is not None and not self._trust.is_loaded:
            await asyncio.to_thread(self._trust.load)
        try:
            async with asyncio.timeout(CONNECT_SECONDS):
                return await super()._create_connection(req, *rest, **named)
        except (aiohttp.ClientError, OSError) as error:
            if req.proxy is None or (failure := proxy_failure(req.proxy, error)) is None:
                raise
            raise failure from None  # aiohttp's error holds the proxy's credentials


async def _send(
    route: Route, request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType
) -> aiohttp.ClientResponse:
    """Send one request on its route. This runs again for the target of each redirect."""
    proxy = route(request.url.scheme, request.url.raw_host or "", request.url.port or 0)
    if proxy is None:
        return await send(request)
    url = URL(f"http://{proxy.address}")
    if request.is_ssl():
        request.update_proxy(url, None, proxy.headers)
        return await send(request)
    request.update_proxy(url, None, None)
    request.headers.update(proxy.headers)
    response = await send(request)
    if _is_from_proxy(response):
        response.close()
        raise proxy_refusal(url, response.status)
    return response


def _is_from_proxy(response: aiohttp.ClientResponse) -> bool:
    """Recognize a proxy's own error, which must not count as the server's answer. Plain HTTP has no
    tunnel that would tell them apart."""
    headers = response.headers
    return response.status == 407 or (
        response.status >= 400
        and (
            "X-Squid-Error" in headers
            or "error=" in headers.get("Proxy-Status", "")  # RFC 9209
            or headers.get("Server", "").startswith("tinyproxy")
        )
    )
