"""Counts the bytes that the block files take, for the storage limit.

There is one sum for each of the 256 top-level folders, so memory does not grow with the number of
blocks. Every change of a file adjusts its folder's sum. A recount measures one folder after the
other while files keep changing, and corrects whatever a crash or an offline tool left wrong.

The methods block and may be called from several threads.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Final

from garage_lite.core.block.format import LEAVES, LEAVES_PER_FOLDER
from garage_lite.core.codec import decode, encode

TAG: Final = 1
FOLDERS: Final = LEAVES // LEAVES_PER_FOLDER


@dataclass(slots=True)
class _Recount:
    """The progress of the recount of one folder."""

    folder: int
    measured: dict[int, int] = field(default_factory=dict)
    """Bytes by leaf, including the changes since the leaf was measured."""
    waiting: set[int] = field(default_factory=set)


class BlockUsage:
    """The bytes in block files and their leaf directories. They are counted only if `enabled`."""

    def __init__(self) -> None:
        self.enabled = False
        self.total_bytes = 0
        self._sums = [0] * FOLDERS
        self._folder_locks = [threading.Lock() for _ in range(FOLDERS)]
        self._total_lock = threading.Lock()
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
        for folder in range(FOLDERS):
            self._set(folder, 0)

    @contextmanager
    def changing(self, leaf: int, measure: Callable[[], int]) -> Iterator[None]:
        """Exclude other changes in the leaf's folder, and count by how much `measure()` changes."""
        folder = leaf // LEAVES_PER_FOLDER
        with self._folder_locks[folder]:
            if not self.enabled:
                yield
                return
            before = measure()
            try:
                yield
            finally:
                self._add(leaf, measure() - before)

    def _add(self, leaf: int, change: int) -> None:
        folder, recount = leaf // LEAVES_PER_FOLDER, self._recount
        self._set(folder, self._sums[folder] + change)
        if recount is None or recount.folder != folder:
            return
        if leaf in recount.measured:
            recount.measured[leaf] += change
        else:
            recount.waiting.add(leaf)

    def _set(self, folder: int, size: int) -> None:
        size = max(size, 0)
        with self._total_lock:
            self.total_bytes += size - self._sums[folder]
            self._sums[folder] = size

    def begin_recount(self, folder: int, leaves: Callable[[], Iterable[int]]) -> None:
        """Start to recount a folder whose leaves are `leaves()`, giving up any other recount."""
        with self._folder_locks[folder]:
            self._recount = _Recount(folder, waiting=set(leaves()))

    def continue_recount(self, measure: Callable[[int], int]) -> bool:
        """Measure one more leaf. If none is left, replace the folder's sum and return True."""
        recount = self._recount
        assert recount is not None
        with self._folder_locks[recount.folder]:
            if recount.waiting:
                leaf = recount.waiting.pop()
                recount.measured[leaf] = measure(leaf)
                return False
            self._set(recount.folder, sum(recount.measured.values()))
            self._recount = None
            return True
