"""Random access to the readable rows of a stopped store, with a description of what is lost.

Nothing is written. A damaged SSTable may have lost its index, so the positions of its intact blocks
are collected once and kept in memory.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left
from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

from garage_lite.core.disk.lsm.doctor import CACHE_BYTES, ExaminedStore, Thoroughness, examine
from garage_lite.core.disk.lsm.sstable_files import SSTABLE_PREFIX
from garage_lite.core.disk.lsm.wal_writer import numbered_path
from garage_lite.core.errors import DataDirError
from garage_lite.core.findings import Findings
from garage_lite.core.lsm.doctor import SSTableCheck, block_at
from garage_lite.core.lsm.memtable import Batch
from garage_lite.core.lsm.merge import live_rows, without_ranges
from garage_lite.core.ports import Files
from garage_lite.core.text.message import said

_UNKNOWN_STORE_ID: Final = bytes(16)


class Gap(NamedTuple):
    """Rows from `first` to `last`, both inclusive, may be missing from the SSTable at `path`."""

    path: str
    first: bytes
    last: bytes


class _DamagedSSTable:
    def __init__(self, found: ExaminedStore, number: int) -> None:
        try:
            content = found.content_of(number)
        except OSError:
            content = b""  # `examine` has reported all its rows as lost.
        self._view = memoryview(content)
        self._last_keys: list[bytes] = []
        self._offsets = array("Q")
        check = SSTableCheck(content, number, found.suffix_bytes)
        for keys, _ in check.rows():
            self._last_keys.append(keys[-1])
            self._offsets.append(check.block_offset)

    def rows(self, start: bytes, end: bytes) -> Iterator[Batch]:
        for index in range(bisect_left(self._last_keys, start), len(self._offsets)):
            block = block_at(self._view, self._offsets[index])
            assert block is not None
            low, high = bisect_left(block.keys, start), bisect_left(block.keys, end)
            if low < high:
                yield block.keys[low:high], list(block.values[low:high])
            if high < len(block.keys):
                return


class ReadableRows:
    """The rows of a metadata directory. Methods block and are not thread-safe.

    Where the newest value of a row is lost, an older value may be returned. `gaps` and `losses` say
    where that can happen.
    """

    def __init__(
        self,
        files: Files,
        directory: str,
        suffix_bytes: Mapping[int, int],
        cache_bytes: int = CACHE_BYTES,
        check: Thoroughness = Thoroughness.ROWS,
    ) -> None:
        """Check every file. Raises DataDirError and StorageFailed like `examine`."""
        if not files.exists(directory):
            raise DataDirError(said(t"there is no metadata in {directory}"))
        found = examine(
            files, directory, suffix_bytes, _UNKNOWN_STORE_ID, Findings(), cache_bytes, check
        )
        self._found = found
        self.store_id = found.manifest.store_id
        self.losses = [*found.manifest.damage, *found.damage, *found.possible_losses]
        """Descriptions of the losses that may affect any row."""
        self.notes = found.warnings
        self._damaged = {number: _DamagedSSTable(found, number) for number in found.gaps}

    def scan(self, start: bytes, end: bytes) -> Iterator[tuple[list[bytes], list[bytes]]]:
        """Iterate over the rows with start <= key < end, ascending, in batches."""
        sources = [self._found.memtable.blocks(start, end)]
        for entry in self._found.manifest.sstables:
            if entry.number in self._damaged:
                batches = self._damaged[entry.number].rows(max(start, entry.low), end)
                sources.append(without_ranges(batches, entry.drops))
            elif entry.last >= start and entry.first < end:
                sources.append(self._found.rows_of(entry, start, end))
        return live_rows(sources)

    def get(self, key: bytes) -> bytes | None:
        if not self._damaged:
            return self._found.get(key)
        return next((values[0] for _, values in self.scan(key, key + b"\0") if values), None)

    def gaps(self, start: bytes, end: bytes) -> list[Gap]:
        """Return the damaged key ranges that overlap start <= key < end."""
        gaps = [
            Gap(
                numbered_path(self._found.directory, SSTABLE_PREFIX, entry.number),
                max(lost.after or entry.first, entry.low),
                lost.before or entry.last,
            )
            for entry in self._found.manifest.sstables
            for lost in self._found.gaps.get(entry.number, ())
        ]
        return [gap for gap in gaps if max(gap.first, start) <= gap.last and gap.first < end]

    def close(self) -> None:
        self._found.close()
