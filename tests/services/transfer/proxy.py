"""An HTTP proxy on loopback that injects faults between an S3 client and a server.

    async with FaultyProxy(server_port) as proxy:
        proxy.inject(cut_response(100), method="GET", target="/bucket/key")
        proxy.inject(s3_error(503, "SlowDown"), times=3)
        ...  # Use proxy.url.
        assert proxy.count("PUT") == 1

It holds each request and response in memory, and leaves their bytes unchanged.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import re
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

ALWAYS = math.inf


@dataclass
class Message:
    line: str
    headers: list[tuple[str, str]]
    body: bytes = b""

    def header(self, name: str) -> str:
        return next((value for each, value in self.headers if each.lower() == name), "")

    def set_header(self, name: str, value: str | None) -> None:
        self.headers = [pair for pair in self.headers if pair[0].lower() != name]
        if value is not None:
            self.headers.append((name, value))

    def set_body(self, body: bytes) -> None:
        self.body = body
        self.set_header("content-length", str(len(body)))

    def head(self) -> bytes:
        lines = "".join(f"{name}: {value}\r\n" for name, value in self.headers)
        return f"{self.line}\r\n{lines}\r\n".encode("latin-1")


async def _read(reader: asyncio.StreamReader, *, with_body: bool = True) -> Message:
    line, *lines = (await reader.readuntil(b"\r\n\r\n")).decode("latin-1")[:-4].split("\r\n")
    pairs = [each.partition(":") for each in lines]
    message = Message(line, [(name, value.strip()) for name, _, value in pairs])
    if with_body and message.header("transfer-encoding") == "chunked":
        body = b""
        while size := int(await reader.readline(), 16):
            body += (await reader.readexactly(size + 2))[:-2]
        await reader.readline()
        message.set_header("transfer-encoding", None)
        message.set_body(body)
    elif with_body:
        message.body = await reader.readexactly(int(message.header("content-length") or 0))
    return message


@dataclass
class Exchange:
    """One request. A fault that raises ConnectionError closes the client's connection."""

    request: Message
    port: int
    client: asyncio.StreamWriter

    async def forward(self) -> Message:
        reader, writer = await asyncio.open_connection("127.0.0.1", self.port)
        with contextlib.closing(writer):
            writer.write(self.request.head() + self.request.body)
            return await _read(reader, with_body=not self.request.line.startswith("HEAD"))

    async def send(self, response: Message) -> None:
        silent = self.request.line.startswith("HEAD")
        self.client.write(response.head() + (b"" if silent else response.body))
        await self.client.drain()


Fault = Callable[[Exchange], Awaitable[None]]


async def pass_through(exchange: Exchange) -> None:
    await exchange.send(await exchange.forward())


async def disconnect(exchange: Exchange) -> None:
    """The server never sees the request."""
    raise ConnectionResetError


async def lose_response(exchange: Exchange) -> None:
    """The server handles the request, but the client never learns it."""
    await exchange.forward()
    raise ConnectionResetError


async def stall(exchange: Exchange) -> None:
    await asyncio.Event().wait()


def respond(status: int, body: bytes = b"", headers: dict[str, str] | None = None) -> Fault:
    async def fault(exchange: Exchange) -> None:
        response = Message(f"HTTP/1.1 {status} Injected", list((headers or {}).items()))
        response.set_body(body)
        await exchange.send(response)

    return fault


def s3_error(status: int, code: str, headers: dict[str, str] | None = None, **fields: str) -> Fault:
    inner = "".join(f"<{n}>{text}</{n}>" for n, text in {"Code": code, **fields}.items())
    return respond(status, f"<Error>{inner}</Error>".encode(), headers)


def cut_response(after_bytes: int, *, then_stall: bool = False) -> Fault:
    async def fault(exchange: Exchange) -> None:
        response = await exchange.forward()
        response.body = response.body[:after_bytes]
        await exchange.send(response)
        await (stall if then_stall else disconnect)(exchange)

    return fault


def rewrite(change: Callable[[Message], None]) -> Fault:
    """Let `change` modify the server's response."""

    async def fault(exchange: Exchange) -> None:
        response = await exchange.forward()
        change(response)
        await exchange.send(response)

    return fault


def before(action: Callable[[], Awaitable[object]], then: Fault = pass_through) -> Fault:
    """Run `action` first, for example to change the object or to wait for an event."""

    async def fault(exchange: Exchange) -> None:
        await action()
        await then(exchange)

    return fault


@dataclass
class Rule:
    fault: Fault
    method: str
    target: str
    times: float
    hits: int = 0


class FaultyProxy:
    def __init__(self, server_port: int) -> None:
        self.server_port = server_port
        self.rules: list[Rule] = []
        self.requests: list[tuple[str, str]] = []
        """The method and target of every complete request."""
        self._tasks: set[asyncio.Task] = set()

    async def __aenter__(self) -> FaultyProxy:
        self._server = await asyncio.start_server(self._accept, "127.0.0.1", 0)
        self.port = self._server.sockets[0].getsockname()[1]
        self.url = f"http://127.0.0.1:{self.port}"
        return self

    async def __aexit__(self, *_: object) -> None:
        self._server.close()
        while self._tasks:
            await asyncio.sleep(0)
            for task in self._tasks:
                task.cancel()
            await asyncio.gather(*self._tasks, return_exceptions=True)
        await self._server.wait_closed()

    def inject(self, fault: Fault, *, method: str = "", target: str = "", times: float = 1) -> Rule:
        """Apply `fault` to the next requests whose target contains the pattern `target`."""
        self.rules.append(Rule(fault, method, target, times))
        return self.rules[-1]

    def heal(self) -> None:
        self.rules.clear()

    def count(self, method: str, target: str = "") -> int:
        return sum(m == method and bool(re.search(target, t)) for m, t in self.requests)

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.create_task(self._serve(reader, writer))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        task.add_done_callback(lambda _: writer.close())

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError, asyncio.IncompleteReadError):
            while True:
                request = await _read(reader)
                method, target, _ = request.line.split(" ")
                self.requests.append((method, target))
                await self._fault(method, target)(Exchange(request, self.server_port, writer))

    def _fault(self, method: str, target: str) -> Fault:
        for rule in self.rules:
            matches = rule.method in ("", method) and re.search(rule.target, target)
            if matches and rule.hits < rule.times:
                rule.hits += 1
                return rule.fault
        return pass_through
