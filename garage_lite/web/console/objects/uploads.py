"""Browser uploads: small files in one request, and larger files in parts that can be retried.

Data streams directly into the store and waits for the memory budget, as S3 uploads do. If the
browser or the node interrupts an upload, the browser resumes it by listing the parts that have
arrived.
"""

from __future__ import annotations

import json
from contextlib import closing
from typing import Final

from aiohttp import web

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.limits import MIB, OBJECT_BYTES_MAX, PART_NUMBER_MAX, XML_BYTES_MAX
from garage_lite.core.store.multipart.complete import CompleteRequest, PartClaim
from garage_lite.core.store.multipart.service import CreateRequest, PartRequest, upload_id_from
from garage_lite.core.store.objects.requests import PutRequest
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.console.objects.request import about_objects, asked_bucket, asked_key, key_from
from garage_lite.web.console.state.context import Route, Visit, as_json
from garage_lite.web.media_types import media_type
from garage_lite.web.s3.body.integrity import Announcement
from garage_lite.web.s3.body.stream import RequestBody

INITIATOR: Final = "console"
"""Recorded as the upload's initiator, where S3 uploads have an access key id."""
PART_BYTES: Final = 8 * MIB
PRESENT_KEYS_MAX: Final = 500


def part_bytes(size: int) -> int:
    """Return the part size for a file: the fewest whole MiB that S3's limit on parts allows, and at
    least PART_BYTES."""
    least = -(-size // PART_NUMBER_MAX)
    return max(PART_BYTES, -(-least // MIB) * MIB)


def _headers(visit: Visit, key: bytes) -> tuple[tuple[str, str], ...]:
    """Return the headers to store. A browser only sends a content type for file extensions that its
    system knows."""
    told = visit.request.query.get("type", "")[:200]
    return (("content-type", media_type(told if told.isprintable() else "", key)),)


def _body(visit: Visit) -> RequestBody:
    request = visit.request
    return RequestBody(request.content, Announcement(request.content_length), None, lambda: None)


async def present(visit: Visit) -> web.StreamResponse:
    """Return which of the JSON `keys` exist."""
    bucket, names = await asked_bucket(visit), (await visit.json()).get("keys")
    if not isinstance(names, list) or len(names) > PRESENT_KEYS_MAX:
        raise bad_request(f"`keys` must be a list of at most {PRESENT_KEYS_MAX}")
    found = await visit.node.s3.objects.heads(bucket.id, [key_from(name) for name in names])
    return as_json([name for name, version in zip(names, found, strict=True) if version])


async def put(visit: Visit) -> web.StreamResponse:
    """Store the request body as an object."""
    bucket, key = await asked_bucket(visit), asked_key(visit)
    with closing(_body(visit)) as body:
        request = PutRequest(bucket, key, body, _headers(visit, key))
        version = await visit.node.s3.objects.put(request)
    return as_json({"size": version.size, "etag": version.etag_text})


async def begin(visit: Visit) -> web.StreamResponse:
    """Start a multipart upload for a file of the JSON `size`.

    The response has the upload id and the size of every part but the last.
    """
    bucket, key = await asked_bucket(visit), asked_key(visit)
    size = (await visit.json()).get("size")
    if type(size) is not int or not 0 <= size <= OBJECT_BYTES_MAX:
        raise bad_request("`size` must be the file's, in bytes")
    request = CreateRequest(bucket, key, INITIATOR, _headers(visit, key))
    upload_id, _ = await visit.node.s3.uploads.create(request)
    return as_json({"id": upload_id.hex(), "partBytes": part_bytes(size)})


async def put_part(visit: Visit) -> web.StreamResponse:
    """Store the request body as a part. A part that is sent again replaces the earlier one."""
    bucket, key = await asked_bucket(visit), asked_key(visit)
    number = visit.parts["number"]
    if not (number.isascii() and number.isdigit() and 0 < int(number[:9]) <= PART_NUMBER_MAX):
        raise InvalidArgument(f"The number of a part is from 1 to {PART_NUMBER_MAX}.")
    upload_id = upload_id_from(visit.parts["upload"])
    with closing(_body(visit)) as body:
        request = PartRequest(bucket, key, upload_id, int(number), body)
        part = await visit.node.s3.uploads.put_part(request)
    return as_json({"etag": part.etag_text, "size": part.size})


async def list_parts(visit: Visit) -> web.StreamResponse:
    """Return the parts received so far, as {number: [etag, size]}."""
    bucket, key = await asked_bucket(visit), asked_key(visit)
    upload_id = upload_id_from(visit.parts["upload"])
    found: dict[int, tuple[str, int]] = {}
    marker: int | None = 0
    while marker is not None:
        page = await visit.node.s3.uploads.list_parts(bucket.id, key, upload_id, marker)
        found |= {number: (part.etag_text, part.size) for number, part in page.parts}
        marker = page.next_marker
    return as_json(found)


async def complete(visit: Visit) -> web.StreamResponse:
    """Complete a multipart upload from the JSON `etags`, which are in order from part 1.

    The JSON `size` must equal the total size of the parts. Repeating the request returns the same
    response.
    """
    bucket, key = await asked_bucket(visit), asked_key(visit)
    upload_id = upload_id_from(visit.parts["upload"])
    with closing(_body(visit)) as body:
        etags, size = _claimed(await body.read_all(XML_BYTES_MAX))
    claims = [PartClaim(number, etag) for number, etag in enumerate(etags, 1)]
    request = CompleteRequest(bucket, key, upload_id, claims, size=size)
    result = await visit.node.s3.uploads.complete(request)
    return as_json({"size": size, "etag": result.etag})


def _claimed(content: bytes) -> tuple[list[str], int]:
    """Parse the ETags and size of a completion request. Raises AdminError."""
    try:
        match json.loads(content):
            case {"etags": [str(), *_] as etags, "size": int(size)}:
                if len(etags) <= PART_NUMBER_MAX and all(isinstance(etag, str) for etag in etags):
                    return etags, size
    except (ValueError, RecursionError):
        pass
    raise bad_request("`etags` of the parts and the file's `size` are needed, as JSON")


async def abort(visit: Visit) -> web.StreamResponse:
    bucket, key = await asked_bucket(visit), asked_key(visit)
    await visit.node.s3.uploads.abort(bucket.id, key, upload_id_from(visit.parts["upload"]))
    return as_json(None)


_UPLOAD: Final = "/api/objects/{bucket}/uploads/{upload}"

ROUTES: Final = (
    Route("POST", "/api/objects/{bucket}/present", about_objects(present)),
    Route("PUT", "/api/objects/{bucket}/content", about_objects(put)),
    Route("POST", "/api/objects/{bucket}/uploads", about_objects(begin)),
    Route("GET", _UPLOAD, about_objects(list_parts)),
    Route("DELETE", _UPLOAD, about_objects(abort)),
    Route("PUT", _UPLOAD + "/parts/{number}", about_objects(put_part)),
    Route("POST", _UPLOAD + "/complete", about_objects(complete)),
)
