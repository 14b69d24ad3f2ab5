"""Changes an appliance's addresses, for owners who can't edit garage.toml.

GET  /api/box/addresses   {"peers", "console"}, or null if the node is not an appliance
POST /api/box/addresses   {"peers", "console"} -> {"restart": "none", "begun" or "needed"}
"""

from __future__ import annotations

import re
from dataclasses import asdict
from typing import Final
from urllib.parse import urlsplit

from aiohttp import web

from garage_lite.core.errors import GarageLiteError
from garage_lite.core.text.message import said
from garage_lite.core.wire.address import TcpAddress, parse_tcp_address
from garage_lite.web.admin.protocol.errors import AdminError
from garage_lite.web.console.auth.origin_check import is_ip
from garage_lite.web.console.state.context import RequestContext, Route, as_json
from garage_lite.web.console.state.machine import Addresses
from garage_lite.web.console.state.page import not_saved_text

RPC_PORT: Final = 3901
_HOST_NAME: Final = re.compile(r"(?=.{1,253}\Z)(?![\d.]+\Z)[a-z0-9_-]{1,63}(\.[a-z0-9_-]{1,63})*")


def peer_address(typed: str) -> str:
    """Return `host:port` for a host or address as the user typed it. Raises ValueError."""
    text = typed.strip().lower().rpartition("://")[2].rstrip("/")
    if not text:
        return ""
    if is_ip(text.strip("[]")) or ":" not in text:
        address = TcpAddress(text.strip("[]"), RPC_PORT)
    else:
        address = parse_tcp_address(text)
    if not address.port or not _is_host(address.host) or address.host in ("0.0.0.0", "::"):
        raise ValueError(said(t"{typed!r} is not a host or address"))
    return str(address)


def console_url(typed: str) -> str:
    """Return the origin for a name or URL as the user typed it. Raises ValueError."""
    text = typed.strip().lower()
    if not text:
        return ""
    parts = urlsplit(text if "://" in text else f"http://{text}")
    is_plain = "@" not in parts.netloc and parts.path in ("", "/") and parts.port != 0
    if parts.scheme not in ("http", "https") or not is_plain or not _is_host(parts.hostname or ""):
        raise ValueError(said(t"{typed!r} is not a console address"))
    return f"{parts.scheme}://{parts.netloc}"


def _is_host(text: str) -> bool:
    return is_ip(text) or _HOST_NAME.fullmatch(text.removesuffix(".")) is not None


async def show_addresses(ctx: RequestContext) -> web.StreamResponse:
    machine = ctx.console.machine
    return as_json(None if machine is None else asdict(await machine.settings.addresses()))


async def set_addresses(ctx: RequestContext) -> web.StreamResponse:
    settings, fields = ctx.appliance.settings, await ctx.json()
    before = await settings.addresses()
    values = asdict(before)
    for name, parse in (("peers", peer_address), ("console", console_url)):
        typed = fields.get(name, values[name])
        try:
            if not isinstance(typed, str):
                raise ValueError(f"{name} is not a string")
            values[name] = typed if typed == values[name] else parse(typed)
        except ValueError as error:
            raise AdminError("InvalidRequest", ctx.t(f"machine.bad_{name}")) from error
    wanted = Addresses(**values)
    try:
        await settings.set_addresses(wanted)
    except (GarageLiteError, OSError) as error:
        raise AdminError("InvalidRequest", not_saved_text(ctx, error)) from error
    ctx.console.origin_check.set_public_url(wanted.console)
    if wanted.peers == before.peers:
        return as_json({"restart": "none"})
    return as_json({"restart": "begun" if settings.restart() else "needed"})


ROUTES: Final = (
    Route("GET", "/api/box/addresses", show_addresses),
    Route("POST", "/api/box/addresses", set_addresses),
)
