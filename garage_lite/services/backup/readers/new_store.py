"""The metadata store that a restore fills, and the counts of what it has restored."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Final, Protocol

from garage_lite.core.disk.lsm.store import MetadataStore
from garage_lite.core.health.backups import Progress
from garage_lite.core.limits import TRANSACTION_BYTES_MAX

_ROW_OVERHEAD_BYTES: Final = 16


class AffectedObjects(Protocol):
    """Records the objects that a partial restore leaves out or doubts. The methods block."""

    def add_unsent(self, name: str, older_version: str | None) -> None: ...

    def add_outdated(self, name: str) -> None: ...


@dataclass(slots=True)
class RestoreCounts:
    report: Callable[[Progress], None]
    total_blocks: int
    total_bytes: int
    done_blocks: int = 0
    done_bytes: int = 0
    missing_blocks: int = 0
    """The blocks that the node had lost, or that are damaged in the backup."""
    missing_values: int = 0
    """The same for the values that are stored apart from their rows."""
    first_missing: bytes | None = None
    """The first blob that was looked for in vain."""

    def show(self) -> None:
        blocks = self.done_blocks, max(self.done_blocks, self.total_blocks)
        sizes = self.done_bytes, max(self.done_bytes, self.total_bytes)
        self.report(Progress("restore", *blocks, *sizes))


@dataclass(frozen=True, slots=True)
class NewStore:
    directory: str
    node: bytes
    """The id of the restored node."""
    is_kept: bool
    """Whether an interrupted restore of the same contents has left this store."""
    log_file_bytes: int
    counts: RestoreCounts
    affected: AffectedObjects

    async def commit(self, store: MetadataStore, rows: Mapping[bytes, bytes | None]) -> None:
        """Write rows in records of a size that the WAL accepts."""
        limit = min(TRANSACTION_BYTES_MAX, self.log_file_bytes) * 3 // 4
        record: list[tuple[bytes, bytes | None]] = []
        size = 0
        for key, value in rows.items():
            more = _ROW_OVERHEAD_BYTES + len(key) + len(value or b"")
            if record and size + more > limit:
                await store.room()
                await store.commit(record)
                record, size = [], 0
            record.append((key, value))
            size += more
        if record:
            await store.room()
            await store.commit(record)
