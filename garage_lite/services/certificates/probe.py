"""Resolves a domain, and tests whether the web ports of its addresses lead to this node.

Each connection carries a random token: in the path of a request on the HTTP port, and as the server
name of a TLS handshake on the HTTPS port. The listeners report the tokens that arrive, so the test
needs no certificate, and no response of another server can be mistaken for this node's.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
from collections import deque
from collections.abc import Awaitable, Callable, Iterator
from ipaddress import ip_address, ip_network
from typing import Final, NamedTuple

from garage_lite.core import optional
from garage_lite.core.ports import Entropy
from garage_lite.services.certificates.diagnosis import Reply

HTTP_PORT: Final = 80
"""The port to which certificate authorities connect."""
CHALLENGE_PATH: Final = "/.well-known/acme-challenge/"
RESOLVE_SECONDS: Final = 12.0
CONNECT_SECONDS: Final = 5.0
ADDRESSES_MAX: Final = 4
"""The addresses of each family that are tested."""
FOREIGN_TOKENS_MAX: Final = 128
_TOKEN_PREFIX: Final = "check-"
_DNS64: Final = ip_network("64:ff9b::/96")
"""Some resolvers make these addresses up for names that have no AAAA record."""


class Resolved(NamedTuple):
    addresses: list[str] | None
    """None if the resolver failed."""
    has_ipv6_failed: bool = False
    """Whether only the lookup of the AAAA record failed."""


async def resolve(name: str) -> Resolved:
    """Look up the addresses of a name with the system's resolver."""
    ipv4, ipv6 = await asyncio.gather(
        _resolve(name, socket.AF_INET), _resolve(name, socket.AF_INET6)
    )
    if ipv4 is not None and ipv6 is not None:
        return Resolved(ipv4 + ipv6)
    return Resolved(ipv4, True) if ipv4 else Resolved(None)


async def _resolve(name: str, family: int) -> list[str] | None:
    try:
        async with asyncio.timeout(RESOLVE_SECONDS):
            # The final dot turns off the search domains.
            found = await asyncio.get_running_loop().getaddrinfo(
                f"{name}.", None, family=family, type=socket.SOCK_STREAM
            )
    except OSError as error:
        return [] if error.errno in optional.NO_ADDRESS_ERRORS else None
    addresses = {str(each[4][0]) for each in found}
    return sorted(each for each in addresses if ip_address(each) not in _DNS64)[:ADDRESSES_MAX]


class PortProbe:
    """Connects to the web ports of an address, and recognizes the connections that arrive here."""

    def __init__(
        self, entropy: Entropy, has_reached_peer: Callable[[str], Awaitable[bool]]
    ) -> None:
        self._has_reached_peer = has_reached_peer
        self.foreign_tokens: deque[str] = deque(maxlen=FOREIGN_TOKENS_MAX)
        """The latest tokens that this node has not sent. Other nodes ask for theirs."""
        self._entropy = entropy
        self._has_arrived: dict[str, bool] = {}
        self.lookup_lock = asyncio.Lock()
        """A lookup blocks threads that the whole node shares, so checks take turns."""

    def received(self, token: str) -> None:
        """Take note of a server name or a challenge token. The listeners call this."""
        if token in self._has_arrived:
            self._has_arrived[token] = True
        elif token.startswith(_TOKEN_PREFIX):
            self.foreign_tokens.append(token[:253])

    async def test(self, domain: str, address: str, port: int, *, is_tls: bool) -> Reply:
        found = ip_address(address)
        if found.is_link_local or found.is_multicast or found.is_unspecified:
            return Reply.NONE
        with self._token(domain) as token:
            writer = None
            try:
                async with asyncio.timeout(CONNECT_SECONDS):
                    reader, writer = await asyncio.open_connection(address, port)
                    writer.write(_client_hello(token) if is_tls else _request(domain, token))
                    await reader.read(1)
            except OSError:
                pass  # the token and the writer tell how far the connection got
            finally:
                if writer is not None:
                    writer.close()
            if self._has_arrived[token]:
                return Reply.HERE
            if writer is None:
                return Reply.NONE
            return Reply.PEER if await self._has_reached_peer(token) else Reply.OTHER

    @contextlib.contextmanager
    def _token(self, domain: str) -> Iterator[str]:
        """The token is a name below the domain, so that proxies that route by name pass it on."""
        token = f"{_TOKEN_PREFIX}{self._entropy.token(16).hex()}.{domain}"
        self._has_arrived[token] = False
        try:
            yield token
        finally:
            del self._has_arrived[token]


def _request(domain: str, token: str) -> bytes:
    head = f"GET {CHALLENGE_PATH}{token} HTTP/1.1\r\nHost: {domain}\r\nConnection: close\r\n\r\n"
    return head.encode()


def _client_hello(server_name: str) -> bytes:
    """Return the first message of a TLS handshake, which is never completed."""
    outgoing = ssl.MemoryBIO()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    with contextlib.suppress(ssl.SSLWantReadError):
        context.wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname=server_name).do_handshake()
    return outgoing.read()
