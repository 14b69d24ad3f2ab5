"""Keeps the writes to a destination within its bandwidth limits. Reads are not limited."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from typing import Protocol, runtime_checkable

from garage_lite.core.block.pacing import BandwidthSchedule, TokenBucket
from garage_lite.core.ports import Buffer, Clock
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.repository.backend import Backend
from garage_lite.services.transfer.mirror.bandwidth import Pacer, normal_bandwidth
from garage_lite.system import minute_of_day


@runtime_checkable
class SendsInPieces(Protocol):
    """A backend that can send a file evenly, instead of at full speed after a pause."""

    def pace(self, pacer: Pacer) -> None:
        """Send the content of all later writes through `pacer.pieces`."""
        ...


def paced(backend: Backend, location: Location, clock: Clock) -> Backend:
    """Return the backend with the location's limits applied. Raises InvalidArgument."""
    limits = list(location.limits)
    if location.bandwidth not in ("", "0"):
        schedule = BandwidthSchedule.parse(normal_bandwidth(location.bandwidth))
        limits.append((lambda: schedule.rate_at(minute_of_day(clock.now_us())), TokenBucket()))
    if not limits:
        return backend
    if isinstance(backend, SendsInPieces):
        backend.pace(Pacer(limits))
        return backend
    return _PausingBackend(backend, Pacer(limits))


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
        for buffer in buffers:
            async for _ in self._pacer.pieces(buffer):
                pass
        await self.inner.write(name, buffers)
