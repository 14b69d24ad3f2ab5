"""The update requests of dyndns2 and DuckDNS, and the meaning of their answers. No I/O.

No text from a server gets into a message, because a server may repeat the secret.
"""

from __future__ import annotations

import re
from enum import Enum
from typing import Final, NamedTuple
from urllib.parse import urlsplit

from garage_lite.core.errors import Unavailable
from garage_lite.core.text.message import said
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
}
"""The answers of dyndns2 after which a client must not try again until its owner has acted."""
_DUCKDNS_FATAL: Final = {"ko": "DuckDNS refuses the name or the token."}
_DYNU: Final = (".dynu.com",)
_OVH: Final = (".ovh.com", ".ovhapis.com")


class Retry(Enum):
    SOON = "soon"
    """The provider was not reached."""
    LATER = "later"
    """The provider has a problem, and must be left alone for half an hour."""
    NEVER = "never"
    """The provider has refused in the protocol's own words. An HTTP status is never enough."""


class UpdateFailed(Unavailable):
    """The name could not be updated."""

    def __init__(self, message: str, retry: Retry = Retry.SOON, wait_s: int = 0) -> None:
        super().__init__(message)
        self.retry = retry
        self.wait_s = wait_s
        """The shortest pause that the server allows."""


class PublicAddresses(NamedTuple):
    ipv4: str | None = None
    ipv6: str | None = None


def _is_at(settings: DnsSettings, domains: tuple[str, ...]) -> bool:
    return f".{urlsplit(settings.server).hostname}".removesuffix(".").endswith(domains)


def publishable(settings: DnsSettings, found: PublicAddresses) -> PublicAddresses:
    """Return the addresses that the provider can take. An update at OVH has only one."""
    return PublicAddresses(found.ipv4) if found.ipv4 and _is_at(settings, _OVH) else found


def queries(settings: DnsSettings, found: PublicAddresses) -> list[dict[str, str]]:
    """Return the query of each request of one update."""
    if settings.protocol != DUCKDNS:
        query = {"hostname": settings.name, "myip": ",".join(filter(None, found))}
        if _is_at(settings, _DYNU):  # Without "no", Dynu takes the sender's address.
            query |= {"myip": found.ipv4 or "no", "myipv6": found.ipv6 or "no"}
        elif _is_at(settings, _OVH):
            query["system"] = "dyndns"
        return [query]
    domain = settings.name.removesuffix(DUCKDNS_DOMAIN).rpartition(".")[2]
    login = {"domains": domain, "token": settings.secret, "verbose": "true"}
    ipv4, ipv6 = {"ip": found.ipv4 or ""}, {"ipv6": found.ipv6} if found.ipv6 else {}
    # DuckDNS takes the sender's address for an empty `ip`, but only if there is no `ipv6`.
    return [login | ipv4 | ipv6] if found.ipv4 or not ipv6 else [login | ipv4, login | ipv6]


def check_answer(settings: DnsSettings, status: int, body: str, wait_s: int = 0) -> None:
    """Raise UpdateFailed unless the provider has accepted an update. `wait_s` is the response's
    Retry-After."""
    is_duckdns = settings.protocol == DUCKDNS
    fatal = _DUCKDNS_FATAL if is_duckdns else _FATAL
    code, *rest = body.lower().split()[:2] or [""]
    if _is_prose(body):
        code = ""
    if code in fatal and status < 500:
        raise UpdateFailed(fatal[code], Retry.NEVER)
    if status == 200 and code in (("ok",) if is_duckdns else ("good", "nochg")):
        if (code, rest) == ("good", ["127.0.0.1"]):  # the answer to a request that is ignored
            raise UpdateFailed(_BLOCKED_CLIENT, Retry.NEVER)
        return
    if code in ("911", "dnserr", "servererror") or status >= 500 or status in _TEMPORARY_STATUSES:
        message = "The provider has a temporary problem."
    elif status in (401, 403):
        message = said(
            t"The update server responds with HTTP status {status}. The provider may have an"
            t" outage, or the credentials may be wrong."
        )
    elif status >= 300:
        message = said(
            t"The update server responds with HTTP status {status}. The provider may have an"
            t" outage, or the server's address may be wrong."
        )
    else:
        message = "The update server's answer is not one of this protocol."
    raise UpdateFailed(message, Retry.LATER, wait_s)


def _is_prose(body: str) -> bool:
    """Two codes are also English words. As codes, they stand alone or name an address or a host."""
    line = body.lower().strip().partition("\n")[0].strip()
    return line.startswith(("good ", "abuse ")) and not re.search(r"\w[.:]+\w", line)


def public_ipv4_in(text: str) -> str | None:
    """Return the first public IPv4 address in an answer. One after a slash is a link or a version
    number, as on a captive portal's page."""
    found = re.findall(r"(?<![\w./])\d{1,3}(?:\.\d{1,3}){3}(?![\w.])", text, re.ASCII)
    return next(filter(is_public, found), None)
