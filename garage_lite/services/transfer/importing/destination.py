"""A bucket of this cluster as the destination of an import.

An import replaces only what an import of the same source has written, unless the owner chose
`overwrite` (replacing.py). Even then it keeps what a user has written or deleted since the import
began. Every write is conditional on the version that this decision was based on, so a client's
concurrent write is never lost. While versioning is suspended, an old null version counts as
replaced too, because any write removes it.

With `versions`, the source's delete markers are copied under the same rules. The import may then
also remove a version that it wrote earlier and that is out of order or unreadable (plan.py). It
does so only after it has copied that version again.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncGenerator, Awaitable, Callable
from functools import partial
from typing import Final

from garage_lite.core import errors
from garage_lite.core.ids import BucketId
from garage_lite.core.limits import STORED_KEY_BYTES_MAX
from garage_lite.core.model import tags
from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.model.object_lock.retention import lock_of
from garage_lite.core.model.objects import IMPORTED, NULL_VERSION_ID, ObjectVersion
from garage_lite.core.model.rowkeys import is_storable_key, object_prefix
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.store.listing.pages import ListEntry, VersionEntry, VersionListMarker
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.store.objects.presence import has_content
from garage_lite.core.store.objects.requests import ANY, WriteCondition
from garage_lite.core.table.version_history import (
    live_version_by_id,
    newest_live_version,
    version_row_keys,
)
from garage_lite.core.text.message import coded, said, with_code
from garage_lite.services.transfer.engine.interfaces import (
    Entry,
    FatalError,
    History,
    KeyTransfer,
    ObjectChanged,
    ObjectConflict,
    ObjectError,
    TemporaryError,
    TransferError,
    TransferSource,
)
from garage_lite.services.transfer.engine.retry import retry
from garage_lite.services.transfer.importing.journal import Journal
from garage_lite.services.transfer.importing.plan import (
    VERSIONS_PER_KEY_MAX,
    Plan,
    is_copy_of,
    plan_for,
)
from garage_lite.services.transfer.importing.record import ImportOptions
from garage_lite.services.transfer.importing.replacing import (
    ObjectAction,
    action_for_foreign_object,
)
from garage_lite.services.transfer.importing.writer import (
    VersionWriter,
    WriteTarget,
    headers_of,
    local_errors,
    storable,
)

SAME_CONTENT: Final = with_code(
    "The same content was already here, and keeps its own time and metadata.", "import.same_content"
)
CONFLICT: Final = (
    "A different object was written here or came from another source. It was kept. To replace it,"
    " import again with --overwrite."
)
_LATER: Final = coded(
    "import.later", "It was changed, moved or deleted here after the import began, and stays so."
)
_LOST: Final = coded(
    "import.lost_here",
    "The object here can't be read, and this source did not write it. It was kept. To replace it,"
    " import again with --overwrite.",
)


class LocalDestination:
    """See `engine.interfaces.Destination`. The bucket must keep versions if `options.versions`."""

    def __init__(
        self,
        target: WriteTarget,
        catalog: CatalogCache,
        bucket: BucketId,
        options: ImportOptions,
        journal: Journal,
    ) -> None:
        self._target = target
        self._tables = target.storage.tables
        self._listing = Listing(self._tables)
        self._catalog = catalog
        self._bucket_id = bucket
        self._options = options
        self._journal = journal

    async def _locally[T](self, step: Callable[[], Awaitable[T]]) -> T:
        """Take a step in this cluster, with retries. Its errors become those of a transfer."""

        async def attempt() -> T:
            with local_errors():
                return await step()

        return await retry(self._journal.record.report, attempt)

    # --- what is here

    def listing(self) -> AsyncGenerator[History]:
        return self._histories(b"") if self._options.versions else self._objects()

    async def _objects(self, prefix: bytes = b"") -> AsyncGenerator[History]:
        after = b""
        inclusive = False
        while True:
            read = partial(self._listing.objects, self._bucket_id, prefix=prefix)
            page = await self._locally(partial(read, after=after, inclusive=inclusive))
            for entry in page.entries:
                yield (_entry(entry),)
            if page.next is None:
                return
            after, inclusive = page.next

    async def _histories(self, prefix: bytes, limit: int = 1000) -> AsyncGenerator[History]:
        history: list[Entry] = []
        after: VersionListMarker | None = VersionListMarker(b"", None)
        while after is not None:
            read = partial(self._listing.versions, self._bucket_id, prefix=prefix, limit=limit)
            page = await self._locally(
                partial(read, key_marker=after.key, version_marker=after.version_id)
            )
            for entry in map(_entry, page.entries):
                if history and history[0].key != entry.key:
                    yield history
                    history = []
                if len(history) <= VERSIONS_PER_KEY_MAX:
                    history.append(entry)
            after = page.next
        if history:
            yield history

    async def lookup(self, key: str) -> History:
        _check_key(key)
        if self._options.versions:
            async with contextlib.aclosing(self._histories(key.encode(), 100)) as histories:
                first = await anext(histories, ())
            return first if first and first[0].key == key else ()
        current = await self._version(key)
        return (_entry_of(key, current),) if current is not None and current.has_data else ()

    async def _version(self, key: str, version_id: str | None = None) -> ObjectVersion | None:
        """Return the current version or the given one. It may be a delete marker."""
        prefix = object_prefix(self._bucket_id, key.encode())
        if version_id is None:
            found = newest_live_version(await self._locally(lambda: self._tables.versions(prefix)))
            return None if found is None or found.is_tombstone else found
        named = version_row_keys(prefix, version_id)
        rows = await self._locally(lambda: self._tables.versions(prefix, named))
        return live_version_by_id(rows, version_id)

    def _is_imported(self, version: ObjectVersion) -> bool:
        """Return whether an import of this same source wrote the version."""
        return bool(version.attributes.get(IMPORTED) == self._target.source_id)

    async def _bucket(self) -> Bucket:
        """Return the bucket's present settings. Raises FatalError if it can't keep a history."""
        with local_errors():
            bucket = await self._catalog.confirmed_bucket(self._bucket_id)
        if self._options.versions and bucket.versioning.value != Versioning.ENABLED:
            raise FatalError("Versioning was suspended here during the import.")
        return bucket

    # --- copying

    def is_up_to_date(self, wanted: History, found: History) -> bool:
        """Return False, because a listing does not show whether the blocks are there."""
        return False

    async def store(
        self, source: TransferSource, wanted: History, found: History, transfer: KeyTransfer
    ) -> int | None:
        """Copy the versions that a key lacks. `wanted` is the source's listing, `found` ours.

        Return the bytes copied, or None if nothing has changed. Raises ObjectConflict if the key
        has something that the import may not replace.
        """
        key = wanted[0].key
        _check_key(key)
        if max(len(wanted), len(found)) > VERSIONS_PER_KEY_MAX:
            raise ObjectError(
                said(
                    t"The key has more than {VERSIONS_PER_KEY_MAX} versions. Import its current"
                    t" version without --versions."
                )
            )
        current = await self._listed_version(found[0]) if found else None
        sizes = {entry.size for entry in wanted}  # A version of another size is no copy anyway.
        lost = {here for here in found if here.size in sizes and await self._is_lost(here, current)}
        plan = plan_for(wanted, found, lost)
        if not plan.missing:
            has_changed = await self._recheck(source, plan, transfer)
            return 0 if has_changed else None

        if current is not None and not self._is_imported(current):
            is_lost = found[0] in lost
            match action_for_foreign_object(self._options, wanted, found[0], is_lost=is_lost):
                case ObjectAction.KEEP_UNREADABLE:
                    raise ObjectConflict(_LOST)
                case ObjectAction.KEEP_DIFFERENT:
                    raise ObjectConflict(CONFLICT)
                case ObjectAction.KEEP_EQUAL:
                    transfer.note(SAME_CONTENT)
                    return None
        if not self._options.overwrite:
            await self._check_null_version(key)
        await self._recheck(source, plan, transfer)
        newest = current or await self._version(key)  # A listing of objects omits delete markers.
        self._require_unchanged(wanted[0], newest)
        return await self._copy_missing(source, plan, current, transfer)

    async def _listed_version(self, listed: Entry) -> ObjectVersion:
        """Return a key's current version. Raises ObjectChanged unless it is the listed one."""
        current = await self._version(listed.key)
        if current is None or not _is_listed_as(current, listed):
            raise ObjectChanged("The object was changed here during the import.")
        return current

    def _require_unchanged(self, entry: Entry, newest: ObjectVersion | None) -> None:
        """Raise ObjectConflict if a copy would undo what a user did after the import began.

        `newest` is the version or delete marker that the copy would supersede.
        """
        if newest is not None:
            if self._is_imported(newest):
                return
            began = self._journal.record.confirmation
            if began is not None and began.is_before(newest, self._target.storage.clock):
                raise ObjectConflict(_LATER)
        # A rename, or a deletion without versions, leaves no trace. But if this import has copied
        # the entry and its copy is no longer there, a user must have taken it away.
        if self._journal.was_copied(entry):
            raise ObjectConflict(_LATER)

    async def _is_lost(self, here: Entry, current: ObjectVersion | None) -> bool:
        """Return whether a version lacks some of its content, so that it counts as no copy."""
        version = await self._version(here.key, here.version_id) if here.version_id else current
        if version is None:
            return False
        storage = self._target.storage
        return not await self._locally(partial(has_content, storage, self._bucket_id, version))

    async def _check_null_version(self, key: str) -> None:
        """Raise ObjectConflict if a write would remove a version that this source did not write.

        While versioning is suspended, a write removes the null version even if that is an old one.
        """
        bucket = await self._locally(self._bucket)
        if bucket.versioning.value == Versioning.SUSPENDED:
            null = await self._version(key, NULL_VERSION_ID)
            if null is not None and null.has_data and not self._is_imported(null):
                raise ObjectConflict(CONFLICT)

    async def _copy_missing(
        self,
        source: TransferSource,
        plan: Plan,
        current: ObjectVersion | None,
        transfer: KeyTransfer,
    ) -> int:
        """Copy the missing versions in order, remove their earlier copies, and return the size.

        A version that fails does not keep the newer ones out. Its error is raised at the end.
        """
        first_failure: TransferError | None = None
        duplicates = plan.misplaced
        size = 0
        was_unreachable = False
        for entry in plan.missing:
            writer = VersionWriter(self._target, source, entry, transfer)
            try:
                bucket = await self._locally(self._bucket)
                current = await writer.write(bucket, if_still_current(current))
            except ObjectChanged:
                raise
            except (ObjectError, TemporaryError) as error:
                is_unreachable = isinstance(error, TemporaryError)
                is_outage = is_unreachable and was_unreachable
                if entry.version_id is None or is_outage:
                    raise
                was_unreachable = is_unreachable
                first_failure = first_failure or type(error)(
                    said(t"Version {entry.version_id}: {error:message}")
                )
                # An earlier copy of this version is still the only one, and must stay.
                duplicates = [here for here in duplicates if not is_copy_of(entry, here)]
            else:
                size += entry.size
                was_unreachable = False
        if self._options.versions:  # Otherwise an entry names the current version, the new copy.
            for duplicate in duplicates:
                await self._remove_duplicate(duplicate, transfer)
        if first_failure is not None:
            raise first_failure
        return size

    async def _remove_duplicate(self, entry: Entry, transfer: KeyTransfer) -> None:
        """Remove a version that has been copied again, if an import of this source wrote it."""
        version = await self._version(entry.key, entry.version_id)
        if version is None or not self._is_imported(version):
            return

        async def remove() -> None:
            try:
                await self._target.objects.delete(
                    await self._bucket(), entry.key.encode(), entry.version_id
                )
            except errors.ObjectLocked:
                transfer.note("A version is here twice, because its earlier copy is locked.")

        await self._locally(remove)

    async def _recheck(self, source: TransferSource, plan: Plan, transfer: KeyTransfer) -> bool:
        """With `recheck`, update the versions that are here. Return whether any has changed."""
        if not self._options.recheck:
            return False
        changes = [
            await self._update_details(source, pair.wanted, pair.here, transfer)
            for pair in plan.present
        ]
        return any(changes)

    async def _update_details(
        self, source: TransferSource, entry: Entry, here: Entry, transfer: KeyTransfer
    ) -> bool:
        """Give an imported version the source's tags and lock. Return whether anything changed.

        A lock is never weakened.
        """
        version = None if entry.is_marker else await self._version(here.key, here.version_id)
        if version is None or not self._is_imported(version):
            return False
        headers = await headers_of(source, entry, transfer)
        details = await transfer.retry(lambda: source.details(entry, headers))
        bucket = await self._locally(self._bucket)
        wanted = storable(details, bucket, transfer)
        lock = lock_of(version.attributes)
        objects = self._target.objects
        key = here.key.encode()
        version_id = version.version_id

        steps: list[Callable[[], Awaitable[object]]] = []
        if wanted.tags != tags.from_attributes(version.attributes):
            document = tags.document(wanted.tags) or None
            steps.append(
                partial(objects.set_attribute, bucket.id, key, version_id, tags.ATTRIBUTE, document)
            )
        if wanted.lock.legal_hold and not lock.legal_hold:
            steps.append(
                partial(objects.set_legal_hold, bucket, key, version_id, wanted.lock.legal_hold)
            )
        retention = wanted.lock.retention
        held_until_ms = lock.retention.until_ms if lock.retention else 0
        now_ms = self._target.storage.clock.now_ms()
        if retention and retention.until_ms > max(held_until_ms, now_ms):
            steps.append(partial(objects.set_retention, bucket, key, version_id, retention))
        for step in steps:
            await self._locally(step)
        return bool(steps)


def if_still_current(version: ObjectVersion | None) -> WriteCondition:
    """Return the condition that this version is current or, without one, that no object exists."""
    if version is None:
        return WriteCondition(if_none_match=ANY)
    return WriteCondition(if_version=version)


def _is_listed_as(version: ObjectVersion, listed: Entry) -> bool:
    """Return whether a version has the size, the ETag and the time of a listed entry."""
    shown = Entry(listed.key, listed.size, listed.etag, listed.mtime_ms)
    return _entry_of(listed.key, version) == shown


def _check_key(key: str) -> None:
    try:
        name = key.encode()
    except UnicodeEncodeError:
        raise ObjectError("The key is not valid UTF-8. Rename the object at the source.") from None
    if not is_storable_key(name):
        raise ObjectError(
            said(
                t"The key is longer than {STORED_KEY_BYTES_MAX} bytes. Rename the object at the"
                t" source."
            )
        )


def _entry(listed: ListEntry | VersionEntry) -> Entry:
    etag = f"{listed.etag.hex()}-{listed.parts}" if listed.parts else listed.etag.hex()
    entry = Entry(listed.key.decode(), listed.size, etag, listed.mtime_ms)
    if isinstance(listed, ListEntry):
        return entry
    return entry._replace(version_id=listed.version_id, is_marker=listed.is_marker)


def _entry_of(key: str, version: ObjectVersion) -> Entry:
    return Entry(key, version.size, version.etag_text, version.mtime_ms)
