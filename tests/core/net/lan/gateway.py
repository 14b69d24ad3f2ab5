"""A simulated gateway that supports PCP, NAT-PMP or neither."""

from __future__ import annotations

import asyncio
import struct
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from ipaddress import IPv4Address
from typing import cast

from garage_lite.core.net.lan.port_mapping import Router
from garage_lite.system import SystemEntropy

OUTSIDE = "8.8.4.4"
MAPPED = bytes(10) + b"\xff\xff"


class Gateway(asyncio.DatagramProtocol):
    """A fake gateway, written from the RFCs and independently of the code under test."""

    def __init__(self, pcp: bool, result: int = 0) -> None:
        self.pcp, self.result = pcp, result
        self.open: dict[int, int] = {}
        """Lifetime in seconds of each mapped port."""
        self.transport: asyncio.DatagramTransport | None = None
        self.epoch = 7
        self.epoch_queries = 0
        self.suggested: list[int] = []
        self.deaf = 0
        """Number of upcoming requests to drop."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.DatagramTransport, transport)

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        if self.deaf:
            self.deaf -= 1
            return
        assert self.transport is not None
        self.transport.sendto(b"\x01noise", addr)
        self.transport.sendto(self.answer(data), addr)

    def answer(self, data: bytes) -> bytes:
        if data[0] == 2 and not self.pcp:
            return struct.pack("!BBHI", 0, 128, 1, 7)
        if data[:2] == b"\2\0":
            assert len(data) == 24
            self.epoch_queries += 1
            return struct.pack("!BBBBII", 2, 0x80, 0, 0, 0, self.epoch) + bytes(12)
        if data[0] == 2:
            assert len(data) == 60 and data[1] == 1 and data[8:20] == MAPPED
            assert str(IPv4Address(data[20:24])) == "127.0.0.1"
            (seconds,) = struct.unpack("!I", data[4:8])
            nonce, protocol = data[24:36], data[36]
            inner, outer = struct.unpack("!HH", data[40:44])
            assert protocol == 6
            self.suggested.append(outer)
            self.grant(inner, seconds)
            head = struct.pack("!BBBBII", 2, 0x81, 0, self.result, seconds, self.epoch) + bytes(12)
            host = MAPPED + IPv4Address(OUTSIDE).packed
            return head + nonce + struct.pack("!B3xHH", 6, inner, outer + 1) + host
        if data == b"\0\0":
            self.epoch_queries += 1
            return struct.pack("!BBHI", 0, 128, 0, self.epoch) + IPv4Address(OUTSIDE).packed
        version, operation, _, inner, outer, seconds = struct.unpack("!BBHHHI", data)
        assert (version, operation) == (0, 2)
        self.grant(inner, seconds)
        return struct.pack("!BBHIHHI", 0, 130, self.result, self.epoch, inner, outer, seconds)

    def grant(self, port: int, seconds: int) -> None:
        if seconds and not self.result:
            self.open[port] = seconds
        else:
            self.open.pop(port, None)


@asynccontextmanager
async def router_of(gateway: Gateway) -> AsyncIterator[Router]:
    loop = asyncio.get_running_loop()
    transport, _ = await loop.create_datagram_endpoint(lambda: gateway, local_addr=("127.0.0.1", 0))
    try:
        port = transport.get_extra_info("sockname")[1]
        yield Router("127.0.0.1", SystemEntropy().token(12), port)
    finally:
        transport.close()
