"""The settings of a dynamic DNS name, from text as people type or paste it. No I/O."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Final
from urllib.parse import urlsplit

from garage_lite.core.errors import GarageLiteError, InvalidArgument
from garage_lite.core.records import stored
from garage_lite.core.text.message import coded
from garage_lite.core.text.normalize import trim, unquote
from garage_lite.core.wire.discovery.reachability import is_local
from garage_lite.web.site.host import ascii_name

DUCKDNS, DYNDNS2 = "duckdns", "dyndns2"
DUCKDNS_DOMAIN: Final = ".duckdns.org"
DUCKDNS_SERVER: Final = "https://www.duckdns.org"
TEXT_CHARS_MAX: Final = 500
_UPDATE_PATHS: Final = {DUCKDNS: "/update", DYNDNS2: "/nic/update"}
_NAME: Final = re.compile(r"(?=.{1,253}\Z)([a-z0-9_-]{1,63}\.)+[a-z][a-z0-9-]{1,62}")


@stored("protocol name server username secret check_url ipv6", is_checked=True)
@dataclass(frozen=True, slots=True)
class DnsSettings:
    protocol: str = ""
    name: str = ""
    server: str = ""
    """The URL to which updates are sent."""
    username: str = ""
    secret: str = field(default="", repr=False)
    """The password or token."""
    check_url: str = ""
    """A page that shows the caller's IPv4 address, for a router that does not tell it."""
    ipv6: bool = True


def changed(old: DnsSettings, changes: Mapping[str, Any]) -> DnsSettings:
    """Apply changes, by field name, and return valid settings. Raises InvalidArgument.

    The stored secret is never sent to another server.
    """
    typed = replace(old, **changes)
    protocol = trim(changes.get("protocol", "")).lower() or _implied_protocol(old, changes)
    if protocol not in _UPDATE_PATHS:
        raise InvalidArgument(coded("ddns.protocol", "The protocol must be duckdns or dyndns2."))
    if protocol != old.protocol:
        typed = replace(DnsSettings(name=old.name, ipv6=old.ipv6), **changes)
    name = _name(typed.name, protocol)
    server = trim(typed.server) or (DUCKDNS_SERVER if protocol == DUCKDNS else "")
    username = trim(typed.username) if protocol == DYNDNS2 else ""
    if protocol == DYNDNS2 and not (server and _is_credential(username) and ":" not in username):
        raise InvalidArgument(
            coded("ddns.account", "Enter the provider's update server, and your user name there.")
        )
    server = _url(server, _UPDATE_PATHS[protocol])
    if server.startswith("http:") and not is_local(urlsplit(server).hostname or ""):
        raise InvalidArgument(
            coded("ddns.plain", "The server must use https, or the password would be exposed.")
        )
    secret = trim(changes.get("secret", old.secret if server == old.server else ""))
    if protocol == DUCKDNS:
        secret = unquote(secret)
    if not _is_credential(secret):
        raise InvalidArgument(coded("ddns.secret", "Enter the password or token for this server."))
    check_url = _url(typed.check_url, "/") if trim(typed.check_url) else ""
    return DnsSettings(protocol, name, server, username, secret, check_url, typed.ipv6)


def _implied_protocol(old: DnsSettings, changes: Mapping[str, Any]) -> str:
    if changes.get("username"):
        return DYNDNS2
    is_duckdns = DUCKDNS_DOMAIN in changes.get("name", "").lower()
    return DUCKDNS if is_duckdns else old.protocol or DUCKDNS


def _is_credential(text: str) -> bool:
    return 0 < len(text) <= TEXT_CHARS_MAX and text.isprintable()


def _name(typed: str, protocol: str) -> str:
    text = re.sub(r"(?i)^https?://|/$", "", unquote(typed)).removesuffix(".")
    try:
        name = ascii_name(text).lower()
    except GarageLiteError:
        name = ""
    if protocol == DUCKDNS and "." not in name:
        name += DUCKDNS_DOMAIN
    if _NAME.fullmatch(name) is None or is_local(name):
        raise InvalidArgument(coded("ddns.name", "Enter a public name, such as home.example.org."))
    if protocol == DUCKDNS and not name.endswith(DUCKDNS_DOMAIN):
        raise InvalidArgument(coded("ddns.duck_name", "A name at DuckDNS ends in .duckdns.org."))
    return name


def _url(typed: str, default_path: str) -> str:
    """The error does not repeat the text, because a pasted URL often has a password in it."""
    text = unquote(typed)
    try:
        parts = urlsplit(text if "://" in text else f"https://{text}")
        is_valid = parts.scheme in ("http", "https") and bool(parts.hostname) and parts.port != 0
    except ValueError:
        is_valid = False
    if (
        not is_valid
        or not re.fullmatch(rf"[!-~]{{1,{TEXT_CHARS_MAX}}}", text)
        or {*"?#@"} & {*text}
    ):
        raise InvalidArgument(
            coded(
                "ddns.url",
                "Enter an address such as https://example.org/nic/update, without a user name, a"
                " password or anything after a question mark.",
            )
        )
    path = default_path if parts.path in ("", "/") else parts.path
    return f"{parts.scheme}://{parts.netloc.lower()}{path}"
