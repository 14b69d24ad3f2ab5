"""Stores a source's settings in a bucket, unless the owner has changed them here.

An import records a digest of each value that it stores:

    Bucket.documents["import"] = {"source": URL, "settings": {name: digest}}

A later import from that source may replace a value that still has its digest. Any other value is
the owner's. The record is written after the settings, so a crash in between can only make an
imported value look like the owner's. While older nodes could not read the record, it is not
written, with the same result.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from contextlib import suppress
from enum import Enum
from hashlib import blake2b
from typing import Any, Final, NamedTuple

from garage_lite.core.crdt import Lww
from garage_lite.core.errors import GarageLiteError, NoSuchBucket, NotAllowedHere, Unavailable
from garage_lite.core.ids import BucketId
from garage_lite.core.model.access import settings as access_settings
from garage_lite.core.model.access.settings import Block, Ownership
from garage_lite.core.model.buckets import Bucket, Permission, Versioning
from garage_lite.core.model.object_lock import configuration as lock
from garage_lite.core.model.vault import MAX_RETENTION
from garage_lite.core.store.access import BucketAccess
from garage_lite.core.store.buckets import Setting
from garage_lite.core.store.objects import sse_s3
from garage_lite.core.wire.features import Feature
from garage_lite.services.transfer.takeover import documents as names
from garage_lite.services.transfer.takeover.notes import Kind, Notes

RECORD: Final = "import"
PERMISSIONS: Final = "permissions of "
"""Followed by an access key id, this names a setting."""

_FIELDS: Final[Mapping[str, Setting]] = {
    names.CORS: "cors",
    names.TAGS: "tags",
    names.ACL: "acl",
    names.WEBSITE: "website",
    names.LIFECYCLE: "lifecycle",
    names.QUOTAS: "quotas",
}
_DOCUMENTS: Final = {
    names.ENCRYPTION: sse_s3.DOCUMENT,
    names.MAX_RETENTION: MAX_RETENTION,
    names.BLOCK: access_settings.PUBLIC_ACCESS_BLOCK,
    names.OWNERSHIP: access_settings.OWNERSHIP,
}
_NEVER_REMOVED: Final = (names.VERSIONING, names.OBJECT_LOCK, names.ENCRYPTION)
_UNSET: Final[Lww[Any]] = Lww(0, None)


class Local(NamedTuple):
    value: Any
    was_set: bool
    """Also true for a setting that has been removed."""


class Verdict(Enum):
    SAME = "same"
    STORE = "store"
    KEEP = "keep"


def decide(local: Local, recorded: str | None, wanted: Any) -> Verdict:
    """`recorded` is the digest of the value that an import stored last, if any."""
    if digest(local.value) == digest(wanted):
        return Verdict.SAME
    if recorded is not None:
        return Verdict.STORE if recorded == digest(local.value) else Verdict.KEEP
    return Verdict.KEEP if local.was_set or local.value is not None else Verdict.STORE


def digest(value: Any) -> str:
    return blake2b(json.dumps(value, sort_keys=True).encode(), digest_size=8).hexdigest()


def local_setting(bucket: Bucket, name: str) -> Local:
    register: Lww[Any]
    if name in _FIELDS:
        register = getattr(bucket, _FIELDS[name])
    elif name in _DOCUMENTS:
        register = bucket.documents.entries.get(_DOCUMENTS[name], _UNSET)
    elif name == names.POLICY:
        document = bucket.policy.value
        register = Lww(bucket.policy.timestamp_us, document and document["text"])
    elif name == names.VERSIONING:
        return Local(int(bucket.versioning.value) or None, False)
    elif name == names.OBJECT_LOCK:
        return Local(lock.is_lock_enabled(bucket) or None, False)
    elif name == names.RETENTION:
        return Local(bucket.documents.get(lock.DOCUMENT) or None, False)
    else:
        register = bucket.keys.entries.get(name.removeprefix(PERMISSIONS), _UNSET)
    return Local(register.value, register.timestamp_us > 0)


def record_of(bucket: Bucket, source: str) -> dict[str, str] | None:
    """Return the digests of an earlier import from this source, or None if there was none."""
    record = bucket.documents.get(RECORD)
    return dict(record["settings"]) if record and record["source"] == source else None


class SettingsWriter:
    """Writes the settings of one bucket. Its methods raise Unavailable and NoSuchBucket."""

    def __init__(
        self, access: BucketAccess, bucket_id: BucketId, source: str, notes: Notes
    ) -> None:
        self._access = access
        self._buckets = access.buckets
        self._id = bucket_id
        self._source = source
        self._notes = notes
        self.recorded = record_of(self.bucket, source) or {}

    @property
    def bucket(self) -> Bucket:
        return self._access.catalog.bucket_by_id(self._id)

    def has(self, name: str, wanted: Any) -> bool:
        return digest(local_setting(self.bucket, name).value) == digest(wanted)

    async def take(self, name: str, wanted: Any) -> bool:
        """Make a setting equal to the source's, and return whether it is. None removes it."""
        if wanted is None and (name not in self.recorded or name in _NEVER_REMOVED):
            return self.has(name, None)
        bucket = self.bucket
        verdict = decide(local_setting(bucket, name), self.recorded.get(name), wanted)
        if verdict is Verdict.KEEP:
            self._notes.add(Kind.CONFLICT, f"Kept as set here, unlike at the source: {name}.")
            return False
        if verdict is Verdict.STORE:
            try:
                await self._store(bucket, name, wanted)
            except (Unavailable, NoSuchBucket):
                raise
            except GarageLiteError as error:
                self._notes.skip(name, error.message)
                return False
            if wanted is None:
                self._notes.add(Kind.WARNING, f"Removed what an earlier import set: {name}.")
        self.recorded[name] = digest(wanted)
        if wanted is not None and name.startswith(PERMISSIONS):
            self._notes.count("permissions of keys")
        elif wanted is not None:
            self._notes.take(name)
        return True

    async def withdraw(self, name: str) -> bool:
        """Remove a setting if an import has stored it. Return whether it did."""
        bucket = self.bucket
        value = local_setting(bucket, name).value
        if value is None or self.recorded.get(name) != digest(value):
            return False
        await self._store(bucket, name, None)
        self.recorded[name] = digest(None)
        await self.save_record()
        return True

    async def save_record(self) -> None:
        if record_of(self.bucket, self._source) != self.recorded:
            with suppress(NotAllowedHere):
                self._access.require_feature(Feature.ACCESS_CONTROL)
                record = {"source": self._source, "settings": self.recorded}
                await self._buckets.set_documents(self._id, {RECORD: record})

    async def _store(self, bucket: Bucket, name: str, value: Any) -> None:
        if name in _FIELDS:
            await self._buckets.configure(bucket.id, {_FIELDS[name]: value}, based_on=bucket)
        elif name == names.POLICY:
            document = value and await self._access.check_policy(bucket, value.encode())
            await self._buckets.configure(bucket.id, {"policy": document}, based_on=bucket)
        elif name == names.BLOCK:
            await self._access.set_public_access_block(bucket, value and list(map(Block, value)))
        elif name == names.OWNERSHIP:
            await self._access.set_ownership(bucket, value and Ownership(value))
        elif name == names.ENCRYPTION:
            self._access.require_feature(Feature.ENCRYPTION)
            await self._buckets.set_documents(bucket.id, {sse_s3.DOCUMENT: value})
        elif name == names.VERSIONING:
            await self._buckets.set_versioning(bucket.id, Versioning(value))
        elif name == names.OBJECT_LOCK:
            await self._buckets.set_object_lock(bucket.id, None)
        elif name == names.MAX_RETENTION:
            await self._buckets.set_max_retention(bucket.id, value)
        elif name == names.RETENTION:
            default = value and lock.DefaultRetention(
                lock.LockMode(value["mode"]), value.get("days"), value.get("years")
            )
            await self._buckets.set_object_lock(bucket.id, default)
        else:
            await self._set_permissions(bucket, name.removeprefix(PERMISSIONS), value or 0)

    async def _set_permissions(self, bucket: Bucket, key_id: str, bits: int) -> None:
        had, wanted = bucket.permissions_of(key_id), Permission(bits)
        if had & ~wanted:
            await self._buckets.deny(bucket.id, key_id, had & ~wanted)
        if wanted & ~had:
            await self._buckets.allow(bucket.id, key_id, wanted)
