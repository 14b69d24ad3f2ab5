"""Finds records in the packs of a stopped node, whose index may be out of date, damaged or lost.

Nothing is written. Where the index fails, the headers of the records are read: first in the parts
of the packs that the index does not cover, and then in the rest. That takes ten bytes of memory
for each record, and none while the index is right.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, suppress
from functools import partial
from struct import Struct
from typing import Final

from garage_lite.core.block.format import BlockName, StoredBlock, content
from garage_lite.core.block.markers import readable_id
from garage_lite.core.block.pack_format import (
    HEADER_BYTES,
    Location,
    PackRecord,
    decode_header,
    pack_path,
)
from garage_lite.core.block.pack_index import PackState, decode_location, location_row, state_row
from garage_lite.core.disk.block.directories import read_marker
from garage_lite.core.disk.block.stopped import CopyReader
from garage_lite.core.disk.pack.blocking_io import list_packs
from garage_lite.core.disk.pack.pins import stored_pins
from garage_lite.core.disk.pack.scan import ScanResult, Stretch, scan_pack
from garage_lite.core.errors import BlockCorrupt, StorageFailed
from garage_lite.core.ids import BlockHash
from garage_lite.core.model.rowkeys import Table, local_row
from garage_lite.core.ports import Files, OpenMode

GetRow = Callable[[bytes], bytes | None]

_ENTRY: Final = Struct("<3s3sI")
"""Three bytes of a block's hash, the number of its pack, and its offset."""


class StoppedPacks:
    """The packs in some data directories. Methods block, and only `read` is thread-safe."""

    def __init__(self, files: Files, directories: Sequence[str], get_row: GetRow) -> None:
        self.paths: dict[bytes, str] = {}
        self.unlisted: dict[str, OSError] = {}
        """The data directories whose packs could not be listed."""
        pins = stored_pins(lambda name: get_row(local_row(Table.NODE, f"state/{name}".encode())))
        ids = {path: _id_of(files, path) for path in directories} if pins else {}
        for directory in directories:
            try:
                for pack in list_packs(files, directory):
                    if pins.get(pack) == ids.get(directory) or pins.get(pack) not in ids.values():
                        self.paths.setdefault(pack, pack_path(directory, pack))
            except OSError as error:
                self.unlisted[directory] = error
        self._files = files
        self._get_row = get_row
        self._packs = list(self.paths)
        self._entries: defaultdict[int, bytearray] = defaultdict(bytearray)
        self._passes = 0

    # --- the index

    def row(self, key: bytes) -> bytes | None:
        """Return the value of a row, or None if it is missing or damaged."""
        try:
            return self._get_row(key)
        except StorageFailed:
            return None

    def location(self, block: BlockHash) -> Location | None:
        value = self.row(location_row(block))
        with suppress(StorageFailed):
            return None if value is None else decode_location(value)
        return None

    def state(self, pack: bytes) -> PackState:
        value = self.row(state_row(pack))
        with suppress(StorageFailed):
            return PackState() if value is None else PackState.decode(value)
        return PackState()

    # --- the packs

    def read(self, record: PackRecord) -> tuple[StoredBlock, bytes]:
        """Return a verified block as stored and uncompressed. Raises OSError, BlockCorrupt."""
        block, at = record
        if at.pack not in self.paths:
            raise FileNotFoundError(f"pack {at.pack.hex()} is missing")
        with closing(self._files.open(self.paths[at.pack], OpenMode.READ)) as file:
            stored = file.read_at(at.start, at.length)
        if len(stored) < at.length:
            raise FileNotFoundError(f"pack {at.pack.hex()} ends before the block")
        plain = content(BlockName(block, at.compressed), stored)
        return StoredBlock(at.compressed, [stored]), plain

    def copies(self, block: BlockHash) -> Iterator[CopyReader]:
        """Yield a reader for each record that `search` finds."""
        return (partial(self.read, record) for record in self.search(block))

    def is_good(self, record: PackRecord) -> bool:
        try:
            self.read(record)
        except OSError, BlockCorrupt:
            return False
        return True

    def headers(self, pack: bytes, offset: int) -> Iterator[Stretch]:
        """Scan a pack from `offset` without reading its blocks."""
        try:
            with closing(self._files.open(self.paths[pack], OpenMode.READ)) as file:
                yield from scan_pack(file, pack, offset, verify=False)
        except OSError:
            yield Stretch(ScanResult.UNREADABLE, offset)

    def search(self, block: BlockHash) -> Iterator[PackRecord]:
        """Yield the records whose headers name a block, unverified and always in the same order."""
        entries, seen = self._entries[_group_of(block)], 0
        while True:
            while (seen := entries.find(block[2:5], seen)) >= 0:
                if seen % _ENTRY.size == 0 and (record := self._record(entries, seen, block)):
                    yield record
                seen += 1
            if self._passes == 2:
                return
            seen = len(entries)
            self._read_headers()

    def _record(self, entries: bytearray, place: int, block: BlockHash) -> PackRecord | None:
        _, number, offset = _ENTRY.unpack_from(entries, place)
        pack = self._packs[int.from_bytes(number)]
        try:
            with closing(self._files.open(self.paths[pack], OpenMode.READ)) as file:
                record = decode_header(file.read_at(offset, HEADER_BYTES), pack, offset)
        except OSError:
            return None
        return record if record is not None and record.block == block else None

    def _read_headers(self) -> None:
        """Read the headers that the index does not cover or, the second time, the others."""
        is_second = self._passes == 1
        for number, pack in enumerate(self._packs):
            indexed = self.state(pack).indexed
            for _, end, record in self.headers(pack, 0 if is_second else indexed):
                if is_second and (record.location.offset if record else end) >= indexed:
                    break
                if record is not None:
                    block, at = record
                    entry = _ENTRY.pack(block[2:5], number.to_bytes(3), at.offset)
                    self._entries[_group_of(block)] += entry
        self._passes += 1


def _id_of(files: Files, directory: str) -> bytes:
    with suppress(OSError):
        return readable_id(read_marker(files, directory).marker) or b""
    return b""


def _group_of(block: BlockHash) -> int:
    return int.from_bytes(block[:2]) >> 4
