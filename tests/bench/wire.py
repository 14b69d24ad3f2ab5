"""A lightweight HTTP load generator that sends prebuilt requests on many connections in one thread.

It uses little CPU, so that on a two-core machine the server is what gets measured. It only
understands responses with a Content-Length, and counts their bytes.
"""

from __future__ import annotations

import re
import selectors
import socket
import ssl
from collections.abc import Iterable, Iterator
from typing import NamedTuple

RECEIVE_BYTES = 256 * 1024
SEND_BYTES = 1024 * 1024
STALLED_SECONDS = 120
_LENGTH = re.compile(rb"\r\ncontent-length: *(\d+)\r\n", re.IGNORECASE)


class Request(NamedTuple):
    head: bytes
    body: bytes = b""


class BadAnswer(Exception):
    """The server did not complete a benchmark request successfully."""


def request(method: str, target: str, headers: dict[str, str], body: bytes = b"") -> bytes:
    """Return the encoded request line and headers."""
    lines = [f"{method} {target} HTTP/1.1", *(f"{k}: {v}" for k, v in headers.items())]
    if body or method in ("PUT", "POST"):
        lines.append(f"content-length: {len(body)}")
    return "\r\n".join([*lines, "", ""]).encode()


class _Connection:
    """A socket that sends requests one at a time."""

    def __init__(self, address: tuple[str, int], tls: ssl.SSLContext | None) -> None:
        self.socket = socket.create_connection(address)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls is not None:
            self.socket = tls.wrap_socket(self.socket, server_hostname=address[0])
        self.socket.setblocking(False)
        self.current: Request | None = None
        self.unsent: list[memoryview] = []
        self.head = b""
        self.missing: int | None = None
        """Bytes of the response body still to come, or None until the headers are complete."""
        self.length = 0

    def begin(self, request: Request) -> None:
        self.current, self.head, self.missing = request, b"", None
        small = len(request.body) < SEND_BYTES
        parts = [request.head + request.body] if small else [request.head, request.body]
        self.unsent = [memoryview(part) for part in parts]
        self.send()

    def send(self) -> bool:
        """Send as much as the socket accepts. Return whether the whole request has been sent."""
        while self.unsent:
            try:
                sent = self.socket.send(self.unsent[0][:SEND_BYTES])
            except BlockingIOError, ssl.SSLWantWriteError:
                return False
            rest = self.unsent[0][sent:]
            self.unsent[:1] = [rest] if rest else []
        return True

    def receive(self, buffer: memoryview) -> int | None:
        """Read the available bytes. Return the size of the body once it is complete."""
        try:
            count = self.socket.recv_into(buffer)
        except ssl.SSLWantReadError:
            return None
        # A server without TCP_NODELAY would wait 40 ms for a delayed acknowledgement.
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 1)
        if count == 0:
            raise BadAnswer(f"connection closed: {self.current and self.current.head[:80]!r}")
        if self.missing is None:
            self.head += bytes(buffer[:count])
            end = self.head.find(b"\r\n\r\n")
            if end < 0:
                return None
            found = _LENGTH.search(self.head, 0, end + 2)
            self.length = int(found[1]) if found else 0
            self.missing = self.length - (len(self.head) - end - 4)
        else:
            self.missing -= count
        return self._finished() if self.missing <= 0 else None

    def _finished(self) -> int:
        assert self.current is not None
        if not self.head.startswith(b"HTTP/1.1 2"):
            raise BadAnswer(f"{self.current.head[:120]!r} was answered {self.head[:600]!r}")
        return self.length


def drive(
    address: tuple[str, int],
    connections: int,
    requests: Iterable[Request],
    tls: ssl.SSLContext | None = None,
) -> list[int]:
    """Send all requests over keep-alive connections, and return the size of each response's body.

    Raises BadAnswer or OSError.
    """
    waiting: Iterator[Request] = iter(requests)
    buffer = memoryview(bytearray(RECEIVE_BYTES))
    answers: list[int] = []
    opened: list[_Connection] = []
    with selectors.DefaultSelector() as selector:

        def begin_next(connection: _Connection) -> bool:
            following = next(waiting, None)
            if following is None:
                return False
            connection.begin(following)
            events = selectors.EVENT_READ | (selectors.EVENT_WRITE if connection.unsent else 0)
            selector.modify(connection.socket, events, connection)
            return True

        try:
            for _ in range(connections):
                opened.append(_Connection(address, tls))
                selector.register(opened[-1].socket, selectors.EVENT_READ, opened[-1])
            busy = sum(begin_next(connection) for connection in opened)
            while busy:
                events = selector.select(STALLED_SECONDS)
                if not events:
                    raise BadAnswer(f"no answer for {STALLED_SECONDS} s")
                for key, mask in events:
                    connection: _Connection = key.data
                    if mask & selectors.EVENT_WRITE and connection.send():
                        selector.modify(connection.socket, selectors.EVENT_READ, connection)
                    if mask & selectors.EVENT_READ:
                        answer = connection.receive(buffer)
                        if answer is not None:
                            answers.append(answer)
                            busy -= not begin_next(connection)
        finally:
            for connection in opened:
                connection.socket.close()
    return answers
