"""What is done with the rows of each table, counted under the names of Garage's tables.

Must not know how rows are stored or sent.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from garage_lite.core.ids import NodeId
from garage_lite.core.metrics import Counter, Histogram, Labels
from garage_lite.core.model.rowkeys import Table

NAMES: Final[Mapping[int, str]] = {
    Table.BUCKET: "bucket_v2",
    Table.ALIAS: "bucket_alias",
    Table.KEY: "key",
    Table.TOKEN: "admin_token",
    Table.SETTING: "setting",
    Table.OBJECT: "object",
    Table.INLINE: "inline",
    Table.UPLOAD: "multipart_upload",
    Table.PART: "part",
    Table.PAGE: "version",
    Table.PART_LIST: "part_list",
    Table.PENDING: "pending",
    Table.COUNTER: "bucket_object_counter",
    Table.BUCKET_STATE: "bucket_state",
    Table.K2V_ITEM: "k2v_item",
    Table.K2V_COUNTER: "k2v_index_counter_v2",
    Table.BLOCK_REF: "block_ref",
}
"""Garage's where there is such a table in Garage. The other tables are this node's own."""
_LABELS: Final[Mapping[int, Labels]] = {table: (name,) for table, name in NAMES.items()}


class TableCounts:
    """One for the node."""

    def __init__(self) -> None:
        self.gets = Histogram("table_name")
        self.puts = Histogram("table_name")
        self.updates = Counter("table_name")
        """Rows of this node that were added or changed."""
        self.removals = Counter("table_name")
        """Rows of this node that were dropped."""
        self.sent = Counter("table_name", "to")
        self.received = Counter("table_name", "from")
        """Rows that travelled so that two nodes come to hold the same."""

    def got(self, table: int, seconds: float) -> None:
        """Rows of `table` were read, wherever they are."""
        labels = _LABELS.get(table)
        if labels is not None:
            self.gets.observe(int(seconds * 1_000_000), labels)

    def put(self, tables: Iterable[int], seconds: float) -> None:
        """Rows of `tables` were written together, wherever they go."""
        took_us = int(seconds * 1_000_000)
        for table in tables:
            if table in _LABELS:
                self.puts.observe(took_us, _LABELS[table])

    def changed(self, rows: Sequence[tuple[bytes, bytes | None]]) -> None:
        """Rows of this node were; None: dropped."""
        for key, value in rows:
            labels = _LABELS.get(key[0])
            if labels is not None:
                (self.removals if value is None else self.updates).add(labels)

    def travelled(self, counter: Counter, peer: NodeId, rows: Iterable[Sequence[Any]]) -> None:
        """`counter`: `sent` or `received`; each of `rows` begins with its key."""
        end = peer.hex()[:16]
        for row in rows:
            counter.add((NAMES.get(row[0][0], "unknown"), end))
