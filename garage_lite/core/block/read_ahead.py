"""Finds the locations of blocks that are asked for in about the order of the packs. Pure.

A lookup by hash costs a spinning disk two seeks. Each one therefore also reads the rows of the
records that follow in the pack, which are adjacent in the index.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final

from garage_lite.core.block.pack_format import Location
from garage_lite.core.block.pack_index import (
    decode_location,
    decode_record,
    location_row,
    record_row,
)
from garage_lite.core.errors import StorageFailed
from garage_lite.core.ids import BlockHash
from garage_lite.core.model.rowkeys import Table, after_prefix, local_row

RECORDS: Final = 512
_END: Final = after_prefix(local_row(Table.PACK_RECORD, b""))

Scan = Callable[[bytes, bytes], Iterator[tuple[list[bytes], list[bytes]]]]


class LocationReadAhead:
    """The locations of the next RECORDS blocks of one reader."""

    def __init__(self, get: Callable[[bytes], bytes | None], scan: Scan) -> None:
        self._get, self._scan = get, scan
        self._ahead: dict[BlockHash, Location] = {}

    def location(self, block: BlockHash) -> Location | None:
        """Return where a block was a while ago. It may have moved, or have been quarantined.

        If no good copy is there, or the result is None, the caller must look the block up in the
        usual way, which also reports a damaged index.
        """
        if (at := self._ahead.pop(block, None)) is not None:
            return at
        try:
            if value := self._get(location_row(block)):
                at, self._ahead = decode_location(value), {}
                for keys, values in self._scan(record_row(at.pack, at.offset + 1), _END):
                    self._ahead.update(map(decode_record, keys, values, strict=True))
                    if len(self._ahead) >= RECORDS or not keys:
                        break
        except StorageFailed:
            return at
        return at
