"""Finds and drops this node's rows by shard."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import Final

from garage_lite.core.disk.lsm.store import MetadataStore
from garage_lite.core.errors import DamagedRow
from garage_lite.core.model.rowkeys import Table, after_prefix
from garage_lite.core.sync.digest import SHARDS, Shard
from garage_lite.core.table.specs import GROUP_TABLES, SYNCED_TABLES, TableGroup

ASSIGNED_SHARDS: Final = (*SHARDS[TableGroup.METADATA], *SHARDS[TableGroup.DATA])
"""All shards but the catalog, which every node stores."""


def has_data(store: MetadataStore) -> bool:
    """Return whether this node has replicated rows outside the catalog. Raises StorageFailed."""
    tables = (*SYNCED_TABLES[TableGroup.METADATA], *SYNCED_TABLES[TableGroup.DATA])
    return _any_under(store, (bytes((table,)) for table in tables))


def any_rows(store: MetadataStore, shard: Shard) -> bool:
    """Return whether this node has any row of the shard. Raises StorageFailed."""
    return _any_under(store, (bytes((one, shard.partition)) for one in GROUP_TABLES[shard.group]))


def _any_under(store: MetadataStore, prefixes: Iterable[bytes]) -> bool:
    try:
        return any(keys for one in prefixes for keys, _ in store.scan(one, after_prefix(one)))
    except DamagedRow:
        return True


async def drop_rows(store: MetadataStore, shard: Shard) -> None:
    """Drop all current rows of the shard.

    Writers see the drop immediately, and it is durable on return. Raises DiskFull or StorageFailed.
    """
    # A crash between the records must not leave a file index without its objects.
    tables = sorted(GROUP_TABLES[shard.group], key=lambda table: table != Table.FILE_INDEX)
    await asyncio.gather(*(store.drop_partition(table, shard.partition) for table in tables))
