"""Counts the bytes that the block files take, for the storage limit.

There is one sum for each of the 256 top-level folders, so memory does not grow with the number of
blocks. Every change of a file adjusts its folder's sum. A recount measures one folder after the
other while files keep changing, and corrects whatever a crash or an offline tool left wrong.

The methods block and may be called from several threads. Each data directory has its own locks,
because they are held while its disk is accessed.
"""

from __future__ import annotations

import threading
from collections import defaultdict
from collections.abc import (
    AsyncIterator,
    Awaitable,
    Callable,
    Hashable,
    Iterable,
    Iterator,
    Sequence,
)
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from garage_lite.core.block.format import LEAVES, LEAVES_PER_FOLDER
from garage_lite.core.codec import decode, encode

TAG: Final = 1
FOLDERS: Final = LEAVES // LEAVES_PER_FOLDER
_RECOUNT_LEAVES: Final = 16
"""Leaves measured per job of a recount, so that it does not keep a thread from reads for long."""


@dataclass(slots=True)
class _Recount:
    """The progress of the recount of one folder."""

    folder: int
    measured: dict[tuple[Hashable, int], int] = field(default_factory=dict)
    """Bytes by directory and leaf, including the changes since the leaf was measured."""
    waiting: dict[Hashable, set[int]] = field(default_factory=lambda: defaultdict(set))
    """The leaves that are still to be measured, by directory."""


class BlockUsage:
    """The bytes in block files and their leaf directories. They are counted only if `enabled`."""

    def __init__(self) -> None:
        self.enabled = False
        self.total_bytes = 0
        self._sums = [0] * FOLDERS
        self._folder_locks: dict[tuple[Hashable, int], threading.Lock] = {}
        self._total_lock = threading.Lock()
        """Guards the sums and the recount. It is never held while a disk is accessed."""
        self._recount: _Recount | None = None

    def encode(self) -> bytes:
        return encode(TAG, list(self._sums))

    def restore(self, saved: bytes) -> None:
        """Start from the sums of an earlier run. No file may have changed yet."""
        self._sums = list(decode(saved, TAG))
        self.total_bytes = sum(self._sums)

    def disable(self) -> None:
        """Stop counting, and forget the sums."""
        self.enabled = False
        with self._total_lock:
            for folder in range(FOLDERS):
                self._set(folder, 0)

    def _lock(self, directory: Hashable, folder: int) -> threading.Lock:
        key = directory, folder
        return self._folder_locks.get(key) or self._folder_locks.setdefault(key, threading.Lock())

    @contextmanager
    def changing(
        self, directory: Hashable, leaf: int, measure: Callable[[], int]
    ) -> Iterator[None]:
        """Exclude other changes in the leaf's folder, and count by how much `measure()` changes."""
        with self._lock(directory, leaf // LEAVES_PER_FOLDER):
            if not self.enabled:
                yield
                return
            before = measure()
            try:
                yield
            finally:
                self._add(directory, leaf, measure() - before)

    def _add(self, directory: Hashable, leaf: int, change: int) -> None:
        with self._total_lock:
            folder, recount = leaf // LEAVES_PER_FOLDER, self._recount
            self._set(folder, self._sums[folder] + change)
            if recount is None or recount.folder != folder:
                return
            if (directory, leaf) in recount.measured:
                recount.measured[directory, leaf] += change
            else:
                recount.waiting[directory].add(leaf)

    def _set(self, folder: int, size: int) -> None:
        size = max(size, 0)
        self.total_bytes += size - self._sums[folder]
        self._sums[folder] = size

    async def recount[D: Hashable](
        self,
        folder: int,
        directories: Sequence[D],
        run: Callable[[Callable[[], None], D], Awaitable[None]],
        leaves: Callable[[D], Iterable[int]],
        measure: Callable[[D, int], int],
    ) -> AsyncIterator[None]:
        """Measure a folder in all directories, yielding after each short step.

        Call it on the event loop. It gives up any other recount. `run` runs a job on a directory's
        threads, where `leaves` lists the leaves of the folder and `measure` returns their bytes.
        """
        recount = self._recount = _Recount(folder)

        def begin(directory: D) -> None:
            with self._lock(directory, folder):
                found = set(leaves(directory))
                with self._total_lock:
                    recount.waiting[directory] |= found
            measure_some(directory)

        def measure_some(directory: D) -> None:
            for _ in range(_RECOUNT_LEAVES):
                with self._lock(directory, folder):
                    if (leaf := next(iter(recount.waiting[directory]), None)) is None:
                        return
                    size = measure(directory, leaf)
                    with self._total_lock:
                        recount.waiting[directory].remove(leaf)
                        recount.measured[directory, leaf] = size

        for directory in directories:
            await run(partial(begin, directory), directory)
        while True:
            with self._total_lock:
                left = [each for each in directories if recount.waiting[each]]
                if not left:
                    self._set(folder, sum(recount.measured.values()))
                    self._recount = None
            yield
            if not left:
                return
            await run(partial(measure_some, left[0]), left[0])
