"""Every table is declared, and its declaration agrees with its number and with the released one."""

from __future__ import annotations

import pytest

from garage_lite.core.model.rowkeys import Table
from garage_lite.core.table.schema import is_catalog, is_local
from garage_lite.core.table.specs import (
    GROUP_TABLES,
    SPECS,
    SUFFIX_BYTES,
    SYNCED_TABLES,
    TableGroup,
)


def test_every_table_is_declared_in_key_order() -> None:
    assert list(SPECS) == sorted(Table)


@pytest.mark.parametrize("table", Table, ids=lambda table: table.name)
def test_a_declaration_is_consistent(table: Table) -> None:
    spec, key = SPECS[table], bytes((table, 0))
    assert is_catalog(key) == (spec.group is TableGroup.CATALOG)
    if is_local(key):
        assert not (spec.name or spec.synced or spec.merge or spec.trigger or spec.is_tombstone)
    else:
        assert spec.name and spec.group is not None
    if spec.synced:
        assert spec.merge and spec.decode
    if spec.is_tombstone or spec.usage:
        assert spec.decode
    if spec.empty_is_removed:
        assert spec.merge and spec.is_tombstone is None
        assert spec.merge(key, b"", b"row") == spec.merge(key, b"row", b"") == b""


def test_bloom_filter_suffixes_match_stored_filters() -> None:
    released = {0x10: 26, 0x12: 16, 0x13: 28, 0x14: 8, 0x15: 8, 0x20: 16, 0x85: 26, 0x87: 26}
    assert released == SUFFIX_BYTES


def test_digests_cover_the_tables_that_released_nodes_compare() -> None:
    assert SYNCED_TABLES == {
        TableGroup.CATALOG: (0x01, 0x02, 0x03, 0x04, 0x05, 0x06),
        TableGroup.METADATA: (0x10, 0x12, 0x13, 0x14, 0x15, 0x16, 0x18, 0x19),
        TableGroup.DATA: (0x20,),
    }


def test_derived_rows_are_dropped_with_their_partition() -> None:
    assert set(GROUP_TABLES[TableGroup.METADATA]) - set(SYNCED_TABLES[TableGroup.METADATA]) == {
        Table.INLINE,
        Table.COUNTER,
        Table.K2V_COUNTER,
        Table.DEEP_VERSION,
        Table.BALLOT,
        Table.UNDECIDED,
        Table.FILE_INDEX,
    }
