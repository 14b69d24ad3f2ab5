"""Options and status report of the metadata store."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from garage_lite.core.disk.monitor import Disk
from garage_lite.core.limits import (
    KIB,
    LOG_FILE_BYTES,
    MEMORY_BLOCK_CACHE,
    MEMORY_INDEX_CACHE,
    MEMORY_MEMTABLE,
)
from garage_lite.core.lsm.compaction import FAN_IN, SSTABLE_BYTES_MAX, SSTABLE_ROWS_MAX


@dataclass(frozen=True)
class MetadataOptions:
    suffix_bytes: Mapping[int, int] = field(default_factory=dict)
    """Number of trailing key bytes that the bloom filter omits, by the key's first byte. This is
    part of the store's format and must not change for a table that has rows."""
    fsync: bool = True
    """If False, records are acknowledged once the operating system has them, and a power cut loses
    the last few seconds."""
    pause: Callable[[float], None] | None = None
    """Function that sleeps the background thread between its steps, given seconds (time.sleep in
    production). With None the thread never sleeps, and the event loop may wait up to 5 ms for the
    GIL."""
    disk: Disk | None = None
    """The disk that the store's files report to. With it, writes fail while it is not responding.
    So do reads, except without `pause`, as in the simulator, which has no threads."""
    snapshots_directory: str | None = None
    """Directory for snapshots; None means a subdirectory of the store. On another file system,
    SSTables are copied instead of hard-linked."""
    may_be_read_only: bool = False
    """Whether a store on a read-only file system is opened for reading, instead of not at all."""
    memtable_bytes: int = MEMORY_MEMTABLE
    log_file_bytes: int = LOG_FILE_BYTES
    log_files_max: int = 4
    """Number of full WAL files that forces a flush, however few rows they hold."""
    block_cache_bytes: int = MEMORY_BLOCK_CACHE
    index_cache_bytes: int = MEMORY_INDEX_CACHE
    sstable_rows_max: int = SSTABLE_ROWS_MAX
    sstable_bytes_max: int = SSTABLE_BYTES_MAX
    fan_in: int = FAN_IN
    dead_bytes_min: int = 256 * KIB
    """Amount of dead rows below which an idle store rewrites no SSTable."""


@dataclass(frozen=True)
class CompactionReport:
    """The size of the store's own files, without snapshots, around a requested compaction."""

    bytes_before: int
    bytes_after: int
    wal_bytes: int
    """The part of `bytes_after` that is in WAL files and spares, which have a fixed size."""
    snapshot_bytes: int
    """Size of the SSTables that only snapshots on the same file system still keep."""


@dataclass(frozen=True)
class MetadataStatus:
    store_id: bytes
    sequence: int
    """Sequence number of the newest durable record."""
    rows_by_table: Mapping[int, int]
    """Estimated row counts by first key byte. They cover SSTables and memtables, and include
    superseded rows."""
    sstables: int
    sstable_bytes: int
    log_bytes: int
    sync_p50_us: int
    sync_p99_us: int
    """Latency of recent batches, from the start of a write until it is durable."""
    records_per_batch: float
    merging_rows: int
    """Number of rows in the running compaction."""
    compacted_bytes: int
    """Bytes written to SSTables by flushes and compactions since startup."""
    memtable_bytes: int
    """Memory used by the rows that will be flushed next."""
    disk_full: bool
    damage: tuple[str, ...]
    """Descriptions of the damage found. If there are any, rows are missing and the node is
    recovering."""
    failed: str
    """Reason why the store rejects writes until it is reopened, or ""."""
    compaction_error: str
    """Reason why compaction has stopped, or ""."""
    quarantined: tuple[str, ...] = ()
    """Names of the damaged WAL files that are kept, oldest first."""
    repaired: tuple[str, ...] = ()
    """Descriptions of the most recent damage that redundancy has made good."""
    repairs: int = 0
    """Number of such repairs since startup."""
    parity_bytes: int = 0
    sstables_without_parity: int = 0

    @property
    def rows(self) -> int:
        """Estimated number of rows in all tables."""
        return sum(self.rows_by_table.values())
