"""Builds the result pages of ListParts and ListMultipartUploads."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final, NamedTuple

from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.ids import BucketId, VersionId
from garage_lite.core.model.rowkeys import (
    Table,
    after_prefix,
    part_number_of,
    parts_prefix,
    upload_id_of,
    upload_name_of,
)
from garage_lite.core.model.uploads import Upload, UploadPart, UploadState
from garage_lite.core.store.listing.key_range import KeyRange, first_at
from garage_lite.core.table.prefix_skip import Delimiter

_UPLOAD_ID_BYTES: Final = 16
_SPARE_ROWS: Final = 100
"""Rows requested from replicas beyond the page size, because some rows produce no entry."""


@dataclass(slots=True)
class PartsPage:
    upload: Upload
    parts: list[tuple[int, UploadPart]] = field(default_factory=list)
    next_marker: int | None = None
    """None if this is the last page."""


class UploadEntry(NamedTuple):
    key: bytes
    upload_id: VersionId
    upload: Upload


class UploadListMarker(NamedTuple):
    """The last item of a page: an upload of a key or, without an upload id, a key or common
    prefix."""

    key: bytes
    upload_id: VersionId | None = None


@dataclass(slots=True)
class UploadsPage:
    """Uploads sorted by key and upload id, and sorted common prefixes. Their total does not exceed
    the limit."""

    entries: list[UploadEntry] = field(default_factory=list)
    prefixes: list[bytes] = field(default_factory=list)
    next: UploadListMarker | None = None


async def list_parts(
    tables: TableCoordinator,
    bucket: BucketId,
    upload_id: VersionId,
    page: PartsPage,
    marker: int,
    limit: int,
) -> None:
    """Fill `page` with the parts numbered above `marker`, using the newest upload of each
    number."""
    prefix = parts_prefix(bucket, upload_id)
    start = prefix + (marker + 1).to_bytes(2, "big")
    last = marker
    async for keys, values in tables.scan(start, after_prefix(prefix)):
        for key, value in zip(keys, values, strict=True):
            number = part_number_of(key)
            if number == last:
                continue
            if len(page.parts) >= limit:
                page.next_marker = last
                return
            page.parts.append((number, UploadPart.decode(value)))
            last = number


async def list_uploads(
    tables: TableCoordinator,
    bucket: BucketId,
    prefix: bytes,
    delimiter: bytes,
    after: UploadListMarker | None,
    limit: int,
) -> UploadsPage:
    """Return a page of the bucket's open uploads, starting after the marker `after`."""
    key_range = KeyRange(Table.UPLOAD, bucket, prefix, delimiter, _UPLOAD_ID_BYTES)
    page = UploadsPage()
    inclusive = after is not None and after.upload_id is not None
    start = key_range.start(after.key if after else b"", inclusive=inclusive)
    if limit <= 0:
        return page
    folded = tables.active.folded_reader() if delimiter else None
    if folded is None:
        resume: bytes | None = start
        while resume is not None and page.next is None:
            resume = await _fill_by_scan(tables, page, key_range, resume, after, limit)
        return page
    fold, most = Delimiter(len(prefix), delimiter, False), limit + _SPARE_ROWS
    while start < key_range.end and page.next is None:
        for run in await folded(start, key_range.end, fold, most):
            if start < run.first or page.next is not None:
                break
            start = run.past
            at = 0
            while past := _fill(page, key_range, run.keys[at:], run.values[at:], after, limit):
                start = max(start, past)
                at = first_at(run.keys, past, at)
    return page


async def _fill_by_scan(
    tables: TableCoordinator,
    page: UploadsPage,
    key_range: KeyRange,
    start: bytes,
    after: UploadListMarker | None,
    limit: int,
) -> bytes | None:
    """Fill the page by scanning from `start`. Return the row key to seek to if there may be
    more."""
    async for keys, values in tables.scan(start, key_range.end):
        resume = _fill(page, key_range, keys, values, after, limit)
        if resume is not None or page.next is not None:
            return resume
    return None


def _fill(
    page: UploadsPage,
    key_range: KeyRange,
    keys: list[bytes],
    values: list[bytes],
    after: UploadListMarker | None,
    limit: int,
) -> bytes | None:
    """Add rows to the page. Return the row key to seek to after a common prefix was added."""
    for key, value in zip(keys, values, strict=True):
        name, upload_id = upload_name_of(key), upload_id_of(key)
        if (
            after is not None
            and name == after.key
            and upload_id <= (after.upload_id or b"\xff" * 17)
        ):
            continue
        upload = Upload.decode(value)
        if upload.state is not UploadState.OPEN:
            continue
        if len(page.entries) + len(page.prefixes) >= limit:
            page.next = _last_item(page)
            return None
        group = key_range.common_prefix_of(name)
        if group is not None:
            page.prefixes.append(group)
            return key_range.past_common_prefix(group)
        page.entries.append(UploadEntry(name, upload_id, upload))
    return None


def _last_item(page: UploadsPage) -> UploadListMarker:
    """Return the greatest item of a page. Common prefixes and keys interleave in byte order."""
    prefix = page.prefixes[-1] if page.prefixes else b""
    if page.entries and page.entries[-1].key > prefix:
        return UploadListMarker(page.entries[-1].key, page.entries[-1].upload_id)
    return UploadListMarker(prefix)
