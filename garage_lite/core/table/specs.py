"""The declaration of every table. Pure.

Merging, triggers, Bloom filters, placement, digests, tombstone collection, metrics and the doctor
all derive what they know about a table from its `TableSpec`. To add a table, give it a number and a
key in core/model/rowkeys.py and declare it in `SPECS`.

A merge takes two encodings of one row and returns the encoding of their join. It is commutative,
associative and idempotent, so replicas that have received the same updates in any order store the
same bytes.

Immutable rows (inline data, block-list pages, part lists) merge to the greater byte string. Their
values should always be equal, and this rule makes replicas converge even if they are not.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import KW_ONLY, dataclass
from enum import IntEnum
from typing import Any, Final

from garage_lite.core.block.pack_index import PackState, decode_location, decode_record
from garage_lite.core.block.resync import ResyncEntry
from garage_lite.core.errors import InvariantBroken
from garage_lite.core.ids import VERSION_ID_BYTES, BucketId
from garage_lite.core.model.access_keys import AccessKey
from garage_lite.core.model.accounts import Account
from garage_lite.core.model.admin_tokens import AdminToken
from garage_lite.core.model.block_lists import (
    BlockRef,
    Pending,
    PendingState,
    decode_page,
    decode_part_list,
)
from garage_lite.core.model.buckets import Alias, Bucket, BucketState
from garage_lite.core.model.counters import Counters
from garage_lite.core.model.k2v import Counts, Item
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.rowkeys import (
    END_OFFSET_BYTES,
    PART_NUMBER_BYTES,
    TABLE_AT,
    TIMESTAMP_BYTES,
    Table,
    k2v_prefix_of,
    rest_of,
    timestamp_of,
)
from garage_lite.core.model.settings import Setting
from garage_lite.core.model.uploads import Upload, UploadPart, UploadState
from garage_lite.core.table import triggers
from garage_lite.core.table.schema import is_local

Decoder = Callable[[bytes, bytes], Any]
"""Takes a row's key and value, and returns the decoded row."""
Merge = Callable[[bytes, bytes, bytes], bytes]
"""Takes a row's key and two of its values, and returns the merged value."""


class TableGroup(IntEnum):
    """Tables whose rows have the same replicas in each partition."""

    CATALOG = 0
    """Buckets, aliases, access keys, tokens and settings: one partition, stored on every node."""
    METADATA = 1
    DATA = 2
    """Block references, which are placed with their blocks."""


@dataclass(frozen=True, slots=True)
class TableSpec:
    """How the rows of one table are keyed, merged, replicated and collected."""

    table: Table
    name: str | None = None
    """The metric label, which is Garage's name if Garage has such a table. None for local
    tables."""
    group: TableGroup | None = None
    """The group whose partitions the rows belong to. They are dropped when this node stops storing
    the partition. None for node state that is independent of the layout."""
    _: KW_ONLY
    synced: bool = False
    """Whether digests cover the rows, so that anti-entropy compares and transfers them."""
    suffix_bytes: int = 0
    """Number of trailing key bytes that the Bloom filters ignore."""
    listable: bool = False
    """Whether the key holds an object name, so that a scan can skip common prefixes."""
    decode: Decoder | None = None
    """None if any value is valid or the table's owner checks it."""
    merge: Merge | None = None
    """None for local tables, whose rows are overwritten, and for those that only triggers write."""
    trigger: triggers.Trigger | None = None
    is_tombstone: Callable[[Any], bool] | None = None
    """Returns whether a decoded row only records a removal."""
    empty_is_removed: bool = False
    """Whether the tombstone is the empty value. It wins every merge, so no replica can resurrect an
    older row. Readers never see it."""
    usage: Callable[[Any], Counters] | None = None
    """Returns what a decoded row adds to its bucket's counters. The doctor uses it to check what
    the trigger has counted."""


def _value(decode: Callable[[bytes], Any]) -> Decoder:
    """Return a decoder for rows that can be decoded without their key."""
    return lambda key, value: decode(value)


def _crdt(decode: Callable[[bytes], Any]) -> Merge:
    """Return the merge of a row type that has `merge` and `encode` methods."""

    def merge(key: bytes, old: bytes, new: bytes) -> bytes:
        merged: bytes = decode(old).merge(decode(new)).encode()
        return merged

    return merge


def _keyed_crdt(decode: Callable[[Any, bytes], Any], identify: Callable[[bytes], Any]) -> Merge:
    """Like `_crdt`, for a row type whose decoder also takes `identify(key)`."""

    def merge(key: bytes, old: bytes, new: bytes) -> bytes:
        identity = identify(key)
        merged: bytes = decode(identity, old).merge(decode(identity, new)).encode()
        return merged

    return merge


def _greater(key: bytes, old: bytes, new: bytes) -> bytes:
    return max(old, new)


def _unless_removed(merge: Merge) -> Merge:
    """Return a merge in which the empty value wins, and that is `merge` otherwise."""
    return lambda key, old, new: merge(key, old, new) if old and new else b""


def _bucket_id(key: bytes) -> BucketId:
    return BucketId(rest_of(key))


def _name(key: bytes) -> str:
    return rest_of(key).decode()


def _decode_setting(key: bytes, value: bytes) -> Setting:
    _name(key)  # raises if the key is malformed
    return Setting.decode(value)


def _decode_item(key: bytes, value: bytes) -> Item:
    k2v_prefix_of(key)  # raises if the key is malformed
    return Item.decode(value)


_CATALOG: Final = TableGroup.CATALOG
_METADATA: Final = TableGroup.METADATA

_DECLARATIONS: Final = (
    TableSpec(
        Table.BUCKET,
        "bucket_v2",
        _CATALOG,
        synced=True,
        decode=lambda key, value: Bucket.decode(_bucket_id(key), value),
        merge=_keyed_crdt(Bucket.decode, _bucket_id),
    ),
    TableSpec(
        Table.ALIAS,
        "bucket_alias",
        _CATALOG,
        synced=True,
        decode=_value(Alias.decode),
        merge=_crdt(Alias.decode),
    ),
    TableSpec(
        Table.KEY,
        "key",
        _CATALOG,
        synced=True,
        decode=lambda key, value: AccessKey.decode(_name(key), value),
        merge=_keyed_crdt(AccessKey.decode, _name),
    ),
    TableSpec(
        Table.TOKEN,
        "admin_token",
        _CATALOG,
        synced=True,
        decode=lambda key, value: AdminToken.decode(_name(key), value),
        merge=_keyed_crdt(AdminToken.decode, _name),
    ),
    TableSpec(
        Table.SETTING,
        "setting",
        _CATALOG,
        synced=True,
        decode=_decode_setting,
        merge=_crdt(Setting.decode),
    ),
    TableSpec(
        Table.ACCOUNT,
        "account",
        _CATALOG,
        synced=True,
        decode=_value(Account.decode),
        merge=_crdt(Account.decode),
    ),
    # The versions of an object depend on each other. They have no per-row trigger: apply.py derives
    # their changes once per object key.
    TableSpec(
        Table.OBJECT,
        "object",
        _METADATA,
        synced=True,
        suffix_bytes=TIMESTAMP_BYTES,
        listable=True,
        decode=lambda key, value: ObjectVersion.decode(timestamp_of(key), value),
        merge=_keyed_crdt(ObjectVersion.decode, timestamp_of),
        is_tombstone=lambda version: version.removed or not version.has_data,
    ),
    # Inline data is always transferred with its version.
    TableSpec(Table.INLINE, "inline", _METADATA, merge=_greater),
    TableSpec(
        Table.UPLOAD,
        "multipart_upload",
        _METADATA,
        synced=True,
        suffix_bytes=VERSION_ID_BYTES,
        listable=True,
        decode=_value(Upload.decode),
        merge=_crdt(Upload.decode),
        trigger=triggers.upload_changed,
        is_tombstone=lambda upload: upload.state in (UploadState.COMPLETED, UploadState.REMOVED),
        usage=lambda upload: Counters(uploads=int(upload.state <= UploadState.FENCED)),
    ),
    TableSpec(
        Table.PART,
        "part",
        _METADATA,
        synced=True,
        suffix_bytes=PART_NUMBER_BYTES + TIMESTAMP_BYTES,
        decode=_value(UploadPart.decode),
        merge=_unless_removed(_crdt(UploadPart.decode)),
        trigger=triggers.part_changed,
        empty_is_removed=True,
        usage=lambda part: Counters(parts=1, part_bytes=part.size),
    ),
    TableSpec(
        Table.PAGE,
        "version",
        _METADATA,
        synced=True,
        suffix_bytes=END_OFFSET_BYTES,
        decode=_value(decode_page),
        merge=_unless_removed(_greater),
        trigger=triggers.page_changed,
        empty_is_removed=True,
    ),
    TableSpec(
        Table.PART_LIST,
        "part_list",
        _METADATA,
        synced=True,
        suffix_bytes=END_OFFSET_BYTES,
        decode=_value(decode_part_list),
        merge=_unless_removed(_greater),
        trigger=triggers.part_list_changed,
        empty_is_removed=True,
    ),
    TableSpec(
        Table.PENDING,
        "pending",
        _METADATA,
        synced=True,
        decode=_value(Pending.decode),
        merge=_crdt(Pending.decode),
        trigger=triggers.pending_changed,
        is_tombstone=lambda pending: pending.state >= PendingState.DONE,
        usage=lambda pending: Counters(pending=int(pending.state < PendingState.DONE)),
    ),
    TableSpec(Table.COUNTER, "bucket_object_counter", _METADATA, decode=_value(Counters.decode)),
    TableSpec(
        Table.BUCKET_STATE,
        "bucket_state",
        _METADATA,
        synced=True,
        decode=_value(BucketState.decode),
        merge=_crdt(BucketState.decode),
    ),
    TableSpec(
        Table.K2V_ITEM,
        "k2v_item",
        _METADATA,
        synced=True,
        decode=_decode_item,
        merge=_crdt(Item.decode),
        trigger=triggers.k2v_item_changed,
        is_tombstone=lambda item: item.deleted,
    ),
    TableSpec(Table.K2V_COUNTER, "k2v_index_counter_v2", _METADATA, decode=_value(Counts.decode)),
    TableSpec(
        Table.BLOCK_REF,
        "block_ref",
        TableGroup.DATA,
        synced=True,
        suffix_bytes=VERSION_ID_BYTES,
        decode=_value(BlockRef.decode),
        merge=_crdt(BlockRef.decode),
        trigger=triggers.block_ref_changed,
        is_tombstone=lambda reference: reference.deleted,
    ),
    TableSpec(Table.RESYNC_DUE),
    TableSpec(Table.RESYNC, decode=_value(ResyncEntry.decode)),
    TableSpec(Table.CASCADE),
    TableSpec(Table.TOMBSTONE),
    TableSpec(Table.NODE),
    TableSpec(Table.DEEP_VERSION, group=_METADATA, suffix_bytes=TIMESTAMP_BYTES),
    TableSpec(Table.BALLOT, group=_METADATA),
    TableSpec(Table.UNDECIDED, group=_METADATA, suffix_bytes=TIMESTAMP_BYTES),
    TableSpec(Table.REF_CHECK),
    TableSpec(Table.BLOCK_LOCATION, decode=_value(decode_location)),
    TableSpec(Table.PACK_RECORD, decode=decode_record),
    TableSpec(Table.PACK_STATE, decode=_value(PackState.decode)),
    TableSpec(Table.PACK_GARBAGE),
    TableSpec(Table.NOTIFICATION),
    TableSpec(Table.LOST_BLOCK),
    TableSpec(Table.FILE_INDEX, group=_METADATA),
)

SPECS: Final[Mapping[int, TableSpec]] = {spec.table: spec for spec in _DECLARATIONS}
"""Every table's declaration, in key order. The collections below are views of it."""

SUFFIX_BYTES: Final[dict[int, int]] = {
    table: spec.suffix_bytes for table, spec in SPECS.items() if spec.suffix_bytes
}
TABLE_NAMES: Final[Mapping[int, str]] = {
    table: spec.name for table, spec in SPECS.items() if spec.name is not None
}
EMPTY_IS_REMOVED: Final = frozenset(table for table, spec in SPECS.items() if spec.empty_is_removed)
LISTABLE_TABLES: Final = frozenset(table for table, spec in SPECS.items() if spec.listable)
SYNCED_TABLES: Final = {
    group: tuple(spec.table for spec in _DECLARATIONS if spec.group is group and spec.synced)
    for group in TableGroup
}
"""The tables that each group's digests cover, in key order."""
GROUP_TABLES: Final = {
    group: SYNCED_TABLES[group]
    + tuple(spec.table for spec in _DECLARATIONS if spec.group is group and not spec.synced)
    for group in TableGroup
}
"""All tables of each group: the synced ones, then those that are meaningless without them."""
_DATA_TABLES: Final = frozenset(GROUP_TABLES[TableGroup.DATA])


def is_placed_with_blocks(key: bytes) -> bool:
    """Return whether the row's replicas are the nodes that store its partition's blocks."""
    return key[TABLE_AT] in _DATA_TABLES


def bloom_prefix_of(key: bytes) -> bytes:
    """Return the key without its table's `suffix_bytes`."""
    suffix = SUFFIX_BYTES.get(key[TABLE_AT], 0)
    return key[: len(key) - suffix]


def merge_rows(key: bytes, old: bytes | None, new: bytes) -> bytes:
    """Merge an update into a stored row. `old` is None if no row is stored.

    Raises StorageFailed if either value is not a valid row of the table.
    """
    if old is None or old == new or is_local(key):
        return new
    spec = SPECS.get(key[TABLE_AT])
    if spec is None or spec.merge is None:
        raise InvariantBroken(f"table {key[TABLE_AT]:#x} has no merge")
    return spec.merge(key, old, new)
