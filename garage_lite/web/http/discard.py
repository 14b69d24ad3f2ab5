"""Reads and discards the rest of a request body after the response has been sent.

Many clients send the whole body before they read the response. If the server closed the connection
at once, they would see a broken pipe instead of the error. The client may be unauthenticated, so
the time and the size are limited, and a full listener evicts such connections.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from aiohttp import StreamReader
from aiohttp.http import HttpProcessingError
from aiohttp.web import RequestPayloadError

from garage_lite.core.errors import IncompleteBody
from garage_lite.core.limits import KIB, MIB
from garage_lite.web.http.limits import BoundedConnection

DISCARD_BYTES_MAX: Final = 256 * MIB
DISCARD_SECONDS_MAX: Final = 120.0
STEP_BYTES: Final = 4 * KIB
STEP_SECONDS_MAX: Final = 5.0
"""The client must send each `STEP_BYTES` within this time."""


async def discard_body(
    connection: BoundedConnection, body: StreamReader, observe: Callable[[bytes], object] = len
) -> None:
    """Return when the body has ended or failed, or a limit is reached.

    aiohttp closes the connection afterwards unless the body has ended.
    """
    if body.is_eof() or body.exception() is not None or connection.transport is None:
        return
    now = asyncio.get_running_loop().time
    deadline = now() + DISCARD_SECONDS_MAX
    discarded = 0
    connection.is_discarding = True
    # The response has been sent, so a timeout or a broken body only ends the connection.
    with suppress(OSError, IncompleteBody, HttpProcessingError, RequestPayloadError):
        while not body.is_eof() and discarded < DISCARD_BYTES_MAX and now() < deadline:
            step_end = discarded + STEP_BYTES
            async with asyncio.timeout_at(min(deadline, now() + STEP_SECONDS_MAX)):
                while not body.is_eof() and discarded < step_end:
                    observe(data := await body.readany())
                    discarded += len(data)
    connection.is_discarding = False
