"""Pins the internals of aiohttp and asyncio that web/http/connection.py relies on.

If these tests fail after an upgrade, review that module before changing the pinned version.
"""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import re
import socket
from asyncio import selector_events, sslproto
from typing import Any

import pytest
from aiohttp import web
from aiohttp.http_parser import HttpRequestParser, RawRequestMessage
from aiohttp.streams import EMPTY_PAYLOAD, StreamReader
from aiohttp.web_protocol import RequestHandler

from garage_lite.web.http import connection as http_connection
from garage_lite.web.http import limits

HANDLER_NAMES = """
    _buffer_paused _close _current_request _force_close _keepalive_handle _keepalive_timeout
    _lingering_time _loop _manager _max_msg_queue_size _messages _msg_queue_resume_size
    _next_keepalive_close_time _parser _pause_transport_reading _process_keepalive _reading_paused
    _request_count _upgraded _waiter
"""
GET = b"GET /a%2F..//b?c HTTP/1.1\r\nHost: h\r\nX: \xff\r\n\r\n"


class Transport(asyncio.Transport):
    """A transport that discards everything written to it."""

    def write(self, data: Any) -> None: ...

    def close(self) -> None: ...

    def pause_reading(self) -> None: ...

    def resume_reading(self) -> None: ...

    def is_closing(self) -> bool:
        return False


async def connection() -> RequestHandler:
    async def handler(request: web.BaseRequest) -> web.Response:
        return web.Response()

    server = web.Server(handler, access_log=None, auto_decompress=False)
    protocol = server()
    protocol.connection_made(Transport())
    await asyncio.sleep(0)
    return protocol


async def test_an_idle_connection_waits_for_its_waiter() -> None:
    protocol = await connection()
    waiter = protocol._waiter
    assert isinstance(waiter, asyncio.Future)
    assert not waiter.done()
    # With the waiter removed, incoming data is parsed and queued, but no task is woken.
    protocol._waiter = None
    protocol.data_received(GET + GET[:10])
    assert not waiter.done()
    assert len(protocol._messages) == 1
    message, payload = protocol._messages[0]
    assert isinstance(message, RawRequestMessage)
    assert payload is EMPTY_PAYLOAD and payload.is_eof()
    assert message.path == "/a%2F..//b?c"
    assert message.headers["X"] == "\udcff"
    assert protocol._upgraded is False
    protocol._waiter = waiter
    protocol.force_close()
    assert waiter.cancelled()


async def test_reading_is_paused_while_a_body_fills_its_buffer() -> None:
    protocol = await connection()
    paused = []

    def receive(data: bytes) -> None:
        protocol.data_received(data)
        paused.append(protocol._reading_paused)

    waiter, protocol._waiter = protocol._waiter, None
    receive(b"PUT /a HTTP/1.1\r\nHost: h\r\nContent-Length: 900000\r\n\r\na")
    receive(bytes(600_000))
    _, payload = protocol._messages[0]
    assert len(payload.read_nowait()) == 600_001
    receive(bytes(99_999))
    assert paused == [False, True, False]
    protocol._waiter = waiter
    protocol.force_close()


async def test_a_body_that_has_arrived_is_at_its_end() -> None:
    protocol = await connection()
    waiter, protocol._waiter = protocol._waiter, None
    protocol.data_received(b"PUT /a HTTP/1.1\r\nHost: h\r\nContent-Length: 3\r\n\r\nabc")
    _, payload = protocol._messages[0]
    assert payload.is_eof() and not payload.at_eof()
    assert payload.read_nowait() == b"abc"
    assert payload.at_eof()
    protocol.data_received(b"PUT /a HTTP/1.1\r\nHost: h\r\nContent-Length: 3\r\n\r\nab")
    _, payload = protocol._messages[1]
    assert not payload.is_eof()
    protocol._waiter = waiter
    protocol.force_close()


async def test_a_connection_has_its_own_size_of_receives() -> None:
    ours, theirs = socket.socketpair()
    ours.setblocking(False)
    received: asyncio.Queue[bytes] = asyncio.Queue()

    class Receiver(asyncio.Protocol):
        def data_received(self, data: bytes) -> None:
            received.put_nowait(data)

    transport: Any
    transport, _ = await asyncio.get_running_loop().create_connection(Receiver, sock=ours)
    with theirs, contextlib.closing(transport):
        transport.max_size = 3
        theirs.sendall(b"abcd")
        assert [await received.get(), await received.get()] == [b"abc", b"d"]


def test_the_private_names_in_use_are_those_listed() -> None:
    """A name that aiohttp drops is missing here, and so is found even if it is only assigned."""
    for module, listed in ((http_connection, HANDLER_NAMES.split()), (limits, [])):
        used = re.findall(r"(?:self|super\(\))\.(_[a-z]\w*)", inspect.getsource(module))
        assert {name for name in used if hasattr(RequestHandler, name)} == set(listed)


@pytest.mark.parametrize(
    ("method", "parameters"),
    [
        (RequestHandler._pause_transport_reading, ""),
        (RequestHandler._process_keepalive, ""),
        (RequestHandler.resume_reading, "resume_parser"),
        (HttpRequestParser.message_consumed, ""),
        # HttpExchange stands in for BaseRequest, and its constructor for _make_request.
        (web.BaseRequest._cancel, "exc"),
        (web.BaseRequest._finish, ""),
        (web.Server._make_request, "message payload protocol writer task"),
    ],
)
def test_signatures(method: Any, parameters: str) -> None:
    assert not inspect.iscoroutinefunction(method)
    assert list(inspect.signature(method).parameters) == ["self", *parameters.split()]


@pytest.mark.parametrize(
    ("kind", "names"),
    [
        (StreamReader, "_high_water _waiter"),
        (selector_events._SelectorSocketTransport, "_read_ready_cb"),
        (sslproto._SSLProtocolTransport, "_ssl_protocol"),
        (sslproto.SSLProtocol, "_app_reading_paused _incoming _ssl_buffer_view _sslobj _state"),
    ],
)
def test_attributes_of_streams_and_transports(kind: type, names: str) -> None:
    assert set(names.split()) <= set(kind.__static_attributes__)


def test_an_idle_connection_takes_its_requests_from_the_queue() -> None:
    for name in ("force_close", "handle_error", "shutdown"):
        assert callable(getattr(RequestHandler, name))
    loop_source = inspect.getsource(RequestHandler.start)
    assert "await self._waiter" in loop_source
    assert "self._messages.popleft()" in loop_source
