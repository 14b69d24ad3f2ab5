"""The proxy and the private certificate authority, which apply to the whole process."""

from __future__ import annotations

import re
from base64 import b64encode
from dataclasses import dataclass, field
from ipaddress import IPv6Address, ip_address, ip_network
from typing import Final
from urllib.parse import quote, unquote, urlsplit

_PROXY_FORM: Final = "expected http://HOST:PORT or http://USER:PASSWORD@HOST:PORT"
_NAME: Final = re.compile(r"[\w-]+(\.[\w-]+)*")


@dataclass(frozen=True, slots=True)
class Proxy:
    address: str
    """HOST:PORT."""
    user: str = field(default="", repr=False)
    password: str = field(default="", repr=False)

    @property
    def headers(self) -> dict[str, str]:
        if not self.user and not self.password:
            return {}
        login = b64encode(f"{self.user}:{self.password}".encode()).decode()
        return {"Proxy-Authorization": f"Basic {login}"}

    @property
    def secret_url(self) -> str:
        """The URL with the credentials, for other programs."""
        login = f"{quote(self.user, safe='')}:{quote(self.password, safe='')}@"
        return f"http://{login if self.headers else ''}{self.address}"


@dataclass(frozen=True, slots=True)
class OutgoingSettings:
    proxy: Proxy | None = None
    no_proxy: tuple[str, ...] = ()
    """Results of `parse_exception`."""
    ca_pem: str = field(default="", repr=False)
    ca_problem: str = ""
    """Why the configured file of authorities is not in use."""

    def proxy_for(self, host: str, port: int) -> Proxy | None:
        """Return the proxy for a server, or None to connect directly. No name is resolved."""
        host = host.lower().removesuffix(".")
        if self.proxy is None or _is_local(host):
            return None
        return None if any(_matches(each, host, port) for each in self.no_proxy) else self.proxy


_current = OutgoingSettings()


def use_settings(settings: OutgoingSettings) -> None:
    """Apply the settings to the sessions and TLS contexts that are made from now on."""
    global _current
    _current = settings


def current_settings() -> OutgoingSettings:
    return _current


def parse_proxy(text: str, default_port: int = 80) -> Proxy:
    """Parse a proxy's URL. Raises a ValueError that does not show it.

    The password may be percent-encoded, or written as it is if it has no percent sign.
    """
    text = text.strip()
    scheme = re.match(r"(\w+)://", text)
    if scheme and scheme[1].lower() != "http":
        raise ValueError(f"{_PROXY_FORM}; SOCKS and TLS to the proxy are not supported")
    login, _, address = text[scheme.end() if scheme else 0 :].rpartition("@")
    try:
        parts = urlsplit(f"//{address.removesuffix('/')}")
        host, port = parts.hostname or "", default_port if parts.port is None else parts.port
    except ValueError:
        raise ValueError(_PROXY_FORM) from None
    is_host = ":" in host or _NAME.fullmatch(host.removesuffix("."))
    if not (is_host and port) or parts.path or parts.query or parts.fragment:
        raise ValueError(_PROXY_FORM)
    user, _, password = login.partition(":")
    address = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
    return Proxy(address, unquote(user), unquote(password))


def parse_exception(text: str) -> str:
    """Return the normal form of `*`, a network, or a domain or address with an optional port, which
    Go programs also accept in NO_PROXY. Raises ValueError."""
    entry = text.strip().lower()
    try:
        return str(ip_network(entry.removeprefix("[").removesuffix("]"), strict=False))
    except ValueError:
        pass
    found = re.fullmatch(rf"(?:\*?\.)?({_NAME.pattern}|\[[0-9a-f:]+\])\.?(?P<port>:\d+)?", entry)
    if found:
        return found[1] + (found["port"] or "")
    if entry != "*":
        raise ValueError("expected domains, IP addresses or networks, without http://")
    return entry


def _matches(entry: str, host: str, port: int) -> bool:
    if "/" in entry:
        try:
            return ip_address(host) in ip_network(entry)
        except ValueError:
            return False
    name = entry.removesuffix(f":{port}").strip("[]")
    return name in ("*", host) or host.endswith(f".{name}")


def _is_local(host: str) -> bool:
    """Return whether a host would mean another machine to the proxy than to this one."""
    try:
        address = ip_address(host)
    except ValueError:
        return host == "localhost" or host.endswith((".localhost", ".local"))
    if isinstance(address, IPv6Address) and address.ipv4_mapped:
        address = address.ipv4_mapped
    return address.is_loopback or address.is_link_local or address.is_unspecified
