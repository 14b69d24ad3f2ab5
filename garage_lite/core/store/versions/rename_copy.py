"""Stores the copy of one version under its new name, together with its content.

The copy shares the blocks of its origin under a data id of its own, and passes no quota check,
because the origin is about to be removed. Only SSE-S3 content that cannot be shared is encrypted
again (see `copy.py`).
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import aclosing, asynccontextmanager
from typing import Final

from garage_lite.core.errors import BucketClosing, ContentGone
from garage_lite.core.ids import DataId
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.objects import Encryption, ObjectVersion, VersionKind
from garage_lite.core.model.rowkeys import inline_row, object_prefix
from garage_lite.core.store.catalog.bucket_deletion import resolve_abandoned_deletion
from garage_lite.core.store.copy import SOURCE_CHANGED, share_blocks, shared_encryption
from garage_lite.core.store.objects.commit import CommitFunction, VersionCommit
from garage_lite.core.store.objects.reader import read_inline, read_version
from garage_lite.core.store.objects.sse_c import SseCipher
from garage_lite.core.store.objects.sse_s3 import begin_encryption
from garage_lite.core.store.objects.writer import Storage
from garage_lite.core.table.preconditions import Checks, bucket_exists, versioning_known
from garage_lite.core.table.schema import Update

CommitCopy = Callable[[VersionCommit], Awaitable[ObjectVersion]]
"""Commits a copy, and returns it as it was stored."""
_ENCRYPTING: Final = b"encrypting"
"""Content that is encrypted again passes through memory, so those copies take turns."""


@asynccontextmanager
async def turn(storage: Storage, names: Sequence[bytes]) -> AsyncIterator[None]:
    """Wait until no other rename on this node holds one of the names, and hold them all."""
    held = storage.held_by_renames
    while other := next((held[name] for name in names if name in held), None):
        await other.wait()
    ended = asyncio.Event()
    held.update(dict.fromkeys(names, ended))
    try:
        yield
    finally:
        for name in names:
            held.pop(name, None)
        ended.set()


class VersionCopy:
    """One copy that is to be stored."""

    def __init__(
        self,
        storage: Storage,
        bucket: Bucket,
        key: bytes,
        origin: ObjectVersion,
        copy: ObjectVersion,
        commit_copy: CommitCopy,
    ) -> None:
        self._storage = storage
        self._bucket = bucket
        self._key = key
        self._origin = origin
        self._copy = copy
        self._commit_copy = commit_copy

    async def store(self) -> ObjectVersion:
        """Return the copy once it is durable.

        Raises ContentGone, VersioningChanged, and the errors of `DataWriter` and of `commit_copy`.
        """
        storage = self._storage
        bucket = self._bucket.id
        origin = self._origin
        if not origin.has_data:
            return await self._commit(encryption=None)
        encryption = await shared_encryption(storage, bucket, origin)
        needs_new_key = origin.meta.encryption is not None and encryption is None
        if needs_new_key:
            async with turn(storage, [_ENCRYPTING]):
                return await self._encrypt_again()
        if origin.kind is VersionKind.INLINE:
            content = await storage.tables.get(inline_row(bucket, origin.id))
            if content is None:
                raise ContentGone(SOURCE_CHANGED)
            return await self._commit(encryption, inline=content)
        async with storage.data_writer(bucket, DataId(self._copy.id)) as writer:
            await share_blocks(storage, bucket, origin, writer)
            return await self._commit(encryption, commit=writer.commit)

    async def _encrypt_again(self) -> ObjectVersion:
        """Decrypt the origin, and store the copy under a new key.

        Raises ContentGone rather than commit a copy that is shorter than its origin.
        """
        storage = self._storage
        bucket = self._bucket.id
        origin = self._origin
        encryption, key = await begin_encryption(storage, None)
        data = DataId(self._copy.id)
        cipher = SseCipher(encryption, key, data)
        if origin.kind is VersionKind.INLINE:
            content = await read_inline(storage, bucket, origin, None)
            return await self._commit(encryption, inline=cipher.encrypt(content, 0))
        async with storage.data_writer(bucket, data, cipher=cipher, size=origin.size) as writer:
            stream = await read_version(storage, bucket, origin, 0, origin.size, None)
            async with aclosing(stream):
                async for piece in stream:
                    await writer.add(piece)
            await writer.end()
            if writer.size != origin.size:
                raise ContentGone(SOURCE_CHANGED)
            await writer.begin()
            return await self._commit(encryption, commit=writer.commit)

    async def _commit(
        self,
        encryption: Encryption | None,
        *,
        inline: bytes | None = None,
        commit: CommitFunction | None = None,
    ) -> ObjectVersion:
        """Commit the copy's row, with its inline content or through the writer of its blocks."""
        tables = self._storage.tables
        bucket = self._bucket
        copy = self._copy._replace(meta=self._copy.meta._replace(encryption=encryption))
        rows: Sequence[Update] = ()
        if inline is not None:
            rows = [Update(inline_row(bucket.id, copy.id), inline)]
        checks: Checks = (bucket_exists(bucket.id),)
        if copy.null:
            # It removes an older null version, which must stay if versioning is enabled by now.
            checks = (*checks, versioning_known(bucket))
        prefix = object_prefix(bucket.id, self._key)
        try:
            return await self._commit_copy(
                VersionCommit(tables, prefix, copy, lambda stamp: rows, checks, commit)
            )
        except BucketClosing:
            await resolve_abandoned_deletion(tables, self._storage.clock, bucket.id)
            raise
