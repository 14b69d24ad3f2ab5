"""Checks whether the private names of aiohttp and asyncio that connection.py uses still exist.

The check compares names and signatures, not version numbers. If anything differs, all listeners use
fallback.py instead.
"""

from __future__ import annotations

import asyncio
import inspect
import logging
from asyncio import selector_events, sslproto
from functools import cache
from typing import Final

import aiohttp
from aiohttp import http_parser, web

from garage_lite.core.errors import StartupError

log: Final = logging.getLogger(__name__)

HANDLER_ATTRIBUTES: Final = (
    "_buffer_paused",
    "_close",
    "_current_request",
    "_force_close",
    "_keepalive_handle",
    "_keepalive_timeout",
    "_lingering_time",
    "_loop",
    "_manager",
    "_max_msg_queue_size",
    "_messages",
    "_msg_queue_resume_size",
    "_next_keepalive_close_time",
    "_parser",
    "_reading_paused",
    "_request_count",
    "_upgraded",
    "_waiter",
)
"""The attributes of aiohttp's RequestHandler that connection.py reads or writes."""
ASYNCIO_ATTRIBUTES: Final = {
    (selector_events, "_SelectorSocketTransport"): "_read_ready_cb",
    (sslproto, "SSLProtocol"): "_app_reading_paused _incoming _ssl_buffer_view _sslobj _state",
}
"""The same for asyncio. These classes need a socket, so their constructors are inspected."""

METHODS: Final[dict[type, dict[str, tuple[str, ...]]]] = {
    web.RequestHandler: {
        "_pause_transport_reading": (),
        "_process_keepalive": (),
        "resume_reading": ("resume_parser",),
    },
    # HttpExchange stands in for BaseRequest, and its constructor for _make_request.
    web.BaseRequest: {"_cancel": ("exc",), "_finish": ()},
    web.Server: {"_make_request": ("message", "payload", "protocol", "writer", "task")},
}
"""The methods that the fast path calls, overrides or imitates, with their parameters."""


def require_c_parser() -> None:
    """Raise StartupError if aiohttp lacks its C parser.

    The pure-Python parser has had request smuggling vulnerabilities.
    """
    if inspect.isfunction(http_parser.HttpRequestParser.feed_data):
        raise StartupError(
            "aiohttp was installed without its C parser, which Garage Lite requires."
        )


@cache
def are_usable() -> bool:
    """Return whether connection.py can be used, and log one warning if not. Needs an event loop."""
    changed = changed_names()
    if changed:
        log.warning(
            "HTTP requests are served by aiohttp's plain handler, which is slower: with aiohttp %s"
            " and this Python, these private names are missing or have changed: %s",
            aiohttp.__version__,
            ", ".join(changed),
        )
    return not changed


def changed_names() -> list[str]:
    """Return the private names that are missing or have another signature. Needs an event loop."""
    handler = web.RequestHandler(web.Server(_not_found), loop=asyncio.get_running_loop())
    changed = [
        f"RequestHandler.{name}" for name in HANDLER_ATTRIBUTES if not hasattr(handler, name)
    ]
    body_names = "_high_water", "_waiter"
    changed += [f"StreamReader.{n}" for n in body_names if not hasattr(aiohttp.StreamReader, n)]
    for owner, methods in METHODS.items():
        for name, parameters in methods.items():
            if _parameters(getattr(owner, name, None)) != ("self", *parameters):
                changed.append(f"{owner.__name__}.{name}")
    if _parameters(getattr(http_parser.HttpRequestParser, "message_consumed", None)) != ("self",):
        changed.append("HttpRequestParser.message_consumed")
    transport = getattr(selector_events, "_SelectorTransport", None)
    if not isinstance(getattr(transport, "max_size", None), int):
        changed.append("_SelectorTransport.max_size")
    for (module, kind), names in ASYNCIO_ATTRIBUTES.items():
        found = getattr(module, kind, asyncio.Transport).__init__.__code__.co_names
        changed += [f"{kind}.{name}" for name in names.split() if name not in found]
    return changed


def _parameters(method: object) -> tuple[str, ...] | None:
    """Return the parameter names of a synchronous method, or None for anything else."""
    if not callable(method) or inspect.iscoroutinefunction(method):
        return None
    try:
        return tuple(inspect.signature(method).parameters)
    except ValueError:  # compiled without a signature
        return None


async def _not_found(request: web.BaseRequest) -> web.StreamResponse:
    """The handler of the connection that is only created to be inspected."""
    return web.Response(status=404)
