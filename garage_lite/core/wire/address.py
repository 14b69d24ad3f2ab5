"""Parses listen addresses and peer names. Nothing is resolved or opened.

"[::]:3901"  "127.0.0.1:3900"  "node.example:3901"     a TcpAddress
"/run/garage/s3.sock"                                  a UnixAddress
"<64 hex digits>@node.example:3901"                    a Peer: node id and address
"""

from __future__ import annotations

import re
from dataclasses import dataclass

from garage_lite.core.ids import NODE_ID_BYTES, NodeId
from garage_lite.core.text.message import said
from garage_lite.core.text.normalize import plain, unquote


@dataclass(frozen=True)
class TcpAddress:
    host: str
    """An IP address without brackets, or a host name."""
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


@dataclass(frozen=True)
class UnixAddress:
    path: str

    def __str__(self) -> str:
        return self.path


Address = TcpAddress | UnixAddress


@dataclass(frozen=True)
class Peer:
    """A node's public key and an address at which it is expected to be reachable."""

    node: NodeId
    address: Address

    def __str__(self) -> str:
        return f"{self.node.hex()}@{self.address}"


def without_scheme(text: str) -> str:
    """Return the `host:port` of a typed address, which may be written as an http:// URL."""
    return re.sub(r"(?i)^(?:http|tcp)://([^/]*)/?$", r"\1", plain(text))


def parse_tcp_address(text: str) -> TcpAddress:
    """Parse `host:port` or `[ipv6]:port`. Raises ValueError with a user-facing message."""
    if "://" in text:
        raise ValueError(said(t"{text!r} is a URL; expected only host:port, for example [::]:3901"))
    host, colon, port = text.rpartition(":")
    if not colon or not host:
        raise ValueError(
            said(t"{text!r} is not a valid address; expected host:port, for example [::]:3901")
        )
    if host.startswith("[") and host.endswith("]"):
        host = host[1:-1]
    elif ":" in host:
        raise ValueError(
            said(t"{text!r}: write an IPv6 address in brackets, for example [::1]:3901")
        )
    if not host or any(c.isspace() or c in "[]@/" for c in host):
        raise ValueError(said(t"{text!r} has no valid host; expected host:port"))
    if not (port.isascii() and port.isdigit()) or int(port) > 65535:
        raise ValueError(said(t"{text!r} has no valid port; expected a number from 0 to 65535"))
    return TcpAddress(host, int(port))


def parse_address(text: str) -> Address:
    """Parse a TCP address, or the absolute path of a Unix socket with an optional `unix:`
    prefix."""
    path = text.removeprefix("unix:")
    if path.startswith("/"):
        return UnixAddress(path)
    return parse_tcp_address(text)


def parse_peer(text: str) -> Peer:
    """Parse `<64 hex digits>@<address>`. Raises ValueError with a user-facing message."""
    pasted = re.sub(r"^[^@]*\bnode\s+connect\s", "", unquote(text))
    name, at, address = unquote(pasted).partition("@")
    if not at:
        raise ValueError(f"{text!r} is not a valid peer; expected <64 hex digits>@<host>:<port>")
    try:
        node = bytes.fromhex(name) if name.isascii() and name.isalnum() else b""
    except ValueError:
        node = b""
    if len(node) != NODE_ID_BYTES:
        raise ValueError(f"{text!r}: a node id must be 64 hexadecimal digits")
    return Peer(NodeId(node), parse_address(address if "/" in address else plain(address)))


def url_of(host: str, port: int, scheme: str = "http") -> str:
    """Return the URL of a port as a browser writes it, which omits HTTP's default port."""
    shown = f"[{host}]" if ":" in host else host
    return f"http://{shown}" if (scheme, port) == ("http", 80) else f"{scheme}://{shown}:{port}"
