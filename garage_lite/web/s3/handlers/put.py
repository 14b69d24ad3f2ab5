"""PutObject, DeleteObject, DeleteObjects."""

from __future__ import annotations

from typing import Final

from garage_lite.core.errors import AccessDenied, CallerError, InvalidArgument, KeyTooLong
from garage_lite.core.limits import DELETE_KEYS_MAX, XML_BYTES_MAX
from garage_lite.core.model.access.settings import with_acl
from garage_lite.core.model.authors import ANONYMOUS
from garage_lite.core.model.changes.watching import is_watched_by_default
from garage_lite.core.model.compatibility import stored_key
from garage_lite.core.model.object_lock.retention import with_initial_lock
from garage_lite.core.model.objects import NULL_VERSION_ID, ObjectVersion
from garage_lite.core.model.tags import initial_attributes
from garage_lite.core.store.files.watched import Watched
from garage_lite.core.store.objects.delete import DeleteKey, DeleteResult
from garage_lite.core.store.objects.requests import PutRequest, WriteCondition
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.s3.auth.facts import RequestFacts
from garage_lite.web.s3.auth.lock_headers import may_bypass, requested_lock
from garage_lite.web.s3.handlers.expiration import expiration_headers
from garage_lite.web.s3.handlers.long_keys import check_long_key
from garage_lite.web.s3.handlers.object_access import authorize_target
from garage_lite.web.s3.protocol.context import S3Context
from garage_lite.web.s3.protocol.errors import S3Error, as_s3_error
from garage_lite.web.s3.protocol.headers import (
    check_supported_conditions,
    check_supported_headers,
    checksum_headers,
    customer_key,
    encryption_headers,
    stored_headers,
    wants_sse_s3,
    write_condition,
)
from garage_lite.web.s3.protocol.request import S3Request, parse_number
from garage_lite.web.s3.protocol.responses import malformed_xml, parse_body, xml_response
from garage_lite.web.s3.protocol.tags import parse_tagging_header
from garage_lite.web.s3.protocol.xml import escape

_FORBIDDEN_PARAMETERS: Final = {
    "partNumber": "partNumber without uploadId",
    "versionId": "a version-id.",
}


def require_whole_object(request: S3Request) -> None:
    """Raise InvalidArgument if the request names a part or a version.

    The operation always stores a new version of the whole object, so such a request intends
    something else.
    """
    for name, words in _FORBIDDEN_PARAMETERS.items():
        value = request.query.get(name)
        if value and (name, value) != ("versionId", NULL_VERSION_ID):
            raise S3Error(
                "InvalidArgument",
                f"This operation does not accept {words}",
                ("ArgumentName", name),
                ("ArgumentValue", value),
            )


def watched(context: S3Context, request: S3Request) -> Watched | None:
    """Return the store that reports to the alerts, or None if they ignore this request."""
    key, bucket = request.verified.key, request.bucket
    if is_watched_by_default(key, bucket, has_members=bucket.id in context.catalog.granted):
        return Watched(context, bucket, key.id or ANONYMOUS)
    return None


async def put_object(context: S3Context, request: S3Request) -> HttpResponse:
    if request.query:
        require_whole_object(request)
    if request.is_ordinary:
        body, stored = request.body, stored_headers(request.headers)
        put = PutRequest(
            request.bucket,
            request.key,
            body,
            stored,
            content=body.take_whole(),
            writer=request.writer,
        )
    else:
        check_supported_headers(request.headers, new_object=True)
        put = PutRequest(
            bucket=request.bucket,
            key=request.key,
            body=request.body,
            headers=stored_headers(request.headers),
            customer_key=customer_key(request.header),
            sse_s3=wants_sse_s3(request.headers),
            guard=write_condition(request.header),
            writer=request.writer,
            attributes=with_initial_lock(
                with_acl(
                    initial_attributes(parse_tagging_header(request.header("x-amz-tagging"))),
                    request.bucket,
                    request.acl,
                ),
                requested_lock(context, request, request.headers),
            ),
        )
    version = await (watched(context, request) or context.objects).put(put)
    headers = version_headers(version)
    headers += expiration_headers(context, request.bucket, request.key, version)
    return HttpResponse(headers=headers)


def version_headers(version: ObjectVersion) -> list[tuple[str, str]]:
    """Return the response headers for a newly stored version."""
    headers = [("ETag", f'"{version.etag_text}"')]
    if not version.null:
        headers.append(("x-amz-version-id", version.version_id))
    if version.meta.encryption:
        headers += encryption_headers(version.meta.encryption)
    if version.meta.checksum:
        headers += checksum_headers(version.meta.checksum, 0)
    return headers


async def delete_object(context: S3Context, request: S3Request) -> HttpResponse:
    check_supported_conditions(request.headers)
    condition = write_condition(request.header)
    version_id = request.query.get("versionId") or None
    wanted = DeleteKey(request.key, version_id, condition, may_bypass(request), request.writer)
    objects = watched(context, request) or context.objects
    (result,) = await objects.delete_many(request.bucket, [wanted])
    if isinstance(result, CallerError):
        raise result
    headers = []
    if result.version_id is not None:
        headers.append(("x-amz-version-id", result.version_id))
    if result.delete_marker:
        headers.append(("x-amz-delete-marker", "true"))
    return HttpResponse(204, headers)


async def delete_objects(context: S3Context, request: S3Request) -> HttpResponse:
    """Delete up to 1,000 keys. A failure on one key does not affect the others."""
    wanted, quiet = _keys_to_delete(await request.body.read_all(XML_BYTES_MAX))
    wanted = [item._replace(key=stored_key(request.bucket, item.key)) for item in wanted]
    refusals = [await _refusal(context, request, item) for item in wanted]
    fitting = [item for item, refusal in zip(wanted, refusals, strict=True) if refusal is None]
    fitting = [
        item._replace(bypass=may_bypass(request, _facts(request, item)), writer=request.writer)
        for item in fitting
    ]
    objects = watched(context, request) or context.objects
    results = iter(await objects.delete_many(request.bucket, fitting))
    deleted, failed = [], []  # separate lists, in the order of the API's schema
    for item, refusal in zip(wanted, refusals, strict=True):
        result = refusal or next(results)
        if isinstance(result, CallerError):
            failed.append(_error_row(item, as_s3_error(result)))
        elif not quiet:
            deleted.append(_deleted_row(item, result))
    return xml_response("DeleteResult", "".join([*deleted, *failed]))


def _facts(request: S3Request, item: DeleteKey) -> RequestFacts:
    facts = RequestFacts(request, (request.bucket, item.key, item.version_id))
    facts.etag = item.condition.if_match if item.condition else None
    return facts


async def _refusal(context: S3Context, request: S3Request, item: DeleteKey) -> CallerError | None:
    """Return the reason why one key of a DeleteObjects request may not be deleted, if any."""
    if not item.key:
        return InvalidArgument("The key must not be empty.")
    try:
        await check_long_key(context.objects, request.bucket.id, item.key)
        await authorize_target(context, _facts(request, item))
    except (AccessDenied, KeyTooLong) as error:
        return error
    return None


def _keys_to_delete(body: bytes) -> tuple[list[DeleteKey], bool]:
    root = parse_body(body, "Delete")
    wanted = []
    for element in root.all("Object"):
        values = {child.name: child.text for child in reversed(element.children)}
        key = values.get("Key")
        if key is None:
            raise malformed_xml()
        etag, size = values.get("ETag"), parse_number(text := values.get("Size", "").strip())
        if values.get("LastModifiedTime") or (text and not etag):
            raise S3Error(
                "NotImplemented",
                "A conditional delete supports only an ETag, with or without a Size.",
            )
        if text and size is None:
            raise malformed_xml()
        condition = WriteCondition(if_match=etag, if_size=size) if etag else None
        wanted.append(DeleteKey(key.encode(), values.get("VersionId") or None, condition))
    if len(wanted) > DELETE_KEYS_MAX or (not wanted and root.children and not root.child("Quiet")):
        raise malformed_xml()
    return wanted, (root.value("Quiet") or "").strip().lower() in ("true", "1")


def _deleted_row(item: DeleteKey, result: DeleteResult) -> str:
    name = escape(item.key.decode())
    rows = [f"<Deleted><Key>{name}</Key>"]
    if item.version_id is not None:
        rows.append(f"<VersionId>{escape(item.version_id)}</VersionId>")
    if result.delete_marker:
        rows.append(
            "<DeleteMarker>true</DeleteMarker>"
            f"<DeleteMarkerVersionId>{result.version_id}</DeleteMarkerVersionId>"
        )
    return "".join(rows) + "</Deleted>"


def _error_row(item: DeleteKey, error: S3Error) -> str:
    version = f"<VersionId>{escape(item.version_id)}</VersionId>" if item.version_id else ""
    return (
        f"<Error><Key>{escape(item.key.decode())}</Key>{version}<Code>{error.code}</Code>"
        f"<Message>{escape(error.message)}</Message></Error>"
    )
