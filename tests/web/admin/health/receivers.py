"""Receivers of alerts, and a report that causes one."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any

from aiohttp import web

from tests.web.admin.conftest import Lone, metadata_volume

GB = 10**9
LETTER = {"host": "127.0.0.1", "security": "none", "sender": "a@example.org"}


@dataclass
class Receiver:
    """The requests that a webhook has received, and the status that it responds with."""

    url: str = ""
    got: list[Any] = field(default_factory=list)
    status: int = 200


@asynccontextmanager
async def webhook() -> AsyncIterator[Receiver]:
    receiver = Receiver()

    async def take(request: web.BaseRequest) -> web.Response:
        receiver.got.append((request.headers["Content-Type"], (await request.read()).decode()))
        return web.Response(status=receiver.status)

    server = web.Server(take)
    listener = await asyncio.get_running_loop().create_server(server, "127.0.0.1", 0)
    receiver.url = f"http://127.0.0.1:{listener.sockets[0].getsockname()[1]}/s3cr3t-path"
    try:
        yield receiver
    finally:
        listener.close()
        await server.shutdown(1)


@asynccontextmanager
async def mail_server(tls: ssl.SSLContext | None = None) -> AsyncIterator[tuple[int, list[str]]]:
    """Run a minimal SMTP server, and provide its port and the messages that it receives."""
    letters: list[str] = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"220 here\r\n")
        while line := await reader.readline():
            if line.upper().startswith(b"DATA"):
                writer.write(b"354 go on\r\n")
                letters.append((await reader.readuntil(b"\r\n.\r\n")).decode())
            if line.upper().startswith(b"QUIT"):
                writer.write(b"221 bye\r\n")
                break
            writer.write(b"250 good\r\n")
        writer.close()

    server = await asyncio.start_server(serve, "127.0.0.1", 0, ssl=tls)
    try:
        yield server.sockets[0].getsockname()[1], letters
    finally:
        server.close()


def full(lone: Lone, percent: int) -> None:
    volume = metadata_volume(lone)
    volume.free, volume.total = percent * GB, 100 * GB
