"""The writes of a person, which count towards a mass change if they delete or replace files.

Applications, lifecycle rules, imports and restores call the store directly, and are not counted.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from posixpath import basename, splitext
from typing import Final

from garage_lite.core.errors import CallerError, NodeError
from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.model.former_names import FORMER_NAMES, FormerName
from garage_lite.core.model.mass_changes import HOUR_MS, PAUSE_MS, Burst, common_folder
from garage_lite.core.model.objects import RENAMED_BY, ObjectVersion
from garage_lite.core.model.system_files import is_auxiliary
from garage_lite.core.store.catalog.bucket_rows import global_aliases_of
from garage_lite.core.store.copy import CopyRequest
from garage_lite.core.store.files.principal import Kind
from garage_lite.core.store.files.scope import Scope, Store
from garage_lite.core.store.multipart.complete import CompleteRequest, CompleteResult
from garage_lite.core.store.objects.delete import DeleteKey, Results
from garage_lite.core.store.objects.requests import PutRequest

log = logging.getLogger(__name__)

_LOOKUPS_MAX: Final = 64
Found = ObjectVersion | None


class Watched:
    def __init__(self, store: Store, bucket: Bucket, by: str) -> None:
        """See `Burst.by`. Make one for each write, before it begins."""
        self._store, self._bucket, self._by = store, bucket, by
        self._changes, self._begun_ms = store.objects.storage.mass_changes, store.clock.now_ms()

    @classmethod
    def of(cls, files: Scope) -> Watched:
        kind, _, id_, _ = files.rights.principal
        return cls(files.store, files.bucket, id_ if kind is Kind.KEY else f"/{id_}")

    async def current(self, *keys: bytes) -> list[Found]:
        found: list[Found] = []
        try:
            for at in range(0, len(keys), _LOOKUPS_MAX):
                found += await self._store.objects.heads(self._bucket.id, keys[at:][:_LOOKUPS_MAX])
        except NodeError as error:
            log.info("A write is not counted as a change of files: %s", error.message)
        return found + [None] * (len(keys) - len(found))

    async def put(self, request: PutRequest) -> ObjectVersion:
        (old,) = await self.current(request.key)
        self._written(request.key, old, new := await self._store.objects.put(request))
        return new

    async def complete(self, request: CompleteRequest) -> CompleteResult:
        (old,) = await self.current(request.key)
        result = await self._store.uploads.complete(request)
        if result.version is not None:
            self._written(request.key, old, result.version)
        return result

    async def copy_object(self, request: CopyRequest) -> tuple[ObjectVersion, ObjectVersion]:
        (old,) = await self.current(request.key)
        new, source = await self._store.copies.copy_object(request)
        if (request.source.bucket, request.source.key) != (request.bucket.id, request.key):
            self._written(request.key, old, new)
            self.copied(source)
        return new, source

    def copied(self, source: ObjectVersion) -> None:
        """Note that deleting this version only completes a move."""
        self._changes.copied.add((self._by, source.id), self._begun_ms)

    def _written(self, key: bytes, old: Found, new: ObjectVersion) -> None:
        self._begun_ms = new.mtime_ms
        self._changes.copied.add((self._by, basename(key), new.etag), new.mtime_ms)
        if old is not None and old.etag != new.etag:
            self.lost(key, old)

    async def delete_many(
        self, bucket: Bucket, keys: Sequence[DeleteKey], found: Sequence[Found] = ()
    ) -> Results:
        """`found` are the current versions, if the caller has read them."""
        found = found or await self.current(*(each.key for each in keys))
        results = await self._store.objects.delete_many(bucket, keys)
        when, now_ms = self._changes.copied.within_day, self._begun_ms
        for each, old, result in zip(keys, found, results, strict=True):
            if old is None or isinstance(result, CallerError) or when((self._by, old.id), now_ms):
                continue
            is_uploaded_again = (
                when((self._by, basename(each.key), old.etag), now_ms) > old.mtime_ms
            )
            if each.version_id in (None, old.version_id) and not is_uploaded_again:
                self.lost(each.key, old, each)
        return results

    def lost(self, key: bytes, old: ObjectVersion, deletion: DeleteKey | None = None) -> None:
        """Count a file that was replaced or deleted."""
        bucket, by, catalog = self._bucket, self._by, self._store.catalog
        now_ms = self._store.clock.now_ms()
        if not old.size or not (names := _names(key, old, by, min(self._begun_ms, now_ms))):
            return
        device, account = catalog.key(by), catalog.account(by[1:])
        is_permanent = deletion is not None and deletion.version_id is not None
        change = Burst(
            bucket.id.hex(),
            by,
            first_ms=min(names.values()),
            last_ms=now_ms,
            id=f"{now_ms:011x}{self._store.objects.storage.entropy.token(3).hex()}",
            folder=common_folder(*(name.decode(errors="replace") for name in names)),
            deleted=int(deletion is not None),
            replaced=int(deletion is None),
            distinct=1,
            has_versions=bucket.versioning.value == Versioning.ENABLED and not is_permanent,
            bucket_name=min(global_aliases_of(bucket), default=bucket.id.hex()[:16]),
            by_name=(device.name.value[:100] if device else account and account.name) or "",
        )
        self._changes.count(change, names)


def _names(key: bytes, old: ObjectVersion, by: str, at_ms: int) -> dict[bytes, int]:
    """Return the names that count, each with the time at which it lost the file. Ransomware and
    editors may rename a file first."""
    names = {key: at_ms}
    note, former = old.attributes.get(RENAMED_BY), old.attributes.get(FORMER_NAMES)
    if note and former and note[0] in (by, None):
        name, renamed_ms = note[1].encode(), FormerName(*former[-1]).until_ms
        limit_ms = PAUSE_MS if splitext(name)[1] == splitext(key)[1] else HOUR_MS
        if basename(name) != basename(key) and 0 <= at_ms - renamed_ms < limit_ms:
            names[name] = renamed_ms
    return {name: lost_ms for name, lost_ms in names.items() if not is_auxiliary(name)}
