"""Finds inconsistencies between alias rows, access key rows and bucket rows. Pure.

Alias rows and access key rows are authoritative for where an alias points; the bucket row only
mirrors them. The repairs follow from that:

- An alias that points to no bucket is removed.
- A bucket row gains the aliases that point to it.
- A bucket row loses the aliases that point elsewhere, and the permissions of deleted keys.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace

from garage_lite.core.ids import BucketId
from garage_lite.core.model.access_keys import AccessKey
from garage_lite.core.model.buckets import Alias, Bucket
from garage_lite.core.model.rowkeys import Table, catalog_row, rest_of
from garage_lite.core.store.catalog.bucket_rows import (
    alias_update,
    bucket_update,
    global_aliases_of,
    local_alias_update,
    local_aliases_of,
)
from garage_lite.core.table.schema import Update, View


@dataclass(frozen=True, slots=True)
class _Names:
    """The catalog rows by name or id, without deleted entries."""

    buckets: dict[bytes, Bucket]
    keys: dict[str, AccessKey]
    aliases: dict[str, bytes]
    """Maps a global alias to its bucket id."""

    def local_target(self, key_id: str, name: str) -> str | None:
        key = self.keys.get(key_id)
        return None if key is None else key.local_aliases.get(name)


def find_alias_inconsistencies(view: View, stamp: int) -> dict[bytes, Update]:
    """Return each inconsistency with the update that repairs it at timestamp `stamp`.

    The dictionary key identifies the inconsistency and is stable for as long as it exists. Raises
    StorageFailed.
    """
    names = _read(view)
    return {
        **dict(_dangling_aliases(names, view, stamp)),
        **dict(_aliases_missing_from_buckets(names, stamp)),
        **dict(_stale_bucket_entries(names, stamp)),
    }


def _read(view: View) -> _Names:
    buckets: dict[bytes, Bucket] = {}
    keys: dict[str, AccessKey] = {}
    aliases: dict[str, bytes] = {}
    for row, value in _rows(view, Table.BUCKET):
        bucket = Bucket.decode(BucketId(row), value)
        if not bucket.deleted:
            buckets[row] = bucket
    for row, value in _rows(view, Table.KEY):
        key = AccessKey.decode(row.decode(), value)
        if not key.deleted:
            keys[key.id] = key
    for row, value in _rows(view, Table.ALIAS):
        target = Alias.decode(value).target.value
        if target is not None:
            aliases[row.decode()] = target
    return _Names(buckets, keys, aliases)


def _rows(view: View, table: Table) -> Iterator[tuple[bytes, bytes]]:
    """Yield each row of the table as (key without the table prefix, value)."""
    for keys, values in view.scan(catalog_row(table, b""), bytes((table + 1, 0))):
        for key, value in zip(keys, values, strict=True):
            yield rest_of(key), value


def _dangling_aliases(names: _Names, view: View, stamp: int) -> Iterator[tuple[bytes, Update]]:
    for name, target in names.aliases.items():
        if target not in names.buckets:
            yield _fault("alias", name), alias_update(view, name, None, stamp)
    for key in names.keys.values():
        for name, text in key.local_aliases.items():
            if bytes.fromhex(text) not in names.buckets:
                update = local_alias_update(key, name, None, stamp)
                yield _fault("local alias", f"{key.id}:{name}"), update


def _aliases_missing_from_buckets(names: _Names, stamp: int) -> Iterator[tuple[bytes, Update]]:
    for name, target in names.aliases.items():
        bucket = names.buckets.get(target)
        if bucket is not None and not bucket.aliases.get(name):
            updated = replace(bucket, aliases=bucket.aliases.set(name, True, stamp))
            yield _fault("unknown", name), bucket_update(updated)
    for key in names.keys.values():
        for name, text in key.local_aliases.items():
            bucket = names.buckets.get(bytes.fromhex(text))
            entry = f"{key.id}:{name}"
            if bucket is not None and not bucket.local_aliases.get(entry):
                known = bucket.local_aliases.set(entry, True, stamp)
                updated = replace(bucket, local_aliases=known)
                yield _fault("unknown local", entry), bucket_update(updated)


def _stale_bucket_entries(names: _Names, stamp: int) -> Iterator[tuple[bytes, Update]]:
    for bucket_id, bucket in names.buckets.items():
        at = bucket_id.hex()
        for name in global_aliases_of(bucket):
            if names.aliases.get(name) != bucket_id:
                pruned = replace(bucket, aliases=bucket.aliases.set(name, None, stamp))
                yield _fault(f"{at} alias", name), bucket_update(pruned)
        for key_id, name in local_aliases_of(bucket):
            entry = f"{key_id}:{name}"
            if names.local_target(key_id, name) != at:
                kept = bucket.local_aliases.set(entry, None, stamp)
                pruned = replace(bucket, local_aliases=kept)
                yield _fault(f"{at} local alias", entry), bucket_update(pruned)
        for key_id in [key_id for key_id, _ in bucket.keys.items() if key_id not in names.keys]:
            pruned = replace(bucket, keys=bucket.keys.set(key_id, None, stamp))
            yield _fault(f"{at} right", key_id), bucket_update(pruned)


def _fault(kind: str, name: str) -> bytes:
    return f"{kind} {name}".encode()
