"""Determines a client's address and whether it uses TLS, also behind a reverse proxy.

Any client can send X-Forwarded-For and X-Forwarded-Proto, so they count only if the connection
comes from a trusted proxy.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from functools import lru_cache
from ipaddress import ip_address, ip_network
from typing import Final, NamedTuple, Protocol

from multidict import CIMultiDictProxy

from garage_lite.core.model.access.conditions import is_within
from garage_lite.core.ports import Clock
from garage_lite.core.store.files.principal import Client
from garage_lite.web.http.response import Connection

UNIX: Final = "unix"
"""The entry of `trusted_proxies` that stands for the clients of a Unix socket."""
UNKNOWN_ADDRESS: Final = "-"
_HOPS_MAX: Final = 16


class HasTransport(Protocol):
    @property
    def transport(self) -> asyncio.Transport | None: ...


class Origin(NamedTuple):
    address: str | None
    """A valid IP address, or None if it is unknown."""
    secure: bool


def tls_version(transport: asyncio.BaseTransport | None) -> str | None:
    """Return the TLS version of a connection to this node, such as `1.3`, or None without TLS."""
    tls = None if transport is None else transport.get_extra_info("ssl_object")
    version: str | None = None if tls is None else tls.version()
    return version and version.removeprefix("TLSv")


def joined(headers: CIMultiDictProxy[str]) -> Callable[[str], str | None]:
    """Return a lookup that joins repeated headers. Some proxies add a line to the client's own."""
    return lambda name: ",".join(headers.getall(name)) if name in headers else None


class Environment:
    """The clock and the trusted proxies of a listener."""

    def __init__(self, clock: Clock, trusted_proxies: Sequence[str]) -> None:
        self.clock = clock
        self._trusts_unix = UNIX in trusted_proxies
        self._networks = [ip_network(t, strict=False) for t in trusted_proxies if t != UNIX]
        self._of_connection = lru_cache(maxsize=256)(self._direct)
        self._of_hop = lru_cache(maxsize=256)(self._hop)

    def origin(self, connection: HasTransport, header: Callable[[str], str | None]) -> Origin:
        """Return the origin of a request. `header` looks up a header by its lower-case name."""
        transport = connection.transport
        if transport is None:
            raise ConnectionResetError("the client has closed the connection")
        info = transport.get_extra_info
        direct, trusted = self._of_connection(info("peername"), info("sslcontext") is None)
        if not trusted:
            return direct
        address, secure = direct
        if hops := header("x-forwarded-for"):
            address = self._forwarded(hops)
        if scheme := header("x-forwarded-proto"):
            secure = scheme.rpartition(",")[2].strip().lower() == "https"
        return Origin(address, secure)

    def logged_address(self, connection: Connection, headers: CIMultiDictProxy[str]) -> str:
        """Return the client's IP address, UNIX or UNKNOWN_ADDRESS, even if the client has gone.

        Unless a trusted proxy has made the connection, this sets `connection.address`, which then
        applies to all its requests.
        """
        host = connection.host
        address, trusted = self._of_hop(host) if host else (UNIX, self._trusts_unix)
        if not trusted:
            connection.address = address or UNKNOWN_ADDRESS
        elif hops := joined(headers)("x-forwarded-for"):
            address = self._forwarded(hops)
        return address or UNKNOWN_ADDRESS

    def _forwarded(self, hops: str) -> str | None:
        """Each proxy appends its own client. Entries before the last untrusted one may be
        forged."""
        for hop in reversed(hops.rsplit(",", _HOPS_MAX)):
            address, trusted = self._of_hop(hop.strip()[:64])
            if not trusted:
                break
        return address

    def client(self, connection: HasTransport, header: Callable[[str], str | None]) -> Client:
        """Return the sender of a request, as the file service sees it."""
        address, secure = self.origin(connection, header)
        version = tls_version(connection.transport)
        return Client(address, secure, version, header("user-agent"), header("referer"))

    def _direct(self, peer: object, is_plain: bool) -> tuple[Origin, bool]:
        address, trusted = (
            self._of_hop(peer[0]) if isinstance(peer, tuple) else (None, self._trusts_unix)
        )
        return Origin(address, not is_plain), trusted

    def _hop(self, text: str) -> tuple[str | None, bool]:
        """Return the IP address in `text`, which may have a port, and whether it is trusted."""
        if text.startswith("["):
            text = text[1:].partition("]")[0]
        elif text.count(":") == 1:
            text = text.partition(":")[0]
        try:
            parsed = ip_address(text.partition("%")[0])
        except ValueError:
            return None, False
        address = str(getattr(parsed, "ipv4_mapped", None) or parsed)
        return address, is_within(address, self._networks)
