"""Reads and changes account rows inside a catalog transaction. Pure."""

from __future__ import annotations

from dataclasses import replace
from functools import lru_cache

from garage_lite.core.errors import InvalidArgument, NoSuchAccount
from garage_lite.core.ids import BucketId
from garage_lite.core.limits import ACCOUNT_BUCKETS_MAX, ACCOUNT_BYTES_MAX
from garage_lite.core.model.accounts import CREATOR, Account, Level, row_name
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.moving_grants import without_orphaned_moves
from garage_lite.core.model.rowkeys import Table, catalog_row
from garage_lite.core.store.catalog.bucket_rows import bucket_or_none, bucket_update
from garage_lite.core.table.schema import Update, View
from garage_lite.core.text.message import coded

_decoded = lru_cache(maxsize=8)(Account.decode)


def account_row(view: View, folded_name: str) -> Account | None:
    row = view.get(catalog_row(Table.ACCOUNT, folded_name.encode()))
    return None if row is None else _decoded(row)


def stored_account(view: View, account_id: str) -> Account:
    """Return the account. Raises NoSuchAccount if it is unknown or deleted."""
    account = account_row(view, row_name(account_id))
    if account is None or account.deleted or account.id != account_id:
        raise NoSuchAccount
    return account


def account_update(account: Account) -> Update:
    return Update(catalog_row(Table.ACCOUNT, row_name(account.id).encode()), account.encode())


def created_buckets(view: View, account: Account) -> list[BucketId]:
    """Return the existing buckets that count against the account's quota."""
    return [each for each in account.bucket_ids() if bucket_or_none(view, each) is not None]


def with_grant(account: Account, bucket: BucketId, folder: str, level: Level, us: int) -> Account:
    """Raises InvalidArgument if the row would be too large. Other changes always have room."""
    # If an earlier grant for this name was revoked while it moved, this one must not move too.
    account = without_orphaned_moves(account, us)
    account = account.with_level(bucket, folder, level, us)
    if len(account.encode()) > ACCOUNT_BYTES_MAX:
        raise InvalidArgument(
            coded("account.too_many_grants", "This account has had too many buckets and folders.")
        )
    return account


def creation_by(
    view: View, account: Account, bucket: Bucket, level: Level, stamp: int
) -> list[Update]:
    """Return the rows of a new bucket in which the account has `level`, and that counts against its
    quota."""
    if len(created_buckets(view, account)) >= ACCOUNT_BUCKETS_MAX:
        raise InvalidArgument(
            coded(
                "account.too_many_buckets",
                t"An account can create {ACCOUNT_BUCKETS_MAX} buckets. Delete one first.",
                names="n",
            )
        )
    created = account.created_buckets.set(bucket.id.hex(), True, stamp)
    account = replace(account, created_buckets=created)
    return [
        bucket_update(replace(bucket, documents=bucket.documents.set(CREATOR, account.id, stamp))),
        account_update(with_grant(account, bucket.id, "", level, stamp)),
    ]
