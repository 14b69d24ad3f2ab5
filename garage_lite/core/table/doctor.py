"""Offline check that a node's rows can be decoded and are consistent with each other.

The check streams through all rows once, in order, and looks up the rows that each one refers to.
Its findings name the affected bucket and object. It must not know where rows and blocks are stored,
or what other nodes store; data that is missing here may exist there.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from enum import Enum
from typing import Final, NamedTuple, Protocol

from garage_lite.core.errors import StorageFailed
from garage_lite.core.findings import Findings
from garage_lite.core.ids import BlockHash, BucketId, DataId
from garage_lite.core.model.block_lists import (
    ENCRYPTION_OVERHEAD,
    BlockRef,
    decode_page,
    decode_part_list,
)
from garage_lite.core.model.buckets import Alias
from garage_lite.core.model.counters import Counters
from garage_lite.core.model.k2v import Counts, Item, counts_of
from garage_lite.core.model.objects import LiveVersionFilter, ObjectVersion, VersionKind
from garage_lite.core.model.rowkeys import (
    Table,
    block_ref_row,
    bucket_of,
    counter_row,
    end_of_page,
    inline_row,
    k2v_counter_row,
    k2v_partition_key_of,
    k2v_prefix_of,
    object_name_of,
    object_prefix_of,
    pages_prefix,
    part_lists_prefix,
    rest_of,
    table_of,
)
from garage_lite.core.table.specs import SPECS, TABLE_NAMES

_ALIASES_MAX: Final = 10_000
"""Maximum number of buckets reported by name. Further buckets are reported by id."""
_MICROSECONDS_AHEAD_MAX: Final = 3_600_000_000
"""Nodes reject a new timestamp that is further ahead of their clock than this."""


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
    MISSING = "missing"
    CORRUPT = "corrupt"
    ELSEWHERE = "elsewhere"
    """The block is assigned to other nodes."""


class RowCheckResult(NamedTuple):
    """The results of `check_rows` other than its findings."""

    rows: Mapping[str, int]
    """Number of rows by table name."""
    counters: list[tuple[bytes, bytes]]
    """Corrected counter rows for the buckets and K2V partition keys whose counters are wrong."""
    wanted: list[BlockHash]
    """Blocks that objects need but that are missing or corrupt here, up to WANTED_MAX."""
    newest_stamp: int
    """The newest version timestamp in microseconds, or 0 if there is none."""


WANTED_MAX: Final = 100_000
"""Maximum number of blocks reported for resync. `repair blocks` on the running node finds the
rest."""


def check_rows(
    rows: RowSource,
    block_presence: Callable[[BlockHash], BlockPresence],
    now_us: int,
    findings: Findings,
) -> RowCheckResult:
    """Check all rows and add every problem to `findings`."""
    check = _RowChecker(rows, block_presence, findings)
    for keys, values in rows.scan(b"", None):
        for key, value in zip(keys, values, strict=True):
            check.row(key, value)
    return check.finish(now_us)


class _RowChecker:
    def __init__(
        self,
        rows: RowSource,
        block_presence: Callable[[BlockHash], BlockPresence],
        findings: Findings,
    ) -> None:
        self._rows = rows
        self._block_presence = block_presence
        self._findings = findings
        self._counted: Counter[int] = Counter()
        self._names: dict[bytes, str] = {}
        self._prefix = b""
        self._newer = LiveVersionFilter()
        self._is_first = True
        self._recounted: dict[bytes, Counters] = {}
        """The counters of each bucket, recomputed from its rows."""
        self._counters: dict[bytes, Counters] = {}
        self._newest = 0
        self._wanted: dict[BlockHash, None] = {}
        self._corrections: list[tuple[bytes, bytes]] = []
        self._items = b""
        """The key prefix of the K2V items being counted."""
        self._counts = Counts()

    def row(self, key: bytes, value: bytes) -> None:
        table = table_of(key) if key else 0
        self._counted[table] += 1
        spec = SPECS.get(table)
        if spec is None or spec.decode is None or (not value and spec.empty_is_removed):
            return
        try:
            decoded = spec.decode(key, value)
        except (StorageFailed, ValueError, TypeError, LookupError) as error:
            where = f"row {key.hex()[:80]}"
            name = spec.name or f"{table:#x}"
            self._findings.damage("row", where, f"of table {name}: {_describe(error)}")
            return
        if table == Table.ALIAS:
            self._learn_name(key, decoded)
        elif table == Table.COUNTER:
            self._counters[rest_of(key)] = decoded
        elif table == Table.OBJECT:
            self._version(key, decoded)
        elif table == Table.K2V_ITEM:
            self._item(key, decoded)
        elif spec.usage is not None:
            self._count(bucket_of(key), spec.usage(decoded))

    def _count(self, bucket: bytes, more: Counters) -> None:
        self._recounted[bucket] = self._recounted.get(bucket, Counters()).plus(more)

    def _learn_name(self, key: bytes, alias: Alias) -> None:
        target = alias.target.value
        if target is not None and len(self._names) < _ALIASES_MAX:
            self._names.setdefault(bytes(target), rest_of(key).decode(errors="replace"))

    def _item(self, key: bytes, item: Item) -> None:
        prefix = k2v_prefix_of(key)
        if prefix != self._items:
            self._end_items()
            self._items, self._counts = prefix, Counts()
        self._counts = self._counts.plus(counts_of(item))

    def _end_items(self) -> None:
        """Compare the stored counters of a K2V partition key with its actual items."""
        if not self._items:
            return
        row, counts = k2v_counter_row(self._items), self._counts
        try:
            stored = self._rows.get(row)
            recorded = Counts() if stored is None else Counts.decode(stored)
        except StorageFailed:
            return  # An unreadable row is reported elsewhere.
        if recorded != counts:
            own = k2v_partition_key_of(row).decode("utf-8", "backslashreplace")
            where = f"{self._bucket(bucket_of(row))}/{own}"
            text = f"its counters say {recorded.entries} K2V items, there are {counts.entries}"
            self._findings.damage("counter", where, text)
            if len(self._corrections) < WANTED_MAX:
                self._corrections.append((row, counts.encode()))

    def _version(self, key: bytes, version: ObjectVersion) -> None:
        prefix = object_prefix_of(key)
        if prefix != self._prefix:
            self._prefix, self._newer, self._is_first = prefix, LiveVersionFilter(), True
        self._newest = max(self._newest, version.timestamp.clock)
        if not self._newer.admit(version):
            return
        bucket = bucket_of(key)
        is_object = self._is_first and version.has_data
        self._count(bucket, Counters(objects=int(is_object), total_bytes=version.size))
        self._is_first = False
        try:
            self._check_data(key, bucket, version)
        except StorageFailed:
            self._report_damage(key, "part of its metadata can't be read")

    def _check_data(self, key: bytes, bucket: BucketId, version: ObjectVersion) -> None:
        if version.kind is VersionKind.INLINE:
            if self._rows.get(inline_row(bucket, version.id)) is None:
                self._report_damage(key, "its content is missing")
        elif version.kind is VersionKind.BLOCKS:
            self._check_pages(key, bucket, version, DataId(version.id), version.size)
        elif version.kind is VersionKind.MULTIPART:
            self._check_parts(key, bucket, version)

    def _check_parts(self, key: bytes, bucket: BucketId, version: ObjectVersion) -> None:
        prefix = part_lists_prefix(bucket, version.id, version.part_lists_name)
        parts = 0
        for _, value in self._rows.with_prefix(prefix):
            for part in decode_part_list(value) if value else []:
                parts += 1
                self._check_pages(key, bucket, version, part.data, part.size)
        if parts < version.parts:
            self._report_damage(
                key, f"{version.parts - parts} of its {version.parts} parts are missing"
            )

    def _check_pages(
        self, key: bytes, bucket: BucketId, version: ObjectVersion, data: DataId, size: int
    ) -> None:
        """Check the block-list pages of `data`. Its `size` and all offsets count plaintext."""
        overhead = ENCRYPTION_OVERHEAD if version.meta.encryption else 0
        end = 0
        for row, value in self._rows.with_prefix(pages_prefix(bucket, data)):
            blocks = decode_page(value) if value else []
            if end_of_page(row) - end != sum(block.size - overhead for block in blocks):
                self._report_damage(
                    key, f"pages between its bytes {end} and {end_of_page(row)} are missing"
                )
            end = end_of_page(row)
            for block in blocks:
                self._check_block(key, block.hash, data)
        if end < size:
            self._report_damage(key, f"its list of blocks ends at byte {end}")

    def _check_block(self, key: bytes, block: BlockHash, data: DataId) -> None:
        presence = self._block_presence(block)
        if presence is BlockPresence.ELSEWHERE:
            return
        if presence is not BlockPresence.HERE:
            if len(self._wanted) < WANTED_MAX:
                self._wanted[block] = None
            self._report_damage(key, f"block {block.hex()} is {presence.value} here", check="block")
        stored = self._rows.get(block_ref_row(block, data))
        if stored is None or BlockRef.decode(stored).deleted:
            self._report_damage(
                key, f"its block {block.hex()} has no reference on this node", check="reference"
            )

    def _report_damage(self, key: bytes, text: str, check: str = "object") -> None:
        self._findings.damage(check, self._name(key), text)

    def _name(self, key: bytes) -> str:
        bucket = bucket_of(key)
        name = object_name_of(key).decode("utf-8", "backslashreplace")
        return f"{self._bucket(bucket)}/{name}"

    def _bucket(self, bucket: bytes) -> str:
        return self._names.get(bytes(bucket)) or bucket.hex()[:16]

    def finish(self, now_us: int) -> RowCheckResult:
        self._end_items()
        for bucket in sorted({*self._counters, *self._recounted}):
            recorded = self._counters.get(bucket, Counters())
            found = self._recounted.get(bucket, Counters())
            if recorded != found:
                wrong = [
                    f"{mine} {name.replace('_', ' ')}, there are {real}"
                    for name, mine, real in zip(Counters._fields, recorded, found, strict=True)
                    if mine != real
                ]
                text = f"its counters say {'; '.join(wrong)}"
                self._findings.damage("counter", f"bucket {self._bucket(bucket)}", text)
                self._corrections.append((counter_row(BucketId(bucket)), found.encode()))
        if self._newest > now_us + _MICROSECONDS_AHEAD_MAX:
            ahead = (self._newest - now_us) // 1_000_000
            text = f"the newest version is stamped {ahead} s ahead of this machine's clock"
            self._findings.damage("clock", "the clock", text)
        tables = {TABLE_NAMES.get(t, f"{t:#04x}"): n for t, n in sorted(self._counted.items())}
        return RowCheckResult(tables, self._corrections, list(self._wanted), self._newest)


def _describe(error: Exception) -> str:
    return str(error) or type(error).__name__
