"""Restricts claiming a node to clients that connect directly from its local network.

An unclaimed node may be exposed to the Internet by accident, and scanners find such pages within
minutes. This module does no I/O.
"""

from __future__ import annotations

from collections.abc import Iterable
from ipaddress import IPv6Address, ip_address, ip_network
from typing import Final

_LOCAL: Final = tuple(
    ip_network(text)
    for text in (
        "127.0.0.0/8",
        "10.0.0.0/8",
        "172.16.0.0/12",
        "192.168.0.0/16",
        "169.254.0.0/16",
        "::1/128",
        "fc00::/7",
        "fe80::/10",
    )
)


def is_local_client(address: str | None, headers: Iterable[str]) -> bool:
    """Return whether the client is on the local network and is not a proxy.

    `headers` are the names of the request's headers. A header added by a proxy shows that the real
    client is elsewhere.
    """
    if any(
        name.lower() == "forwarded" or name.lower().startswith("x-forwarded-") for name in headers
    ):
        return False
    try:
        found = ip_address((address or "").partition("%")[0])
    except ValueError:
        return False
    if isinstance(found, IPv6Address) and found.ipv4_mapped is not None:
        found = found.ipv4_mapped
    return any(found in network for network in _LOCAL if network.version == found.version)
