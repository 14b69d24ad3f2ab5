"""A cache of the whole content of small versions. It shares the memory of the small blocks.

A version's content never changes, so an entry has no lifetime. It does not show that the version
still exists or may be read: the caller must have looked the version up and authorized the request.
"""

from __future__ import annotations

from garage_lite.core.ids import BucketId
from garage_lite.core.limits import SMALL_BLOCK_ENTRY_BYTES
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.store.objects.writer import Storage


def cached_content(storage: Storage, bucket: BucketId, version: ObjectVersion) -> bytes | None:
    """Return a version's plaintext if it is cached."""
    return storage.blocks.store.files.context.small_cache.get(_name(bucket, version))


def keep_content(
    storage: Storage, bucket: BucketId, version: ObjectVersion, content: bytes
) -> None:
    cache, name = storage.blocks.store.files.context.small_cache, _name(bucket, version)
    cache.drop(name)  # A concurrent request may have cached it.
    cache.put(name, content, len(content) + SMALL_BLOCK_ENTRY_BYTES)


def _name(bucket: BucketId, version: ObjectVersion) -> bytes:
    """Return the key of an entry, which is longer than a block's hash."""
    return bucket + version.id + version.etag
