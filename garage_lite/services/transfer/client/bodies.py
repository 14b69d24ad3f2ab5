"""Streamed bodies. Both directions detect a wrong length and a peer that stalls."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterable, AsyncIterator
from typing import Final

import aiohttp
from aiohttp.abc import AbstractStreamWriter

from garage_lite.core.errors import IncompleteBody
from garage_lite.core.optional import tune_socket
from garage_lite.core.ports import Buffer
from garage_lite.core.tasks import cancel_and_wait
from garage_lite.core.text.message import said
from garage_lite.outgoing.failures import FAILURES
from garage_lite.services.transfer.client.errors import Stalled, Truncated, Unreachable

WRITE_BYTES: Final = 128 * 1024
"""The most that is handed to the socket at once, so that a slow link is not taken for a stall."""
_UNSENT_BYTES_MAX: Final = 2 * WRITE_BYTES
"""The kernel would otherwise take megabytes at once, and they would count as sent."""
_IPPROTO_TCP: Final = 6
LARGE_RECEIVE_BYTES: Final = 512 * 1024
"""Bytes for each socket read of a large response. The node's default suits many small requests."""


class Upload(aiohttp.Payload):
    """A request body of a known length that can be sent once.

    If the chunks fail or have another length, the last byte is never sent, so the server stores
    nothing.
    """

    _autoclose = True

    def __init__(self, chunks: AsyncIterable[Buffer], length: int, host: str, stall_s: float):
        super().__init__(chunks)
        self._size = self._length = length
        self._host = host
        self._stall_s = stall_s
        self._sender: asyncio.Task[object] | None = None
        self._stopped = False
        self._is_sent = False
        self.failure: Exception | None = None
        """Why sending ended. aiohttp reports every such error as a connection error."""

    def decode(self, encoding: str = "utf-8", errors: str = "strict") -> str:
        raise TypeError("a streamed body has no text")

    async def write(self, writer: AbstractStreamWriter) -> None:
        if self._sender is not None or self._stopped:
            # aiohttp repeats a PUT whose connection broke, but the chunks are used up.
            self.failure = self.failure or Unreachable(said(t"{self._host} closed the connection."))
            raise self.failure
        self._sender = asyncio.current_task()
        transport = getattr(writer, "transport", None)
        if transport is not None and (connection := transport.get_extra_info("socket")):
            tune_socket(connection, _IPPROTO_TCP, {"TCP_NOTSENT_LOWAT": _UNSENT_BYTES_MAX})
        async for piece in self._pieces():
            try:
                async with asyncio.timeout(self._stall_s):
                    await writer.write(piece)
            except TimeoutError:
                self.failure = Stalled(said(t"{self._host} stopped accepting data."))
                raise self.failure from None

    async def stop(self) -> None:
        """Stop sending, since the server may respond early. The chunks are unused on return."""
        self._stopped = True
        if self._sender is not asyncio.current_task() and not self._is_sent:
            await cancel_and_wait(self._sender)

    async def _pieces(self) -> AsyncIterator[bytes]:
        """Yield the content, and its end only after the chunks have ended without an error."""
        left, last = self._length, b""
        try:
            async for chunk in self._value:
                left -= len(chunk)
                if left < 0:
                    break
                view = memoryview(chunk)
                for start in range(0, len(view), WRITE_BYTES):
                    piece = bytes(view[start : start + WRITE_BYTES])
                    if left or start + WRITE_BYTES < len(view):
                        yield piece
                    else:
                        last = piece
            if left:
                raise IncompleteBody(said(t"The content does not have {self._length} bytes."))
        except Exception as error:
            self.failure = error
            raise
        self._is_sent = True
        yield last


async def read_chunks(response: aiohttp.ClientResponse, host: str) -> AsyncIterator[bytes]:
    """Yield a response's body as it arrives. Raises Truncated or Stalled."""
    received = 0
    transport = response.connection.transport if response.connection else None
    if (response.content_length or 0) > 2 * LARGE_RECEIVE_BYTES and hasattr(transport, "max_size"):
        transport.max_size = LARGE_RECEIVE_BYTES  # type: ignore[union-attr]
    try:
        while chunk := await response.content.readany():
            received += len(chunk)
            yield chunk
    except TimeoutError as error:
        raise Stalled(
            said(t"{host} stopped sending after {received} bytes of a response.")
        ) from error
    except FAILURES as error:
        raise Truncated(
            said(t"The response of {host} was cut off after {received} bytes.")
        ) from error
