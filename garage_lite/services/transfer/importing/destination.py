"""A bucket of this cluster as the destination of an import.

An import replaces only what an import of the same source bucket has written, unless it is told to
overwrite. Every write is conditional on the version that this decision was based on, so a client's
concurrent write is never lost.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncGenerator, Awaitable, Callable
from functools import partial
from typing import Final, TypeVar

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
from garage_lite.core.text.coded import coded, with_code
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
    has_same_content,
    is_copy_of,
    plan_for,
)
from garage_lite.services.transfer.importing.record import ImportOptions
from garage_lite.services.transfer.importing.writer import (
    VersionWriter,
    WriteTarget,
    headers_of,
    local_errors,
    storable,
)

T = TypeVar("T")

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

    async def _locally(self, step: Callable[[], Awaitable[T]]) -> T:
        async def attempt() -> T:
            with local_errors():
                return await step()

        return await retry(self._journal.record.report, attempt)

    # --- what is here

    def listing(self) -> AsyncGenerator[History, None]:
        return self._histories(b"") if self._options.versions else self._objects()

    async def _objects(self, prefix: bytes = b"") -> AsyncGenerator[History, None]:
        after, inclusive = b"", False
        while True:
            read = partial(self._listing.objects, self._bucket_id, prefix=prefix)
            page = await self._locally(partial(read, after=after, inclusive=inclusive))
            for entry in page.entries:
                yield (_entry(entry),)
            if page.next is None:
                return
            after, inclusive = page.next

    async def _histories(self, prefix: bytes, limit: int = 1000) -> AsyncGenerator[History, None]:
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
                first = await anext(histories, None)  # Python 3.11 fails on a tuple as the default.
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
        return bool(version.attributes.get(IMPORTED) == self._target.source_id)

    async def _bucket(self) -> Bucket:
        with local_errors():
            bucket = await self._catalog.confirmed_bucket(self._bucket_id)
        if self._options.versions and bucket.versioning.value != Versioning.ENABLED:
            raise FatalError("Versioning was suspended here during the import.")
        return bucket

    # --- copying

    def is_up_to_date(self, wanted: History, found: History) -> bool:
        """A listing does not show whether the blocks are there."""
        return False

    async def store(
        self, source: TransferSource, wanted: History, found: History, transfer: KeyTransfer
    ) -> int | None:
        key = wanted[0].key
        _check_key(key)
        if max(len(wanted), len(found)) > VERSIONS_PER_KEY_MAX:
            raise ObjectError(
                f"The key has more than {VERSIONS_PER_KEY_MAX} versions. Import its current"
                " version without --versions."
            )
        current = await self._version(key) if found else None
        if found and (current is None or _entry_of(key, current)[:4] != found[0][:4]):
            raise ObjectChanged("The object was changed here during the import.")
        sizes = {entry.size for entry in wanted}
        lost = {here for here in found if here.size in sizes and await self._is_lost(here, current)}
        plan = plan_for(wanted, found, lost)
        if plan.missing and not self._options.overwrite:
            if current is not None and not self._is_imported(current):
                if found[0] in lost:
                    raise ObjectConflict(_LOST)
                if len(wanted) == 1 and has_same_content(wanted[0], found[0]):
                    transfer.note(SAME_CONTENT)
                    return None
                raise ObjectConflict(CONFLICT)
            await self._check_null_version(key)
        is_changed = False
        if self._options.recheck:
            for entry, here in plan.present:
                is_changed |= await self._update_details(source, entry, here, transfer)
        if not plan.missing:
            return 0 if is_changed else None
        self._require_unchanged(wanted[0], current or await self._version(key))
        return await self._copy_missing(source, plan, current, transfer)

    def _require_unchanged(self, entry: Entry, newest: ObjectVersion | None) -> None:
        """Raise ObjectConflict if a copy would undo what a user did after the import began."""
        confirmed, clock = self._journal.record.confirmation, self._target.storage.clock
        is_later = newest and confirmed and confirmed.is_before(newest, clock)
        is_ours = newest and self._is_imported(newest)
        if not is_ours and (is_later or self._journal.was_copied(entry)):
            raise ObjectConflict(_LATER)

    async def _is_lost(self, here: Entry, current: ObjectVersion | None) -> bool:
        """Return whether a version lacks some of its content, so that it counts as no copy."""
        version = await self._version(here.key, here.version_id) if here.version_id else current
        if version is None:
            return False
        storage = self._target.storage
        return not await self._locally(partial(has_content, storage, self._bucket_id, version))

    async def _check_null_version(self, key: str) -> None:
        """While versioning is suspended, a write destroys the null version even if it is old."""
        if (await self._locally(self._bucket)).versioning.value == Versioning.SUSPENDED:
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
        """Copy in order. An old version that fails does not keep the newer ones out."""
        failure: TransferError | None = None
        size, was_unreachable = 0, False
        for entry in plan.missing:
            guard = WriteCondition(None if current else ANY, if_version=current)
            writer = VersionWriter(self._target, source, entry, transfer)
            try:
                current = await writer.write(await self._locally(self._bucket), guard)
                size, was_unreachable = size + entry.size, False
            except ObjectChanged:
                raise
            except (ObjectError, TemporaryError) as error:
                is_unreachable = isinstance(error, TemporaryError)
                if entry.version_id is None or (is_unreachable and was_unreachable):
                    raise
                was_unreachable = is_unreachable
                failure = failure or type(error)(f"Version {entry.version_id}: {error}")
                plan.misplaced[:] = [one for one in plan.misplaced if not is_copy_of(entry, one)]
        if self._options.versions:
            for duplicate in plan.misplaced:
                await self._remove_duplicate(duplicate, transfer)
        if failure is not None:
            raise failure
        return size

    async def _remove_duplicate(self, entry: Entry, transfer: KeyTransfer) -> None:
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
        bucket, objects = await self._locally(self._bucket), self._target.objects
        new_tags, (retention, legal_hold) = storable(details, bucket, transfer)
        place, lock = (here.key.encode(), version.version_id), lock_of(version.attributes)
        steps: list[Callable[[], Awaitable[object]]] = []
        if new_tags != tags.from_attributes(version.attributes):
            document = tags.document(new_tags) or None
            steps.append(
                partial(objects.set_attribute, bucket.id, *place, tags.ATTRIBUTE, document)
            )
        if legal_hold and not lock.legal_hold:
            steps.append(partial(objects.set_legal_hold, bucket, *place, True))
        held_until_ms = lock.retention.until_ms if lock.retention else 0
        if retention and retention.until_ms > max(
            held_until_ms, self._target.storage.clock.now_ms()
        ):
            steps.append(partial(objects.set_retention, bucket, *place, retention))
        for step in steps:
            await self._locally(step)
        return bool(steps)


def _check_key(key: str) -> None:
    try:
        name = key.encode()
    except UnicodeEncodeError:
        raise ObjectError("The key is not valid UTF-8. Rename the object at the source.") from None
    if not is_storable_key(name):
        raise ObjectError(
            f"The key is longer than {STORED_KEY_BYTES_MAX} bytes. Rename the object at the source."
        )


def _entry(listed: ListEntry | VersionEntry) -> Entry:
    etag = f"{listed.etag.hex()}-{listed.parts}" if listed.parts else listed.etag.hex()
    entry = Entry(listed.key.decode(), listed.size, etag, listed.mtime_ms)
    if isinstance(listed, ListEntry):
        return entry
    return entry._replace(version_id=listed.version_id, is_marker=listed.is_marker)


def _entry_of(key: str, version: ObjectVersion) -> Entry:
    return Entry(key, version.size, version.etag_text, version.mtime_ms)
