"""Pure functions that read and build the rows for bucket aliases and permissions.

A global alias is an alias row plus an entry in the bucket row. A local alias is an entry in the
access key's row plus an entry "KEYID:name" in the bucket row.
"""

from __future__ import annotations

from dataclasses import replace

from garage_lite.core.crdt import Lww
from garage_lite.core.errors import NoSuchAccessKey, NoSuchBucket, NotAllowedHere
from garage_lite.core.ids import BucketId
from garage_lite.core.model.access_keys import AccessKey
from garage_lite.core.model.accounts import row_name
from garage_lite.core.model.buckets import Alias, Bucket, Permission
from garage_lite.core.model.host_names import Claim
from garage_lite.core.model.rowkeys import Table, catalog_row
from garage_lite.core.table.schema import Update, View
from garage_lite.core.text.message import coded


def stored_bucket(view: View, bucket_id: BucketId) -> Bucket:
    """Return the bucket. Raises NoSuchBucket if it is unknown or deleted."""
    row = view.get(catalog_row(Table.BUCKET, bucket_id))
    bucket = None if row is None else Bucket.decode(bucket_id, row)
    if bucket is None or bucket.deleted:
        raise NoSuchBucket
    return bucket


def stored_key(view: View, access_key_id: str) -> AccessKey:
    """Return the access key. Raises NoSuchAccessKey if it is unknown or deleted."""
    row = view.get(catalog_row(Table.KEY, access_key_id.encode()))
    key = None if row is None else AccessKey.decode(access_key_id, row)
    if key is None or key.deleted:
        raise NoSuchAccessKey
    return key


def bucket_or_none(view: View, bucket_id: bytes) -> Bucket | None:
    try:
        return stored_bucket(view, BucketId(bucket_id))
    except NoSuchBucket:
        return None


def global_target(view: View, name: str) -> Bucket | None:
    """Return the bucket that a global alias points to, or None if the name is free."""
    row = view.get(catalog_row(Table.ALIAS, name.encode()))
    target = None if row is None else Alias.decode(row).target.value
    return None if target is None else bucket_or_none(view, target)


def stored_claim(view: View, name: str) -> Claim | None:
    """Return a global alias with its age and bucket, or None if the name is free."""
    row, bucket = view.get(catalog_row(Table.ALIAS, name.encode())), global_target(view, name)
    if row is None or bucket is None:
        return None
    return Claim.of(name, Alias.decode(row).target.timestamp_us, bucket)


def local_target(view: View, name: str, key: AccessKey) -> Bucket | None:
    """Return the bucket that the key's local alias points to, or None if the name is free."""
    target = key.local_aliases.get(name)
    return None if target is None else bucket_or_none(view, bytes.fromhex(target))


def target_of(view: View, name: str, key: AccessKey) -> Bucket | None:
    """Return the bucket that `name` resolves to for `key`."""
    return local_target(view, name, key) or global_target(view, name)


def with_alias(bucket: Bucket, name: str, stamp: int) -> Bucket:
    return replace(bucket, aliases=bucket.aliases.set(name, True, stamp))


def without_alias(bucket: Bucket, name: str, stamp: int) -> Bucket:
    return replace(bucket, aliases=bucket.aliases.set(name, None, stamp))


def with_local_alias(bucket: Bucket, key: AccessKey, name: str, stamp: int) -> Bucket:
    names = bucket.local_aliases.set(f"{key.id}:{name}", True, stamp)
    return replace(bucket, local_aliases=names)


def without_local_alias(bucket: Bucket, key: AccessKey, name: str, stamp: int) -> Bucket:
    names = bucket.local_aliases.set(f"{key.id}:{name}", None, stamp)
    return replace(bucket, local_aliases=names)


def global_aliases_of(bucket: Bucket) -> list[str]:
    return [name for name, _ in bucket.aliases.items()]


def local_aliases_of(bucket: Bucket) -> list[tuple[str, str]]:
    """Return the bucket's local aliases as sorted (access key id, name) pairs."""
    joined = [entry.partition(":") for entry, _ in bucket.local_aliases.items()]
    return [(key_id, name) for key_id, _, name in joined]


def require_own_rights(key: AccessKey) -> None:
    """Raise NotAllowedHere if the key can't be given anything, because it belongs to an account."""
    if key.account:
        raise NotAllowedHere(
            coded(
                "key.of_account",
                t"The key {key.id} has the rights of the account {row_name(key.account)}. Give the"
                t" access to that account instead.",
                names="key name",
            )
        )


def with_permissions(bucket: Bucket, key: AccessKey, rights: Permission, stamp: int) -> Bucket:
    """Return the bucket with the key's permissions set to `rights`."""
    if rights:
        require_own_rights(key)
    return replace(bucket, keys=bucket.keys.set(key.id, int(rights) or None, stamp))


def bucket_update(bucket: Bucket) -> Update:
    return Update(catalog_row(Table.BUCKET, bucket.id), bucket.encode())


def key_update(key: AccessKey) -> Update:
    return Update(catalog_row(Table.KEY, key.id.encode()), key.encode())


def alias_update(view: View, name: str, target: BucketId | None, stamp: int) -> Update:
    """Return the update that points a global alias to `target`, or removes it if `target` is
    None."""
    row_key = catalog_row(Table.ALIAS, name.encode())
    row = view.get(row_key)
    alias = Alias.decode(row) if row else Alias(Lww(0, None))
    return Update(row_key, Alias(alias.target.set(target, stamp)).encode())


def local_alias_update(key: AccessKey, name: str, target: BucketId | None, stamp: int) -> Update:
    """Return the update that points a local alias to `target`, or removes it if `target` is
    None."""
    value = None if target is None else target.hex()
    return key_update(replace(key, local_aliases=key.local_aliases.set(name, value, stamp)))
