"""Keeps the traffic with a destination within its bandwidth limits, each direction on its own.

A receiver can't slow a response without filling buffers and risking a stall timeout. A limited read
is therefore split into requests of one second's worth, and waits between them.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Sequence
from typing import Final, Protocol, runtime_checkable

from garage_lite.core.block.pacing import BandwidthSchedule, TokenBucket
from garage_lite.core.limits import KIB, MIB
from garage_lite.core.ports import Buffer, Clock
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.repository.backend import ROOT, ROOT_COPY, Backend
from garage_lite.services.backup.repository.pack import name_in
from garage_lite.services.backup.repository.traffic import Transfer
from garage_lite.services.transfer.mirror.bandwidth import Limit, Pacer, normal_bandwidth
from garage_lite.system import minute_of_day

INTERACTIVE_BYTES: Final = 2 * MIB
"""What an interactive reader gets without waiting. Other readers make up for it."""
_REQUEST_BYTES_MIN: Final = 32 * KIB
_CONTROL_BYTES_MAX: Final = 128
"""A lock or a marker is no longer than this."""
_S3_ENTRY_BYTES: Final = 200
"""Roughly what an S3 listing has for an object, apart from its name."""
_POLL_SECONDS: Final = 1.0


@runtime_checkable
class SendsInPieces(Protocol):
    """A backend that can send a file evenly, instead of at full speed after a pause."""

    def pace(self, pacer: Pacer) -> None:
        """Send the content of all later writes through `pacer.pieces`."""
        ...


def paced(backend: Backend, location: Location, clock: Clock) -> Backend:
    """Return the backend with the location's limits applied. Raises InvalidArgument."""
    writes, reads = list(location.limits), list(location.read_limits)
    if location.bandwidth not in ("", "0"):
        schedule = BandwidthSchedule.parse(normal_bandwidth(location.bandwidth))

        def rate() -> int:
            return schedule.rate_at(minute_of_day(clock.now_us()))

        writes.append((rate, TokenBucket()))
        reads.append((rate, location.read_bucket or TokenBucket()))
    if writes and isinstance(backend, SendsInPieces):
        backend.pace(Pacer(writes))
    elif writes:
        backend = _PausingBackend(backend, Pacer(writes))
    if not reads:
        return backend
    return _LimitedReads(backend, reads, INTERACTIVE_BYTES if location.is_interactive else 0)


class Forwarding:
    """A backend that passes every call on to another. Subclasses add to single methods."""

    def __init__(self, inner: Backend) -> None:
        self.inner = inner
        self.address, self.is_offsite = inner.address, inner.is_offsite

    async def read(self, name: str, offset: int, length: int) -> bytes | None:
        return await self.inner.read(name, offset, length)

    async def write(self, name: str, buffers: Sequence[Buffer]) -> None:
        await self.inner.write(name, buffers)

    def files(self, directory: str) -> AsyncIterator[Sequence[tuple[str, int]]]:
        return self.inner.files(directory)

    async def remove(self, name: str) -> None:
        await self.inner.remove(name)


class _PausingBackend(Forwarding):
    def __init__(self, inner: Backend, pacer: Pacer) -> None:
        super().__init__(inner)
        self._pacer = pacer

    async def write(self, name: str, buffers: Sequence[Buffer]) -> None:
        transfer, size = Transfer(name), 0
        for buffer in buffers:
            async for piece in self._pacer.pieces(buffer):
                transfer.reach(size := size + len(piece))
        await self.inner.write(name, buffers)


class _LimitedReads(Forwarding):
    """Readers that share a limit take turns in the order of their requests."""

    def __init__(self, inner: Backend, limits: Sequence[Limit], urgent_bytes: int) -> None:
        super().__init__(inner)
        self._limits, self._urgent_bytes = limits, urgent_bytes

    def _rates(self) -> list[int]:
        return [rate() for rate, _ in self._limits]

    def _count(self, size: int) -> float:
        """Count bytes against the limits. Return the seconds until all earlier ones are allowed."""
        now_us, wait_us = int(asyncio.get_running_loop().time() * 1_000_000), 0
        for rate, (_, bucket) in zip(self._rates(), self._limits, strict=True):
            wait_us = max(wait_us, bucket.wait_us(rate, now_us))
            bucket.spend(size if rate else 0)
        self._urgent_bytes -= size
        return 0 if self._urgent_bytes > 0 else wait_us / 1_000_000

    async def _wait_for_turn(self, size: int) -> None:
        """A change of a rate ends the wait."""
        rates, left = self._rates(), self._count(size)
        while left > 0 and rates == self._rates():
            await asyncio.sleep(min(left, _POLL_SECONDS))
            left -= _POLL_SECONDS

    async def read(self, name: str, offset: int, length: int) -> bytes | None:
        if name_in(name) is None:
            return await self._read_at_once(name, offset, length)
        parts: list[bytes] = []
        while True:
            rate = min(filter(None, self._rates()), default=length)
            size = min(length, max(rate, _REQUEST_BYTES_MIN))
            await self._wait_for_turn(size)
            if (part := await self.inner.read(name, offset, size)) is None:
                return None
            parts.append(part)
            offset, length = offset + size, length - size
            if len(part) < size or not length:
                return b"".join(parts)

    async def _read_at_once(self, name: str, offset: int, length: int) -> bytes | None:
        """The file may be replaced meanwhile, and is usually much shorter than `length`.

        Roots and locks are read within time limits, so they never wait.
        """
        if name not in (ROOT, ROOT_COPY) and length > _CONTROL_BYTES_MAX:
            await self._wait_for_turn(0)
        data = await self.inner.read(name, offset, length)
        self._count(len(data or b""))
        return data

    async def files(self, directory: str) -> AsyncIterator[Sequence[tuple[str, int]]]:
        entry_bytes = _S3_ENTRY_BYTES if self.address.startswith("http") else 0
        async for batch in self.inner.files(directory):
            yield batch
            if self.is_offsite:
                await self._wait_for_turn(sum(len(name) + entry_bytes for name, _ in batch))
