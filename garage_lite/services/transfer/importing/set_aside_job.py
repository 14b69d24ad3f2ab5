"""Runs the import of the files that only a node's set-aside rows have.

No row is merged. Each such file is uploaded anew, on the condition that its name is free, so the
old rows can neither replace nor delete anything.

A file goes back into its bucket. It goes into a folder of one private bucket instead if its own is
gone or has been made public, or if the owner asks for that.
"""

from __future__ import annotations

from collections import Counter
from contextlib import ExitStack, aclosing, closing
from functools import partial
from hashlib import blake2b
from typing import Final

from garage_lite.core.disk.lsm.doctor import Thoroughness
from garage_lite.core.disk.lsm.salvage import ReadableRows
from garage_lite.core.errors import DataDirError, InvalidArgument, NoSuchBucket, StorageFailed
from garage_lite.core.ids import BucketId
from garage_lite.core.limits import MIB
from garage_lite.core.model import tags
from garage_lite.core.model.access.exposure import PublicRoute, public_routes
from garage_lite.core.model.access.presets import stored_text
from garage_lite.core.model.access.settings import ACL_ATTRIBUTE, PRIVATE, with_acl
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.file_dates import with_file_date
from garage_lite.core.model.objects import IMPORTED, ObjectVersion
from garage_lite.core.model.rowkeys import object_prefix, object_row
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.store.objects.presence import has_content
from garage_lite.core.store.objects.requests import ANY, ImportOrigin, PutRequest, WriteCondition
from garage_lite.core.table.specs import SUFFIX_BYTES
from garage_lite.core.table.version_history import decode_versions, newest_live_version
from garage_lite.core.text.message import coded
from garage_lite.core.workers.runtime.job import JobState
from garage_lite.services.export.exporter import in_thread
from garage_lite.services.export.offline import bucket_names
from garage_lite.services.transfer.engine.interfaces import (
    Entry,
    FatalError,
    History,
    KeyTransfer,
    ObjectConflict,
    ObjectSkipped,
    TransferSource,
)
from garage_lite.services.transfer.engine.run import RunOptions, count_source
from garage_lite.services.transfer.importing.destination import LocalDestination
from garage_lite.services.transfer.importing.file_destination import (
    NUMBERED,
    NUMBERED_ID,
    FileDestination,
    Opener,
)
from garage_lite.services.transfer.importing.folder_source import require_readable
from garage_lite.services.transfer.importing.job import ImportSteps
from garage_lite.services.transfer.importing.journal import Journal
from garage_lite.services.transfer.importing.record import BucketRecord
from garage_lite.services.transfer.importing.stored_bucket import StoredBucket, require_decryptable
from garage_lite.services.transfer.importing.writer import SourceBody, WriteTarget
from garage_lite.services.transfer.takeover.notes import Kind

_FILES_AT_A_TIME: Final = 4
"""Each holds a block outside the memory budget of the bodies."""
_CACHE_BYTES: Final = MIB
_DELETED: Final = coded(
    "import.left_deleted",
    "A file of this name was deleted in the cluster later, so it was left out. To get it anyway,"
    " import again with --separate.",
)
_DAMAGED: Final = coded(
    "import.damaged_rows",
    "The list of files that was set aside is damaged. What could be read was imported, but other"
    " files may be missing.",
)


class SetAsideImport(ImportSteps):
    _rows: ReadableRows
    _bucket_ids: dict[str, BucketId]
    """The buckets of those rows, by their names in the report."""

    async def run(self) -> None:
        with ExitStack() as stack:
            try:
                stack.enter_context(self._context.set_aside.in_use(self._record.set_aside))
                await in_thread(self._open_rows, stack)
            except (InvalidArgument, DataDirError, StorageFailed) as error:
                raise FatalError(error.message) from error
            await self._import_buckets()
            if self._rows.losses or self._rows.gaps(b"", b"\xff"):
                raise FatalError(_DAMAGED)

    def _open_rows(self, stack: ExitStack) -> None:
        """This blocks. Checksums find damage without holding a whole SSTable in memory."""
        path = f"{self._context.set_aside.path(self._record.set_aside)}/metalog"
        rows = ReadableRows(
            self._context.files, path, SUFFIX_BYTES, _CACHE_BYTES, Thoroughness.CHECKSUMS
        )
        self._rows = stack.enter_context(closing(rows))
        self._bucket_ids = _by_unique_name(bucket_names(rows))

    async def _import_buckets(self) -> None:
        record = self._record
        known = {bucket.name: bucket for bucket in record.buckets}
        record.buckets = [known.get(name) or BucketRecord(name) for name in self._bucket_ids]
        unfinished = (JobState.WAITING, JobState.RUNNING)
        pending = [bucket for bucket in record.buckets if bucket.state in unfinished]
        uncounted = [each for each in pending if self._report.counts(each.name).total is None]
        for bucket in uncounted:
            await self._persist(partial(self._count, bucket))
        for bucket in pending:
            await self._import(bucket)
        for bucket in record.buckets:
            if bucket.error is not None:
                raise FatalError(bucket.error)

    async def _source(self, bucket: BucketRecord) -> StoredBucket:
        bucket_id = self._bucket_ids[bucket.name]
        return await in_thread(StoredBucket, self._rows, bucket_id, self._context.storage)

    async def _count(self, bucket: BucketRecord) -> None:
        await count_source(await self._source(bucket), self._report, bucket.name)

    async def _import_once(self, bucket: BucketRecord) -> None:
        if self._report.counts(bucket.name).total == 0:
            return  # No private bucket is created for an empty one.
        source = await self._source(bucket)
        catalog = self._context.access.catalog
        await catalog.fetch_latest()
        try:
            own = await catalog.confirmed_bucket(source.bucket.id)
        except NoSuchBucket:
            own = None
        bucket_id = source.bucket.id
        folder = ""
        private = self._private_name()
        place = f"{private}/{bucket.name}"
        if note := self._why_private(source.bucket.settings, own, place):
            bucket_id = await self._private_bucket(private)
            folder = f"{bucket.name}/"
            self._record.set_notes(bucket, [(Kind.WARNING.value, note)])
        target = self._target(self._record.url)
        copies = _Copies(target, catalog, bucket_id, self._journal, source, folder)
        destination: LocalDestination = copies
        if own is not None:
            destination = _OwnBucket(target, catalog, own.id, self._journal, copies)
        await self._copy_in_passes(source, destination, bucket.name, RunOptions(_FILES_AT_A_TIME))

    def _why_private(self, then: Bucket | None, now: Bucket | None, place: str) -> str | None:
        """Return a note if a bucket's files go to `place`, and None if they go back into it."""
        if now is None:
            return coded(
                "import.place_gone",
                t"The cluster lacks this bucket. Its files go to {place}, which is private.",
            )
        if self._record.options.separate:
            return coded(
                "import.place_asked", t"The missing files go to {place}, which is private."
            )
        if _may_be_more_public(then, now):
            return coded(
                "import.place_public",
                t"This bucket's public access has changed. The missing files go to {place}, which"
                t" is private.",
            )
        return None

    async def _private_bucket(self, name: str) -> BucketId:
        """An earlier run may have created it, and the owner may have published it since."""
        bucket_id = await self._local_bucket(name, with_bin=True)
        bucket = await self._context.access.catalog.confirmed_bucket(bucket_id)
        if _may_be_more_public(None, bucket):
            raise FatalError(
                coded(
                    "import.not_private",
                    t"The bucket {name} has been made public. Make it private, and import again.",
                )
            )
        return bucket_id

    def _private_name(self) -> str:
        """Return a name that every run of this import finds, and that no member can have taken."""
        seed = self._rows.store_id + self._record.set_aside.encode()
        return f"set-aside-{blake2b(seed, digest_size=4).hexdigest()}"


def _by_unique_name(aliases: dict[BucketId, list[str]]) -> dict[str, BucketId]:
    """A bucket may have no alias, or only a local one that another bucket has too."""
    names = {bucket: own[0] if own else bucket.hex()[:16] for bucket, own in aliases.items()}
    uses = Counter(names.values())
    unique = {
        name if uses[name] == 1 else f"{name}-{bucket.hex()[:16]}": bucket
        for bucket, name in names.items()
    }
    return dict(sorted(unique.items()))


def _may_be_more_public(then: Bucket | None, now: Bucket) -> bool:
    """Return whether strangers may be able to read a new file, who could not before.

    Any change to a public policy counts, because a condition or a Deny may have been removed. ACLs
    don't count, because a copy is never public by its own, and a bucket's only lets people list.
    """
    routes = set(public_routes(now, has_links=False)) - {PublicRoute.OBJECT_ACLS, PublicRoute.ACL}
    if not routes:
        return False
    if then is None:
        return True
    has_new_route = bool(routes.difference(public_routes(then, has_links=False)))
    return has_new_route or stored_text(now) != stored_text(then)


class _Copies(FileDestination):
    """Uploads the files of `source` into `folder`, and keeps both if a name is taken."""

    def __init__(
        self,
        target: WriteTarget,
        catalog: CatalogCache,
        bucket: BucketId,
        journal: Journal,
        source: StoredBucket,
        folder: str,
    ) -> None:
        """`folder` is empty in the files' own bucket. Otherwise it has a final slash."""
        super().__init__(target, catalog, bucket, journal.record.options, journal)
        self.source = source
        self.folder = folder

    async def store(
        self, source: TransferSource, wanted: History, found: History, transfer: KeyTransfer
    ) -> int | None:
        """Upload a file unless its content is here, with a number if its name is taken."""
        entry = wanted[0]
        version = await self.source.version(entry)
        require_decryptable(version)
        placed = entry._replace(key=self.folder + entry.key)
        require_readable(placed)
        open_body = partial(SourceBody, source, entry, 0, entry.size, transfer, None)
        newest = await self._version(placed.key)
        current = newest if newest is not None and newest.has_data else None
        if current is not None and await self._is_same_file(entry, open_body, current):
            return None
        is_taken = current is not None or await self._would_destroy_version(placed.key)
        if await self._has_numbered_copy(placed, open_body, is_taken=is_taken):
            return None
        self._require_unchanged(entry, None if is_taken else newest)
        key = await self._free_name(source, placed) if is_taken else placed.key
        source_id = NUMBERED_ID if is_taken else self._target.source_id
        await self._check_null_version(key)
        await self._locally(partial(self._put, key, version, open_body, source_id))
        if is_taken:
            await self._journal.add_line(key.removeprefix(self.folder), NUMBERED, is_change=True)
        return entry.size

    async def _put(
        self, key: str, version: ObjectVersion, open_body: Opener, source_id: str
    ) -> None:
        """Upload a file if its name is still free.

        The copy keeps the ETag, by which a later run recognizes it without reading it.
        """
        bucket = await self._bucket()
        now_ms = self._target.storage.clock.now_ms()
        attributes = tags.initial_attributes(tags.from_attributes(version.attributes))
        is_hidden_from_website = version.attributes.get(ACL_ATTRIBUTE) == PRIVATE
        attributes = with_acl(attributes, bucket, PRIVATE if is_hidden_from_website else None)
        async with aclosing(open_body()) as body:
            request = PutRequest(
                bucket,
                key.encode(),
                body,
                with_file_date(version.headers, version.mtime_ms),
                guard=WriteCondition(if_none_match=ANY),
                attributes=attributes.set(IMPORTED, source_id, 0),
                sse_s3=version.meta.encryption is not None,
                origin=ImportOrigin(now_ms, (version.etag, version.parts)),
            )
            await self._target.objects.put(request)

    async def _would_destroy_version(self, key: str) -> bool:
        try:
            await self._check_null_version(key)
        except ObjectConflict:
            return True
        return False

    async def _is_same_file(self, entry: Entry, open_body: Opener, here: ObjectVersion) -> bool:
        """Return whether a version here has the entry's content, and can be read.

        The bytes are compared only after a multipart upload, whose ETag depends on its parts.
        """
        if here.size != entry.size or here.meta.needs_customer_key:
            return False
        if here.etag_text == entry.etag:
            storage = self._target.storage
            return await self._locally(partial(has_content, storage, self._bucket_id, here))
        is_multipart = here.parts > 0 or "-" in entry.etag
        return is_multipart and await super()._is_same_file(entry, open_body, here)

    async def _is_at_source(self, source: TransferSource, key: str) -> bool:
        return bool(await source.lookup(key.removeprefix(self.folder)))


class _OwnBucket(LocalDestination):
    """The bucket that the files were in. It passes those that it does not know on to `copies`."""

    def __init__(
        self,
        target: WriteTarget,
        catalog: CatalogCache,
        bucket: BucketId,
        journal: Journal,
        copies: _Copies,
    ) -> None:
        super().__init__(target, catalog, bucket, journal.record.options, journal)
        self._copies = copies

    def is_up_to_date(self, wanted: History, found: History) -> bool:
        """Return whether both listings show the same file. Most do, and need no request."""
        return wanted[0] == found[0]

    async def store(
        self, source: TransferSource, wanted: History, found: History, transfer: KeyTransfer
    ) -> int | None:
        """Pass a file on to the copies, unless the cluster knows this version of it.

        A file that goes to the private bucket is also left out if its content is in this one. A
        file that goes back into this bucket is left out if the cluster has deleted its name later.
        """
        entry = wanted[0]
        version = await self._copies.source.version(entry)
        prefix = object_prefix(self._bucket_id, entry.key.encode())
        named = [object_row(prefix, version.timestamp)]
        rows = await self._locally(partial(self._tables.versions, prefix, named))
        for known in decode_versions(rows):
            if known.timestamp == version.timestamp and not known.aborted:
                return None  # Whatever has become of it since was decided in the cluster.
        newest = newest_live_version(rows)
        goes_to_private_bucket = bool(self._copies.folder)
        if goes_to_private_bucket:
            if newest is not None and await self._has_copy(newest, version):
                return None
        elif newest is not None and _is_later_deletion(newest, version):
            await self._journal.add_line(entry.key, _DELETED)
            raise ObjectSkipped(_DELETED)
        return await self._copies.store(source, wanted, found, transfer)

    async def _has_copy(self, here: ObjectVersion, version: ObjectVersion) -> bool:
        """Return whether an earlier import, or a user, has put the same content here."""
        if not here.has_data or (here.size, here.etag_text) != (version.size, version.etag_text):
            return False
        storage = self._target.storage
        return await self._locally(partial(has_content, storage, self._bucket_id, here))


def _is_later_deletion(newest: ObjectVersion, version: ObjectVersion) -> bool:
    """Return whether the cluster deleted a name after the set-aside version was written.

    The timestamps and the dates must both say so. A conditional write has the clock value of its
    predecessor, and a renamed or imported file has an old date.
    """
    is_later = newest.timestamp > version.timestamp and newest.mtime_ms >= version.mtime_ms
    return is_later and not newest.has_data
