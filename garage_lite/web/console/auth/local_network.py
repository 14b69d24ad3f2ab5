"""Who may claim a node: somebody on its own network, who speaks to it directly. Pure.

A node that nobody has claimed yet may stand open to the Internet by accident, and what hunts for
such pages finds them within minutes.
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


def is_near(address: str | None, headers: Iterable[str]) -> bool:
    """Whether the other end of a connection is on this network, and no proxy. `headers`: names of
    the request's; one that a proxy adds tells that the client itself is elsewhere."""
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
