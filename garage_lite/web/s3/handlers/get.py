"""GetObject, HeadObject, GetObjectAttributes."""

from __future__ import annotations

from typing import Final

from garage_lite.core.errors import KeyIsDeleted
from garage_lite.core.ids import BucketId
from garage_lite.core.limits import PART_NUMBER_MAX
from garage_lite.core.model.access.implied import GET_LEGAL_HOLD, GET_RETENTION, GET_TAGS
from garage_lite.core.model.block_lists import PartEntry
from garage_lite.core.model.notifications.rules import DOCUMENT as RULES
from garage_lite.core.model.notifications.rules import EventName, matching, rules_of
from garage_lite.core.model.object_lock.configuration import may_hold_locks
from garage_lite.core.model.objects import ObjectVersion, VersionKind, storage_class_of
from garage_lite.core.model.tags import from_attributes
from garage_lite.core.store.objects.sse_c import CustomerKey, check_key
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.s3.auth.facts import RequestFacts
from garage_lite.web.s3.auth.lock_headers import LEGAL_HOLD, MODE, UNTIL
from garage_lite.web.s3.auth.permissions import allowed_options
from garage_lite.web.s3.handlers.expiration import expiration_headers
from garage_lite.web.s3.handlers.settings import record_origin
from garage_lite.web.s3.protocol.context import S3Context
from garage_lite.web.s3.protocol.delivery import Delivery, delivery_of
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.headers import (
    NAMES,
    checksum_headers,
    customer_key,
    http_date,
    object_headers,
)
from garage_lite.web.s3.protocol.request import S3Request, parse_number
from garage_lite.web.s3.protocol.responses import (
    attach_content,
    checksum_xml,
    xml_bool,
    xml_response,
)

OVERRIDES: Final = {
    "response-content-type": "content-type",
    "response-cache-control": "cache-control",
    "response-content-disposition": "content-disposition",
    "response-content-encoding": "content-encoding",
    "response-content-language": "content-language",
    "response-expires": "expires",
}
ATTRIBUTES: Final = frozenset(["ETag", "Checksum", "ObjectParts", "StorageClass", "ObjectSize"])


async def get_object(context: S3Context, request: S3Request) -> HttpResponse:
    if not request.query and request.is_ordinary:
        version = await _find(context, request, None)
        checksum = version.meta.checksum is not None and _wants_checksum(request)
        reply = HttpResponse(200, object_headers(version, checksum=checksum))
        if version.attributes.entries or may_hold_locks(request.bucket):
            reply.headers += await _attribute_headers(context, request, version)
        reply.headers += expiration_headers(context, request.bucket, request.key, version)
        if RULES in request.bucket.documents.entries:
            await _report_read(context, request, version, EventName.GET)
        await attach_content(
            reply, context.objects, request.bucket.id, request.key, version, 0, version.size
        )
        return reply
    secret = customer_key(request.header)
    version = await _find(context, request, secret)
    reply, start, end = await _describe(context, request, version)
    _add_expiration_header(context, request, version, reply)
    if reply.status != 304 and (version.attributes.entries or may_hold_locks(request.bucket)):
        reply.headers += await _attribute_headers(context, request, version)
    if reply.status in (200, 206):
        if RULES in request.bucket.documents.entries:
            await _report_read(context, request, version, EventName.GET)
        await attach_content(
            reply, context.objects, request.bucket.id, request.key, version, start, end, secret
        )
    return reply


async def head_object(context: S3Context, request: S3Request) -> HttpResponse:
    version = await _find(context, request, customer_key(request.header))
    reply, start, end = await _describe(context, request, version)
    _add_expiration_header(context, request, version, reply)
    if reply.status != 304 and (version.attributes.entries or may_hold_locks(request.bucket)):
        reply.headers += await _attribute_headers(context, request, version)
    reply.length = end - start
    if RULES in request.bucket.documents.entries and reply.status != 304:
        await _report_read(context, request, version, EventName.HEAD)
    return reply


async def _report_read(
    context: S3Context, request: S3Request, version: ObjectVersion, name: EventName
) -> None:
    if matching(rules_of(request.bucket), name, request.key):
        record_origin(request)
        await context.objects.report_read(request.bucket, request.key, name, version)


async def _attribute_headers(
    context: S3Context, request: S3Request, version: ObjectVersion
) -> list[tuple[str, str]]:
    """Return the headers about a version's tags and lock that the requester may read."""
    tags, is_current = from_attributes(version.attributes), not request.query.get("versionId")
    retention, hold = await context.objects.effective_lock(
        request.bucket, request.key, version, is_current=is_current
    )
    headers: list[tuple[str, str]] = []
    if not tags and retention is None and hold is None:
        return headers
    allowed = allowed_options(RequestFacts(request).load(version))
    if tags and GET_TAGS in allowed:
        headers.append(("x-amz-tagging-count", str(len(tags))))
    if retention is not None and GET_RETENTION in allowed:
        headers += [(MODE, retention.mode.value), (UNTIL, retention.until_text)]
    if hold is not None and GET_LEGAL_HOLD in allowed:
        headers.append((LEGAL_HOLD, "ON" if hold else "OFF"))
    return headers


def _add_expiration_header(
    context: S3Context, request: S3Request, version: ObjectVersion, reply: HttpResponse
) -> None:
    """Add x-amz-expiration unless a version was named.

    Only then is the version known to be current, and subject to expiration by object age.
    """
    if reply.status in (200, 206) and not request.query.get("versionId"):
        reply.headers += expiration_headers(context, request.bucket, request.key, version)


async def _find(
    context: S3Context, request: S3Request, secret: CustomerKey | None
) -> ObjectVersion:
    version_id = request.query.get("versionId") or None
    try:
        version = request.checked_version or await context.objects.head(
            request.bucket.id, request.key, version_id
        )
    except KeyIsDeleted as marker:
        raise marker_error(marker, request, named=version_id is not None) from None
    check_key(version.meta.encryption, secret)
    return version


def marker_error(marker: KeyIsDeleted, request: S3Request, *, named: bool) -> S3Error:
    """Return the error for reading a delete marker.

    This is NoSuchKey, or MethodNotAllowed if the marker was named by its id, since it only supports
    DELETE.
    """
    error = S3Error("NoSuchKey", marker.message)
    error.headers = [
        ("x-amz-delete-marker", "true"),
        ("x-amz-version-id", marker.version_id),
    ]
    if named:
        marker_headers = error.headers
        error = S3Error(
            "MethodNotAllowed",
            "The specified method is not allowed against this resource.",
            ("Method", request.method),
            ("ResourceType", "DeleteMarker"),
        )
        modified = http_date(marker.mtime_ms // 1000)
        error.headers = [*marker_headers, ("Allow", "DELETE"), ("Last-Modified", modified)]
    return error


async def _describe(
    context: S3Context, request: S3Request, version: ObjectVersion
) -> tuple[HttpResponse, int, int]:
    """Return the response without its body, and the byte range [start, end) of the body."""
    wants_checksum = _wants_checksum(request)
    wants_part = bool(request.query.get("partNumber"))
    delivery = delivery_of(request.header, version, with_range=not wants_part)
    if delivery.status == 304:
        return delivery.response(object_headers(version, checksum=False)), 0, 0
    if wants_part:
        if request.header("range") is not None:
            raise S3Error(
                "InvalidRequest", "Cannot specify both Range header and partNumber query parameter"
            )
        return await _describe_part(context, request, version, wants_checksum)
    headers = object_headers(version, checksum=wants_checksum and delivery.status == 200)
    _override(headers, request)
    return delivery.response(headers), delivery.start, delivery.end


def _wants_checksum(request: S3Request) -> bool:
    return (request.header("x-amz-checksum-mode") or "").upper() == "ENABLED"


def _override(headers: list[tuple[str, str]], request: S3Request) -> None:
    """Replace stored headers with the values of the response-* parameters."""
    if not request.query:
        return
    for parameter, lower in OVERRIDES.items():
        value = request.query.get(parameter)
        if value:
            headers[:] = [pair for pair in headers if pair[0].lower() != lower]
            headers.append((NAMES[lower], value))


async def _describe_part(
    context: S3Context, request: S3Request, version: ObjectVersion, wants_checksum: bool
) -> tuple[HttpResponse, int, int]:
    """Describe a GET with partNumber, which returns the part as a range of the object.

    As in AWS, a copy has a single part, even if it has a multipart ETag.
    """
    number = request.number("partNumber", 1, 1)
    if number > PART_NUMBER_MAX:
        raise S3Error("InvalidArgument", "Part number must be an integer between 1 and 10000")
    in_parts = version.kind is VersionKind.MULTIPART
    headers = object_headers(version, checksum=wants_checksum and not in_parts)
    _override(headers, request)
    start, end = 0, version.size
    if in_parts:
        start, entry = await _part(context, request.bucket.id, version, number)
        end = start + entry.size
        headers.append(("x-amz-mp-parts-count", str(version.parts)))
        whole = version.meta.checksum
        if wants_checksum and entry.checksum and whole:
            # As in AWS, send the part's checksum value with the object's checksum type.
            headers += checksum_headers(entry.checksum, 0)[:1]
            headers.append(("x-amz-checksum-type", whole.type.name))
    elif number != 1:
        raise _no_such_part()
    return Delivery(206, start, end, version.size).response(headers), start, end


async def _part(
    context: S3Context, bucket: BucketId, version: ObjectVersion, number: int
) -> tuple[int, PartEntry]:
    """Return the offset and entry of a part. Parts count from 1 without gaps, whatever numbers they
    were uploaded with, so that parts 1 to x-amz-mp-parts-count are the whole object."""
    position = 0
    async for placed in context.objects.part_ranges(bucket, version):
        position += 1
        if position == number:
            return placed.offset, placed.part
    raise _no_such_part()


def _no_such_part() -> S3Error:
    return S3Error("InvalidPartNumber", "The requested partnumber is not satisfiable")


async def get_object_attributes(context: S3Context, request: S3Request) -> HttpResponse:
    """Return the attributes listed in x-amz-object-attributes. Parts are paginated."""
    requested = (request.header("x-amz-object-attributes") or "").split(",")
    wanted = {name.strip() for name in requested if name.strip()}
    if not wanted or not wanted <= ATTRIBUTES:
        raise S3Error("InvalidArgument", "Invalid attribute name specified.")
    version = await _find(context, request, customer_key(request.header))
    content = f"<ETag>{version.etag_text}</ETag>" if "ETag" in wanted else ""
    checksum = version.meta.checksum
    if "Checksum" in wanted and checksum:
        content += f"<Checksum>{checksum_xml(checksum, version.parts)}</Checksum>"
    if "ObjectParts" in wanted and version.kind is VersionKind.MULTIPART:
        content += await _parts_xml(context, request, version)
    if "StorageClass" in wanted:
        content += f"<StorageClass>{storage_class_of(version.meta.headers)}</StorageClass>"
    if "ObjectSize" in wanted:
        content += f"<ObjectSize>{version.size}</ObjectSize>"
    headers = [("Last-Modified", http_date(version.mtime_ms // 1000))]
    if not version.null:
        headers.append(("x-amz-version-id", version.version_id))
    return xml_response("GetObjectAttributesResponse", content, *headers)


async def _parts_xml(context: S3Context, request: S3Request, version: ObjectVersion) -> str:
    """Return the ObjectParts element. As in AWS, parts are listed only if they have checksums."""
    limit = _header_number(request, "x-amz-max-parts", 1000)
    marker = _header_number(request, "x-amz-part-number-marker", 0)
    rows: list[str] = []
    last, more = marker, False
    checksum = version.meta.checksum
    if checksum is not None:
        number = 0
        async for entry, _ in context.objects.part_ranges(request.bucket.id, version):
            number += 1
            if number <= marker:
                continue
            if len(rows) == limit:
                more = True
                break
            last = number
            rows.append(
                f"<Part>{checksum_xml(entry.checksum, 0, with_type=False)}"
                f"<PartNumber>{number}</PartNumber><Size>{entry.size}</Size></Part>"
            )
    return (
        f"<ObjectParts><PartsCount>{version.parts}</PartsCount>"
        f"<PartNumberMarker>{marker}</PartNumberMarker>"
        f"<NextPartNumberMarker>{last}</NextPartNumberMarker><MaxParts>{limit}</MaxParts>"
        f"<IsTruncated>{xml_bool(more)}</IsTruncated>{''.join(rows)}</ObjectParts>"
    )


def _header_number(request: S3Request, name: str, most: int) -> int:
    text = request.header(name)
    if text is None:
        return most
    if (value := parse_number(text)) is None:
        raise S3Error("InvalidArgument", f"{name} must be a number", ("ArgumentName", name))
    return min(value, most or PART_NUMBER_MAX)
