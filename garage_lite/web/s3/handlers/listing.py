"""ListObjects, ListObjectsV2 and ListObjectVersions.

A page of 1,000 keys is built with one f-string per key.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from garage_lite.core.limits import LIST_KEYS_MAX
from garage_lite.core.store.listing.pages import (
    ListEntry,
    ListMarker,
    ListPage,
    VersionEntry,
    VersionListMarker,
    VersionPage,
)
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.s3.documents.listing import decode_token, encode_token, etag_text
from garage_lite.web.s3.protocol.context import S3Context
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.headers import iso_date
from garage_lite.web.s3.protocol.request import S3Request
from garage_lite.web.s3.protocol.responses import owner_xml, xml_bool, xml_response
from garage_lite.web.s3.protocol.xml import escape, name_text, name_texts

_NOT_XML: Final = re.compile(rb"[\x00-\x08\x0b\x0c\x0e-\x1f]")


def url_encoded(request: S3Request) -> bool:
    """Return whether names must be URL-encoded. The response tells the client if they are."""
    return request.query.get("encoding-type", "").lower() == "url"


def name_element(element: str, name: bytes, encoded: bool, *, empty: bool = False) -> str:
    """Return an element that contains `name`. An empty name is omitted unless `empty` is set."""
    return f"<{element}>{name_text(name, encoded)}</{element}>" if name or empty else ""


def prefixes_xml(prefixes: Sequence[bytes], encoded: bool) -> str:
    return "".join(
        [
            f"<CommonPrefixes><Prefix>{name_text(prefix, encoded)}</Prefix></CommonPrefixes>"
            for prefix in prefixes
        ]
    )


def _contents(entries: Sequence[ListEntry], encoded: bool, owner: str) -> str:
    names = name_texts([entry.key for entry in entries], encoded)
    return "".join(
        [
            f"<Contents><Key>{name}</Key><LastModified>{iso_date(mtime_ms)}</LastModified>"
            f"<ETag>&quot;{etag_text(etag, parts)}&quot;</ETag><Size>{size}</Size>{owner}"
            f"<StorageClass>{label}</StorageClass></Contents>"
            for name, (_, size, etag, parts, mtime_ms, label, _, _) in zip(
                names, entries, strict=True
            )
        ]
    )


def _max_keys(request: S3Request) -> int:
    return request.number("max-keys", LIST_KEYS_MAX, 0, LIST_KEYS_MAX)


def _owner(request: S3Request) -> str:
    return owner_xml(request.access_key.id, request.access_key.name.value)


async def _page(context: S3Context, request: S3Request, mark: ListMarker, limit: int) -> ListPage:
    if (shown := request.access.shown_folders) is not None:
        rest = [each for each in shown if each > mark.key]
        following = ListMarker(rest[limit - 1], False) if len(rest) > limit else None
        return ListPage([], rest[:limit], following)
    return await context.listing.objects(
        request.bucket.id,
        prefix=request.name("prefix"),
        delimiter=request.name("delimiter"),
        after=mark.key,
        inclusive=mark.inclusive,
        limit=limit,
    )


async def list_objects(context: S3Context, request: S3Request) -> HttpResponse:
    """List objects with version 1 of the API, in which a page starts after `marker`."""
    encoded = url_encoded(request)
    prefix, delimiter = request.name("prefix"), request.name("delimiter")
    marker, limit = request.name("marker"), _max_keys(request)
    page = await _page(context, request, ListMarker(marker, False), limit)
    truncated = page.next is not None and limit > 0
    last_items = [entry.key for entry in page.entries[-1:]] + page.prefixes[-1:]
    next_marker = max(last_items) if truncated else b""
    return xml_response(
        "ListBucketResult",
        f"<Name>{escape(request.bucket_name or '')}</Name>"
        # SDKs do not decode the Prefix of version 1, so encode it only if XML cannot represent it.
        + name_element("Prefix", prefix, encoded and bool(_NOT_XML.search(prefix)), empty=True)
        + name_element("Marker", marker, encoded, empty=True)
        + name_element("NextMarker", next_marker, encoded)
        + f"<MaxKeys>{limit}</MaxKeys>"
        + name_element("Delimiter", delimiter, encoded)
        + ("<EncodingType>url</EncodingType>" if encoded else "")
        + f"<IsTruncated>{xml_bool(truncated)}</IsTruncated>"
        + _contents(page.entries, encoded, _owner(request))
        + prefixes_xml(page.prefixes, encoded),
    )


async def list_objects_v2(context: S3Context, request: S3Request) -> HttpResponse:
    """List objects with version 2 of the API, in which a page starts at its continuation token."""
    if request.query.get("list-type") == "1":
        return await list_objects(context, request)
    encoded = url_encoded(request)
    prefix, delimiter = request.name("prefix"), request.name("delimiter")
    start_after, limit = request.name("start-after"), _max_keys(request)
    token = request.query.get("continuation-token")
    mark = decode_token(token) if token else ListMarker(start_after, False)
    page = await _page(context, request, mark, limit)
    truncated = page.next is not None and limit > 0
    next_token = encode_token(page.next) if page.next is not None and truncated else None
    owner = _owner(request) if request.query.get("fetch-owner", "").lower() == "true" else ""
    return xml_response(
        "ListBucketResult",
        f"<Name>{escape(request.bucket_name or '')}</Name>"
        + name_element("Prefix", prefix, encoded, empty=True)
        + ("" if token is None else f"<ContinuationToken>{escape(token)}</ContinuationToken>")
        + (f"<NextContinuationToken>{next_token}</NextContinuationToken>" if next_token else "")
        + name_element("StartAfter", start_after, encoded)
        + f"<KeyCount>{len(page.entries) + len(page.prefixes)}</KeyCount>"
        + f"<MaxKeys>{limit}</MaxKeys>"
        + name_element("Delimiter", delimiter, encoded)
        + ("<EncodingType>url</EncodingType>" if encoded else "")
        + f"<IsTruncated>{xml_bool(truncated)}</IsTruncated>"
        + _contents(page.entries, encoded, owner)
        + prefixes_xml(page.prefixes, encoded),
    )


async def list_object_versions(context: S3Context, request: S3Request) -> HttpResponse:
    """List all versions and delete markers, newest first within each key."""
    encoded = url_encoded(request)
    prefix, delimiter = request.name("prefix"), request.name("delimiter")
    key_marker, limit = request.name("key-marker"), _max_keys(request)
    version_marker = request.query.get("version-id-marker") or None
    if version_marker is not None and not key_marker:
        raise S3Error(
            "InvalidArgument", "A version-id marker cannot be specified without a key marker."
        )
    if request.access.shown_folders is not None:
        found = await _page(context, request, ListMarker(key_marker, False), limit)
        after = VersionListMarker(found.next.key, None) if found.next else None
        page = VersionPage([], found.prefixes, after)
    else:
        page = await context.listing.versions(
            request.bucket.id,
            prefix=prefix,
            delimiter=delimiter,
            key_marker=key_marker,
            version_marker=version_marker,
            limit=limit,
        )
    following = page.next if limit > 0 else None
    owner = _owner(request)
    markers = ""
    if following is not None:
        markers = name_element("NextKeyMarker", following.key, encoded) + (
            f"<NextVersionIdMarker>{following.version_id}</NextVersionIdMarker>"
            if following.version_id
            else ""
        )
    return xml_response(
        "ListVersionsResult",
        f"<Name>{escape(request.bucket_name or '')}</Name>"
        + name_element("Prefix", prefix, encoded, empty=True)
        + name_element("KeyMarker", key_marker, encoded, empty=True)
        + f"<VersionIdMarker>{escape(version_marker or '')}</VersionIdMarker>"
        + markers
        + f"<MaxKeys>{limit}</MaxKeys>"
        + name_element("Delimiter", delimiter, encoded)
        + ("<EncodingType>url</EncodingType>" if encoded else "")
        + f"<IsTruncated>{xml_bool(following is not None)}</IsTruncated>"
        + "".join([_version(entry, encoded, owner) for entry in page.entries])
        + prefixes_xml(page.prefixes, encoded),
    )


def _version(entry: VersionEntry, encoded: bool, owner: str) -> str:
    head = (
        f"<Key>{name_text(entry.key, encoded)}</Key><VersionId>{entry.version_id}</VersionId>"
        f"<IsLatest>{xml_bool(entry.is_latest)}</IsLatest>"
        f"<LastModified>{iso_date(entry.mtime_ms)}</LastModified>{owner}"
    )
    if entry.is_marker:
        return f"<DeleteMarker>{head}</DeleteMarker>"
    etag = etag_text(entry.etag, entry.parts)
    return (
        f"<Version>{head}<ETag>&quot;{etag}&quot;</ETag><Size>{entry.size}</Size>"
        f"<StorageClass>{entry.storage_class}</StorageClass></Version>"
    )
