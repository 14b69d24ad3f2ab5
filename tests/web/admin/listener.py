"""An admin listener on a real port."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from typing import Any

import aiohttp
import pytest_asyncio

from garage_lite.web.admin.service import HttpPort
from tests.web.admin.conftest import TOKEN, Lone, serve_admin

BEARER = {"Authorization": f"Bearer {TOKEN}"}


class Port:
    """A running admin listener and a client for it."""

    def __init__(self, lone: Lone, server: HttpPort, client: aiohttp.ClientSession) -> None:
        self.lone = lone
        self.server = server
        self.client = client
        self.url = f"http://127.0.0.1:{server.port}"

    async def ask(
        self, method: str, path: str, body: Any = None, headers: dict[str, str] | None = None
    ) -> tuple[int, str, Any]:
        """Return status, body and headers. The token is sent unless `headers` is given."""
        data = body if isinstance(body, bytes | None) else json.dumps(body).encode()
        sent = BEARER if headers is None else headers
        async with self.client.request(
            method, self.url + path, data=data, headers=sent
        ) as response:
            return response.status, await response.text(), response.headers

    async def refused(self, method: str, path: str, body: Any = None, **more: Any) -> Any:
        """Send a request that fails, and return the error's (status, code, message)."""
        status, text, headers = await self.ask(method, path, body, **more)
        told = json.loads(text)
        assert set(told) - {"messageCode", "values"} == {"code", "message", "region", "path"}
        assert headers["Content-Type"].startswith("application/json")
        assert told["path"] == path.partition("?")[0] and told["region"] == "garage"
        return status, told["code"], told["message"]

    async def raw(self, sent: bytes) -> bytes:
        """Send bytes on a new connection, and return everything received until it closes."""
        reader, writer = await asyncio.open_connection("127.0.0.1", self.server.port)
        writer.write(sent)
        received = await reader.read()
        writer.close()
        return received


@pytest_asyncio.fixture
async def port(lone: Lone) -> AsyncIterator[Port]:
    server = await serve_admin(lone.context, "127.0.0.1:0")
    async with aiohttp.ClientSession() as client:
        yield Port(lone, server, client)
    await server.stop()
