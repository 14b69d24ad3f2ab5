"""Makes an earlier version of one key current again.

On the choice of whoever restores a file, it removes delete markers, or writes a copy above the
current version. No version that has data is removed: a copy requires enabled versioning, so the
file that it replaces stays as an old version. The callers check the rights.
"""

from __future__ import annotations

from itertools import takewhile
from typing import Any, Final

from garage_lite.core.crdt import LwwMap
from garage_lite.core.errors import CallerError, NotAllowedHere, PreconditionFailed, QuotaExceeded
from garage_lite.core.model.authors import NODE
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.file_dates import with_file_date
from garage_lite.core.model.object_lock.configuration import may_hold_locks
from garage_lite.core.model.objects import NULL_VERSION_ID, ObjectVersion
from garage_lite.core.store.copy import Copies, CopyRequest, CopySource
from garage_lite.core.store.listing.pages import VersionEntry, VersionListMarker, VersionPage
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.store.objects.delete import DeleteKey
from garage_lite.core.store.objects.requests import ANY, WriteCondition
from garage_lite.core.store.objects.service import Objects
from garage_lite.core.store.restore_plan import restored_acl
from garage_lite.core.store.timeline import ORIGIN, ORIGINAL_SINCE, RESTORED_FROM, Origin
from garage_lite.core.store.versions.scan import START, page_after
from garage_lite.core.text.message import coded, said
lazy from garage_lite.core.store.restore_checks import check_versioning

QUOTA_FACTOR: Final = 2
"""Damage may have filled a quota, and undoing it adds at most as much again."""
NO_ROOM: Final = coded(
    "restore.quota",
    "The quota leaves no room for its copy. Ask the administrator to raise the quota, and restore"
    " again.",
)


def check_copyable(source: ObjectVersion) -> None:
    """Raise NotAllowedHere if the node lacks the key with which to read a version."""
    if source.meta.needs_customer_key:
        raise NotAllowedHere(
            said(
                t"Version {source.version_id} is encrypted with a customer key (SSE-C). Copy it"
                t" with an S3 client that has the key."
            )
        )


async def copy_to_current(
    objects: Objects,
    copies: Copies,
    bucket: Bucket,
    key: bytes,
    source: ObjectVersion,
    target: bytes | None = None,
    *,
    origin: Origin | None = None,
    is_original: bool = False,
) -> None:
    """Make a copy of a version current, with its headers, tags, ACL and encryption.

    The copy gets the name `target`, or else `key`. `is_original` says that it brings back a lost or
    damaged file, so it shows that file's date. Such a copy may take the bucket to QUOTA_FACTOR
    times its quota. So may any copy where locks can keep the owner from freeing space.
    """
    target = target or key
    may_exceed_quota = is_original or may_hold_locks(bucket)
    attributes: LwwMap[Any] = LwwMap()
    if origin is not None:
        attributes = attributes.set(ORIGIN, list(origin), 0)
    if target != key:
        attributes = attributes.set(ORIGINAL_SINCE, source.mtime_ms, 0)
    check_versioning(bucket)
    check_copyable(source)
    request = CopyRequest(
        CopySource(bucket.id, key, source.version_id, authorize=None),
        bucket,
        target,
        headers=with_file_date(source.headers, source.mtime_ms) if is_original else source.headers,
        acl=restored_acl(bucket, source),
        sse_s3=source.meta.encryption is not None,
        any_size=True,
        is_restore=True,
        quota_factor=QUOTA_FACTOR if may_exceed_quota else 1,
        attributes=attributes,
        writer=NODE,
    )
    try:
        copy, _ = await copies.copy_object(request)
    except QuotaExceeded as error:
        if may_exceed_quota:  # The usual advice, to empty the bin, would destroy the source.
            raise QuotaExceeded(NO_ROOM) from error
        raise
    if copy.etag_text != source.etag_text:
        # A repeated restore can't recognize this copy by its ETag, so the copy names its source.
        await objects.set_attribute(
            bucket.id, target, copy.version_id, RESTORED_FROM, source.timestamp.text
        )


def marker_removal(key: bytes, version_id: str) -> DeleteKey:
    """Return the request that removes a delete marker.

    While versioning is suspended, a new file takes over the id "null". The request then fails with
    PreconditionFailed, and does not remove that file.
    """
    if version_id == NULL_VERSION_ID:
        return DeleteKey(key, version_id, WriteCondition(if_none_match=ANY))
    return DeleteKey(key, version_id)


async def undelete(listing: Listing, objects: Objects, bucket: Bucket, key: bytes) -> bool:
    """Remove the delete markers that hide the key's newest version. This needs no space.

    Return False, and change nothing, if the key is not deleted or has no version with data.
    """
    page = await page_after(listing, bucket.id, START, key)
    if not await _is_in_bin(listing, bucket, key, page):
        return False
    while True:
        removals = [marker_removal(key, each.version_id) for each in _leading_markers(page, key)]
        for result in await objects.delete_many(bucket, removals):
            if isinstance(result, PreconditionFailed):
                return False  # A new file has been written under the key meanwhile.
            if isinstance(result, CallerError):
                raise result
        following = _markers_continue_at(page, key)
        if following is None:
            return True
        page = await page_after(listing, bucket.id, following, key)


async def _is_in_bin(listing: Listing, bucket: Bucket, key: bytes, first_page: VersionPage) -> bool:
    """Return whether a key is deleted, and has a version with data below its delete markers."""
    if not _leading_markers(first_page, key):
        return False
    page = first_page
    while following := _markers_continue_at(page, key):
        page = await page_after(listing, bucket.id, following, key)
    return any(entry.key == key and not entry.is_marker for entry in page.entries)


def _leading_markers(page: VersionPage, key: bytes) -> list[VersionEntry]:
    """Return the key's delete markers at the start of a page, which may also list longer keys."""
    return list(takewhile(lambda entry: entry.key == key and entry.is_marker, page.entries))


def _markers_continue_at(page: VersionPage, key: bytes) -> VersionListMarker | None:
    """Return the start of the next page if this one has nothing but the key's delete markers."""
    has_only_markers = len(_leading_markers(page, key)) == len(page.entries)
    return page.next if has_only_markers else None
