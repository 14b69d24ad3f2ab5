"""An answer that takes longer than clients wait in silence: a small board reads 5 GB for minutes.

As S3 does with copies (API reference, CopyObject, "Response and special errors"), it begins as a
200 and goes on with blanks; the result or the error is the document that follows. The body ends
with the connection (RFC 9112, 6.3), which a proxy that speaks HTTP/1.0 understands too.

Only for what a client can't take for done without reading the body, as a part's ETag.
"""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import Final

from garage_lite.web.exchange import Exchange
from garage_lite.web.reply import Reply, head_of
from garage_lite.web.s3.xml import DECLARATION

SILENCE_SECONDS_MAX: Final = 15.0
"""Clients wait 30 or more. A quorum that is missing from the start is told by its own status."""


async def worked_out(reply: Reply, exchange: Exchange, common: str) -> Reply:
    """The reply with the body that its `work` gives; raises what that raises. `exchange.begun`
    then says whether the head has gone out. `common`: as of `head_of`."""
    assert reply.work is not None
    loop = asyncio.get_running_loop()
    timer: asyncio.TimerHandle

    def sign_of_life() -> None:
        nonlocal timer
        transport = exchange.protocol.transport
        if transport is None or transport.is_closing():
            return
        if exchange.begun:
            transport.write(b" ")
        else:
            exchange.begun = DECLARATION.encode()  # no blank may come before it
            transport.write(head_of(reply, keep_alive=False, common=common) + exchange.begun)
        timer = loop.call_later(SILENCE_SECONDS_MAX, sign_of_life)

    timer = loop.call_later(SILENCE_SECONDS_MAX, sign_of_life)
    try:
        return replace(reply, body=await reply.work(), work=None)
    finally:
        timer.cancel()
