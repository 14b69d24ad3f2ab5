"""Stores a source's settings in a bucket, unless the owner has changed them here.

An import records a digest of each value that it stores:

    Bucket.documents["import"] = {"source": URL, "settings": {name: digest}}

A later import from that source may replace a value that still has its digest. Any other value is
the owner's. The record is written after the settings, so a crash in between can only make an
imported value look like the owner's.
"""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable
from contextlib import suppress
from hashlib import blake2b
from typing import Any, Final, NamedTuple

from garage_lite.core.crdt import Lww
from garage_lite.core.errors import GarageLiteError, NoSuchBucket, NotAllowedHere, Unavailable
from garage_lite.core.ids import BucketId
from garage_lite.core.model.buckets import Bucket, Permission
from garage_lite.core.model.object_lock.configuration import is_lock_enabled
from garage_lite.core.store.bucket_config import BucketConfig
from garage_lite.core.store.bucket_settings import (
    ENCRYPTION,
    IMPORT_RECORD,
    OBJECT_LOCK,
    VERSIONING,
    BucketSetting,
)
from garage_lite.core.text.message import from_template, said
from garage_lite.services.transfer.takeover.notes import Kind, Notes

PERMISSIONS: Final = "permissions of "
"""Followed by an access key id, this names a setting."""


class Part(NamedTuple):
    """What an import takes over like a `BucketSetting`, although it is not a whole one."""

    title: str
    register: Callable[[Bucket], Lww[Any]]
    store: Callable[[BucketConfig, Bucket, Any], Awaitable[None]]


Item = BucketSetting | Part

# Object Lock is enabled before the copy, and its default retention is set after it.
LOCK_SWITCH: Final = Part(
    OBJECT_LOCK.title,
    lambda bucket: Lww(0, is_lock_enabled(bucket) or None),
    lambda config, bucket, _: config.set(bucket, OBJECT_LOCK, {}),
)
RETENTION: Final = Part(
    "default retention",
    lambda bucket: Lww(0, OBJECT_LOCK.value(bucket) or None),
    lambda config, bucket, default: config.set(bucket, OBJECT_LOCK, default or {}),
)
_NEVER_REMOVED: Final = (VERSIONING, LOCK_SWITCH, ENCRYPTION)


def permissions_of(key_id: str) -> Part:
    async def store(config: BucketConfig, bucket: Bucket, bits: int | None) -> None:
        had, wanted = bucket.permissions_of(key_id), Permission(bits or 0)
        if had & ~wanted:
            await config.buckets.deny(bucket.id, key_id, had & ~wanted)
        if wanted & ~had:
            await config.buckets.allow(bucket.id, key_id, wanted)

    title = from_template(PERMISSIONS + "{}", key_id)
    return Part(title, lambda bucket: bucket.keys.entries.get(key_id, Lww(0, None)), store)


def is_changed_here(local: Lww[Any], recorded: str | None) -> bool:
    """Return whether the owner has set or removed a value. `recorded` is the digest of the value
    that an import stored last, if any."""
    if recorded is not None:
        return recorded != digest(local.value)
    return local.timestamp_us > 0 or local.value is not None


def digest(value: Any) -> str:
    return blake2b(json.dumps(value, sort_keys=True).encode(), digest_size=8).hexdigest()


def record_of(bucket: Bucket, source: str) -> dict[str, str] | None:
    """Return the digests of an earlier import from this source, or None if there was none."""
    record = bucket.documents.get(IMPORT_RECORD)
    return dict(record["settings"]) if record and record["source"] == source else None


class SettingsWriter:
    """Writes the settings of one bucket. Its methods raise Unavailable and NoSuchBucket."""

    def __init__(
        self, config: BucketConfig, bucket_id: BucketId, source: str, notes: Notes
    ) -> None:
        self._config = config
        self._id = bucket_id
        self._source = source
        self._notes = notes
        self.recorded = record_of(self.bucket, source) or {}

    @property
    def bucket(self) -> Bucket:
        return self._config.catalog.bucket_by_id(self._id)

    def has(self, item: Item, wanted: Any) -> bool:
        return digest(item.register(self.bucket).value) == digest(wanted)

    async def take(self, item: Item, wanted: Any) -> bool:
        """Make a setting equal to the source's, and return whether it is. None removes it."""
        name, bucket = item.title, self.bucket
        if wanted is None and (name not in self.recorded or item in _NEVER_REMOVED):
            return self.has(item, None)
        if not self.has(item, wanted):
            if is_changed_here(item.register(bucket), self.recorded.get(name)):
                self._notes.add(
                    Kind.CONFLICT, said(t"Kept as set here, unlike at the source: {name:message}.")
                )
                return False
            try:
                await self._store(bucket, item, wanted)
            except Unavailable, NoSuchBucket:
                raise
            except GarageLiteError as error:
                self._notes.skip(name, error.message)
                return False
            if wanted is None:
                self._notes.add(
                    Kind.WARNING, said(t"Removed what an earlier import set: {name:message}.")
                )
        self.recorded[name] = digest(wanted)
        if wanted is not None and name.startswith(PERMISSIONS):
            self._notes.count("permissions of keys")
        elif wanted is not None:
            self._notes.take(name)
        return True

    async def withdraw(self, item: Item) -> bool:
        """Remove a setting if an import has stored it. Return whether it did."""
        bucket = self.bucket
        value = item.register(bucket).value
        if value is None or self.recorded.get(item.title) != digest(value):
            return False
        await self._store(bucket, item, None)
        self.recorded[item.title] = digest(None)
        await self.save_record()
        return True

    async def save_record(self) -> None:
        if record_of(self.bucket, self._source) != self.recorded:
            with suppress(NotAllowedHere):
                record = {"source": self._source, "settings": self.recorded}
                await self._config.buckets.configure(self._id, {IMPORT_RECORD: record})

    async def _store(self, bucket: Bucket, item: Item, value: Any) -> None:
        if isinstance(item, Part):
            await item.store(self._config, bucket, value)
        else:
            await self._config.set(bucket, item, value, based_on=bucket)
