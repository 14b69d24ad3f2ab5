"""CopyObject and UploadPartCopy. They are authorized again once their source is known."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from urllib.parse import unquote_to_bytes

from garage_lite.core.errors import NoSuchBucket, NoSuchKey, NoSuchVersion
from garage_lite.core.limits import STORED_KEY_BYTES_MAX
from garage_lite.core.model.compatibility import stored_key
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.store.copy import NOT_COPIED, CopyPartRequest, CopyRequest, CopySource
from garage_lite.core.store.multipart.service import upload_id_from
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.s3.auth.facts import RequestFacts
from garage_lite.web.s3.auth.lock_headers import requested_lock
from garage_lite.web.s3.auth.permissions import check_owner
from garage_lite.web.s3.handlers.expiration import expiration_headers
from garage_lite.web.s3.handlers.long_keys import check_long_key
from garage_lite.web.s3.handlers.multipart import check_upload_step, checksum_algorithm, part_number
from garage_lite.web.s3.handlers.object_access import authorize_copy, is_visible_source
from garage_lite.web.s3.handlers.put import require_whole_object, watched
from garage_lite.web.s3.protocol.context import S3Context
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.headers import (
    check_supported_headers,
    customer_key,
    encryption_headers,
    iso_date,
    parse_copy_range,
    read_condition,
    stored_headers,
    wants_sse_s3,
    write_condition,
)
from garage_lite.web.s3.protocol.request import S3Request, check_key
from garage_lite.web.s3.protocol.responses import checksum_xml, xml_response
from garage_lite.web.s3.protocol.tags import parse_tagging_header
from garage_lite.web.s3.protocol.xml import document

_SOURCE = "x-amz-copy-source-"


async def copy_object(context: S3Context, request: S3Request) -> HttpResponse:
    require_whole_object(request)
    check_supported_headers(request.headers, new_object=True)
    headers = tags = None
    if _replaces(request, "metadata"):
        headers = stored_headers(request.headers)
    own = {name: value for name in NOT_COPIED if (value := request.header(name))}
    if _replaces(request, "tagging"):
        tags = parse_tagging_header(request.header("x-amz-tagging"))
    copy = CopyRequest(
        source=await _source(context, request),
        bucket=request.bucket,
        key=request.key,
        headers=headers,
        extra_headers=stored_headers(own),
        checksum_algorithm=checksum_algorithm(request),
        customer_key=customer_key(request.header),
        sse_s3=wants_sse_s3(request.headers),
        guard=write_condition(request.header),
        writer=request.writer,
        tags=tags,
        lock=requested_lock(context, request, request.headers),
        acl=request.acl,
    )
    with _source_errors(copy.source):
        version, source = await (watched(context, request) or context.copies).copy_object(copy)
    response_headers = _source_headers(source)
    response_headers += expiration_headers(context, request.bucket, request.key, version)
    if not version.null:
        response_headers.append(("x-amz-version-id", version.version_id))
    response_headers += encryption_headers(version.meta.encryption)
    return xml_response(
        "CopyObjectResult",
        f"<LastModified>{iso_date(version.mtime_ms)}</LastModified>"
        f"<ETag>&quot;{version.etag_text}&quot;</ETag>"
        + checksum_xml(version.meta.checksum, version.parts),
        *response_headers,
    )


def _replaces(request: S3Request, what: str) -> bool:
    """Return whether the directive is REPLACE, so that the request's values replace the source's.

    Raises InvalidArgument.
    """
    name = f"x-amz-{what}-directive"
    directive = request.header(name) or "COPY"
    if directive not in ("COPY", "REPLACE"):
        raise S3Error(
            "InvalidArgument",
            f"Unknown {what} directive.",
            ("ArgumentName", name),
            ("ArgumentValue", directive),
        )
    return directive == "REPLACE"


async def upload_part_copy(context: S3Context, request: S3Request) -> HttpResponse:
    await check_upload_step(context, request)
    number = part_number(request)
    first, last = parse_copy_range(request.header("x-amz-copy-source-range"))
    copy = CopyPartRequest(
        source=await _source(context, request),
        bucket=request.bucket,
        key=request.key,
        upload_id=upload_id_from(request.query["uploadId"]),
        number=number,
        first=first,
        last=last,
        customer_key=customer_key(request.header),
    )
    with _source_errors(copy.source):
        source = await context.copies.source_of_part(copy)

    async def copied() -> bytes:
        part = await context.copies.copy_part(copy, source)
        if store := watched(context, request):
            store.copied(copy.source.bucket, source, request.key)
        return document(
            "CopyPartResult",
            f"<LastModified>{iso_date(part.mtime_ms)}</LastModified>"
            f"<ETag>&quot;{part.etag_text}&quot;</ETag>"
            + checksum_xml(part.checksum, 0, with_type=False),
        )

    headers = [("Content-Type", "application/xml"), *_source_headers(source)]
    headers += encryption_headers(
        await context.uploads.encryption_of(copy.bucket.id, copy.key, copy.upload_id)
    )
    return HttpResponse(headers=headers, deferred_body=copied)


@contextlib.contextmanager
def _source_errors(source: CopySource) -> Iterator[None]:
    """Make not-found errors name the copy's source key instead of its destination."""
    try:
        yield
    except (NoSuchKey, NoSuchVersion) as error:
        code = "NoSuchKey" if isinstance(error, NoSuchKey) else "NoSuchVersion"
        raise S3Error(code, error.message, ("Key", source.key.decode())) from error


def _source_headers(source: ObjectVersion) -> list[tuple[str, str]]:
    return [] if source.null else [("x-amz-copy-source-version-id", source.version_id)]


async def _source(context: S3Context, request: S3Request) -> CopySource:
    """Resolve x-amz-copy-source. Raises InvalidArgument, NoSuchBucket or AccessDenied."""
    text = request.header("x-amz-copy-source") or ""
    bucket_name, key, version_id = parse_copy_source(text)
    try:
        bucket = await context.catalog.find(bucket_name, request.access_key.id)
    except NoSuchBucket as error:
        raise S3Error("NoSuchBucket", error.message, ("BucketName", bucket_name)) from error
    key = stored_key(bucket, key)
    if "+" in text:
        # Garage and MinIO read a plus sign literally, so their clients need not encode it.
        with_spaces = RequestFacts(request, (bucket, key, version_id))
        if not await is_visible_source(context, with_spaces):
            key = stored_key(bucket, parse_copy_source(text.replace("+", "%2B"))[1])
    authorize = await authorize_copy(context, RequestFacts(request, (bucket, key, version_id)))
    check_owner(request, bucket, "x-amz-source-expected-bucket-owner")
    await check_long_key(context.objects, bucket.id, key)
    return CopySource(
        bucket=bucket.id,
        key=key,
        version_id=version_id,
        authorize=authorize,
        condition=read_condition(request.header, _SOURCE),
        customer_key=customer_key(request.header, _SOURCE),
    )


def parse_copy_source(text: str) -> tuple[str, bytes, str | None]:
    """Parse the percent-encoded `[/]bucket/key[?versionId=id]` into (bucket, key, version id).

    A plus sign is a space here, as in AWS and unlike in a request path.
    """
    path, _, parameter = text.partition("?versionId=")
    raw = unquote_to_bytes(path.replace("+", " ").encode("utf-8", "surrogateescape"))
    bucket, _, key = raw.lstrip(b"/").partition(b"/")
    try:
        key.decode()
        name = bucket.decode()
    except UnicodeDecodeError:
        name = ""
    if not name or not key:
        raise S3Error(
            "InvalidArgument",
            "Copy Source must mention the source bucket and key: sourcebucket/sourcekey",
            ("ArgumentName", "x-amz-copy-source"),
            ("ArgumentValue", text.encode("utf-8", "replace").decode()),
        )
    check_key(key, STORED_KEY_BYTES_MAX)
    return name, key, parameter or None
