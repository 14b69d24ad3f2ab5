"""The export source that reads the disks of a stopped node, which may be damaged.

It writes nothing there, and needs neither the node's key nor the cluster's secret. SSE-S3
objects need the cluster key. The sources that read a backup and set-aside rows share `StoredSource`
with it.
"""

from __future__ import annotations

import asyncio
import contextlib
from abc import ABC, abstractmethod
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Iterator, Sequence
from typing import Any, Final, Protocol

from garage_lite.core.block.pack_format import Location
from garage_lite.core.cluster.layout.state import ROW as LAYOUT_ROW
from garage_lite.core.disk.lsm.salvage import Gap, ReadableRows
from garage_lite.core.disk.pack.read_only import ReadOnlyBlocks
from garage_lite.core.errors import ClusterKeyUnavailable, StorageFailed
from garage_lite.core.ids import BlockHash, BucketId, DataId, NodeId
from garage_lite.core.layout.history import LayoutHistory
from garage_lite.core.layout.lookup import Lookup
from garage_lite.core.model import rowkeys
from garage_lite.core.model.block_lists import ENCRYPTION_OVERHEAD, decode_page, decode_part_list
from garage_lite.core.model.buckets import Alias, Bucket
from garage_lite.core.model.counters import Counters
from garage_lite.core.model.file_paths import key_text
from garage_lite.core.model.objects import ObjectVersion, VersionKind
from garage_lite.core.model.rowkeys import Table, after_prefix
from garage_lite.core.ports import Buffer
from garage_lite.core.quorum import Consistency
from garage_lite.core.store.keyring.keys import ClusterKeys, wrapping_id
from garage_lite.core.store.objects.sse_c import (
    ContentKey,
    CustomerKey,
    ObjectKey,
    SseCipher,
    cipher_for,
)
from garage_lite.core.text.normalize import printable
from garage_lite.core.text.plurals import format_count
from garage_lite.services.export.exporter import in_thread
from garage_lite.services.export.source import BucketFacts, Content, Entry, ExportFailed, Unreadable

BlockReader = Callable[[BlockHash], Awaitable[bytes]]

_SHOWN_MAX: Final = 100
"""Maximum number of buckets in an error message, and of damaged key ranges in the report."""
_CLUSTER_WARNING: Final = (
    "These are the disks of one node of a cluster. The export may be partial or out of date:"
    " other nodes may hold objects, newer versions and deletions that this node lacks."
)


class Rows(Protocol):
    """The part of `ReadableRows` that an export uses."""

    @property
    def losses(self) -> Sequence[str]: ...

    @property
    def notes(self) -> Sequence[str]: ...

    def get(self, key: bytes) -> bytes | None: ...

    def scan(self, start: bytes, end: bytes) -> Iterator[tuple[list[bytes], list[bytes]]]: ...

    def gaps(self, start: bytes, end: bytes) -> list[Gap]: ...


class StoredSource[P: tuple[Any, ...]](ABC):
    """A bucket in rows that do not change. A subclass reads its blocks, by places of type P."""

    def __init__(
        self, rows: Rows, bucket_id: BucketId, keys: ClusterKeys, listed: bytes | None = None
    ) -> None:
        """`listed` is the start of the object rows to list, if not all. This blocks."""
        self._rows = rows
        self._cluster_keys = keys
        self._reading_rows = asyncio.Lock()
        self._prefix = rowkeys.in_bucket(Table.OBJECT, bucket_id)
        self._listed = listed or self._prefix
        self._gaps = rows.gaps(self._prefix, after_prefix(self._prefix))
        settings = _decoded(
            rows.get(rowkeys.catalog_row(Table.BUCKET, bucket_id)),
            lambda value: Bucket.decode(bucket_id, value),
        )
        counters = _decoded(rows.get(rowkeys.counter_row(bucket_id)), Counters.decode)
        self.bucket = BucketFacts(bucket_id, settings, counters.objects if counters else None)
        self._describe_damage()

    @abstractmethod
    def _locate(self, block: BlockHash) -> P:
        """Return what `_read_block` needs. This blocks, and may read rows."""

    @abstractmethod
    async def _read_block(self, place: P) -> bytes:
        """Return a verified block. Raises StorageFailed."""

    def _inline(self, row: bytes) -> bytes | P | None:
        """Return inline content, or its place. This blocks."""
        return self._rows.get(row)

    def _describe_damage(self) -> None:
        bucket = self.bucket
        bucket.warnings += [
            f"{note}. The last writes may be lost, including newer versions of objects."
            for note in self._rows.notes
        ]
        bucket.damage += [
            f"{loss}. Any object may be missing, out of date or deleted."
            for loss in self._rows.losses
        ]
        for gap in self._gaps[:_SHOWN_MAX]:
            first = self._name_at(gap.first, "the first key")
            last = self._name_at(gap.last, "the last key")
            bucket.damage.append(
                f"{gap.path} is damaged. Objects from {first} to {last} may be missing, out of"
                " date or deleted."
            )
        if len(self._gaps) > _SHOWN_MAX:
            bucket.damage.append(
                f"{format_count(len(self._gaps) - _SHOWN_MAX, 'more damaged key range')} not shown."
            )
        row = rowkeys.catalog_row(Table.BUCKET, bucket.id)
        if bucket.settings is None:
            bucket.damage.append("The bucket's settings cannot be read.")
        elif self._rows.gaps(row, row + b"\0"):
            bucket.warnings.append("Damage may hide newer settings of the bucket.")

    def _name_at(self, row: bytes, otherwise: str) -> str:
        is_inside = row.startswith(self._prefix)
        return f'"{key_text(rowkeys.object_name_of(row))}"' if is_inside else otherwise

    async def _next[T](self, iterator: Iterator[T]) -> T | None:
        """Advance an iterator that reads rows. Only one thread may do that at a time."""
        async with self._reading_rows:
            return await in_thread(lambda: next(iterator, None))

    async def rows(self) -> AsyncIterator[Sequence[tuple[bytes, bytes]]]:
        batches = self._rows.scan(self._listed, after_prefix(self._listed))
        while (batch := await self._next(batches)) is not None:
            yield list(zip(*batch, strict=True))

    def may_be_outdated(self, entry: Entry) -> bool:
        first = rowkeys.object_prefix(self.bucket.id, entry.key)
        last = rowkeys.object_row(first, entry.version.timestamp)
        hidden = any(gap.first <= last and first <= gap.last for gap in self._gaps)
        return hidden or bool(self._rows.losses)

    async def read(self, entry: Entry, newest: bool, key: CustomerKey | None) -> Content:
        return Content(entry.version, self._chunks(entry.version, key))

    async def _chunks(
        self, version: ObjectVersion, key: ContentKey | None
    ) -> AsyncGenerator[Buffer]:
        pieces = self._pieces(version, key)
        try:
            while (piece := await self._next(pieces)) is not None:
                yield await self._content(*piece)
        except StorageFailed as error:
            raise Unreadable(error.message) from error

    async def _content(self, place: bytes | P, cipher: SseCipher | None, offset: int) -> Buffer:
        content = place if isinstance(place, bytes) else await self._read_block(place)
        return await in_thread(cipher.decrypt, content, offset) if cipher else content

    def _pieces(
        self, version: ObjectVersion, key: ContentKey | None
    ) -> Iterator[tuple[bytes | P, SseCipher | None, int]]:
        """Yield a version's inline content or the places of its blocks, with cipher and offset."""
        if not version.size:
            return
        encryption = version.meta.encryption
        wrapped = None if encryption is None else encryption.wrapped_key
        if wrapped is not None and not isinstance(key, ObjectKey):
            key = self._object_key(wrapped)
        if version.kind is VersionKind.INLINE:
            content = self._inline(rowkeys.inline_row(self.bucket.id, version.id))
            if not content:
                raise StorageFailed("the metadata row that holds its content is lost")
            yield content, cipher_for(encryption, key, DataId(version.id)), 0
            return
        overhead = ENCRYPTION_OVERHEAD if encryption else 0
        for data, size in self._parts(version):
            cipher, offset = cipher_for(encryption, key, data), 0
            for row, value in _with_prefix(self._rows, rowkeys.pages_prefix(self.bucket.id, data)):
                blocks = decode_page(value)
                if offset + sum(b.size - overhead for b in blocks) != rowkeys.end_of_page(row):
                    break
                for block in blocks:
                    yield self._locate(block.hash), cipher, offset
                    offset += block.size - overhead
            if offset != size:
                raise StorageFailed("a part of its block list is lost")

    def _object_key(self, wrapped: bytes) -> ObjectKey:
        try:
            return ObjectKey(self._cluster_keys.unwrap(wrapped))
        except ClusterKeyUnavailable as error:
            raise Unreadable(
                f"it is encrypted with cluster key {wrapping_id(wrapped)}; pass the file that holds"
                " this key with --cluster-key-file"
            ) from error

    def _parts(self, version: ObjectVersion) -> Iterator[tuple[DataId, int]]:
        """Yield the data id and size of each part of a version that has blocks."""
        if version.kind is VersionKind.BLOCKS:
            yield DataId(version.id), version.size
            return
        offset = 0
        prefix = rowkeys.part_lists_prefix(self.bucket.id, version.id, version.part_lists_name)
        for row, value in _with_prefix(self._rows, prefix):
            parts = decode_part_list(value)
            if offset + sum(part.size for part in parts) != rowkeys.end_of_page(row):
                break
            yield from ((part.data, part.size) for part in parts)
            offset = rowkeys.end_of_page(row)
        if offset != version.size:
            raise StorageFailed("a part of its part list is lost")


class OfflineSource(StoredSource[tuple[BlockHash, Location | None]]):
    def __init__(
        self,
        rows: ReadableRows,
        blocks: ReadOnlyBlocks,
        name: str,
        keys: ClusterKeys,
        from_node: BlockReader | None = None,
    ) -> None:
        """Find a bucket by alias or id prefix. This blocks. Raises ExportFailed.

        `from_node` reads the blocks in place of `blocks`, because a running node may move them.
        """
        super().__init__(rows, find_bucket(rows, name, "on these disks"), keys)
        self._blocks = blocks
        self._from_node = from_node
        self.bucket.warnings += blocks.unusable_directories()
        self._describe_cluster()

    def _describe_cluster(self) -> None:
        history = _decoded(self._rows.get(LAYOUT_ROW), LayoutHistory.decode)
        if history is None:
            self.bucket.warnings.append(
                "The cluster layout cannot be read. If this node belongs to a cluster, the export"
                " may be partial or out of date."
            )
            return
        owner = self._rows.get(rowkeys.local_row(Table.NODE, b"state/owner"))
        if len({*history.nodes(), *([owner] if owner else [])}) > 1:
            self.bucket.warnings.append(_CLUSTER_WARNING)
            lookup = Lookup(history, Consistency.CONSISTENT)
            partition = rowkeys.partition_of_row(self._prefix)
            is_elsewhere = owner and lookup.ready and not lookup.holds(NodeId(owner), partition)
            if is_elsewhere and not any(_with_prefix(self._rows, self._prefix)):
                self.bucket.damage.append(
                    "The layout assigns this bucket's list of objects to other nodes. Export it"
                    " from one of those."
                )

    def _locate(self, block: BlockHash) -> tuple[BlockHash, Location | None]:
        return block, self._blocks.location(block)

    async def _read_block(self, place: tuple[BlockHash, Location | None]) -> bytes:
        if self._from_node is not None:
            return await self._from_node(place[0])
        try:
            return (await in_thread(self._blocks.get_at, *place)).content
        except StorageFailed:
            async with self._reading_rows:  # the index may be wrong, so search the packs
                return (await in_thread(self._blocks.get, place[0])).content


def _with_prefix(rows: Rows, prefix: bytes) -> Iterator[tuple[bytes, bytes]]:
    """Yield the rows with a prefix, except the empty ones, which record a removal."""
    for keys, values in rows.scan(prefix, after_prefix(prefix)):
        yield from (row for row in zip(keys, values, strict=True) if row[1])


def _decoded[T](value: bytes | None, decode: Callable[[bytes], T]) -> T | None:
    """Decode a row. Return None if it is missing or invalid."""
    with contextlib.suppress(StorageFailed):
        return decode(value) if value else None
    return None


def _global_aliases(rows: Rows) -> dict[Any, list[str]]:
    aliases: dict[Any, list[str]] = {}
    for row, value in _with_prefix(rows, rowkeys.catalog_row(Table.ALIAS, b"")):
        if (alias := _decoded(value, Alias.decode)) is not None and alias.target.value:
            aliases.setdefault(alias.target.value, []).append(key_text(rowkeys.rest_of(row)))
    return aliases


def bucket_names(rows: Rows) -> dict[BucketId, list[str]]:
    """Return the global and local aliases of each bucket that is not deleted."""
    aliases = _global_aliases(rows)
    names = {bucket: [*aliases.get(bucket, ())] for bucket in _buckets_with_objects(rows)}
    for row, value in _with_prefix(rows, rowkeys.catalog_row(Table.BUCKET, b"")):
        bucket_id = rowkeys.bucket_of(row)
        try:
            bucket = Bucket.decode(bucket_id, value)
        except StorageFailed:
            continue  # It is listed without its names if it has objects.
        local = [entry.partition(":")[2] for entry, _ in bucket.local_aliases.items()]
        own = [alias_name for alias_name, _ in bucket.aliases.items()]
        names[bucket_id] = list(dict.fromkeys([*aliases.get(bucket_id, ()), *own, *local]))
        if bucket.deleted:
            del names[bucket_id]
    return names


def find_bucket(rows: Rows, name: str, where: str) -> BucketId:
    """Find a bucket by global alias, else by local alias, else by id prefix."""
    aliases, names = _global_aliases(rows), bucket_names(rows)
    matches = (
        [bucket for bucket in names if name in aliases.get(bucket, ())]
        or [bucket for bucket in names if name in names[bucket]]
        or [bucket for bucket in names if bucket.hex().startswith(name.lower())]
    )
    if len(matches) == 1:
        return matches[0]
    problem = f"{name} matches several buckets" if matches else f"no bucket {name} was found"
    lines = [f"{problem} {where}."]
    if rows.losses or rows.gaps(b"", rowkeys.catalog_row(Table.KEY, b"")):
        lines.append("The metadata is damaged, so a bucket or its name may be lost.")
    shown = sorted(matches or names)
    lines.append("Name one of these by its alias or id:" if shown else "There are no buckets.")
    for each in shown[:_SHOWN_MAX]:
        label = ", ".join(names[each]) or _first_key(rows, each)
        lines.append(f"  {each.hex()[:16]}  {printable(label)}")
    if len(shown) > _SHOWN_MAX:
        lines.append(f"  and {len(shown) - _SHOWN_MAX} more")
    raise ExportFailed("\n".join(lines))


def _buckets_with_objects(rows: Rows) -> Iterator[BucketId]:
    start = bytes((Table.OBJECT,))
    end = after_prefix(start)
    while row := next((keys[0] for keys, _ in rows.scan(start, end) if keys), None):
        yield rowkeys.bucket_of(row)
        start = after_prefix(rowkeys.bucket_prefix_of(row))


def _first_key(rows: Rows, bucket: BucketId) -> str:
    """Describe a bucket that has no name."""
    for row, _ in _with_prefix(rows, rowkeys.in_bucket(Table.OBJECT, bucket)):
        return f"(no name; its first key is {key_text(rowkeys.object_name_of(row))})"
    return "(no name; empty)"
