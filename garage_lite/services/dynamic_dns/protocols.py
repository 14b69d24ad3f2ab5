"""The update requests of dyndns2 and DuckDNS, and the meaning of their answers. No I/O.

No text from a server gets into a message, because a server may repeat the secret.
"""

from __future__ import annotations

import re
from enum import Enum
from typing import Final, NamedTuple

from garage_lite.core.errors import Unavailable
from garage_lite.core.wire.discovery.reachability import is_public
from garage_lite.services.dynamic_dns.settings import DUCKDNS, DUCKDNS_DOMAIN, DnsSettings

_TEMPORARY_STATUSES: Final = (408, 425, 429)
_UNKNOWN_NAME: Final = "The provider does not know this name in this account."
_BLOCKED_CLIENT: Final = "The provider does not accept updates from this program."
_BAD_LOGIN: Final = "The provider refuses the user name or the password."
_FATAL: Final = {
    "badauth": _BAD_LOGIN,
    "nohost": _UNKNOWN_NAME,
    "notfqdn": _UNKNOWN_NAME,
    "numhost": _UNKNOWN_NAME,
    "!yours": _UNKNOWN_NAME,
    "!donator": "The account at the provider does not include this service.",
    "abuse": "The provider has blocked this name. Unblock it on the provider's website.",
    "badagent": _BLOCKED_CLIENT,
    "badsys": _BLOCKED_CLIENT,
    "ko": "DuckDNS refuses the name or the token.",
}
"""The answers after which a client must not try again until its owner has acted."""


class Retry(Enum):
    SOON = "soon"
    """The provider was not reached."""
    LATER = "later"
    """The provider has a problem, and must be left alone for half an hour."""
    NEVER = "never"


class UpdateFailed(Unavailable):
    """The name could not be updated."""

    def __init__(self, message: str, retry: Retry = Retry.SOON) -> None:
        super().__init__(message)
        self.retry = retry


class PublicAddresses(NamedTuple):
    ipv4: str | None = None
    ipv6: str | None = None


def queries(settings: DnsSettings, found: PublicAddresses) -> list[dict[str, str]]:
    """Return the query of each request of one update."""
    if settings.protocol != DUCKDNS:
        return [{"hostname": settings.name, "myip": ",".join(filter(None, found))}]
    domain = settings.name.removesuffix(DUCKDNS_DOMAIN).rpartition(".")[2]
    login = {"domains": domain, "token": settings.secret, "verbose": "true"}
    ipv4, ipv6 = {"ip": found.ipv4 or ""}, {"ipv6": found.ipv6} if found.ipv6 else {}
    # DuckDNS takes the sender's address for an empty `ip`, but only if there is no `ipv6`.
    return [login | ipv4 | ipv6] if found.ipv4 or not ipv6 else [login | ipv4, login | ipv6]


def check_answer(settings: DnsSettings, status: int, body: str) -> None:
    """Raise UpdateFailed unless the provider has accepted an update."""
    code, *rest = body.lower().split()[:2] or [""]
    if code in _FATAL:
        raise UpdateFailed(_FATAL[code], Retry.NEVER)
    if (code, rest) == ("good", ["127.0.0.1"]):  # dyndns2's answer to a request that it ignores
        raise UpdateFailed(_BLOCKED_CLIENT, Retry.NEVER)
    if status == 200 and code in (("ok",) if settings.protocol == DUCKDNS else ("good", "nochg")):
        return
    if code in ("911", "dnserr") or status >= 500 or status in _TEMPORARY_STATUSES:
        raise UpdateFailed("The provider has a temporary problem.", Retry.LATER)
    if status in (401, 403):
        raise UpdateFailed(_BAD_LOGIN, Retry.NEVER)
    if status >= 300:
        raise UpdateFailed(
            f"The update server responds with HTTP status {status}. Check its address.", Retry.NEVER
        )
    raise UpdateFailed("The update server's answer is not one of this protocol.", Retry.LATER)


def public_ipv4_in(text: str) -> str | None:
    """Return the first public IPv4 address in an answer."""
    found = re.findall(r"(?<![\w.])\d{1,3}(?:\.\d{1,3}){3}(?![\w.])", text, re.ASCII)
    return next(filter(is_public, found), None)
