"""In-memory copy of the catalog: buckets, aliases, access keys, accounts, tokens and settings.

The cache is loaded by one scan and then notified of every durable change to these rows, whatever
its origin. Rows change only by merging, so the order of notifications does not matter. Writes are
in `core/store/buckets.py`, `access_keys.py` and `admin_tokens.py`.

In a cluster the cache is only current while this node holds its lease. Callers must call
`ensure_fresh` before they base a decision on it, and `fetch_latest` before they report that
something does not exist. Background work that deletes or replaces objects uses `confirmed_bucket`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from contextlib import suppress
from copy import copy
from typing import Any

from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.cluster.table.settings_lease import SettingsLease
from garage_lite.core.errors import AccessDenied, NoSuchBucket, StorageFailed
from garage_lite.core.ids import BucketId
from garage_lite.core.model.access_keys import AccessKey
from garage_lite.core.model.accounts import Account, folded, row_name
from garage_lite.core.model.admin_tokens import AdminToken
from garage_lite.core.model.buckets import Alias, Bucket
from garage_lite.core.model.host_names import Claim
from garage_lite.core.model.rowkeys import Table, catalog_row, rest_of, table_of
from garage_lite.core.model.settings import Setting
from garage_lite.core.table.specs import SYNCED_TABLES, TableGroup
lazy from garage_lite.core.model.access.identity import Identity


class CatalogCache:
    """The cached catalog. Every lookup is synchronous and costs a few dictionary accesses."""

    def __init__(self, settings: SettingsLease | None) -> None:
        """If `settings` is None, there is no lease and the rows passed to `refresh` are the whole
        catalog."""
        self._lease = settings
        self._buckets: dict[BucketId, Bucket] = {}
        self._aliases: dict[str, Alias] = {}
        self._keys: dict[str, AccessKey] = {}
        self._tokens: dict[str, AdminToken] = {}
        self._setting_locks: dict[str, asyncio.Lock] = {}
        self._accounts: dict[str, Account] = {}
        self._identities: dict[str, Identity] = {}
        """By the id of a key or an account. Emptied when any key or account changes."""
        self.granted: set[BucketId] = set()
        """The buckets in which an account has had a grant since the node started."""
        self._cluster_settings: dict[str, Setting] = {}
        self._local_names: dict[str, set[str]] = {}
        """Maps a name to the ids of the keys that have, or had, it as a local alias."""
        self.on_account: Callable[[], None] | None = None
        """Called after the row of an account has changed."""

    @classmethod
    async def load(cls, tables: TableCoordinator) -> CatalogCache:
        """Return a cache that holds all existing rows and follows later changes to `tables`."""
        catalog = cls(tables.settings)
        tables.replica.listen(catalog.refresh)
        for table in SYNCED_TABLES[TableGroup.CATALOG]:
            start, end = catalog_row(table, b""), bytes((table + 1, 0))
            async for keys, values in tables.scan(start, end):
                for key, value in zip(keys, values, strict=True):
                    catalog.refresh(key, value)
        return catalog

    def as_last_known(self) -> CatalogCache:
        """Return a view of the same entries that needs no lease, and so may be out of date."""
        view = copy(self)
        view._lease = None
        return view

    @property
    def is_fresh(self) -> bool:
        """Whether the cache holds every acknowledged change. Only newly created entries may be
        missing."""
        return self._lease is None or self._lease.valid

    async def ensure_fresh(self) -> None:
        """Ensure that the cache holds every change acknowledged before the call. Raises
        QuorumNotReached."""
        if self._lease is not None:
            await self._lease.fresh()

    async def fetch_latest(self) -> None:
        """Like `ensure_fresh`, but also fetch newly created entries. Raises QuorumNotReached."""
        if self._lease is not None:
            await self._lease.refresh()

    async def confirm_rules(self) -> None:
        """Like `ensure_fresh`, but ask peers even if the read quorum is one."""
        if self._lease is not None:
            await self._lease.confirm()

    async def confirmed_bucket(self, bucket_id: BucketId, *, for_rules: bool = False) -> Bucket:
        """Renew the lease and return the bucket. Raises NoSuchBucket or QuorumNotReached.

        Call this for each batch that deletes or replaces objects, after the reads that select them.
        Set `for_rules` if the settings themselves order the deletion, rather than a request.
        """
        await (self.confirm_rules() if for_rules else self.ensure_fresh())
        return self.bucket_by_id(bucket_id)

    def refresh(self, key: bytes, value: bytes | None) -> None:
        """Merge a changed row into the cache, or drop it if `value` is None.

        Rows of other tables are ignored. Raises StorageFailed if the row cannot be decoded.
        """
        table, suffix = table_of(key), rest_of(key)
        if table == Table.BUCKET:
            self._refresh_bucket(BucketId(suffix), value)
        elif table == Table.ALIAS:
            self._refresh_alias(_text(suffix), value)
        elif table == Table.KEY:
            self._identities.clear()
            self._refresh_key(_text(suffix), value)
        elif table == Table.ACCOUNT:
            self._identities.clear()
            self._refresh_account(_text(suffix), value)
            if account := self._accounts.get(_text(suffix)):
                self.granted.update(each.bucket for each in account.grants())
        elif table == Table.TOKEN:
            self._refresh_token(_text(suffix), value)
        elif table == Table.SETTING:
            self._refresh_setting(_text(suffix), value)

    def _refresh_bucket(self, bucket_id: BucketId, value: bytes | None) -> None:
        if value is None:
            self._buckets.pop(bucket_id, None)
            return
        row = Bucket.decode(bucket_id, value)
        known = self._buckets.get(bucket_id)
        self._buckets[bucket_id] = row.merge(known) if known else row

    def _refresh_alias(self, name: str, value: bytes | None) -> None:
        if value is None:
            self._aliases.pop(name, None)
            return
        row = Alias.decode(value)
        known = self._aliases.get(name)
        self._aliases[name] = row.merge(known) if known else row

    def _refresh_key(self, key_id: str, value: bytes | None) -> None:
        if value is None:
            self._keys.pop(key_id, None)
            return
        row = AccessKey.decode(key_id, value)
        known = self._keys.get(key_id)
        self._keys[key_id] = row.merge(known) if known else row
        for name in row.local_aliases.entries:
            self._local_names.setdefault(name, set()).add(key_id)

    def _refresh_account(self, name: str, value: bytes | None) -> None:
        if value is None:
            self._accounts.pop(name, None)
            return
        row = Account.decode(value)
        known = self._accounts.get(name)
        self._accounts[name] = row.merge(known) if known else row
        if self.on_account is not None:
            self.on_account()

    def _refresh_token(self, token_id: str, value: bytes | None) -> None:
        if value is None:
            self._tokens.pop(token_id, None)
            return
        row = AdminToken.decode(token_id, value)
        known = self._tokens.get(token_id)
        self._tokens[token_id] = row.merge(known) if known else row

    def _refresh_setting(self, name: str, value: bytes | None) -> None:
        if value is None:
            self._cluster_settings.pop(name, None)
            return
        row = Setting.decode(value)
        known = self._cluster_settings.get(name)
        self._cluster_settings[name] = row.merge(known) if known else row

    def bucket_by_id(self, bucket_id: BucketId) -> Bucket:
        """Return the bucket. Raises NoSuchBucket if it is unknown or deleted."""
        bucket = self._buckets.get(bucket_id)
        if bucket is None or bucket.deleted:
            raise NoSuchBucket
        return bucket

    def resolve(self, name: str, access_key_id: str | None = None) -> Bucket:
        """Resolve a client's bucket name, trying the key's local alias before the global alias.

        Raises NoSuchBucket.
        """
        key = self._keys.get(access_key_id) if access_key_id else None
        local = key.local_aliases.get(name) if key and not key.deleted else None
        if local:
            return self.bucket_by_id(BucketId(bytes.fromhex(local)))
        alias = self._aliases.get(name)
        if alias is None or alias.target.value is None:
            raise NoSuchBucket
        return self.bucket_by_id(BucketId(alias.target.value))

    def claim(self, name: str) -> Claim | None:
        """Return a global alias with its age and bucket, or None if the name is free."""
        if (alias := self._aliases.get(name)) is None or alias.target.value is None:
            return None
        if (bucket := self._buckets.get(BucketId(alias.target.value))) is None or bucket.deleted:
            return None
        return Claim.of(name, alias.target.timestamp_us, bucket)

    def buckets_named(self, name: str) -> list[Bucket]:
        """Return every bucket with this alias: first the global one, then those of local
        aliases."""
        found: dict[BucketId, Bucket] = {}
        for key_id in (None, *sorted(self._local_names.get(name, ()))):
            with suppress(NoSuchBucket):
                bucket = self.resolve(name, key_id)
                found[bucket.id] = bucket
        return list(found.values())

    async def find(self, name: str, access_key_id: str | None = None) -> Bucket:
        """Like `resolve`, but on a miss query the peers in case the name was just created.

        Raises NoSuchBucket or QuorumNotReached.
        """
        try:
            return self.resolve(name, access_key_id)
        except NoSuchBucket:
            await self.fetch_latest()
        return self.resolve(name, access_key_id)

    def key(self, access_key_id: str) -> AccessKey | None:
        """Return the key, or None if it is unknown or deleted. An expired key is returned."""
        key = self._keys.get(access_key_id)
        return None if key is None or key.deleted else key

    def account_of_key(self, access_key_id: str) -> str:
        """Return the id of a key's account, also after the key's deletion. It is "" without one."""
        return key.account if (key := self._keys.get(access_key_id)) else ""

    def has_had_key(self, access_key_id: str) -> bool:
        """Return whether the key exists, or its deletion is still on record."""
        return access_key_id in self._keys

    def resembles_secret(self, text: str) -> bool:
        """Return whether `text` contains the start or the end of an access key's secret."""
        secrets = (key.secret for key in self._keys.values() if key.secret)
        return any(secret[:6] in text or secret[-6:] in text for secret in secrets)

    def buckets(self) -> list[Bucket]:
        """Return all buckets, sorted by id."""
        alive = (bucket for bucket in self._buckets.values() if not bucket.deleted)
        return sorted(alive, key=lambda bucket: bucket.id)

    def buckets_of(self, access_key_id: str, among: Iterable[Bucket] | None = None) -> list[Bucket]:
        """Return the buckets for which the key has a permission or a local alias, sorted by id."""
        key = self.key(access_key_id)
        named = {target for _, target in key.local_aliases.items()} if key else set()
        return [
            bucket
            for bucket in (self.buckets() if among is None else among)
            if bucket.keys.get(access_key_id) or bucket.id.hex() in named
        ]

    def access_keys(self) -> list[AccessKey]:
        """Return all access keys, sorted by id."""
        alive = (key for key in self._keys.values() if not key.deleted)
        return sorted(alive, key=lambda key: key.id)

    def deleted_keys(self) -> list[AccessKey]:
        """Return the keys whose deletion is on record. They keep their name and their account."""
        return [key for key in self._keys.values() if key.deleted]

    def keys_of(self, account_id: str, *, deleted: bool = False) -> list[AccessKey]:
        """Return an account's keys, and with `deleted` also those that it had."""
        own = (key for key in self._keys.values() if key.account == account_id)
        return sorted((key for key in own if deleted or not key.deleted), key=lambda key: key.id)

    def account(self, account_id: str) -> Account | None:
        """Return the account, or None if it is unknown or deleted. A disabled one is returned."""
        found = self._accounts.get(row_name(account_id))
        return None if found is None or found.deleted or found.id != account_id else found

    def has_deleted_account(self, account_id: str) -> bool:
        return row_name(account_id) in self._accounts and self.account(account_id) is None

    def account_named(self, name: str) -> Account | None:
        found = self._accounts.get(folded(name))
        return None if found is None or found.deleted else found

    def accounts(self) -> list[Account]:
        """Return all accounts, sorted by name."""
        return [each for _, each in sorted(self._accounts.items()) if not each.deleted]

    def identity(self, principal: str) -> Identity:
        """Return the rights of the key or account with this id.

        Raises AccessDenied if the account is disabled or deleted.
        """
        if (found := self._identities.get(principal)) is not None:
            return found
        key, account = self.key(principal), None
        if key is None or key.account:
            account = self.account(principal if key is None else key.account)
            if account is None or not account.is_active:
                raise AccessDenied("Access Denied. The account is disabled or deleted.")
        found = self._identities[principal] = Identity(key, account)
        return found

    def admin_token(self, token_id: str) -> AdminToken | None:
        """Return the token, or None if it is unknown or deleted. An expired token is returned."""
        token = self._tokens.get(token_id)
        return None if token is None or token.deleted else token

    def admin_tokens(self) -> list[AdminToken]:
        """Return all admin tokens, sorted by id."""
        alive = (token for token in self._tokens.values() if not token.deleted)
        return sorted(alive, key=lambda token: token.id)

    def setting(self, name: str) -> Any:
        """Return a cluster-wide setting, or None if it is not set. The caller must not mutate
        it."""
        found = self._cluster_settings.get(name)
        return None if found is None else found.value.value

    def settings(self, prefix: str) -> dict[str, Any]:
        """Return the settings whose names start with `prefix`. The caller must not mutate them."""
        names = sorted([name for name in self._cluster_settings if name.startswith(prefix)])
        return {name: value for name in names if (value := self.setting(name)) is not None}

    def setting_lock(self, name: str) -> asyncio.Lock:
        """Return the lock for a setting that only this node writes. In a cluster, one of two
        concurrent changes can otherwise be lost."""
        return self._setting_locks.setdefault(name, asyncio.Lock())

    @property
    def settings_count(self) -> int:
        """Number of setting names that have ever been set."""
        return len(self._cluster_settings)


def _text(suffix: bytes) -> str:
    try:
        return suffix.decode()
    except UnicodeDecodeError as error:
        raise StorageFailed("a row's key is not UTF-8") from error
