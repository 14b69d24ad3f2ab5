"""Object operations: put, head, read and delete. Independent of HTTP.

A small object is one write of two rows. A larger object is stored in blocks (`one_block.py`) and
becomes visible with its final write, which on a single node may be its only one.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from functools import cached_property, partial
from typing import Any

from garage_lite.core.cluster.table.version_changes import Versions
from garage_lite.core.disk.lsm.loop_reads import retries_slow_reads
from garage_lite.core.errors import BlockMissing, CallerError, NoSuchKey, NoSuchVersion
from garage_lite.core.ids import VERSION_ID_BYTES, BucketId, DataId, VersionId
from garage_lite.core.model.authors import with_writer
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.notifications.rules import EventName, rules_of
from garage_lite.core.model.object_lock.retention import Retention, VersionLock
from garage_lite.core.model.objects import (
    Checksum,
    Encryption,
    ObjectMeta,
    ObjectVersion,
    VersionKind,
    live_versions,
)
from garage_lite.core.model.quotas import Growth, has_quotas
from garage_lite.core.model.rowkeys import inline_row, object_prefix
from garage_lite.core.store.notifications import ObjectChange
from garage_lite.core.store.objects.attributes import set_attribute
from garage_lite.core.store.objects.checksums import MD5, digests_of
from garage_lite.core.store.objects.commit import (
    SUPERSEDES_BY_VERSIONING,
    commit_version,
    growth_by,
    placeholder_timestamp,
)
from garage_lite.core.store.objects.content_cache import cached_content, keep_content
from garage_lite.core.store.objects.delete import (
    DeleteKey,
    DeleteResult,
    delete_many,
    remove_expired,
)
from garage_lite.core.store.objects.delete_events import deletion_events
from garage_lite.core.store.objects.lock import changes as object_lock
from garage_lite.core.store.objects.lookup import find
from garage_lite.core.store.objects.one_block import BlockPut, ShortPath, put_in_blocks
from garage_lite.core.store.objects.quotas import Reservation
from garage_lite.core.store.objects.reader import (
    ByteStream,
    PartAtOffset,
    parts_of,
    read_inline,
    read_version,
)
from garage_lite.core.store.objects.requests import Body, PutRequest, WriteCondition, check_write
from garage_lite.core.store.objects.sse_c import (
    ContentKey,
    CustomerKey,
    SseCipher,
    check_key,
    etag_of,
)
from garage_lite.core.store.objects.sse_s3 import begin_encryption, is_encrypted_write
from garage_lite.core.store.objects.writer import Storage
from garage_lite.core.table.schema import Update
from garage_lite.core.table.version_history import decode_versions, newest_live_version
lazy from garage_lite.core.store.objects.one_block_cluster import ClusterPuts
lazy from garage_lite.core.store.objects.one_block_local import put_locally
lazy from garage_lite.core.store.objects.website_cache import WebsiteCache

_Secret = tuple[Encryption, ContentKey] | None
"""The encryption parameters and the key of a new version, if it is encrypted."""

_find_again_if_slow = retries_slow_reads(find)


class Objects:
    def __init__(self, storage: Storage) -> None:
        self._storage = storage
        self._tables = storage.tables
        self._inline_bytes = storage.options.inline_bytes
        self.website_cache: WebsiteCache | None = None
        """None until a website is visited in a cluster."""

    @property
    def storage(self) -> Storage:
        return self._storage

    def open_website_cache(self) -> WebsiteCache | None:
        """Return the cache for websites, or None on a single node, which reads locally anyway."""
        if self._tables.single_node:
            return None
        if self.website_cache is None:
            self.website_cache = WebsiteCache(self._storage)
        return self.website_cache

    async def close(self) -> None:
        if self.website_cache is not None:
            await self.website_cache.close()

    # --- put

    async def put(
        self, request: PutRequest, reservation: Reservation | None = None
    ) -> ObjectVersion:
        """Store a new version. It is durable and current on return.

        Raises PreconditionFailed, NoSuchKey (If-Match on a missing key), QuotaExceeded, DiskFull,
        StorageFailed, and the errors of the body. In these cases the key is unchanged and no data
        is left behind.
        """
        body = request.body
        if reservation is None and has_quotas(request.bucket):
            return await self._put_within_quota(request)
        if request.guard is not None and reservation is None:
            await self.check_early(request.bucket, request.key, body.size, request.guard)
        secret = None
        if is_encrypted_write(request.bucket, request.customer_key, request.sse_s3):
            secret = await begin_encryption(self._storage, request.customer_key)
        if request.content is None:
            chunks, ended = await self._first_chunks(body)
        else:
            chunks, ended = [request.content], len(request.content) <= self._inline_bytes
        if ended:
            content = b"".join(chunks)
            digests = digests_of(content, body.digests)
            checksum = body.finish(len(content), digests)
            version = await self._put_inline(
                request, content, digests[MD5], checksum, secret, reservation
            )
        else:
            version = await self._put_in_blocks(request, chunks, secret, reservation)
        if request.bucket.documents.entries:
            await self._storage.events.created(request.bucket, request.key, request.event, version)
        return version

    async def _put_within_quota(self, request: PutRequest) -> ObjectVersion:
        body, prefix = request.body, object_prefix(request.bucket.id, request.key)

        async def growth_at(size: int) -> Growth:
            kind = VersionKind.INLINE if size <= self._inline_bytes else VersionKind.BLOCKS
            version = self._version(request, VersionId(b""), kind, size, bytes(16), None, None)
            return await growth_by(self._tables, prefix, version)

        if request.guard is not None:
            await self.check_early(request.bucket, request.key, body.size, request.guard)
        with self._storage.quotas.reservation(request.bucket) as reservation:
            # Reading a small body costs less than another check.
            if body.size is None or body.size > self._inline_bytes:
                request = request._replace(body=await reservation.cover(body, growth_at))
            return await self.put(request, reservation)

    def _put_in_blocks(
        self,
        request: PutRequest,
        chunks: list[bytes],
        secret: _Secret,
        reservation: Reservation | None,
    ) -> Awaitable[ObjectVersion]:
        """Store the body as blocks. `chunks` is the part of the body that has already been read."""
        version_id, encryption, cipher = self._begin(secret)
        describe = partial(
            self._version, request, version_id, VersionKind.BLOCKS, encryption=encryption
        )
        put = BlockPut(self._storage, request, DataId(version_id), cipher, reservation, describe)
        return put_in_blocks(put, chunks, self._short_path)

    def _short_path(self) -> ShortPath | None:
        if self._tables.single_node:
            return self._put_locally
        return self._put_in_cluster if self._storage.blocks.shares_puts else None

    @cached_property
    def _put_in_cluster(self) -> ShortPath:
        return ClusterPuts(self._storage).put

    @cached_property
    def _put_locally(self) -> ShortPath:
        return put_locally

    def _begin(self, secret: _Secret) -> tuple[VersionId, Encryption | None, SseCipher | None]:
        version_id = VersionId(self._storage.entropy.token(VERSION_ID_BYTES))
        if secret is None:
            return version_id, None, None
        encryption, key = secret
        return version_id, encryption, SseCipher(encryption, key, DataId(version_id))

    def _put_inline(
        self,
        request: PutRequest,
        content: bytes,
        md5: bytes,
        checksum: Checksum | None,
        secret: _Secret,
        reservation: Reservation | None,
    ) -> Awaitable[ObjectVersion]:
        version_id, encryption, cipher = self._begin(secret)
        version = self._version(
            request, version_id, VersionKind.INLINE, len(content), md5, checksum, encryption
        )
        stored = content if cipher is None else cipher.encrypt(content, 0)
        inline = Update(inline_row(request.bucket.id, version_id), stored)
        return commit_version(
            self._storage,
            request.bucket,
            request.key,
            version,
            lambda stamp: [inline],
            reservation=reservation,
            condition=request.guard,
            above=request.above,
        )

    def _version(
        self,
        request: PutRequest,
        version_id: VersionId,
        kind: VersionKind,
        size: int,
        md5: bytes,
        checksum: Checksum | None,
        encryption: Encryption | None,
    ) -> ObjectVersion:
        # `commit_version` would set these two fields, but at the cost of a copy.
        supersedes = SUPERSEDES_BY_VERSIONING[request.bucket.versioning.value]
        version = ObjectVersion(
            placeholder_timestamp(version_id),
            kind,
            self._storage.clock.now_ms(),
            size,
            etag_of(md5, request.customer_key),
            null=bool(supersedes),
            supersedes=supersedes,
            meta=ObjectMeta(request.headers, checksum, encryption),
            attributes=with_writer(request.attributes, request.writer),
        )
        return version if request.origin is None else request.origin.applied_to(version)

    async def check_early(
        self, bucket: Bucket, key: bytes, size: int | None, guard: WriteCondition | None
    ) -> None:
        """Check a condition before the body is read, so that a doomed upload fails early.

        The check is repeated at commit.
        """
        short = size is not None and size <= self._inline_bytes
        prefix = object_prefix(bucket.id, key)
        if short:
            # Sending a small body costs less than another round trip.
            rows = await self._tables.active.versions_if_local(prefix)
        else:
            rows = await self._tables.versions(prefix, ())
        if rows is None:
            return
        alive = live_versions(decode_versions(rows))
        check_write(guard, alive[0] if alive else None)

    async def _first_chunks(self, body: Body) -> tuple[list[bytes], bool]:
        """Read the body up to the inline limit. Return the chunks and whether the body ended."""
        limit = self._inline_bytes
        chunks: list[bytes] = []
        size = 0
        if body.size is not None and body.size > limit:
            return chunks, False
        while chunk := await body.read():
            chunks.append(chunk)
            size += len(chunk)
            if size > limit:
                return chunks, False
        return chunks, True

    # --- head and read

    async def head(
        self, bucket: BucketId, key: bytes, version_id: str | None = None
    ) -> ObjectVersion:
        """Return the current version, or the one with the given id ("null" for the null version).

        Raises NoSuchKey, also for a delete marker, or NoSuchVersion.
        """
        if version_id is None:
            version = self._tables.active.cached_version(object_prefix(bucket, key))
            if version is not None and version.has_data:
                return version
        return await _find_again_if_slow(self._tables, bucket, key, version_id)

    async def heads(self, bucket: BucketId, keys: Sequence[bytes]) -> list[ObjectVersion | None]:
        """Return the current version of each key, or None for a key that has none.

        In a cluster the lookups run concurrently.
        """
        return await self._tables.active.read_each(lambda key: self._current(bucket, key), keys)

    async def newest(self, bucket: BucketId, key: bytes) -> ObjectVersion | None:
        """Return the key's current version or delete marker."""
        found = newest_live_version(await self._tables.versions(object_prefix(bucket, key)))
        return None if found is None or found.is_tombstone else found

    async def _current(self, bucket: BucketId, key: bytes) -> ObjectVersion | None:
        try:
            return await find(self._tables, bucket, key)
        except NoSuchKey:
            return None

    @retries_slow_reads
    async def read(
        self,
        bucket: BucketId,
        version: ObjectVersion,
        start: int,
        end: int,
        customer_key: CustomerKey | None = None,
    ) -> ByteStream:
        """Return a stream of the plaintext bytes [start, end), in chunks of up to 256 KiB.

        The first chunk has been fetched on return. The caller must call `aclose` if it does not
        read to the end.

        Raises NotAllowedHere (the SSE-C key is missing, not needed or wrong) or Unavailable (the
        version was deleted concurrently). The iterator may later raise StorageFailed or a subclass,
        and the caller must then abort the response.
        """
        check_key(version.meta.encryption, customer_key)
        return await read_version(self._storage, bucket, version, start, end, customer_key)

    async def check_not_lost(self, bucket: BucketId, key: bytes, version: ObjectVersion) -> None:
        """Raise BlockMissing if a version whose read raised ContentGone still exists.

        Content is deleted only after its version, so that a retry would not help.
        """
        try:
            found = await find(self._tables, bucket, key, version.version_id)
        except NoSuchKey, NoSuchVersion:
            return
        if found.id == version.id:
            raise BlockMissing("the object's content was lost with damaged metadata")

    async def read_inline(
        self, bucket: BucketId, version: ObjectVersion, customer_key: CustomerKey | None = None
    ) -> bytes:
        """Return the whole plaintext of an inline version. Raises the errors of `read`."""
        # In a cluster, the content has arrived with the version.
        if version.meta.encryption or customer_key is not None or not self._tables.single_node:
            return await read_inline(self._storage, bucket, version, customer_key)
        content = cached_content(self._storage, bucket, version)
        if content is None:
            content = await read_inline(self._storage, bucket, version, None)
            keep_content(self._storage, bucket, version, content)
        return content

    def part_ranges(
        self, bucket: BucketId, version: ObjectVersion, start: int = 0
    ) -> AsyncIterator[PartAtOffset]:
        """Iterate over the parts of a multipart version and their offsets.

        Iteration starts at the part that contains byte `start`. Part lists are read page by page.
        """
        return parts_of(self._storage, bucket, version, start)

    async def set_attribute(
        self, bucket: BucketId, key: bytes, version_id: str | None, name: str, value: Any
    ) -> ObjectVersion:
        """Set an attribute of a version. See `attributes.set_attribute`."""
        return await set_attribute(self._storage, bucket, key, version_id, name, value)

    # --- Object Lock

    async def effective_lock(
        self, bucket: Bucket, key: bytes, version: ObjectVersion, *, is_current: bool = False
    ) -> VersionLock:
        """Return the version's lock, including a vault's. `is_current` saves a read."""
        return await object_lock.effective_lock(self._storage, bucket, key, version, is_current)

    async def set_retention(
        self,
        bucket: Bucket,
        key: bytes,
        version_id: str | None,
        retention: Retention | None,
        *,
        bypass: bool = False,
    ) -> ObjectVersion:
        """Set or remove the retention of the current or the given version, and return the version.

        `bypass` allows any change of a retention in governance mode. Raises ObjectLocked,
        NotAllowedHere (the bucket has no lock), InvalidArgument (the date has passed), and the
        errors of `head` and `Tables.compare_and_set`.
        """
        return await object_lock.set_retention(
            self._storage, bucket, key, version_id, retention, bypass
        )

    async def set_legal_hold(
        self, bucket: Bucket, key: bytes, version_id: str | None, is_on: bool
    ) -> ObjectVersion:
        """Place or remove a legal hold, like `set_retention`."""
        return await object_lock.set_legal_hold(self._storage, bucket, key, version_id, is_on)

    # --- delete

    async def remove_expired(
        self,
        bucket: Bucket,
        key: bytes,
        versions: Sequence[ObjectVersion],
        is_expired: Callable[[Versions, ObjectVersion], bool],
        noncurrent_ms: int = 0,
    ) -> int:
        """Remove versions for a lifecycle rule. See `delete.remove_expired`."""
        return await remove_expired(self._storage, bucket, key, versions, is_expired, noncurrent_ms)

    async def delete(
        self,
        bucket: Bucket,
        key: bytes,
        version_id: str | None = None,
        condition: WriteCondition | None = None,
        *,
        bypass: bool = False,
        writer: str | None = None,
        is_move: bool = False,
    ) -> DeleteResult:
        """Delete the current version, or permanently delete the given version.

        In a versioned bucket, deleting the current version adds a delete marker. Deleting something
        that does not exist is not an error. Raises PreconditionFailed or NoSuchKey if a condition
        does not hold, and ObjectLocked. `bypass` ignores a retention in governance mode.
        """
        (result,) = await self.delete_many(
            bucket, [DeleteKey(key, version_id, condition, bypass, writer, is_move)]
        )
        if isinstance(result, CallerError):
            raise result
        return result

    async def delete_many(
        self, bucket: Bucket, keys: Sequence[DeleteKey], *, expired: bool = False
    ) -> list[DeleteResult | CallerError]:
        """Delete several keys in batched writes, and return the result for each in order.

        `expired` makes notifications report them as the work of a lifecycle rule.
        """
        results = await delete_many(self._storage, bucket, keys)
        if self._tables.object_watcher is not None:  # What is already deleted may need no write.
            for each in keys:
                self._tables.object_watcher(object_prefix(bucket.id, each.key))
        if rules_of(bucket):
            await self._storage.events.publish(bucket, deletion_events(keys, results, expired))
        return results

    async def report_read(
        self, bucket: Bucket, key: bytes, name: EventName, version: ObjectVersion
    ) -> None:
        """Queue the notifications for a read of a version."""
        await self._storage.events.accessed(bucket, key, name, version)

    async def report_expired(self, bucket: Bucket, key: bytes, version_ids: Iterable[str]) -> None:
        """Queue the notifications for versions that a lifecycle rule has removed."""
        changes = (ObjectChange(EventName.EXPIRED, key, each) for each in version_ids)
        await self._storage.events.publish(bucket, changes)
