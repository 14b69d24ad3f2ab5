"""Checks the Host and Origin headers of console requests.

The checks stop two attacks that use the browser of a logged-in user:

- DNS rebinding: a page from a foreign domain that was made to resolve to this machine. The Host
  header reveals it.
- A page that this machine serves itself, such as a bucket's website on another port. Its requests
  carry the session cookie, because cookies are not isolated by port. The Origin header reveals it.

This module does no I/O and must not depend on an HTTP library.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass
from ipaddress import ip_address
from typing import Final
from urllib.parse import urlsplit

from garage_lite.core.home_network import HOME_DOMAINS, VPN_DOMAIN

SAFE_METHODS: Final = frozenset({"GET", "HEAD"})
_PORTS: Final = {"http": ":80", "https": ":443"}
_DEFAULT_LABEL: Final = "garage"
"""The name that a node announces on the local network, unless the machine's name starts with it."""
_LOCAL_NAME: Final = re.compile(
    rf"([^.]+)(?:{'|'.join(map(re.escape, HOME_DOMAINS))}|\.[a-z0-9-]+{re.escape(VPN_DOMAIN)})"
)
"""A machine's name below a domain that mDNS, a home router or Tailscale assigns.

DNS rebinding needs a name whose address the attacker sets. Most of these domains do not exist in
the public DNS. `fritz.box` belongs to the router's maker. Anyone can get a name below `ts.net`, but
Tailscale sets its address. Other devices on the network can register names with the router, so the
first label must also be this machine's.
"""
_CONFLICT_NUMBER: Final = re.compile(r"-\d{1,3}\Z")
"""What mDNS and Tailscale append to a name that is taken."""


@dataclass(frozen=True, slots=True)
class RequestOrigin:
    """The parts of a request that the check examines."""

    method: str
    host: str
    """The Host header."""
    origin: str | None
    """The Origin header."""
    content_type: str = ""
    marked: bool = False
    """Whether the request has the X-Garage-Lite header, which a cross-origin page cannot send
    without a preflight."""
    secure: bool = False
    """Whether the request arrived over TLS."""
    fronted: bool = False
    """Whether a trusted proxy says that the browser reached it over TLS."""


@dataclass(frozen=True, slots=True)
class OriginRejection:
    status: int
    code: str
    """Identifies the error message."""


class OriginCheck:
    """Checks requests against the hostnames of one node."""

    def __init__(self, names: Iterable[str], public_url: str | None = None) -> None:
        """`names` are the machine's hostnames. `public_url` is the console's URL behind a reverse
        proxy."""
        self.names = {"localhost"}
        """The hostnames that are accepted as they are."""
        self._labels = {_DEFAULT_LABEL}
        for name in names:
            self._labels.add(name.lower().partition(".")[0])
            self.names |= {name.lower(), f"{name.lower().removesuffix('.local')}.local"}
        self.set_public_url(public_url)

    @property
    def public_url(self) -> str | None:
        return self._public

    def set_public_url(self, url: str | None) -> None:
        self._public = _origin(url) if url else None

    def rejection(
        self,
        request: RequestOrigin,
        *,
        form: bool = False,
        domain_url: str | None = None,
        away_url: str | None = None,
    ) -> OriginRejection | None:
        """Return why a request is rejected, or None if it is accepted.

        Set `form` if an HTML form may send the request; its content type is then not checked.
        `domain_url` is the console's address under the owner's domain, while the console is public.
        It is accepted over TLS only. `away_url` is the S3 address that the owner has set. Its host
        is a name of this node, whose address no attacker sets.
        """
        own = self._own_origin(request, urlsplit(away_url or "").hostname)
        if request.secure and domain_url and _origin(f"https://{request.host}") == domain_url:
            own = domain_url
        if own is None:
            return OriginRejection(421, "wrong_host")
        if request.origin is not None and request.origin.lower() != own:
            return OriginRejection(403, "wrong_origin")
        if request.method in SAFE_METHODS:
            return None
        if request.origin is None:
            return OriginRejection(403, "wrong_origin")
        json = request.content_type.partition(";")[0].strip().lower() == "application/json"
        if not (form or json or request.marked):
            return OriginRejection(415, "wrong_content_type")
        return None

    def _own_origin(self, request: RequestOrigin, away_host: str | None) -> str | None:
        """Return the origin of the console's own pages under the request's Host, or None if the
        host is not one of this node's names."""
        host = request.host.lower()
        if self._public is not None and self._public.partition("://")[2] == host:
            return self._public
        origin = _origin(f"{'https' if request.secure else 'http'}://{host}")
        name = urlsplit(origin or "").hostname or ""
        # Some proxies rewrite both headers to the address to which they connect.
        is_rewritten = request.origin == origin and (is_ip(name) or name == "localhost")
        if request.fronted and not is_rewritten:
            origin = _origin(f"https://{host}")
        elif self._is_own_host(name):
            return origin
        if self._public is not None:
            # A proxy may drop the port, as nginx's `$host` does, or add the default one.
            public = urlsplit(self._public)
            if host in (public.hostname, public.netloc + _PORTS[public.scheme]):
                return self._public
        return origin if name == away_host or self._is_own_host(name) else None

    def _is_own_host(self, name: str) -> bool:
        name = name.removesuffix(".")
        if name in self.names:
            return True
        if local := _LOCAL_NAME.fullmatch(name):
            return not self._labels.isdisjoint((local[1], _CONFLICT_NUMBER.sub("", local[1])))
        return is_ip(name)


def is_ip(text: str) -> bool:
    try:
        ip_address(text)
    except ValueError:
        return False
    return True


def _origin(url: str) -> str | None:
    """Return a URL's origin as browsers serialize it: in lower case and without the default port.
    Return None if it has no origin."""
    try:
        parts = urlsplit(url.lower())
        port = parts.port
    except ValueError:
        return None
    if parts.scheme not in _PORTS or not parts.hostname or "@" in parts.netloc:
        return None
    host = f"[{parts.hostname}]" if ":" in parts.hostname else parts.hostname
    shown = "" if port is None or f":{port}" == _PORTS[parts.scheme] else f":{port}"
    return f"{parts.scheme}://{host}{shown}"
