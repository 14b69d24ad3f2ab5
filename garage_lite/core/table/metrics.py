"""Per-table metrics, labelled with Garage's table names.

This module must not know how rows are stored or sent.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from garage_lite.core.ids import NodeId
from garage_lite.core.metrics import Counter, Histogram, Labels
from garage_lite.core.model.rowkeys import TABLE_AT, table_of
from garage_lite.core.table.specs import TABLE_NAMES

_LABELS: Final[Mapping[int, Labels]] = {table: (name,) for table, name in TABLE_NAMES.items()}


class TableMetrics:
    """The table metrics of one node."""

    def __init__(self) -> None:
        self.gets = Histogram("table_name")
        self.puts = Histogram("table_name")
        self.updates = Counter("table_name")
        """Rows added or changed on this node."""
        self.removals = Counter("table_name")
        """Rows dropped on this node."""
        self.sent = Counter("table_name", "to")
        self.received = Counter("table_name", "from")
        """Rows exchanged with peers to bring replicas into sync."""

    def record_read(self, table: int, seconds: float) -> None:
        """Record a local or remote read of `table`."""
        labels = _LABELS.get(table)
        if labels is not None:
            self.gets.observe(int(seconds * 1_000_000), labels)

    def record_write(self, tables: Iterable[int], seconds: float) -> None:
        """Record one local or remote write to `tables`."""
        took_us = int(seconds * 1_000_000)
        for table in tables:
            if table in _LABELS:
                self.puts.observe(took_us, _LABELS[table])

    def record_changes(self, rows: Sequence[tuple[bytes, bytes | None]]) -> None:
        """Count rows changed on this node. A value of None is a removal."""
        for key, value in rows:
            labels = _LABELS.get(key[TABLE_AT])
            if labels is not None:
                (self.removals if value is None else self.updates).add(labels)

    def record_transfer(
        self, counter: Counter, peer: NodeId, rows: Iterable[Sequence[Any]]
    ) -> None:
        """Count transferred rows in `counter` (`sent` or `received`). Each row starts with its
        key."""
        end = peer.hex()[:16]
        for row in rows:
            counter.add((TABLE_NAMES.get(table_of(row[0]), "unknown"), end))
