"""Makes an earlier version of one key current again. No version that has data is removed."""

from __future__ import annotations

from itertools import takewhile

from garage_lite.core.errors import CallerError, NotAllowedHere
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.store.copy import Copies, CopyRequest, CopySource
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.store.objects.delete import DeleteKey
from garage_lite.core.store.objects.service import Objects
from garage_lite.core.store.restore_plan import (
    RESTORED_FROM,
    check_versioning,
    restored_acl,
)
from garage_lite.core.store.versions.scan import START, page_after


def check_copyable(source: ObjectVersion) -> None:
    if source.meta.needs_customer_key:
        raise NotAllowedHere(
            f"Version {source.version_id} is encrypted with a customer key (SSE-C)."
            " Copy it with an S3 client that has the key."
        )


async def copy_to_current(
    objects: Objects, copies: Copies, bucket: Bucket, key: bytes, source: ObjectVersion
) -> None:
    """Add a copy of a version as the current one, with its headers, tags, ACL and encryption."""
    check_versioning(bucket)
    check_copyable(source)
    request = CopyRequest(
        CopySource(bucket.id, key, source.version_id, authorize=None),
        bucket,
        key,
        headers=source.meta.headers,
        acl=restored_acl(bucket, source),
        sse_s3=source.meta.encryption is not None,
        any_size=True,
        is_restore=True,
    )
    copy, _ = await copies.copy_object(request)
    if copy.etag_text != source.etag_text:
        origin = source.timestamp.text
        await objects.set_attribute(bucket.id, key, copy.version_id, RESTORED_FROM, origin)


async def undelete(listing: Listing, objects: Objects, bucket: Bucket, key: bytes) -> bool:
    """Remove the delete markers that hide the key's newest version. This needs no space.

    Return False, and change nothing, if the key is not deleted or one page of its versions has
    none with data.
    """
    page = await page_after(listing, bucket.id, START, key)
    entries = [entry for entry in page.entries if entry.key == key]
    markers = list(takewhile(lambda entry: entry.is_marker, entries))
    if len(markers) in (0, len(entries)):
        return False
    wanted = [DeleteKey(key, marker.version_id) for marker in markers]
    for result in await objects.delete_many(bucket, wanted):
        if isinstance(result, CallerError):
            raise result
    return True
