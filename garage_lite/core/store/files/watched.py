"""Makes a client's writes, and reports the files that they lose or bring back to the alerts.

A file is lost when its current version is deleted, or replaced by other content. Not counted are:

- empty files, and those that programs routinely delete (`is_auxiliary`);
- a deleted file whose content was just stored elsewhere, and is still there;
- an alert's damage that is replaced by a lost content;
- the keys and the confirmed deletions that core/model/changes/watching.py exempts.

Lifecycle rules, imports and restores call the store directly.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from functools import partial
from posixpath import basename, splitext
from typing import Final, NamedTuple

from garage_lite.core.errors import CallerError, GarageLiteError, NodeError
from garage_lite.core.ids import BucketId
from garage_lite.core.model.authors import ADMINISTRATOR
from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.model.changes.bursts import (
    HOUR_MS,
    PAUSE_MS,
    Burst,
    common_folder,
    fingerprint,
)
from garage_lite.core.model.changes.copies import Copy
from garage_lite.core.model.changes.watching import has_other_owner, unwatched_keys
from garage_lite.core.model.former_names import former_paths
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.system_files import is_auxiliary
from garage_lite.core.store.catalog.bucket_rows import global_aliases_of
from garage_lite.core.store.copy import CopyRequest
from garage_lite.core.store.files.scope import Scope, Store
from garage_lite.core.store.multipart.complete import CompleteRequest, CompleteResult
from garage_lite.core.store.objects.delete import DeleteKey, Results
from garage_lite.core.store.objects.requests import PutRequest
from garage_lite.core.tasks import cancel_and_wait

log = logging.getLogger(__name__)

_LOOKUPS_MAX: Final = 64
_NAME_CHARACTERS_MAX: Final = 100
Found = ObjectVersion | None


class _Deleted(NamedTuple):
    request: DeleteKey
    old: ObjectVersion


class Watched:
    def __init__(self, store: Store, bucket: Bucket, by: str) -> None:
        """Make one for each write of this author, before it begins."""
        self._store = store
        self._bucket = bucket
        self._by = by
        self._storage = store.objects.storage
        self._changes = self._storage.mass_changes
        self._is_counted = by not in unwatched_keys(bucket)
        self._changed_ms = store.clock.now_ms()
        """No later than the date of the write, so that an Undo from this time includes it."""

    @classmethod
    def of(cls, files: Scope) -> Watched:
        return cls(files.store, files.bucket, files.rights.principal.author)

    @property
    def _keeps_versions(self) -> bool:
        return self._bucket.versioning.value == Versioning.ENABLED

    @property
    def _is_in_console(self) -> bool:
        return self._by.startswith(ADMINISTRATOR)

    # --- reading what a write is about to lose

    async def current(self, *keys: bytes) -> list[Found]:
        """Return the current versions, if their loss would count."""
        if not self._is_counted:
            return [None] * len(keys)
        return await self._heads(self._bucket.id, keys)

    async def _heads(self, bucket: BucketId, keys: Sequence[bytes]) -> list[Found]:
        """A failed read must not fail the write."""
        found: list[Found] = []
        try:
            for at in range(0, len(keys), _LOOKUPS_MAX):
                found += await self._store.objects.heads(bucket, keys[at : at + _LOOKUPS_MAX])
        except NodeError as error:
            log.info("The count of changed files may be wrong: %s", error.message)
        return found + [None] * (len(keys) - len(found))

    def _read_ahead(self, key: bytes) -> asyncio.Task[list[Found]] | None:
        """Start `current` beside a write, if that saves a round trip. The read may then come too
        late, so the bucket must keep the replaced version."""
        if not self._is_counted or not self._keeps_versions:
            return None
        return self._storage.tables.active.read_ahead(partial(self.current, key))

    async def _version_before(self, key: bytes, new: ObjectVersion) -> Found:
        bucket = self._bucket.id
        try:
            page = await self._store.listing.versions(
                bucket, prefix=key, key_marker=key, version_marker=new.version_id, limit=1
            )
            for entry in page.entries:
                if entry.key == key and not entry.is_marker:
                    return await self._store.objects.head(bucket, key, entry.version_id)
        except GarageLiteError as error:
            log.info("The count of changed files may be wrong: %s", error.message)
        return None

    # --- writes

    async def put(self, request: PutRequest) -> ObjectVersion:
        reading = self._read_ahead(request.key)
        if reading is None:
            (old,) = await self.current(request.key)
            new = await self._store.objects.put(request)
        else:
            try:
                new = await self._store.objects.put(request)
            except BaseException:
                await cancel_and_wait(reading)
                raise
            (old,) = await reading
            if old is not None and old.timestamp >= new.timestamp:
                old = await self._version_before(request.key, new)
        self._written(request.key, old, new)
        self._stored(request.key, new)
        return new

    async def complete(self, request: CompleteRequest) -> CompleteResult:
        (old,) = await self.current(request.key)
        result = await self._store.uploads.complete(request)
        if result.version is not None:
            self._written(request.key, old, result.version)
            self._stored(request.key, result.version)
        return result

    async def copy_object(self, request: CopyRequest) -> tuple[ObjectVersion, ObjectVersion]:
        (old,) = await self.current(request.key)
        new, source = await self._store.copies.copy_object(request)
        if (request.source.bucket, request.source.key) != (request.bucket.id, request.key):
            self._written(request.key, old, new)
            self.copied(request.source.bucket, source, request.key, new.etag)
        elif request.source.version_id is not None:  # This is how S3 restores an old version.
            self._changes.note_stored(self._bucket.id.hex(), request.key, source.etag)
        return new, source

    def renamed(self, key: bytes, old: Found, moved: ObjectVersion) -> None:
        """Report a file that was renamed to this key, where it may have replaced `old`."""
        self._stored(key, moved)
        if old is not None and old.etag != moved.etag:
            self._replaced(key, old, moved)

    def _written(self, key: bytes, old: Found, new: ObjectVersion) -> None:
        if old is not None and old.etag == new.etag:
            return
        self._changes.note_stored(self._bucket.id.hex(), key, new.etag)
        if old is not None:
            self._changed_ms = new.mtime_ms
            self._replaced(key, old, new)

    def _replaced(self, key: bytes, old: ObjectVersion, new: ObjectVersion) -> None:
        bucket = self._bucket.id.hex()
        if self._changes.is_repair(bucket, old, new):
            self._changes.records.on_return(bucket)
        else:
            self.lost(key, old)

    async def delete_many(
        self, bucket: Bucket, keys: Sequence[DeleteKey], found: Sequence[Found] = ()
    ) -> Results:
        """`found` are the current versions, if the caller has read them."""
        if self._is_in_console:
            self._is_counted = has_other_owner(bucket, self._by, self._store.catalog.accounts())
        found = found or await self.current(*(each.key for each in keys))
        results = await self._store.objects.delete_many(bucket, keys)
        deleted = []
        for request, old, result in zip(keys, found, results, strict=True):
            if isinstance(result, CallerError):
                continue
            if request.version_id is not None and result.delete_marker:
                self._changes.note_restored(bucket.id.hex(), request.key)
            elif old is not None and request.version_id in (None, old.version_id):
                deleted.append(_Deleted(request, old))
        if self._is_counted:
            for request, old in await self._without_copy(deleted):
                self.lost(request.key, old, request)
        return results

    # --- copies

    def _stored(self, key: bytes, new: ObjectVersion) -> None:
        """Note that this key has just got a content, which other files of the bucket may have."""
        copy = Copy(self._bucket.id, key, new.etag, self._store.clock.monotonic_ms())
        self._changes.copies.add((self._bucket.id, new.etag), copy)

    def copied(
        self, origin: BucketId, source: ObjectVersion, key: bytes, etag: bytes | None = None
    ) -> None:
        """Note that a version of `origin` was copied to this key, or to an upload for it."""
        copy = Copy(self._bucket.id, key, etag, self._store.clock.monotonic_ms())
        if origin == self._bucket.id:
            self._changes.copies.add((origin, source.id), copy)
        else:
            self._changes.copies.add((self._by, source.id), copy)

    def _take_copies(self, deleted: _Deleted) -> list[Copy]:
        """Return the copies that anybody has made in the bucket, and the author elsewhere."""
        bucket, old = self._bucket.id, deleted.old
        now_ms = self._store.clock.monotonic_ms()
        originals = (bucket, old.id), (bucket, old.etag), (self._by, old.id)
        taken = [self._changes.copies.take(each, now_ms) for each in originals]
        return [
            copy
            for copy in taken
            if copy is not None and (copy.bucket, copy.key) != (bucket, deleted.request.key)
            if not is_auxiliary(copy.key)  # Deleting that copy would not count either.
        ]

    async def _without_copy(self, deleted: Sequence[_Deleted]) -> list[_Deleted]:
        """The copies are read after the deletion, which may have included them."""
        by_bucket: dict[BucketId, list[tuple[_Deleted, Copy]]] = {}
        for each in deleted:
            for copy in self._take_copies(each):
                by_bucket.setdefault(copy.bucket, []).append((each, copy))
        excused: set[bytes] = set()
        for bucket, pairs in by_bucket.items():
            versions = await self._heads(bucket, [copy.key for _, copy in pairs])
            for (each, copy), version in zip(pairs, versions, strict=True):
                if version and version.size == each.old.size and copy.etag in (None, version.etag):
                    excused.add(each.request.key)
                    self._changes.records.counter.count_again((bucket.hex(), self._by), copy.key)
        return [each for each in deleted if each.request.key not in excused]

    # --- counting

    def lost(self, key: bytes, old: ObjectVersion, deletion: DeleteKey | None = None) -> None:
        """Count a file that was replaced, or else deleted by this request."""
        bucket = self._bucket
        now_ms = self._store.clock.now_ms()
        names = _lost_names(key, old, self._by, min(self._changed_ms, now_ms))
        if not old.size or not names:
            return
        is_permanent = deletion is not None and deletion.version_id is not None
        change = Burst(
            bucket=bucket.id.hex(),
            by=self._by,
            first_ms=min(names.values()),
            last_ms=now_ms,
            id=f"{now_ms:011x}{self._storage.entropy.token(3).hex()}",
            folder=common_folder(*(name.decode(errors="replace") for name in names)),
            deleted=int(deletion is not None),
            replaced=int(deletion is None),
            distinct=1,
            has_versions=self._keeps_versions and not is_permanent,
            bucket_name=min(global_aliases_of(bucket), default=bucket.id.hex()[:16]),
            by_name=self._author_name(),
            is_confirmed=self._is_in_console and deletion is not None,
            contents=(fingerprint(old.etag),),
            has_all_contents=True,
        )
        self._changes.count(change, names)

    def _author_name(self) -> str:
        if device := self._store.catalog.key(self._by):
            return device.name.value[:_NAME_CHARACTERS_MAX]
        account = self._store.catalog.account(self._by.removeprefix(ADMINISTRATOR))
        return account.name if account else ""


def _lost_names(key: bytes, old: ObjectVersion, by: str, at_ms: int) -> dict[bytes, int]:
    """Return the names that count, each with the time at which it lost the file.

    Ransomware and editors may rename a file first. The author's last rename is therefore part of
    the loss if it was recent. A new extension is rarely tidying, and stays recent for longer.
    """
    names = {key: at_ms}
    for former in former_paths(old.attributes, key)[-1:]:
        if former.path is None or former.renamed_by not in (by, None):
            continue
        is_only_moved = basename(former.path) == basename(key)
        has_new_extension = splitext(former.path)[1] != splitext(key)[1]
        is_recent = 0 <= at_ms - former.until_ms < (HOUR_MS if has_new_extension else PAUSE_MS)
        if is_recent and not is_only_moved:
            names[former.path] = former.until_ms
    return {name: lost_ms for name, lost_ms in names.items() if not is_auxiliary(name)}
