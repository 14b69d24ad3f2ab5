"""Multipart upload operations: create, upload a part, complete, abort and list."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from garage_lite.core.errors import BadDigest, NoSuchUpload
from garage_lite.core.limits import LIST_KEYS_MAX, PART_NUMBER_MAX, XML_BYTES_MAX
from garage_lite.core.model.access.settings import with_acl
from garage_lite.core.model.authors import with_writer
from garage_lite.core.model.object_lock.retention import with_initial_lock
from garage_lite.core.model.objects import Checksum, ChecksumType, storage_class_of
from garage_lite.core.model.tags import initial_attributes
from garage_lite.core.store.multipart.complete import CompletedPart, CompleteRequest
from garage_lite.core.store.multipart.listing import UploadEntry, UploadListMarker
from garage_lite.core.store.multipart.service import (
    CreateUploadRequest,
    PartRequest,
    upload_id_from,
)
from garage_lite.core.store.objects.checksums import DIGEST_BYTES
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.s3.auth.lock_headers import requested_lock
from garage_lite.web.s3.body.integrity import CHECKSUM_HEADERS, check_checksum_supported
from garage_lite.web.s3.handlers.expiration import abort_headers, expiration_headers
from garage_lite.web.s3.handlers.listing import name_element, prefixes_xml, url_encoded
from garage_lite.web.s3.handlers.put import watched
from garage_lite.web.s3.protocol.context import S3Context
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.headers import (
    check_supported_conditions,
    check_supported_headers,
    checksum_headers,
    customer_key,
    decode_checksum,
    encryption_headers,
    iso_date,
    stored_headers,
    upload_not_encrypted,
    wants_sse_s3,
    write_condition,
)
from garage_lite.web.s3.protocol.request import S3Request, parse_number
from garage_lite.web.s3.protocol.responses import (
    checksum_xml,
    malformed_xml,
    object_location,
    owner_xml,
    parse_body,
    xml_bool,
    xml_response,
)
from garage_lite.web.s3.protocol.tags import parse_tagging_header
from garage_lite.web.s3.protocol.xml import Element, escape, name_text


async def create_multipart_upload(context: S3Context, request: S3Request) -> HttpResponse:
    check_supported_headers(request.headers, new_object=True)
    algorithm, kind = _checksum_choice(request)
    tags = parse_tagging_header(request.header("x-amz-tagging"))
    upload_id, upload = await context.uploads.create(
        CreateUploadRequest(
            bucket=request.bucket,
            key=request.key,
            initiator=request.access_key.id,
            headers=stored_headers(request.headers),
            customer_key=customer_key(request.header),
            sse_s3=wants_sse_s3(request.headers),
            checksum_algorithm=algorithm,
            checksum_type=kind,
            attributes=with_initial_lock(
                with_acl(
                    with_writer(initial_attributes(tags), request.writer),
                    request.bucket,
                    request.acl,
                ),
                requested_lock(context, request, request.headers),
            ),
        )
    )
    headers = []
    if upload.checksum_algorithm and upload.checksum_type is not None:
        headers = [
            ("x-amz-checksum-algorithm", upload.checksum_algorithm),
            ("x-amz-checksum-type", upload.checksum_type.name),
        ]
    headers += encryption_headers(upload.meta.encryption)
    headers += abort_headers(context, request.bucket, request.key, upload.started_ms)
    return xml_response(
        "InitiateMultipartUploadResult",
        f"<Bucket>{escape(request.bucket_name or '')}</Bucket>"
        f"<Key>{name_text(request.key, False)}</Key><UploadId>{upload_id.hex()}</UploadId>",
        *headers,
    )


def checksum_algorithm(request: S3Request) -> str | None:
    """Return the algorithm in x-amz-checksum-algorithm, if any.

    Raises InvalidRequest if S3 does not define it, and NotImplemented if it is unsupported here.
    """
    text = request.header("x-amz-checksum-algorithm")
    if text is None:
        return None
    if text.upper() not in DIGEST_BYTES:
        check_checksum_supported(f"x-amz-checksum-{text}")
        raise S3Error(
            "InvalidRequest",
            "Checksum algorithm provided is unsupported. Please try again with any of the valid"
            f" types: [{', '.join(DIGEST_BYTES)}]",
        )
    return text.upper()


def _checksum_choice(request: S3Request) -> tuple[str | None, ChecksumType | None]:
    algorithm, kind = checksum_algorithm(request), request.header("x-amz-checksum-type")
    if algorithm is None or kind is None:
        return algorithm, None
    return algorithm, _checksum_type(kind)


def _checksum_type(text: str) -> ChecksumType:
    try:
        return ChecksumType[text.upper()]
    except KeyError:
        raise S3Error(
            "InvalidRequest", "Value for x-amz-checksum-type header is invalid."
        ) from None


def part_number(request: S3Request) -> int:
    """Return the partNumber parameter of an upload. Raises InvalidArgument."""
    text = request.query.get("partNumber", "")
    number = parse_number(text)
    if number is not None and 0 < number <= PART_NUMBER_MAX:
        return number
    raise S3Error(
        "InvalidArgument",
        "Part number must be an integer between 1 and 10000, inclusive",
        ("ArgumentName", "partNumber"),
        ("ArgumentValue", text),
    )


async def check_upload_step(context: S3Context, request: S3Request) -> None:
    """Check the headers of a part or a completion, which may repeat the upload's SSE-S3 header."""
    check_supported_headers(request.headers)
    if wants_sse_s3(request.headers):
        # A completion may be repeated, so the step itself decides whether the upload must be open.
        with suppress(NoSuchUpload):
            upload_id = upload_id_from(request.query["uploadId"])
            used = await context.uploads.encryption_of(request.bucket.id, request.key, upload_id)
            if used is None or used.wrapped_key is None:
                raise upload_not_encrypted()


async def upload_part(context: S3Context, request: S3Request) -> HttpResponse:
    await check_upload_step(context, request)
    number = part_number(request)
    secret = customer_key(request.header)
    upload_id = upload_id_from(request.query["uploadId"])
    part = await context.uploads.put_part(
        PartRequest(
            bucket=request.bucket,
            key=request.key,
            upload_id=upload_id,
            number=number,
            body=request.body,
            customer_key=secret,
        )
    )
    headers = [("ETag", f'"{part.etag_text}"')]
    if part.checksum and request.body.declared.algorithm:
        # Omit the checksum type, which AWS reports only for whole objects.
        headers += checksum_headers(part.checksum, 0)[:1]
    headers += encryption_headers(
        await context.uploads.encryption_of(request.bucket.id, request.key, upload_id)
    )
    return HttpResponse(headers=headers)


async def complete_multipart_upload(context: S3Context, request: S3Request) -> HttpResponse:
    await check_upload_step(context, request)
    body = await request.body.read_all(XML_BYTES_MAX)
    root = parse_body(
        body, "CompleteMultipartUpload", "CompletedMultipartUpload", "MultipartUpload"
    )
    claims = [_claim(element) for element in root.all("Part")]
    if not claims:
        raise malformed_xml()
    size = request.header("x-amz-mp-object-size")
    if size is not None and not (size.isascii() and size.isdigit() and len(size) < 20):
        raise S3Error("InvalidRequest", "Value for x-amz-mp-object-size header is invalid.")
    result = await (watched(context, request) or context.uploads).complete(
        CompleteRequest(
            bucket=request.bucket,
            key=request.key,
            upload_id=upload_id_from(request.query["uploadId"]),
            parts=claims,
            checksum=_object_checksum(request),
            size=None if size is None else int(size),
            guard=write_condition(request.header),
            writer=request.writer,
        )
    )
    headers = []
    if result.version_id != "null":
        headers.append(("x-amz-version-id", result.version_id))
    if result.version is not None:
        headers += expiration_headers(context, request.bucket, request.key, result.version)
        headers += encryption_headers(result.version.meta.encryption)
    location = object_location(context.settings, request)
    return xml_response(
        "CompleteMultipartUploadResult",
        f"<Location>{escape(location)}</Location><Bucket>{escape(request.bucket_name or '')}"
        f"</Bucket><Key>{name_text(request.key, False)}</Key><ETag>&quot;{result.etag}&quot;</ETag>"
        + checksum_xml(result.checksum, result.parts),
        *headers,
    )


_CHECKSUM_ELEMENTS: Final = {f"Checksum{name}": name for name in DIGEST_BYTES}


def _claim(element: Element) -> CompletedPart:
    number = parse_number(element.value("PartNumber") or "")
    etag = (element.value("ETag") or "").strip()
    if number is None or not etag:
        raise malformed_xml()
    if not 0 < number <= PART_NUMBER_MAX:
        raise S3Error(
            "InvalidArgument", "Part number must be an integer between 1 and 10000, inclusive"
        )
    checksum = None
    for child in element.children:
        algorithm = _CHECKSUM_ELEMENTS.get(child.name)
        if algorithm is not None and child.text.strip():
            # An invalid checksum becomes b"", which matches no part.
            checksum = decode_checksum(algorithm, child.text.strip()) or b""
    return CompletedPart(number, etag, checksum)


def _object_checksum(request: S3Request) -> Checksum | None:
    """Return the whole-object checksum that the client sent for verification."""
    given = [name for name in request.headers if name in CHECKSUM_HEADERS]
    if not given:
        return None
    text = request.headers[given[0]]
    if len(given) > 1 or "," in text:
        raise S3Error("InvalidRequest", "Expecting a single x-amz-checksum- header.")
    value_text, dash, _ = text.partition("-")
    algorithm = CHECKSUM_HEADERS[given[0]]
    value = decode_checksum(algorithm, value_text)
    if value is None:
        raise BadDigest(f"The {algorithm} you specified did not match the calculated checksum.")
    kind = request.header("x-amz-checksum-type")
    if kind is not None:
        return Checksum(algorithm, value, _checksum_type(kind))
    return Checksum(algorithm, value, ChecksumType.COMPOSITE if dash else ChecksumType.FULL_OBJECT)


async def abort_multipart_upload(context: S3Context, request: S3Request) -> HttpResponse:
    check_supported_conditions(request.headers)
    upload_id = upload_id_from(request.query["uploadId"])
    await context.uploads.abort(request.bucket.id, request.key, upload_id)
    return HttpResponse(204)


async def list_parts(context: S3Context, request: S3Request) -> HttpResponse:
    encoded = url_encoded(request)
    limit = request.number("max-parts", LIST_KEYS_MAX, 0, LIST_KEYS_MAX)
    marker = request.number("part-number-marker", 0, 0, PART_NUMBER_MAX)
    upload_id = upload_id_from(request.query["uploadId"])
    page = await context.uploads.list_parts(
        request.bucket.id, request.key, upload_id, marker, limit
    )
    upload = page.upload
    truncated = page.next_marker is not None and limit > 0
    last = page.parts[-1][0] if page.parts else marker
    kind = ""
    if upload.checksum_algorithm and upload.checksum_type is not None:
        kind = (
            f"<ChecksumAlgorithm>{upload.checksum_algorithm}</ChecksumAlgorithm>"
            f"<ChecksumType>{upload.checksum_type.name}</ChecksumType>"
        )
    parts = "".join(
        [
            f"<Part><PartNumber>{number}</PartNumber>"
            f"<LastModified>{iso_date(part.mtime_ms)}</LastModified>"
            f"<ETag>&quot;{part.etag_text}&quot;</ETag><Size>{part.size}</Size>"
            f"{checksum_xml(part.checksum, 0, with_type=False)}</Part>"
            for number, part in page.parts
        ]
    )
    initiator = context.catalog.key(upload.initiator)
    name = initiator.name.value if initiator else ""
    return xml_response(
        "ListPartsResult",
        f"<Bucket>{escape(request.bucket_name or '')}</Bucket>"
        f"<Key>{name_text(request.key, encoded)}</Key><UploadId>{upload_id.hex()}</UploadId>"
        + ("<EncodingType>url</EncodingType>" if encoded else "")
        + owner_xml(upload.initiator, name, "Initiator")
        + owner_xml(upload.initiator, name)
        + f"<StorageClass>{storage_class_of(upload.meta.headers)}</StorageClass>"
        + f"<PartNumberMarker>{marker}</PartNumberMarker>"
        + f"<NextPartNumberMarker>{last}</NextPartNumberMarker>"
        + f"<MaxParts>{limit}</MaxParts><IsTruncated>{xml_bool(truncated)}</IsTruncated>"
        + f"{kind}{parts}",
        *abort_headers(context, request.bucket, request.key, upload.started_ms),
    )


async def list_multipart_uploads(context: S3Context, request: S3Request) -> HttpResponse:
    encoded = url_encoded(request)
    prefix, delimiter = request.name("prefix"), request.name("delimiter")
    key_marker = request.name("key-marker")
    id_marker = request.query.get("upload-id-marker") or ""
    limit = request.number("max-uploads", LIST_KEYS_MAX, 0, LIST_KEYS_MAX)
    after = None
    if key_marker:
        after = UploadListMarker(key_marker, upload_id_from(id_marker) if id_marker else None)
    page = await context.uploads.list_uploads(
        request.bucket.id, prefix=prefix, delimiter=delimiter, after=after, limit=limit
    )
    following = page.next if limit > 0 else None
    markers = ""
    if following is not None:
        markers = name_element("NextKeyMarker", following.key, encoded)
        if following.upload_id is not None:
            markers += f"<NextUploadIdMarker>{following.upload_id.hex()}</NextUploadIdMarker>"
    return xml_response(
        "ListMultipartUploadsResult",
        f"<Bucket>{escape(request.bucket_name or '')}</Bucket>"
        + name_element("KeyMarker", key_marker, encoded, empty=True)
        + f"<UploadIdMarker>{escape(id_marker)}</UploadIdMarker>"
        + markers
        + name_element("Prefix", prefix, encoded, empty=True)
        + name_element("Delimiter", delimiter, encoded)
        + ("<EncodingType>url</EncodingType>" if encoded else "")
        + f"<MaxUploads>{limit}</MaxUploads>"
        + f"<IsTruncated>{xml_bool(following is not None)}</IsTruncated>"
        + _uploads_xml(context, page.entries, encoded)
        + prefixes_xml(page.prefixes, encoded),
    )


def _uploads_xml(context: S3Context, entries: Sequence[UploadEntry], encoded: bool) -> str:
    rows = []
    for key, upload_id, upload in entries:
        initiator = context.catalog.key(upload.initiator)
        name = initiator.name.value if initiator else ""
        rows.append(
            f"<Upload><Key>{name_text(key, encoded)}</Key><UploadId>{upload_id.hex()}</UploadId>"
            + owner_xml(upload.initiator, name, "Initiator")
            + owner_xml(upload.initiator, name)
            + f"<StorageClass>{storage_class_of(upload.meta.headers)}</StorageClass>"
            + f"<Initiated>{iso_date(upload.started_ms)}</Initiated></Upload>"
        )
    return "".join(rows)
