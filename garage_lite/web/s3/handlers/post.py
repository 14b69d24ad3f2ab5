"""PostObject: uploads from a browser form, restricted by a signed policy.

The form contains the credentials, so its fields are read before anything else is decided. The file
is streamed to the store. The checks follow AWS's order: the signature, the key's permission, the
policy, and then the file.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from math import inf
from typing import Final
from urllib.parse import urlencode, urlsplit, urlunsplit

from garage_lite.core.errors import EntityTooSmall
from garage_lite.core.model.access.settings import with_acl
from garage_lite.core.model.compatibility import stored_key
from garage_lite.core.model.notifications.rules import EventName
from garage_lite.core.model.object_lock.retention import with_initial_lock
from garage_lite.core.model.objects import Checksum, ObjectVersion
from garage_lite.core.model.tags import OBJECT_TAGS_MAX, Tags, initial_attributes
from garage_lite.core.store.objects.requests import PutRequest
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.s3.auth.lock_headers import requested_lock
from garage_lite.web.s3.auth.sigv4 import UNSIGNED_PAYLOAD
from garage_lite.web.s3.body.integrity import DeclaredBody, parse_declared_body
from garage_lite.web.s3.body.stream import RequestBody, Stream
from garage_lite.web.s3.handlers.expiration import expiration_headers
from garage_lite.web.s3.handlers.put import version_headers, watched
from garage_lite.web.s3.protocol.context import S3Context
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.headers import (
    check_supported_headers,
    customer_key,
    stored_headers,
    wants_sse_s3,
    write_condition,
)
from garage_lite.web.s3.protocol.operations import Scope, find_operation
from garage_lite.web.s3.protocol.request import S3Request, check_key
from garage_lite.web.s3.protocol.responses import object_location
from garage_lite.web.s3.protocol.spelling import normalize_headers
from garage_lite.web.s3.protocol.tags import parse_tagging, parse_tagging_header
from garage_lite.web.s3.protocol.xml import DECLARATION, escape
lazy from garage_lite.web.s3.auth.post_policy import PostPolicy, read_policy
lazy from garage_lite.web.s3.auth.post_signature import missing_field
lazy from garage_lite.web.s3.body.form_data import FormReader, boundary_of, encoded_name

_FILE_NAME: Final = "${filename}"
_STATUSES: Final = {"200": 200, "201": 201}
_HEADER_NAMES: Final = {"acl": "x-amz-acl"}
"""Form fields whose names differ from those of the equivalent headers."""


class PostForm:
    """A form whose fields have been read and whose file has not."""

    def __init__(self, reader: FormReader, fields: Mapping[str, str], file_name: str) -> None:
        self.reader = reader
        self.fields = fields
        """Field values by lower-case name."""
        # Some browsers send a full path. Keep only the file name.
        self.file_name = file_name.replace("\\", "/").rpartition("/")[2]

    @property
    def key(self) -> bytes:
        """The object key. Raises InvalidArgument or KeyTooLong."""
        key = encoded_name(self.fields.get("key", "").replace(_FILE_NAME, self.file_name))
        if not key:
            raise missing_field("key")
        check_key(key)
        return key

    @property
    def headers(self) -> dict[str, str]:
        """The fields as the equivalent PutObject headers."""
        headers = {
            _HEADER_NAMES.get(name, name): value
            for name, value in self.fields.items()
            if not name.startswith("x-ignore-")
        }
        normalize_headers(headers)
        return headers

    @property
    def tags(self) -> Tags:
        """The object's tags. Unlike the header, the `tagging` field holds an XML document.

        Raises MalformedXML or InvalidTag.
        """
        text = self.fields.get("tagging", "")
        return (
            parse_tagging(text.encode(), OBJECT_TAGS_MAX)
            if text
            else parse_tagging_header(self.fields.get("x-amz-tagging"))
        )


class FileBody:
    """The form's file as a body for the store, limited to the size range that the policy allows."""

    size: int | None = None

    def __init__(self, reader: FormReader, declared: DeclaredBody, policy: PostPolicy) -> None:
        self.digests: frozenset[str] = declared.digests
        self._reader = reader
        self._declared = declared
        self._policy = policy
        self._received = 0

    async def read(self) -> bytes:
        data = await self._reader.chunk()
        self._received += len(data)
        if self._received > self._policy.size_max:
            raise S3Error(
                "EntityTooLarge",
                "Your proposed upload exceeds the maximum allowed size",
                ("ProposedSize", str(self._received)),
                ("MaxSizeAllowed", str(self._policy.size_max)),
            )
        return data

    def finish(self, size: int, digests: Mapping[str, bytes]) -> Checksum | None:
        if size < self._policy.size_min:
            raise EntityTooSmall
        return self._declared.check(digests, {})


def is_form(request: S3Request) -> bool:
    """Return whether the request is a PostObject. Raises MethodNotAllowed."""
    if request.method != "POST" or request.scope is not Scope.BUCKET:
        return False
    operation = find_operation("POST", Scope.BUCKET, request.query, request.headers)
    return operation.name == "PostObject"


@asynccontextmanager
async def open_form(
    request: S3Request, stream: Stream, send_continue: Callable[[], None]
) -> AsyncIterator[None]:
    """Read the form's fields, and set the request's `form` and `body` for the enclosed block.

    Raises S3Error or BadContent.
    """
    boundary = boundary_of(request.header("content-type"))
    plain = {name: request.headers[name] for name in ("content-length",) if name in request.headers}
    request.body = RequestBody(
        stream, parse_declared_body(plain, UNSIGNED_PAYLOAD), None, send_continue
    )
    try:
        reader = FormReader(request.body.read, boundary)
        fields, file_name = await reader.fields()
        request.form = PostForm(reader, fields, file_name)
        yield
    finally:
        request.body.close()


async def post_object(context: S3Context, request: S3Request) -> HttpResponse:
    form = request.form
    assert isinstance(form, PostForm) and request.bucket_name is not None
    # An unsigned form has no policy of its own. The bucket's policy has allowed it.
    policy = PostPolicy(inf, ()) if request.is_anonymous else read_policy(form.fields["policy"])
    request.key = stored_key(request.bucket, form.key)
    named = {"bucket": request.bucket_name, **form.fields}
    if named["bucket"] != request.bucket_name:
        raise S3Error(
            "AccessDenied", "Invalid according to Policy: the form is for another bucket."
        )
    if not request.is_anonymous:
        # The form's conditions describe its fields as the application wrote them.
        policy.check(named | {"key": form.key.decode()}, context.clock.now_us() / 1_000_000)
    headers = form.headers
    check_supported_headers(headers, new_object=True)
    declared = parse_declared_body(headers, UNSIGNED_PAYLOAD)
    tags = form.tags
    version = await (watched(context, request) or context.objects).put(
        PutRequest(
            bucket=request.bucket,
            key=request.key,
            body=FileBody(form.reader, declared, policy),
            event=EventName.POST,
            headers=stored_headers(headers),
            customer_key=customer_key(headers.get),
            sse_s3=wants_sse_s3(headers),
            guard=write_condition(headers.get),
            writer=request.writer,
            attributes=with_initial_lock(
                with_acl(initial_attributes(tags), request.bucket, request.acl),
                requested_lock(context, request, headers),
            ),
        )
    )
    return _reply(context, request, version)


def _reply(context: S3Context, request: S3Request, version: ObjectVersion) -> HttpResponse:
    """Return the response selected by success_action_redirect or success_action_status, or a
    204."""
    assert request.form is not None and request.bucket_name is not None
    fields, bucket = request.form.fields, request.bucket_name
    etag = f'"{version.etag_text}"'
    headers = version_headers(version)
    headers += expiration_headers(context, request.bucket, request.key, version)
    wanted = fields.get("success_action_redirect") or fields.get("redirect")
    target = _redirect(wanted, bucket, request.key, etag) if wanted else None
    if target is not None:
        return HttpResponse(303, [*headers, ("Location", target)])
    location = object_location(context.settings, request)
    headers.append(("Location", location))
    status = _STATUSES.get(fields.get("success_action_status", ""), 204)
    if status != 201:
        return HttpResponse(status, headers)
    body = (
        f"{DECLARATION}<PostResponse><Location>{escape(location)}</Location>"
        f"<Bucket>{escape(bucket)}</Bucket><Key>{escape(request.key.decode())}</Key>"
        f"<ETag>{escape(etag)}</ETag></PostResponse>"
    )
    return HttpResponse(201, [*headers, ("Content-Type", "application/xml")], body.encode())


def _redirect(wanted: str, bucket: str, key: bytes, etag: str) -> str | None:
    """Return the redirect URL with the bucket, key and ETag added to its query.

    Return None if `wanted` is not a valid HTTP URL. It is then ignored, as in AWS.
    """
    try:
        url = urlsplit(wanted)
    except ValueError:
        return None
    if url.scheme not in ("http", "https") or not url.netloc or not wanted.isprintable():
        return None
    parameters = urlencode({"bucket": bucket, "key": key, "etag": etag})
    return urlunsplit(url._replace(query=f"{url.query}&{parameters}" if url.query else parameters))
