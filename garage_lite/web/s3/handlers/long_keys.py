"""Keys beyond AWS's limit, which only an import can create."""

from __future__ import annotations

from garage_lite.core.errors import KeyTooLong
from garage_lite.core.ids import BucketId
from garage_lite.core.limits import KEY_BYTES_MAX
from garage_lite.core.model.rowkeys import is_storable_key, object_prefix
from garage_lite.core.store.objects.service import Objects


async def check_long_key(objects: Objects, bucket: BucketId, key: bytes) -> None:
    """Raise KeyTooLong for a key beyond the limit, unless the bucket already has that key."""
    if len(key) > KEY_BYTES_MAX and not (
        is_storable_key(key) and await objects.storage.tables.versions(object_prefix(bucket, key))
    ):
        raise KeyTooLong
