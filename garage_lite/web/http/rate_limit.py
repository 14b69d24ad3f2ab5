"""Rate limit for requests with a wrong token or password.

Each source has a token bucket of attempts that refills over time. This module does no I/O; the time
is passed as an argument.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable
from ipaddress import IPv6Address
from typing import Final

from garage_lite.core.home_network import parse_ip

TRIES_MAX: Final = 20
SECONDS_PER_TRY: Final = 1.0
SOURCES_MAX: Final = 1024
"""Maximum number of sources tracked. Each takes about 200 bytes."""
_IPV6_SITE_BITS: Final = 64
"""A single user controls all addresses of a /64 network."""


class TokenRateLimiter:
    """Counts failed token checks by source address."""

    def __init__(
        self,
        tries: int = TRIES_MAX,
        seconds_per_try: float = SECONDS_PER_TRY,
        source: Callable[[str | None], str] | None = None,
    ) -> None:
        """`source` replaces `source_of`, to count by something other than an address."""
        self._tries, self._seconds_per_try = tries, seconds_per_try
        self._source_of = source or source_of
        self._sources: OrderedDict[str, float] = OrderedDict()
        """Maps each source to the time at which its bucket is full again. The source with the
        latest failure is last."""

    def is_limited(self, address: str | None, now_s: float) -> bool:
        """Return whether this source has used up its attempts for now."""
        full_at = self._sources.get(self._source_of(address), now_s)
        return full_at - now_s > (self._tries - 1) * self._seconds_per_try

    def failed(self, address: str | None, now_s: float) -> None:
        source = self._source_of(address)
        full_at = max(now_s, self._sources.pop(source, now_s))
        self._sources[source] = full_at + self._seconds_per_try
        if len(self._sources) > SOURCES_MAX:
            self._sources.popitem(last=False)

    def undo(self, address: str | None) -> None:
        """Give back one attempt, which was counted in advance and has succeeded."""
        if (source := self._source_of(address)) in self._sources:
            self._sources[source] -= self._seconds_per_try


def source_of(address: str | None) -> str:
    """Return the rate limit key: an IPv4 address, the network of an IPv6 address, or "" for a Unix
    socket."""
    found = parse_ip(address)
    if isinstance(found, IPv6Address):
        return f"{int(found) >> (128 - _IPV6_SITE_BITS):x}::"
    return "" if found is None else str(found)
