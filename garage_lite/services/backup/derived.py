"""Derives the rows that a generation leaves out, as its own rows are restored. Pure.

These are the rows that `core/table/doctor.py` checks against the versions, parts and items: the
counters of buckets and of K2V partition keys, block references, and the deep-version index.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from garage_lite.core.ids import BlockHash
from garage_lite.core.model import rowkeys
from garage_lite.core.model.block_lists import BlockRef, decode_page
from garage_lite.core.model.counters import Counters, add_to_encoded
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.rowkeys import OBJECT_PREFIX, TABLE_AT, Table, bucket_of, timestamp_of
from garage_lite.core.table.schema import View
from garage_lite.core.table.specs import SPECS
from garage_lite.core.table.triggers import k2v_item_changed
from garage_lite.core.table.version_history import TOP, has_dependencies
from garage_lite.core.table.write_batch import WriteBatch

_OBJECT: Final = int(Table.OBJECT)
_PAGE: Final = int(Table.PAGE)
_K2V_ITEM: Final = int(Table.K2V_ITEM)


class DerivedRows:
    """Object rows must come in key order and be live. All others may come in any order."""

    def __init__(self, view: View, now_ms: int) -> None:
        """`view` must show the result of each call before the next one."""
        self._view, self._now_ms = view, now_ms
        self._prefix, self._depth = b"", 0
        self.newest_us = 0
        """The highest timestamp of a version or a part so far."""

    def complete(
        self, rows: Iterable[tuple[bytes, bytes]]
    ) -> tuple[dict[bytes, bytes | None], list[BlockHash]]:
        """Return these rows with the derived ones, and the blocks that they list.

        Raises StorageFailed if a row is not valid.
        """
        batch = WriteBatch(self._view, self._now_ms, single_node=True)
        blocks: list[BlockHash] = []
        for key, value in rows:
            batch.rows[key] = value
            table = key[TABLE_AT]
            if table == _OBJECT:
                self._version(batch, key, value)
            elif table == _PAGE:
                data, reference = rowkeys.data_id_of(key), BlockRef(bucket_of(key)).encode()
                for block in decode_page(value):
                    batch.rows[rowkeys.block_ref_row(block.hash, data)] = reference
                    blocks.append(block.hash)
            elif table == _K2V_ITEM:
                k2v_item_changed(batch, key, None, value)
            elif (spec := SPECS[table]).usage is not None and spec.decode is not None:
                batch.count(bucket_of(key), spec.usage(spec.decode(key, value)))
                if table == Table.PART:
                    self.newest_us = max(self.newest_us, timestamp_of(key).clock)
        for bucket, change in batch.counters.items():
            row = rowkeys.counter_row(bucket)
            batch.rows[row] = add_to_encoded(self._view.get(row), change)
        return batch.rows, blocks

    def _version(self, batch: WriteBatch, key: bytes, value: bytes) -> None:
        version = ObjectVersion.decode(timestamp_of(key), value)
        if key[OBJECT_PREFIX] != self._prefix:
            self._prefix, self._depth = key[OBJECT_PREFIX], 0
            self.newest_us = max(self.newest_us, version.timestamp.clock)
        self._depth += 1
        is_object = self._depth == 1 and version.has_data
        batch.count(bucket_of(key), Counters(int(is_object), version.size))
        if self._depth > TOP and has_dependencies(version):
            batch.rows[rowkeys.deep_version_row(key)] = b"\x01"
