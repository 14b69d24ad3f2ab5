"""Tests that table reads and writes are counted under Garage's names, with unchanged results."""

from __future__ import annotations

from pathlib import Path

from garage_lite.core.model.rowkeys import Table
from garage_lite.core.table.metrics import TableMetrics
from garage_lite.core.table.schema import Removal, Update, is_local
from garage_lite.core.table.specs import TABLE_NAMES
from tests.core.tables_on_disk import LONE, TablesOnDisk


def test_every_table_that_nodes_share_has_a_name() -> None:
    assert {table for table in Table if not is_local(bytes((table,)))} == set(TABLE_NAMES)
    assert len(set(TABLE_NAMES.values())) == len(TABLE_NAMES)


async def test_each_read_and_write_counts_once_for_its_table(tmp_path: Path) -> None:
    disk = await TablesOnDisk.open(tmp_path)
    replica, tables = disk.replica, disk.tables
    inline = bytes((Table.INLINE, 0)) + bytes(48)
    await tables.write([Update(inline, b"content")])
    assert await tables.get(inline) == b"content"
    assert await tables.active.get_latest(inline) == b"content", "a node alone reads it at once"
    assert await tables.with_prefix(inline) == [(inline, b"content")]
    batches = [batch async for batch in tables.scan(inline, inline + b"\x00")]
    assert batches == [([inline], [b"content"])]
    await tables.write([Removal(inline)])
    counts = replica.counts
    assert counts.gets.count(("inline",)) == counts.gets.total == 3
    assert counts.puts.count(("inline",)) == counts.puts.total == 2
    assert (counts.updates[("inline",)], counts.removals[("inline",)]) == (1, 1)
    await disk.close()


def test_rows_that_travel_count_by_table_and_node() -> None:
    counts = TableMetrics()
    rows = [(bytes((Table.OBJECT, 0)), b"", b"inline"), (bytes((Table.PAGE, 0)), b"")]
    counts.record_transfer(counts.sent, LONE, rows)
    counts.record_transfer(counts.sent, LONE, rows[:1])
    assert counts.sent[("object", "0" * 16)] == 2 and counts.sent[("version", "0" * 16)] == 1
    assert counts.received.total == 0
