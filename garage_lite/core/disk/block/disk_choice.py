"""Chooses the data directory for new blocks, and tries the next one when a write fails.

`core/block/placement.py` decides the order from the disks' states alone. A disk is asked for its
free space only on its own threads, so one that is slow or hangs delays no write to another.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Final, Protocol

from garage_lite.core.block.placement import Candidate, slice_of, write_order
from garage_lite.core.disk.block.blocking_io import BlockIo
from garage_lite.core.disk.block.directories import BlockDirectory
from garage_lite.core.errors import (
    BlockCorrupt,
    DiskFull,
    DiskUnavailable,
    NodeError,
    StorageFailed,
    Unavailable,
)
from garage_lite.core.health.disks import TAKES_WRITES, UNAVAILABLE, DiskState
from garage_lite.core.limits import BLOCK_BYTES
from garage_lite.core.text.message import joined, said

log = logging.getLogger(__name__)


KEPT_AFFINITIES_MAX: Final = 256
"""Number of uploads whose disk is remembered between their requests. The others choose it again,
and get the same one unless a disk's state has changed."""


class ReadJob(Protocol):
    """`BlockContext.read`."""

    async def __call__[T](self, job: Callable[[], T], directory: BlockDirectory, /) -> T: ...


@dataclass(eq=False, slots=True)
class Affinity:
    """Keeps the blocks of one upload on one disk."""

    slice: int
    expected_bytes: int = 0
    """The size of the upload, as far as it is known."""
    directory: BlockDirectory | None = None
    """Where its last blocks went."""
    choosing: asyncio.Lock | None = None


class DiskChoice:
    """The choice among the data directories of one node. Use it on the event loop."""

    def __init__(self, io: BlockIo, read: ReadJob) -> None:
        self.has_choice = len(io.directories) > 1
        self._io = io
        self._read = read
        self._kept: dict[bytes, Affinity] = {}

    def affinity(self, upload: bytes, size: int | None, *, is_kept: bool) -> Affinity | None:
        """Return the affinity for a data id or an upload id, or None if there is one directory.

        With `is_kept`, later calls for this id share it, as the parts of a multipart upload do.
        """
        if not self.has_choice:
            return None
        found = self._kept.pop(upload, None) or Affinity(slice_of(upload), size or 0)
        if is_kept:
            self._kept[upload] = found
            if len(self._kept) > KEPT_AFFINITIES_MAX:
                del self._kept[next(iter(self._kept))]
        return found

    def order(self, affinity: Affinity) -> list[BlockDirectory]:
        """Return the directories in which a write may be tried, the best one first."""
        directories, current = self._io.directories, affinity.directory
        if not self.has_choice:
            (only,) = directories.values()
            if only.weight and only.disk.state is DiskState.WORKING:
                return [only]
        candidates = [
            Candidate(each.id, each.weight, each.disk.state, self.has_choice and each.disk.is_slow)
            for each in directories.values()
        ]
        primary = self._io.placement.primary[affinity.slice]
        ids = write_order(candidates, affinity.slice, primary, current.id if current else None)
        return [directories[id] for id in ids]

    async def write[T](
        self, affinity: Affinity, attempt: Callable[[BlockDirectory], Awaitable[T]]
    ) -> T:
        """Return the result of the first `attempt` that succeeds. Each directory gets at most one.

        Raises DiskFull or DiskUnavailable if none does, and BlockCorrupt if an attempt does.
        """
        if affinity.directory is None and affinity.expected_bytes > BLOCK_BYTES:
            await self._find_room(affinity)
        failures: dict[BlockDirectory, NodeError] = {}
        while untried := [each for each in self.order(affinity) if each not in failures]:
            directory = affinity.directory = untried[0]
            try:
                return await attempt(directory)
            except BlockCorrupt:
                raise
            except (Unavailable, StorageFailed) as error:
                log.debug("Blocks were not written to %s: %s", directory.path, error.message)
                failures[directory] = _without_frames(error)
        raise self._refusal(failures)

    async def _find_room(self, affinity: Affinity) -> None:
        """Begin an upload on the best disk that has room for all of it, if there is one."""
        affinity.choosing = affinity.choosing or asyncio.Lock()
        async with affinity.choosing:
            if affinity.directory is None:
                with suppress(Unavailable):
                    affinity.directory = await self.check_room(affinity.expected_bytes, affinity)
                affinity.expected_bytes = 0

    async def check_room(self, size: int, affinity: Affinity | None = None) -> BlockDirectory:
        """Return the first directory in which a write of `size` bytes is expected to succeed.

        Raises DiskFull or DiskUnavailable if there is none. Nothing is written.
        """
        failures: dict[BlockDirectory, NodeError] = {}
        for directory in self.order(affinity or Affinity(0)):
            disk = directory.disk
            if disk.state not in TAKES_WRITES:
                continue
            try:
                if not disk.is_slow:
                    await self._read(partial(directory.check_room, size), directory)
                elif disk.space.total and disk.space.free < directory.reserve_bytes + size:
                    raise directory.full_error()
            except (Unavailable, StorageFailed) as error:
                failures[directory] = _without_frames(error)
            else:
                return directory
        raise self._refusal(failures)

    async def is_low(self) -> bool:
        """Return whether a directory that takes blocks is short of space. Raises StorageFailed."""
        for directory in self._io.directories.values():
            is_asked = directory.writable and not directory.disk.is_slow
            if is_asked and await self._read(directory.is_low, directory):
                return True
        return False

    def _refusal(self, failures: dict[BlockDirectory, NodeError]) -> NodeError:
        """Return the error that says of each directory why it takes no blocks."""
        used = [each for each in self._io.directories.values() if each.weight]
        errors = {each: failures.get(each) or _error_of_state(each) for each in used}
        # A full disk comes first, because the client can do something about it.
        used.sort(key=lambda each: not isinstance(errors[each], DiskFull))
        reasons = []
        for each in used:
            why = errors[each].message
            needs_path = self.has_choice and each.path not in why
            reasons.append(said(t"{why:message} (in {each.path})") if needs_path else why)
        kind = DiskFull if isinstance(errors[used[0]], DiskFull) else DiskUnavailable
        return kind(joined(reasons, "; "))


def _without_frames(error: NodeError) -> NodeError:
    """The frames of an error and of its cause would keep the blocks in a reference cycle."""
    return (DiskFull if isinstance(error, DiskFull) else DiskUnavailable)(error.message)


def _error_of_state(directory: BlockDirectory) -> NodeError:
    health = directory.disk.health
    if health.state is DiskState.FULL:
        return DiskFull(said(t"disk full: {directory.path} has no room for more blocks"))
    if health.state in UNAVAILABLE:
        return directory.missing_error()
    state = health.state.value.replace("_", " ")
    return DiskUnavailable(
        said(t"no data can be written to {directory.path} now (its state: {state})")
    )
