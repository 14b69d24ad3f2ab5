"""Which requests the console takes at all: the name it was called by, and the page that asks.

Two attacks come through the browser of somebody who is logged in. A page of a foreign name that
was made to resolve to this machine (DNS rebinding) is told by its Host. A page that this machine
serves itself, as a bucket's website on the next port, gets the session's cookie attached, for
ports don't separate cookies: it is told by its Origin. Pure; must not know HTTP libraries.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass
from ipaddress import ip_address
from typing import Final
from urllib.parse import urlsplit

SAFE_METHODS: Final = frozenset({"GET", "HEAD"})
_PORTS: Final = {"http": ":80", "https": ":443"}
_OWN_NAME: Final = re.compile(r"garage(-\d{1,3})?\.local")
"""What a node calls itself on its network; the number is for the second one there."""


@dataclass(frozen=True, slots=True)
class Asked:
    """What the guard looks at of a request."""

    method: str
    host: str
    """The Host header."""
    origin: str | None
    """The Origin header."""
    content_type: str = ""
    marked: bool = False
    """Whether it has the header X-Garage-Lite, which no foreign page can send unasked."""
    secure: bool = False
    """Whether it came over TLS."""


@dataclass(frozen=True, slots=True)
class Refusal:
    status: int
    code: str
    """Of the message that says so."""


class Guard:
    """The names of one node."""

    def __init__(self, names: Iterable[str], public_url: str | None = None) -> None:
        """`names`: of the machine; `public_url`: where a reverse proxy shows the console."""
        self.names = {"localhost"}
        """Others may be added while the node runs."""
        for name in names:
            self.names |= {name.lower(), f"{name.lower().removesuffix('.local')}.local"}
        self._public = None if public_url is None else _origin(public_url)

    def refusal(self, asked: Asked, *, form: bool = False) -> Refusal | None:
        """Why a request is not answered; None if it is. `form`: an HTML form may send it, so that
        its content type tells nothing."""
        own = self._own_origin(asked)
        if own is None:
            return Refusal(421, "wrong_host")
        if asked.origin is not None and asked.origin.lower() != own:
            return Refusal(403, "wrong_origin")
        if asked.method in SAFE_METHODS:
            return None
        if asked.origin is None:
            return Refusal(403, "wrong_origin")
        json = asked.content_type.partition(";")[0].strip().lower() == "application/json"
        if not (form or json or asked.marked):
            return Refusal(415, "wrong_content_type")
        return None

    def _own_origin(self, asked: Asked) -> str | None:
        """What the Origin of our own pages is, called by this host; None: not a name of ours."""
        host = asked.host.lower()
        if self._public is not None and self._public.partition("://")[2] == host:
            return self._public
        origin = _origin(f"{'https' if asked.secure else 'http'}://{host}")
        if origin is None or not self._is_ours(urlsplit(origin).hostname or ""):
            return None
        return origin

    def _is_ours(self, name: str) -> bool:
        if name in self.names or _OWN_NAME.fullmatch(name):
            return True
        try:
            ip_address(name)
        except ValueError:
            return False
        return True


def _origin(url: str) -> str | None:
    """As browsers write it: lower case, without the scheme's own port. None if it has none."""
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
