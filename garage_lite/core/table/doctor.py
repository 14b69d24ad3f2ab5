"""Offline check that a node's rows can be decoded and are consistent with each other.

The check streams through all rows in order, and looks up the rows that each one refers to,
unless `sound_data.py` has shown them to be right. Its findings name the affected bucket and object.
It must not know where rows and blocks are stored, or what other nodes store; data that is missing
here may exist there.

Versions and parts are the authority, and the check derives the rows that follow from them: block
references, counters, the deep-version index and the resync queue. Losing a row can also uncover an
older state of it, such as an unfinished write that has long been committed. The running node would
delete the data of such a write, so the check settles it in favor of the version.

A replica receives a version, its pages, references and blocks in separate messages, and a write
needs only a quorum. Any of them may therefore be absent or outdated on an intact replica. Counters
and indexes may not: each replica derives them in the same record as the rows that they follow.
"""

from __future__ import annotations

import itertools
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from enum import Enum
from functools import partial
from typing import Final, NamedTuple, Protocol

from garage_lite.core.block.resync import (
    ResyncEntry,
    due_key,
    entry_key,
    lost_key,
    lost_rows,
    resync_rows,
)
from garage_lite.core.errors import StorageFailed
from garage_lite.core.findings import FINDINGS_MAX, Findings
from garage_lite.core.ids import BlockHash, BucketId, DataId, partition_of
from garage_lite.core.model import rowkeys
from garage_lite.core.model.block_lists import (
    ENCRYPTION_OVERHEAD,
    BlockRef,
    PartEntry,
    Pending,
    PendingState,
    decode_page,
    decode_part_list,
)
from garage_lite.core.model.counters import Counters
from garage_lite.core.model.k2v import Counts, Item, counts_of
from garage_lite.core.model.objects import (
    LiveVersionFilter,
    ObjectVersion,
    VersionKind,
    is_thumbnail,
)
from garage_lite.core.model.rowkeys import CascadeKind, Table, bucket_of, table_of
from garage_lite.core.model.uploads import Upload, UploadPart, UploadState
from garage_lite.core.table.catalog_check import CatalogCheck
from garage_lite.core.table.sound_data import MALFORMED, SoundData
from garage_lite.core.table.specs import SPECS, TABLE_NAMES
from garage_lite.core.table.tombstones import is_tombstone_row
from garage_lite.core.table.triggers import mark_upload_completed
from garage_lite.core.table.version_history import TOP, has_dependencies
from garage_lite.core.table.write_batch import WriteBatch

REFERENCE_CHECK: Final = "reference"
DERIVED_CHECK: Final = "derived row"
WANTED_MAX: Final = 100_000
"""Maximum number of ids or block hashes that a check holds in memory at a time."""
_MICROSECONDS_AHEAD_MAX: Final = 3_600_000_000
"""A timestamp further ahead shows that the clock is behind or was once ahead. It is no damage."""
_DELETING_CASCADES: Final = (CascadeKind.DATA, CascadeKind.PARTS, CascadeKind.UPLOAD)

Row = tuple[bytes, bytes | None]
AddRows = Callable[[Iterable[Row]], None]
"""Receives corrected rows. A value of None deletes its row, and a row may come more than once."""
MayLag = Callable[[int, bool], bool]
"""Says whether this node may have missed writes that another node has. It takes a partition, and
whether the question is about its blocks and their references instead of its other rows."""


class RowSource(Protocol):
    """Read access to a node's rows."""

    def get(self, key: bytes) -> bytes | None:
        """Return a row's value. Raises DamagedRow if damage makes the value unknown."""
        ...

    def with_prefix(self, prefix: bytes) -> list[tuple[bytes, bytes]]:
        """Return the rows whose key, without its table's suffix, is `prefix`, in ascending order.

        Raises the same errors as `get`.
        """
        ...

    def scan(self, start: bytes, end: bytes | None) -> Iterator[tuple[list[bytes], list[bytes]]]:
        """Yield the readable rows in ascending batches. Never raises."""
        ...


class BlockPresence(Enum):
    """The local status of a block that an object needs."""

    HERE = "here"
    AWAITED = "awaited"
    """This node has no record of a loss, and another node may have the block."""
    MISSING = "missing"
    """This node has no record that it stored the block, but no other node can have it."""
    GONE = "gone"
    """This node has recorded that it stored the block, or that no node has it."""
    CORRUPT = "corrupt"
    ELSEWHERE = "elsewhere"
    """The block is assigned to other nodes."""


class RowCheckResult(NamedTuple):
    """The results of `check_rows` other than its findings."""

    rows: Mapping[str, int]
    """Number of rows by table name."""
    newest_stamp: int
    """The newest version timestamp in microseconds, or 0 if there is none."""
    corrected: Mapping[str, int]
    """Number of corrections by description."""
    unreadable: list[str]
    """The first objects with a listed version that damage makes unreadable here, as bucket/key."""
    unreadable_count: int
    vanished_count: int
    """Number of objects that the counters knew of and that have no row any more."""
    bucket_name: Callable[[bytes], str]


def check_rows(
    rows: RowSource,
    block_presence: Callable[[BlockHash], BlockPresence],
    now_us: int,
    findings: Findings,
    add: AddRows = lambda rows: None,
    *,
    has_peers: bool = False,
    may_lag: MayLag = lambda partition, data: False,
    sound: SoundData | None = None,
) -> RowCheckResult:
    """Check all rows, add every problem to `findings`, and pass the corrections to `add`.

    With `has_peers`, the corrections are such that any row of another node wins a merge. What a
    missed write explains is reported as behind where `may_lag` allows it, and otherwise as damage.
    An empty `sound` saves most lookups. It needs `rows` whose scans leave out nothing.
    """
    check = _RowChecker(rows, block_presence, now_us, findings, add, has_peers, may_lag)
    if sound is not None:
        check.read_ahead(sound)
    for key, value in _scan(rows, None):
        check.row(key, value)
    return check.finish()


def tombstone_queue_rows(rows: RowSource, now_us: int) -> Iterator[Row]:
    """Yield the rows that queue every tombstone for collection, for a queue that has lost rows."""
    batch = WriteBatch(_WriterView(rows), now_us // 1000, single_node=False)
    for key, value in _scan(rows, None):
        try:
            if is_tombstone_row(key, value):
                batch.queue_tombstone(key)
                yield batch.rows.popitem()
        except MALFORMED:
            continue  # `check_rows` reports it.


def _scan(rows: RowSource, table: Table | None) -> Iterator[tuple[bytes, bytes]]:
    start, end = (b"", None) if table is None else (bytes((table,)), bytes((table + 1,)))
    for keys, values in rows.scan(start, end):
        yield from zip(keys, values, strict=True)


def _absence(block: BlockHash, presence: BlockPresence) -> str:
    state = "corrupt" if presence is BlockPresence.CORRUPT else "missing"
    return f"block {block.hex()} is {state} here"


def _overhead(version: ObjectVersion) -> int:
    return ENCRYPTION_OVERHEAD if version.meta.encryption else 0


class _WriterView:
    """A `RowSource` as the `View` that triggers read."""

    def __init__(self, rows: RowSource) -> None:
        self._rows = rows

    def get(self, key: bytes) -> bytes | None:
        return self._rows.get(key)

    def with_prefix(self, prefix: bytes, most: int | None = None) -> list[tuple[bytes, bytes]]:
        return self._rows.with_prefix(prefix)[:most]

    def scan(self, start: bytes, end: bytes) -> Iterator[tuple[list[bytes], list[bytes]]]:
        return self._rows.scan(start, end)


class _RowChecker:
    def __init__(
        self,
        rows: RowSource,
        block_presence: Callable[[BlockHash], BlockPresence],
        now_us: int,
        findings: Findings,
        add: AddRows,
        has_peers: bool,
        may_lag: MayLag,
    ) -> None:
        self._rows = rows
        self._block_presence = block_presence
        self._now_us = now_us
        self._findings = findings
        self._add = add
        self._has_peers = has_peers
        self._may_lag = may_lag
        self._is_sound: Callable[[bytes], bool] = lambda data: False
        self._catalog = CatalogCheck()
        self._counted: Counter[int] = Counter()
        self._corrected: Counter[str] = Counter()
        self._prefix = b""
        self._newer = LiveVersionFilter()
        self._depth = 0
        """Number of rows of the current object key so far."""
        self._is_first = True
        self._recounted: defaultdict[bytes, Counters] = defaultdict(Counters)
        """The counters of each bucket, recomputed from its rows."""
        self._counters: dict[bytes, Counters] = {}
        self._settled: set[bytes] = set()
        """Rows ahead of the scan that were corrected, and that the counters no longer include."""
        self._newest = 0
        self._unreadable: list[str] = []
        self._unreadable_count = 0
        self._last_unreadable = b""
        self._last_block = b""
        """The last block that was checked for a reference alone."""
        self._items = b""
        """The key prefix of the K2V items being counted."""
        self._counts = Counts()

    def read_ahead(self, sound: SoundData) -> None:
        for key, version in self._live_versions():
            bucket = bucket_of(key)
            if version.kind is VersionKind.INLINE:
                sound.need_inline(rowkeys.inline_row(bucket, version.id))
            with suppress(*MALFORMED):  # `row` reports it.
                for data, size in self._pieces(key, version):
                    sound.need_pages(rowkeys.pages_prefix(bucket, data), size, _overhead(version))
        sound.read(partial(_scan, self._rows))
        self._is_sound = sound.is_even

    def row(self, key: bytes, value: bytes) -> None:
        table = table_of(key) if key else 0
        self._counted[table] += 1
        spec = SPECS.get(table)
        if spec is None or spec.decode is None or (not value and spec.empty_is_removed):
            return
        try:
            decoded = spec.decode(key, value)
        except MALFORMED as error:
            where, name = f"row {key.hex()[:80]}", spec.name or f"{table:#x}"
            text = f"of table {name}: {str(error) or type(error).__name__}"
            self._findings.damage("row", where, text)
            return
        self._catalog.learn(key, decoded)
        try:
            if table == Table.OBJECT:
                self._version(key, decoded)
            elif table == Table.PART:
                self._part(key, decoded)
            elif table == Table.COUNTER:
                self._counters[rowkeys.rest_of(key)] = decoded
            elif table == Table.K2V_ITEM:
                self._item(key, decoded)
            elif table == Table.K2V_COUNTER:
                self._k2v_counter(key, decoded)
            elif table == Table.BLOCK_REF and self._has_peers:
                self._reference(key, decoded)
            elif table == Table.RESYNC:
                self._resync_entry(key, decoded)
        except StorageFailed:  # The check of the files, or that of the other row, reports it.
            if table == Table.OBJECT:
                self._report_unreadable(key, "part of its metadata can't be read", may_lag=False)
        if key in self._settled:
            self._settled.remove(key)
        elif spec.usage is not None:
            self._count(key, spec.usage(decoded))

    def _count(self, key: bytes, more: Counters) -> None:
        self._recounted[bucket_of(key)] = self._recounted[bucket_of(key)].plus(more)

    def _correct(self, what: str, rows: Iterable[Row]) -> None:
        self._corrected[what] += 1
        self._add(rows)

    # --- versions and parts

    def _version(self, key: bytes, version: ObjectVersion) -> None:
        prefix = rowkeys.object_prefix_of(key)
        if prefix != self._prefix:
            self._prefix, self._newer = prefix, LiveVersionFilter()
            self._depth, self._is_first = 0, True
        self._depth += 1
        self._newest = max(self._newest, version.timestamp.clock)
        if self._newer.admit(version):
            is_object = self._is_first and version.has_data
            self._count(key, Counters(objects=int(is_object), total_bytes=version.size))
            self._is_first = False
            self._check_data(key, version)
        if self._depth > TOP and has_dependencies(version):
            index_row = rowkeys.deep_version_row(key)
            if self._rows.get(index_row) is None:
                text = "an old version is missing from the index"
                self._findings.damage(DERIVED_CHECK, self._name(key), text)
                self._correct("old versions indexed", [(index_row, b"\x01")])

    def _check_data(self, key: bytes, version: ObjectVersion) -> None:
        if version.kind is VersionKind.INLINE and not self._is_sound(version.id):
            if self._rows.get(rowkeys.inline_row(bucket_of(key), version.id)) is None:
                text = "its content is missing"
                self._report_unreadable(key, text, may_lag=self._row_may_lag(key))
        elif version.kind is VersionKind.MULTIPART:
            self._settle_upload(key, version)
        pieces = self._pieces(key, version)
        if version.kind is VersionKind.MULTIPART and len(pieces) < version.parts:
            text = f"{version.parts - len(pieces)} of its {version.parts} parts are missing"
            self._report_unreadable(key, text, may_lag=self._row_may_lag(key))
        for data, size in pieces:
            if not self._is_sound(data):
                for text in self._check_pages(key, data, size, (_overhead(version),)):
                    self._report_unreadable(key, text, may_lag=self._row_may_lag(key))

    def _pieces(self, key: bytes, version: ObjectVersion) -> list[tuple[DataId, int]]:
        """Return the ids and sizes of the data that a version has in blocks."""
        if version.kind is VersionKind.MULTIPART:
            return [(part.data, part.size) for part in self._listed_parts(key, version)]
        return [(DataId(version.id), version.size)] if version.kind is VersionKind.BLOCKS else []

    def _row_may_lag(self, key: bytes) -> bool:
        return self._may_lag(partition_of(bucket_of(key)), False)

    def _listed_parts(self, key: bytes, version: ObjectVersion) -> Iterator[PartEntry]:
        prefix = rowkeys.part_lists_prefix(bucket_of(key), version.id, version.part_lists_name)
        for _, value in self._rows.with_prefix(prefix):
            yield from decode_part_list(value) if value else []

    def _part(self, key: bytes, part: UploadPart) -> None:
        """Completing an upload with a part that has lost its block list would store an unreadable
        object. Without the part's row, the client is told to upload it again."""
        problems = self._check_pages(key, part.data, part.size, (0, ENCRYPTION_OVERHEAD))
        if problems and not self._has_peers:
            self._findings.damage("object", self._name(key), problems[0])
            self._settled.add(key)
            self._correct("incomplete parts withdrawn from their uploads", [(key, None)])

    def _check_pages(
        self, key: bytes, data: DataId, size: int, overheads: tuple[int, ...]
    ) -> list[str]:
        """Check the blocks of the version or part in row `key`, and describe the missing pages.

        `size` and all offsets count plaintext. Encryption has added one of `overheads` to a block.
        """
        self._settle_pending(key, data)
        problems, end = [], 0
        for row, value in self._rows.with_prefix(rowkeys.pages_prefix(bucket_of(key), data)):
            blocks = decode_page(value) if value else []
            start, end = end, rowkeys.end_of_page(row)
            excess = sum(block.size for block in blocks) - (end - start)
            if all(excess != overhead * len(blocks) for overhead in overheads):
                problems.append(f"pages between its bytes {start} and {end} are missing")
            for block in blocks:
                self._check_block(key, block.hash, data)
        if end < size:
            problems.append(f"its list of blocks ends at byte {end}")
        return problems

    def _check_block(self, key: bytes, block: BlockHash, data: DataId) -> None:
        presence = self._block_presence(block)
        if presence is BlockPresence.ELSEWHERE:
            return
        row = rowkeys.block_ref_row(block, data)
        stored = self._rows.get(row)
        is_released = stored is not None and BlockRef.decode(stored).deleted
        # A deleted reference may be ahead of the version's removal, even if it has only one copy.
        may_lag = self._may_lag(partition_of(block), True) or (
            is_released and self._row_may_lag(key)
        )
        if presence is not BlockPresence.HERE:
            # A reference that arrives without its block queues a fetch, so this block was here.
            if stored is not None and not is_released and not self._is_queued(block):
                presence = presence if presence is BlockPresence.CORRUPT else BlockPresence.GONE
            is_awaited = presence is BlockPresence.AWAITED or (
                presence is BlockPresence.MISSING and is_released and may_lag
            )
            self._report_unreadable(key, _absence(block, presence), "block", may_lag=is_awaited)
            self._queue_fetch(block, presence)
        if stored is None or is_released:
            text = f"its block {block.hex()} has no reference on this node"
            self._findings.incomplete(REFERENCE_CHECK, self._name(key), text, may_lag=may_lag)
            # A deletion from a peer wins every merge.
            if stored is None or not self._has_peers:
                self._correct(
                    "block references rebuilt", [(row, BlockRef(bucket_of(key)).encode())]
                )

    def _reference(self, key: bytes, reference: BlockRef) -> None:
        """Check the block of a reference whose object is on other nodes, or has not arrived.

        The write may never have finished, so only a block that is known to be lost is damage.
        """
        block, data = BlockHash(rowkeys.block_of(key)), DataId(key[rowkeys.TRAILING_ID])
        if reference.deleted or block == self._last_block or is_thumbnail(data):
            return
        if self._is_sound(data) or self._rows.with_prefix(
            rowkeys.pages_prefix(reference.bucket, data)
        ):
            return
        self._last_block, presence = block, self._block_presence(block)
        is_awaited = presence is BlockPresence.AWAITED and self._is_queued(block)
        if is_awaited or presence in (BlockPresence.GONE, BlockPresence.CORRUPT):
            where = f"bucket {self._catalog.name(reference.bucket)}"
            self._findings.incomplete("block", where, _absence(block, presence), may_lag=is_awaited)
            self._queue_fetch(block, presence)

    def _is_queued(self, block: BlockHash) -> bool:
        return self._rows.get(entry_key(block)) is not None

    def _queue_fetch(self, block: BlockHash, presence: BlockPresence) -> None:
        if not self._is_queued(block):
            self._correct("missing blocks queued to be fetched", resync_rows(block, self._now_us))
        # The repair may remove the only other sign that the block was here.
        if presence is BlockPresence.GONE and self._rows.get(lost_key(block)) is None:
            self._add(lost_rows(block))

    # --- older states that would delete data

    def _settle_pending(self, key: bytes, data: DataId) -> None:
        row = rowkeys.pending_row(bucket_of(key), data)
        stored = self._rows.get(row)
        if stored is not None and Pending.decode(stored).state < PendingState.DONE:
            self._settle(key, row, [(row, None)])

    def _settle_upload(self, key: bytes, version: ObjectVersion) -> None:
        row = rowkeys.upload_row(bucket_of(key), rowkeys.object_name_of(key), version.id)
        stored = self._rows.get(row)
        if stored is not None and Upload.decode(stored).state < UploadState.COMPLETED:
            batch = WriteBatch(_WriterView(self._rows), self._now_us // 1000, single_node=False)
            mark_upload_completed(batch, bucket_of(key), key, version)
            self._settle(key, row, batch.rows.items())

    def _settle(self, key: bytes, row: bytes, rows: Iterable[Row]) -> None:
        if row in self._settled:
            return
        text, may_lag = "its upload is recorded as unfinished", self._row_may_lag(key)
        self._findings.incomplete(DERIVED_CHECK, self._name(key), text, may_lag=may_lag)
        # A replica asks a quorum before it aborts a write, and its counters still include the row.
        if not may_lag:
            self._settled.add(row)
            self._correct("finished uploads marked as finished", rows)

    def _check_cascades(self) -> None:
        """Cancel the queued deletions of data that a live version uses."""
        cascades = (
            key
            for key, cause in _scan(self._rows, Table.CASCADE)
            # In a cluster, a cascade that names the row of its cause asks a quorum before it runs.
            if rowkeys.cascade_of(key)[2] in _DELETING_CASCADES
            and not (self._has_peers and len(cause) > 1)
        )
        while some := list(itertools.islice(cascades, WANTED_MAX)):
            by_id = defaultdict(list)
            for cascade in some:
                by_id[rowkeys.cascade_of(cascade)[1]].append(cascade)
            for key, used in self._used_ids():
                for cascade in by_id.pop(used, ()):
                    text, may_lag = "the deletion of its data is queued", self._row_may_lag(key)
                    self._findings.incomplete(DERIVED_CHECK, self._name(key), text, may_lag=may_lag)
                    self._correct("deletions of data in use canceled", [(cascade, None)])

    def _used_ids(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield the row key of each live version, with each version or data id that it uses."""
        for key, version in self._live_versions():
            yield key, version.id
            if version.kind is VersionKind.MULTIPART:
                with suppress(*MALFORMED):  # `row` has reported it.
                    yield from ((key, part.data) for part in self._listed_parts(key, version))

    def _live_versions(self) -> Iterator[tuple[bytes, ObjectVersion]]:
        prefix, newer = b"", LiveVersionFilter()
        for key, value in _scan(self._rows, Table.OBJECT):
            if rowkeys.object_prefix_of(key) != prefix:
                prefix, newer = rowkeys.object_prefix_of(key), LiveVersionFilter()
            try:
                version = ObjectVersion.decode(rowkeys.timestamp_of(key), value)
            except MALFORMED:
                continue  # `row` reports it.
            if newer.admit(version):
                yield key, version

    # --- K2V counters and the resync queue

    def _item(self, key: bytes, item: Item) -> None:
        prefix = rowkeys.k2v_prefix_of(key)
        if prefix != self._items:
            self._end_items()
            self._items, self._counts = prefix, Counts()
        self._counts = self._counts.plus(counts_of(item))

    def _end_items(self) -> None:
        if not self._items:
            return
        row = rowkeys.k2v_counter_row(self._items)
        try:
            stored = self._rows.get(row)
            recorded = Counts() if stored is None else Counts.decode(stored)
        except StorageFailed:
            return  # An unreadable row is reported elsewhere.
        self._compare_k2v_counts(row, recorded, self._counts)

    def _k2v_counter(self, key: bytes, recorded: Counts) -> None:
        prefix = rowkeys.with_table(Table.K2V_ITEM, key)
        if not any(keys for keys, _ in self._rows.scan(prefix, rowkeys.after_prefix(prefix))):
            self._compare_k2v_counts(key, recorded, Counts())

    def _compare_k2v_counts(self, row: bytes, recorded: Counts, found: Counts) -> None:
        if recorded != found:
            own = rowkeys.k2v_partition_key_of(row).decode("utf-8", "backslashreplace")
            text = f"its counters say {recorded.entries} K2V items, there are {found.entries}"
            self._findings.damage("counter", f"{self._catalog.name(bucket_of(row))}/{own}", text)
            self._correct("counters corrected", [(row, found.encode() if any(found) else None)])

    def _resync_entry(self, key: bytes, entry: ResyncEntry) -> None:
        block = rowkeys.block_of(key)
        if self._rows.get(due_key(entry.due_us, block)) is None:
            text = "its entry in the resync queue would never be due"
            self._findings.damage(DERIVED_CHECK, f"block {block.hex()}", text)
            self._correct("entries of the resync queue indexed", resync_rows(block, *entry))

    # --- results

    def _report_unreadable(
        self, key: bytes, text: str, check: str = "object", *, may_lag: bool
    ) -> None:
        self._findings.incomplete(check, self._name(key), text, may_lag=may_lag)
        if not may_lag and table_of(key) == Table.OBJECT and self._last_unreadable != self._prefix:
            self._last_unreadable = self._prefix
            self._unreadable_count += 1
            if len(self._unreadable) < FINDINGS_MAX:
                self._unreadable.append(self._name(key))

    def _name(self, key: bytes) -> str:
        """Name the version or part in a row."""
        bucket = self._catalog.name(bucket_of(key))
        if table_of(key) == Table.PART:
            upload = rowkeys.version_id_of(key).hex()
            return f"{bucket}, part {rowkeys.part_number_of(key)} of upload {upload}"
        return f"{bucket}/{rowkeys.object_name_of(key).decode('utf-8', 'backslashreplace')}"

    def _check_counters(self) -> int:
        """Compare the counters of all buckets, and return how many objects have vanished."""
        vanished = 0
        for bucket in sorted({*self._counters, *self._recounted}):
            recorded, found = self._counters.get(bucket, Counters()), self._recounted[bucket]
            if recorded != found:
                wrong = [
                    f"{mine} {name.replace('_', ' ')}, there are {real}"
                    for name, mine, real in zip(Counters._fields, recorded, found, strict=True)
                    if mine != real
                ]
                text = f"its counters say {'; '.join(wrong)}"
                self._findings.damage("counter", f"bucket {self._catalog.name(bucket)}", text)
                row = rowkeys.counter_row(BucketId(bucket))
                self._correct("counters corrected", [(row, found.encode())])
                vanished += max(0, recorded.objects - found.objects)
        return vanished

    def finish(self) -> RowCheckResult:
        self._end_items()
        self._check_cascades()
        vanished = self._check_counters()
        if not self._has_peers:  # Every other node has the whole catalog.
            for row in self._catalog.corrections(self._rows.get, self._findings):
                self._correct("rows of buckets and their names rebuilt", [row])
        if self._newest > self._now_us + _MICROSECONDS_AHEAD_MAX:
            ahead = (self._newest - self._now_us) // 1_000_000
            text = f"the newest version is stamped {ahead} s ahead of this machine's clock"
            self._findings.note("clock", "the clock", text)
        return RowCheckResult(
            {TABLE_NAMES.get(t, f"{t:#04x}"): n for t, n in sorted(self._counted.items())},
            self._newest,
            self._corrected,
            self._unreadable,
            self._unreadable_count,
            vanished,
            self._catalog.name,
        )
