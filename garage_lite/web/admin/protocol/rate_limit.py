"""How often somebody may show a wrong token before he is told to come back later.

A bucket of tries for each source, which fills again with time. Pure: time comes in as an argument.
"""

from __future__ import annotations

from collections import OrderedDict
from ipaddress import IPv6Address, ip_address
from typing import Final

TRIES_MAX: Final = 20
SECONDS_PER_TRY: Final = 1.0
SOURCES_MAX: Final = 1024
"""Remembered; some 200 bytes each."""
_IPV6_SITE_BITS: Final = 64
"""One person's network: he has all of its addresses."""


class Guesses:
    """Wrong tokens, by where they came from."""

    def __init__(self) -> None:
        self._sources: OrderedDict[str, float] = OrderedDict()
        """Source -> when it will have all its tries again, the latest failure last."""

    def too_many(self, address: str | None, now_s: float) -> bool:
        """Whether nothing is to be tried for this source now."""
        full_at = self._sources.get(source_of(address), now_s)
        return full_at - now_s > (TRIES_MAX - 1) * SECONDS_PER_TRY

    def failed(self, address: str | None, now_s: float) -> None:
        source = source_of(address)
        full_at = max(now_s, self._sources.pop(source, now_s))
        self._sources[source] = full_at + SECONDS_PER_TRY
        if len(self._sources) > SOURCES_MAX:
            self._sources.popitem(last=False)


def source_of(address: str | None) -> str:
    """An IPv4 address, or the network of an IPv6 address; "" for a socket in the file system."""
    try:
        found = ip_address((address or "").partition("%")[0])
    except ValueError:
        return ""
    if isinstance(found, IPv6Address):
        if found.ipv4_mapped is not None:
            return str(found.ipv4_mapped)
        return f"{int(found) >> (128 - _IPV6_SITE_BITS):x}::"
    return str(found)
