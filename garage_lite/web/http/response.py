"""HTTP responses and the functions that write them.

An `HttpResponse` has a status, headers and a body. The body is bytes, a stream, or
computed later. It is written directly to the transport, with a single write for a small response.
This module must not know S3.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Awaitable, Callable
from contextlib import aclosing
from dataclasses import dataclass, field
from http import HTTPStatus
from operator import itemgetter
from typing import Final, Protocol

from garage_lite.core.errors import InvariantBroken
from garage_lite.core.store.objects.reader import ByteStream

STALL_SECONDS_MAX: Final = 300
"""A client that reads nothing from a full write buffer for this long is disconnected."""
_JOIN_BYTES_MAX: Final = 65_536
"""Up to this size, copying the body is cheaper than a second write."""
_NO_BODY: Final = frozenset([204, 304])
_STATUS_LINES: Final = {
    status.value: f"HTTP/1.1 {status.value} {status.phrase}\r\n" for status in HTTPStatus
}
_VALUE: Final = itemgetter(1)
_UNSAFE = re.compile("[\x00-\x08\x0a-\x1f\x7f]")


@dataclass(slots=True)
class HttpResponse:
    """An HTTP response. If `stream` is set, it replaces `body`."""

    status: int = 200
    headers: list[tuple[str, str]] = field(default_factory=list)
    body: bytes = b""
    stream: ByteStream | None = None
    length: int | None = None
    """Content-Length if it differs from the length of `body`: for a stream or a HEAD response.
    A stream without it must be in chunked coding, or be sent to an HTTP/1.0 client."""
    error_code: str = ""
    """Error code for the request log."""
    deferred_body: Callable[[], Awaitable[bytes]] | None = None
    """Computes the body, which may take a long time. See web/s3/protocol/responses.py."""
    streamed_bytes: int = 0
    """How much of `stream` was sent before it failed or the client left."""


class Connection(Protocol):
    """The subset of the connection protocol that is needed to write and log a response."""

    host: str
    """The peer's address as the socket reports it. Empty for a Unix socket."""
    address: str
    """The address of every request's client, once it is known. See `logged_address`."""

    @property
    def transport(self) -> asyncio.Transport | None: ...
    @property
    def writing_paused(self) -> bool: ...
    async def wait_writable(self) -> None: ...


def encode_head(reply: HttpResponse, *, keep_alive: bool, common: str) -> bytes:
    """Return the status line and headers. `common` holds the header lines of every response.

    Control characters in header values are replaced by spaces. They cannot arrive in a request
    header, and sending them would allow header injection.
    """
    headers, status = reply.headers, reply.status
    if not "".join(map(_VALUE, headers)).isprintable():
        headers = [(name, _UNSAFE.sub(" ", value)) for name, value in headers]
    lines = "\r\n".join(map(": ".join, headers)) + "\r\n" if headers else ""
    has_length = reply.stream is None or reply.length is not None
    if has_length and status not in _NO_BODY and reply.deferred_body is None:
        lines += f"Content-Length: {len(reply.body) if reply.length is None else reply.length}\r\n"
    end = "\r\n" if keep_alive else "Connection: close\r\n\r\n"
    return f"{_STATUS_LINES[status]}{common}{lines}{end}".encode("utf-8", "replace")


async def send(
    connection: Connection, reply: HttpResponse, *, keep_alive: bool, common: str, with_body: bool
) -> int:
    """Write a response and return the number of body bytes sent.

    Raises ConnectionError if the client has disconnected. If a stream fails midway, abort the
    connection and raise the stream's error, so that the client cannot mistake a truncated object
    for a complete one.
    """
    head = encode_head(reply, keep_alive=keep_alive, common=common)
    transport = connection.transport
    if transport is None or transport.is_closing():
        if reply.stream is not None:
            await reply.stream.aclose()
        raise ConnectionResetError("the client disconnected")
    if not with_body or reply.status in _NO_BODY:
        transport.write(head)
        await drain(connection)
        return 0
    if reply.stream is None:
        if len(reply.body) < _JOIN_BYTES_MAX:
            transport.write(head + reply.body)
        else:
            transport.write(head)
            transport.write(reply.body)
        if connection.writing_paused or transport.is_closing():
            await drain(connection)
        return len(reply.body)
    return await _send_stream(connection, transport, head, reply)


async def send_rest(connection: Connection, rest: bytes) -> int:
    """Write the rest of a response that was started early. Return and raise like `send`.

    The connection must be closed afterwards.
    """
    if connection.transport is None:
        raise ConnectionResetError("the client disconnected")
    connection.transport.write(rest)
    await drain(connection)
    return len(rest)


async def _send_stream(
    connection: Connection, transport: asyncio.Transport, head: bytes, reply: HttpResponse
) -> int:
    assert reply.stream is not None
    sent = 0
    try:
        transport.write(head)
        async with aclosing(reply.stream) as stream:
            async for chunk in stream:
                transport.write(chunk)
                sent += len(chunk)
                del chunk  # The transport has what is unsent, and the client may take long.
                if connection.writing_paused or transport.is_closing():
                    await drain(connection)
        if reply.length not in (None, sent):
            raise InvariantBroken(f"sent {sent} bytes of {reply.length}")
    except BaseException:
        reply.streamed_bytes = sent
        if connection.transport is not None:  # a lost connection cannot be aborted
            transport.abort()
        raise
    return sent


def has_left(connection: Connection) -> bool:
    """Return whether the client's connection has ended, as after a cancelled transfer."""
    transport = connection.transport
    return transport is None or transport.is_closing()


async def drain(connection: Connection) -> None:
    """Wait until the client has read most of the buffered data.

    Raises ConnectionError if the client has disconnected or stopped reading.
    """
    transport = connection.transport
    if transport is not None and not connection.writing_paused:
        if transport.is_closing():
            raise ConnectionResetError("the client disconnected")
        return
    try:
        async with asyncio.timeout(STALL_SECONDS_MAX):
            await connection.wait_writable()
    except TimeoutError as error:
        if connection.transport is not None:  # close() would also wait for the client
            connection.transport.abort()
        raise ConnectionResetError("the client stopped reading") from error
