"""Reads and writes files, and creates folders.

A PUT replaces the file that the client names, if its access key may write it, its conditions hold
and no other program has locked it. The old content stays as a version if the bucket keeps versions.
Nothing is replaced by a body that is shorter than announced, or that a login has cut short.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import closing
from typing import Final

from garage_lite.core.errors import (
    AccessDenied,
    BodyTooLarge,
    NoSuchBucket,
    NoSuchKey,
    PreconditionFailed,
)
from garage_lite.core.limits import KIB, OBJECT_BYTES_MAX
from garage_lite.core.model.file_dates import FILE_DATE_HEADER, Headers, file_date_ms
from garage_lite.core.model.objects import Checksum, ObjectVersion
from garage_lite.core.store.files.reading import File
from garage_lite.core.store.files.tree import EmptyBody, Name, Tree
from garage_lite.core.store.objects.requests import WriteCondition
from garage_lite.core.store.objects.sse_c import check_key
from garage_lite.web.console.dav.challenged_uploads import (
    SeenBody,
    is_cut_short,
    possibly_repeated,
    record_repetition,
)
from garage_lite.web.console.dav.conditions import delivery_for
from garage_lite.web.console.dav.errors import DavError
from garage_lite.web.console.dav.request import DavRequest, is_microsoft
from garage_lite.web.console.objects.download import inline_type
from garage_lite.web.http.request import HttpExchange
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.media_types import UNKNOWN, media_type
from garage_lite.web.s3.body.integrity import DeclaredBody, parse_declared_body
from garage_lite.web.s3.body.stream import RequestBody
from garage_lite.web.s3.protocol.delivery import attachment, file_headers

_DATE: Final = re.compile(r"-?[0-9]{1,10}(\.[0-9]{1,9})?")
_RENAMES_BYTES: Final = 256 * KIB
"""An upload leaves this much of the storage limit to the renames that may follow it."""
_IS_FOLDER: Final = "This is a folder. Open its address in a file manager or a WebDAV app."
_EXISTS: Final = "A file or folder with this name exists."


async def get(request: DavRequest) -> HttpResponse:
    """Handle a GET or HEAD. A folder answers only a HEAD."""
    if request.target.bucket:
        files = await request.files(request.target.bucket)
        file = await _readable_file(files, request.target.path)
        if file is not None:
            return await _download(request, files, file)
    if request.http.method == "GET":
        raise DavError(405, _IS_FOLDER)
    return HttpResponse(headers=[("Content-Type", "httpd/unix-directory")])


async def _readable_file(files: Tree, path: bytes) -> File | None:
    """Return the file at a path, or None for a folder. Raises NoSuchKey or AccessDenied."""
    try:
        return await files.stat(path)  # Most requests name a file exactly, and need one lookup.
    except NoSuchKey, AccessDenied:
        name = await files.locate(path)
    files.require_shown(name)
    if name.is_folder:
        return None
    return await files.stat(name.path)


async def _download(request: DavRequest, files: Tree, file: File) -> HttpResponse:
    """Return the response with a file's headers, and with its content if the client needs it."""
    check_key(file.version.meta.encryption, None)  # A drive can't send the key of SSE-C.
    delivery = delivery_for(request.header, file.version)
    reply = delivery.response(_download_headers(file))
    reply.length = delivery.end - delivery.start
    if request.http.method == "GET" and reply.status != 304:
        reply.stream = await files.read(file, delivery.start, delivery.end)
    return reply


def _download_headers(file: File) -> list[tuple[str, str]]:
    """Return a file's headers. This is the console's origin, so a browser must not run the file."""
    version = file.version
    content_type = media_type(dict(version.headers).get("content-type"), file.key)
    _, _, file_name = file.key.decode().rpartition("/")
    date_ms = file_date_ms(version.headers, version.mtime_ms)
    return [
        ("Content-Type", inline_type(content_type, as_text=False) or UNKNOWN),
        ("Content-Disposition", attachment(file_name)),
        *file_headers(version._replace(mtime_ms=date_ms)),
    ]


def _declared_size(length: str | None, http: HttpExchange) -> int | None:
    """Return the size that an upload announces, or None if only its last chunk will tell."""
    if length is None:
        if not http.message.chunked:
            raise DavError(411, "The request must give the length of the file.")
        return None
    if not re.fullmatch("[0-9]{1,20}", length):
        raise DavError(400, "The length of the file is not a number.")
    if int(length) > OBJECT_BYTES_MAX:
        raise BodyTooLarge
    return int(length)


def _declared_body(size: int | None, md5: str | None) -> DeclaredBody:
    """Return the size and the digest against which an upload is verified."""
    # S3's parser demands a length of at most 5 GiB, so the real size is set afterwards.
    headers = {"content-length": "0"}
    if md5:
        headers["content-md5"] = md5
    return parse_declared_body(headers, "UNSIGNED-PAYLOAD")._replace(size=size)


class _Upload(RequestBody):
    """The body of a PUT. The store calls `finish` after its last byte and before the commit."""

    size_max = OBJECT_BYTES_MAX
    """The store takes an object of any size in one stream. Only S3 limits a PUT to 5 GiB."""

    def __init__(self, request: DavRequest, name: Name) -> None:
        http = request.http
        # Finder sends chunks, and ends them properly even if it has not read the whole file.
        length = request.header("x-expected-entity-length") or request.header("content-length")
        size = _declared_size(length, http)
        declared = _declared_body(size, request.header("content-md5"))
        super().__init__(http.payload, declared, None, http.send_continue)
        self._request = request
        self._name = name
        self._seen = SeenBody()
        self._challenged = possibly_repeated(
            request.challenged_uploads,
            request.now_s,
            is_new_file=not name.exists,
            is_empty_from_windows=length == "0" and is_microsoft(http.headers),
        )

    async def read(self) -> bytes:
        data = await super().read()
        self._seen.add(data)
        return data

    def finish(self, size: int, digests: Mapping[str, bytes]) -> Checksum | None:
        """Raise if the file has been locked meanwhile, or the body is not the whole file."""
        self._request.require_unlocked(self._name)  # The upload may have taken hours.
        body = SeenBody(size, self._seen.start)
        is_refused = is_cut_short(body, self._challenged)
        record_repetition(body, self._challenged, self._request.now_s)
        if is_refused:
            raise DavError(400, "After its login, the app sent only part of the file. Save again.")
        return super().finish(size, digests)


def type_headers(name: Name) -> Headers:
    """Return the Content-Type that a file's name implies, or no header if it implies none.

    The name decides, because drives send one type for all files, or none. A temporary file has no
    type until it is moved to its real name.
    """
    content_type = media_type(None, name.path)
    if content_type == UNKNOWN:
        return ()
    return (("content-type", content_type),)


async def put(request: DavRequest) -> HttpResponse:
    """Handle a PUT, which stores a whole file or nothing."""
    is_encoded = request.header("content-encoding") not in (None, "identity")
    if request.header("content-range") or is_encoded:
        raise DavError(400, "A file must be sent whole, and without a Content-Encoding.")
    name = await request.changeable(request.target)
    condition = await _check_upload(request, name)

    reply = HttpResponse(204 if name.exists else 201)
    stored_headers = type_headers(name)
    date = request.header("x-oc-mtime") or ""
    if _DATE.fullmatch(date):
        stored_headers += ((FILE_DATE_HEADER, date),)
        reply.headers.append(("X-OC-Mtime", "accepted"))
    version = await _store_upload(request, name, stored_headers, condition)
    reply.headers.append(("ETag", f'"{version.etag_text}"'))
    return reply


async def _check_upload(request: DavRequest, name: Name) -> WriteCondition | None:
    """Raise unless the request may write this name. Return what its commit must check again."""
    if name.is_folder or request.http.target.endswith("/"):
        raise DavError(405, _IS_FOLDER)
    condition = request.condition(name)
    await name.files.require_write(name.path, condition)
    await request.require_parent(name)
    await request.check_conditions(name)
    request.require_unlocked(name)
    return condition


async def _store_upload(
    request: DavRequest, name: Name, headers: Headers, condition: WriteCondition | None
) -> ObjectVersion:
    """Write the body to a file. Remember a failure, so that the client can't delete the old one."""
    with closing(_Upload(request, name)) as body:
        try:
            _require_room_for_save(request, body.size or 0)
            version = await name.files.write(name.path, body, headers, condition=condition)
        except NoSuchKey as error:  # This is how the store refuses If-Match for a deleted file.
            raise PreconditionFailed from error
        except Exception:
            request.failed_uploads.add(request.key.id, name, request.now_s)
            raise
    if version.size > 0:  # An empty file is only the first step of another attempt.
        request.failed_uploads.forget(request.key.id, name, request.now_s)
    return version


def _require_room_for_save(request: DavRequest, size: int) -> None:
    """Refuse an upload if a single node's storage limit might stop the renames that follow it."""
    tables = request.node.admin.storage.tables
    if not tables.single_node:
        return
    disk_space = tables.replica.space
    if disk_space is not None and not disk_space.fits(size + _RENAMES_BYTES):
        raise disk_space.limit_error()


async def make_folder(request: DavRequest) -> HttpResponse:
    """Handle a MKCOL, which writes the marker of a new folder."""
    target = request.target
    has_body = bool((request.header("content-length") or "").strip("0"))
    if has_body:
        raise DavError(415, "A request for a new folder can't have a body.")
    if not target.bucket:
        raise DavError(405, _EXISTS)
    try:
        name = await request.locate(target)
    except NoSuchBucket:
        name = await request.changeable(target)  # Its error says that a drive creates no bucket.
    if name.exists:
        raise DavError(405, _EXISTS)
    marker = name.path + b"/"
    await name.files.require_write(marker)
    await request.require_parent(name, as_folder=True)
    await request.check_conditions(name)
    request.require_unlocked(name)
    await name.files.write(marker, EmptyBody(), ())
    return HttpResponse(201)
