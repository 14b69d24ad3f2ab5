"""The merge function of each table. Values are the encoded rows of core/model.

A merge takes two encodings of one row and returns the encoding of their join. It is commutative,
associative and idempotent, so replicas that have received the same updates in any order store the
same bytes.

Immutable rows (inline data, block-list pages, part lists) merge to the greater byte string. Their
values should always be equal, and this rule makes replicas converge even if they are not.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final, NamedTuple, Protocol

from garage_lite.core.errors import InvariantBroken
from garage_lite.core.ids import BucketId
from garage_lite.core.model.access_keys import AccessKey
from garage_lite.core.model.admin_tokens import AdminToken
from garage_lite.core.model.block_lists import BlockRef, Pending
from garage_lite.core.model.buckets import Alias, Bucket, BucketState
from garage_lite.core.model.k2v import Item
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.rowkeys import TABLE_AT, Table, rest_of, timestamp_of
from garage_lite.core.model.settings import Setting
from garage_lite.core.model.uploads import Upload, UploadPart


class Update(NamedTuple):
    """A row to merge into the stored one. In a local table it overwrites the stored row."""

    key: bytes
    value: bytes


class Removal(NamedTuple):
    """A row to delete without leaving a tombstone.

    Use it only where another row accounts for the absence: pending data that became part of a
    version, the inline data of a removed version, or block-list pages deleted by a cascade.
    """

    key: bytes


Change = Update | Removal


class View(Protocol):
    """A synchronous view of the rows, as seen by one reader or writer."""

    def get(self, key: bytes) -> bytes | None: ...

    def with_prefix(self, prefix: bytes, most: int | None = None) -> list[tuple[bytes, bytes]]:
        """Return the rows whose key, without its table's suffix, is `prefix`, in ascending order.

        If `most` is given, return only that many of the first rows.
        """
        ...

    def scan(self, start: bytes, end: bytes) -> Iterator[tuple[list[bytes], list[bytes]]]:
        """Yield the rows from `start` to `end` (exclusive) in ascending batches."""
        ...


def _object(key: bytes, old: bytes, new: bytes) -> bytes:
    stamp = timestamp_of(key)
    return ObjectVersion.decode(stamp, old).merge(ObjectVersion.decode(stamp, new)).encode()


def _upload(key: bytes, old: bytes, new: bytes) -> bytes:
    return Upload.decode(old).merge(Upload.decode(new)).encode()


def _part(key: bytes, old: bytes, new: bytes) -> bytes:
    if not (old and new):
        return b""
    return UploadPart.decode(old).merge(UploadPart.decode(new)).encode()


def _pending(key: bytes, old: bytes, new: bytes) -> bytes:
    return Pending.decode(old).merge(Pending.decode(new)).encode()


def _block_ref(key: bytes, old: bytes, new: bytes) -> bytes:
    return BlockRef.decode(old).merge(BlockRef.decode(new)).encode()


def _bucket(key: bytes, old: bytes, new: bytes) -> bytes:
    bucket = BucketId(rest_of(key))
    return Bucket.decode(bucket, old).merge(Bucket.decode(bucket, new)).encode()


def _alias(key: bytes, old: bytes, new: bytes) -> bytes:
    return Alias.decode(old).merge(Alias.decode(new)).encode()


def _key(key: bytes, old: bytes, new: bytes) -> bytes:
    name = rest_of(key).decode()
    return AccessKey.decode(name, old).merge(AccessKey.decode(name, new)).encode()


def _token(key: bytes, old: bytes, new: bytes) -> bytes:
    token_id = rest_of(key).decode()
    return AdminToken.decode(token_id, old).merge(AdminToken.decode(token_id, new)).encode()


def _setting(key: bytes, old: bytes, new: bytes) -> bytes:
    return Setting.decode(old).merge(Setting.decode(new)).encode()


def _bucket_state(key: bytes, old: bytes, new: bytes) -> bytes:
    return BucketState.decode(old).merge(BucketState.decode(new)).encode()


def _k2v_item(key: bytes, old: bytes, new: bytes) -> bytes:
    return Item.decode(old).merge(Item.decode(new)).encode()


def _greater(key: bytes, old: bytes, new: bytes) -> bytes:
    return max(old, new)


def _unless_removed(key: bytes, old: bytes, new: bytes) -> bytes:
    return max(old, new) if old and new else b""


_MERGES: Final[dict[int, Callable[[bytes, bytes, bytes], bytes]]] = {
    Table.BUCKET: _bucket,
    Table.ALIAS: _alias,
    Table.KEY: _key,
    Table.TOKEN: _token,
    Table.SETTING: _setting,
    Table.OBJECT: _object,
    Table.INLINE: _greater,
    Table.UPLOAD: _upload,
    Table.PART: _part,
    Table.PAGE: _unless_removed,
    Table.PART_LIST: _unless_removed,
    Table.PENDING: _pending,
    Table.BUCKET_STATE: _bucket_state,
    Table.K2V_ITEM: _k2v_item,
    Table.BLOCK_REF: _block_ref,
}

FIRST_LOCAL_TABLE: Final = 0x80
EMPTY_IS_REMOVED: Final = frozenset({Table.PAGE, Table.PART_LIST, Table.PART})
"""Tables whose tombstone is the empty value. It wins every merge, so no replica can resurrect an
older row. Readers never see it."""


def is_local(key: bytes) -> bool:
    """Return whether the row is local to this node. Local rows are never merged or sent."""
    return key[TABLE_AT] >= FIRST_LOCAL_TABLE


def is_catalog(key: bytes) -> bool:
    """Return whether the row is in the catalog (buckets, aliases, access keys, tokens, settings),
    which every node stores."""
    return key[TABLE_AT] < Table.OBJECT


def merge_rows(key: bytes, old: bytes | None, new: bytes) -> bytes:
    """Merge an update into a stored row. `old` is None if no row is stored.

    Raises StorageFailed if either value is not a valid row of the table.
    """
    if old is None or old == new or is_local(key):
        return new
    merge = _MERGES.get(key[TABLE_AT])
    if merge is None:
        raise InvariantBroken(f"table {key[TABLE_AT]:#x} has no merge")
    return merge(key, old, new)
