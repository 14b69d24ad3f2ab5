"""Repeats the reads of a restore for as long as its destination can't be reached."""

from __future__ import annotations

import asyncio
import contextlib
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from typing import Final

from garage_lite.core.backoff import backoff
from garage_lite.core.text.message import said
from garage_lite.services.backup.backends.pacing import Forwarding
from garage_lite.services.backup.location import Waiting
from garage_lite.services.backup.repository.backend import (
    ROOT,
    ROOT_COPY,
    Backend,
    DestinationUnreachable,
    NotRecognized,
    ReadRefused,
)

FIRST_PAUSE_SECONDS: Final = 1.0
LONGEST_PAUSE_SECONDS: Final = 30.0
UNRECOGNIZED_MAX: Final = 5
"""A box that is starting does not know its friends for a few seconds."""
REFUSALS_MAX: Final = 5
"""A range counts as damaged after this many failures while another file can be read."""
_UNREADABLE_MAX: Final = 256

Pause = Callable[[DestinationUnreachable], float]


class WaitingBackend(Forwarding):
    """Reads and listings wait through outages. Writes are not repeated."""

    def __init__(self, inner: Backend, waiting: Waiting) -> None:
        super().__init__(inner)
        self._notify, self._may_wait = waiting
        self._waiting_calls = 0
        self._cause = ""
        self._readable: dict[str, int] = {}
        """The last two files that were read, each with an offset."""
        self._unreadable: deque[tuple[str, int, int]] = deque(maxlen=_UNREADABLE_MAX)

    @contextlib.contextmanager
    def _attempts(self) -> Iterator[Pause]:
        """Provide a function that returns the pause after a failure, or raises it."""
        failures = unrecognized = 0

        def pause(error: DestinationUnreachable) -> float:
            nonlocal failures, unrecognized
            unrecognized = unrecognized + 1 if isinstance(error, NotRecognized) else 0
            if not self._may_wait or unrecognized >= UNRECOGNIZED_MAX:
                raise error
            self._waiting_calls += not failures
            failures += 1
            self._tell(error.message)
            return backoff(unrecognized or failures, FIRST_PAUSE_SECONDS, LONGEST_PAUSE_SECONDS)

        try:
            yield pause
        finally:
            self._waiting_calls -= bool(failures)
        if not self._waiting_calls:
            self._tell("")

    def _tell(self, cause: str) -> None:
        if cause != self._cause:
            self._cause = cause
            self._notify(cause)

    async def read(self, name: str, offset: int, length: int) -> bytes | None:
        """A range that the destination can't read is empty, and so counts as damaged."""
        end = offset + length
        if any(
            name == file and low <= offset and end <= high for file, low, high in self._unreadable
        ):
            return b""
        refusals = 0
        with self._attempts() as pause:
            while True:
                try:
                    data = await self.inner.read(name, offset, length)
                    if not data and not self.is_offsite:
                        await self._check_disk(name)
                    self._note_read(name, offset, data)
                    return data
                except DestinationUnreachable as error:
                    is_only_this = isinstance(error, ReadRefused) and await self._reads_other(name)
                    refusals = refusals + 1 if is_only_this else 0
                    if refusals >= REFUSALS_MAX:
                        self._unreadable.append((name, offset, end))
                        return b""
                    await asyncio.sleep(pause(error))

    def _note_read(self, name: str, offset: int, data: bytes | None) -> None:
        self._may_wait = True
        # The root says little about the packs: a recovery has it in memory.
        if data and (name not in (ROOT, ROOT_COPY) or not self._readable):
            self._readable = dict([*self._readable.items(), (name, offset)][-2:])

    async def _reads_other(self, name: str) -> bool:
        """Return whether another file, which was read before, can be read now."""
        for other, offset in list(self._readable.items()):
            with contextlib.suppress(DestinationUnreachable):
                if other != name and await self.inner.read(other, offset, 1):
                    return True
        return False

    async def _check_disk(self, name: str) -> None:
        """A file is not lost just because its disk has dropped out, or another is in its place."""
        if self._readable.keys() - {name} and not await self._reads_other(name):
            raise DestinationUnreachable(
                said(
                    t"The files in {self.address} can no longer be read. Connect and mount the"
                    t" same disk again."
                )
            )

    async def files(self, directory: str) -> AsyncIterator[Sequence[tuple[str, int]]]:
        """After an outage, the listing starts again, so a file may come more than once."""
        while True:
            with self._attempts() as pause:
                while True:
                    batches = self.inner.files(directory)
                    try:
                        batch = await anext(batches, None)
                        break
                    except DestinationUnreachable as error:
                        await asyncio.sleep(pause(error))
            try:
                while batch is not None:
                    yield batch
                    batch = await anext(batches, None)
                return
            except DestinationUnreachable:
                if not self._may_wait:
                    raise
            finally:
                if close := getattr(batches, "aclose", None):
                    await close()
            await asyncio.sleep(FIRST_PAUSE_SECONDS)
