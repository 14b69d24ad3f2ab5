"""Reads and writes files, and creates folders."""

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
from garage_lite.core.model.objects import Checksum
from garage_lite.core.store.files.reading import File
from garage_lite.core.store.files.tree import EmptyBody, Name, Tree
from garage_lite.core.store.objects.sse_c import check_key
from garage_lite.web.console.dav.errors import DavError
from garage_lite.web.console.dav.request import (
    REPEAT_SECONDS,
    DavRequest,
    FailedUpload,
    SeenBody,
    is_microsoft,
)
from garage_lite.web.console.objects.download import inline_type
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.media_types import UNKNOWN, media_type
from garage_lite.web.s3.body.integrity import parse_declared_body
from garage_lite.web.s3.body.stream import RequestBody
from garage_lite.web.s3.protocol.delivery import attachment, delivery_of, file_headers
from garage_lite.web.s3.protocol.headers import http_date

_DATE: Final = re.compile(r"-?[0-9]{1,10}(\.[0-9]{1,9})?")
_RENAMES_BYTES: Final = 256 * KIB
"""An upload leaves this much of the storage limit to the renames that may follow it."""
_IS_FOLDER: Final = "This is a folder. Open its address in a file manager or a WebDAV app."


async def get(request: DavRequest) -> HttpResponse:
    if request.target.bucket:
        files = await request.files(request.target.bucket)
        if (file := await _file(files, request.target.path)) is not None:
            return await _download(request, files, file)
    if request.http.method == "GET":
        raise DavError(405, _IS_FOLDER)
    return HttpResponse(headers=[("Content-Type", "httpd/unix-directory")])


async def _file(files: Tree, path: bytes) -> File | None:
    """Return None for a folder. Most requests name a file exactly, and need one lookup."""
    try:
        return await files.stat(path)
    except (NoSuchKey, AccessDenied):
        files.require_shown(name := await files.locate(path))
    return None if name.is_folder else await files.stat(name.path)


async def _download(request: DavRequest, files: Tree, file: File) -> HttpResponse:
    """This is the console's origin, so no file gets a type that a browser would run."""
    key, version = file
    check_key(version.meta.encryption, None)
    # Only the exact date of an upload identifies a version. An edit can keep a file's own date.
    date_ms, header = file_date_ms(version.headers, version.mtime_ms), request.header
    known = http_date(date_ms // 1000) if date_ms == version.mtime_ms else None
    delivery = delivery_of(
        lambda one: None if one == "if-modified-since" and header(one) != known else header(one),
        request.dated(version),
        with_range=known is not None or (header("if-range") or '"').startswith('"'),
    )
    kind = media_type(dict(version.headers).get("content-type"), key)
    own = [
        ("Content-Type", inline_type(kind, as_text=False) or UNKNOWN),
        ("Content-Disposition", attachment(key.decode().rpartition("/")[2])),
    ]
    reply = delivery.response(own + file_headers(version._replace(mtime_ms=date_ms)))
    reply.length = delivery.end - delivery.start
    if request.http.method == "GET" and reply.status != 304:
        reply.stream = await files.read(file, delivery.start, delivery.end)
    return reply


class _Upload(RequestBody):
    """The store takes an object of any size in one stream. Only S3 limits a PUT to 5 GiB."""

    size_max = OBJECT_BYTES_MAX

    def __init__(self, request: DavRequest, name: Name) -> None:
        header, http = request.header, request.http
        # Finder sends chunks, and ends them properly even if it has not read the whole file.
        length = header("x-expected-entity-length") or header("content-length")
        if length is None and not http.message.chunked:
            raise DavError(411, "The request must give the length of the file.")
        if length is not None and not re.fullmatch("[0-9]{1,20}", length):
            raise DavError(400, "The length of the file is not a number.")
        if int(length or 0) > self.size_max:
            raise BodyTooLarge
        digest = {"content-md5": md5} if (md5 := header("content-md5")) else {}
        declared = parse_declared_body({"content-length": "0", **digest}, "UNSIGNED-PAYLOAD")
        declared = declared._replace(size=None if length is None else int(length))
        super().__init__(http.payload, declared, None, http.send_continue)
        self._request, self._name, self._seen = request, name, SeenBody()
        self._challenged = [each for each in request.challenged if each.until_s > request.now_s]
        if not name.exists:  # An unseen body may have been empty, and Windows begins with one.
            begins = length == "0" and is_microsoft(http.headers)
            self._challenged = [each for each in self._challenged if each.size and not begins]

    async def read(self) -> bytes:
        self._seen.add(data := await super().read())
        return data

    def finish(self, size: int, digests: Mapping[str, bytes]) -> Checksum | None:
        self._request.require_unlocked(self._name)  # The upload may have taken hours.
        expected = [each for each in self._challenged if each.size > 1 or not size]
        for each in self._challenged:
            if not size:  # The client's stream is exhausted, so any later content is a new save.
                each.size, each.start, each.until_s = 1, b"", self._request.now_s + REPEAT_SECONDS
            elif size >= each.size and self._seen.start.startswith(each.start):
                each.until_s = 0  # It has been repeated whole.
        if expected and all(each.until_s for each in expected):
            raise DavError(400, "After its login, the app sent only part of the file. Save again.")
        return super().finish(size, digests)


def type_headers(name: Name) -> Headers:
    """The name decides, because drives send one type for all files, or none. A temporary file has
    no type until it is moved to its real name."""
    kind = media_type(None, name.path)
    return () if kind == UNKNOWN else (("content-type", kind),)


async def put(request: DavRequest) -> HttpResponse:
    header = request.header
    if header("content-range") or header("content-encoding") not in (None, "identity"):
        raise DavError(400, "A file must be sent whole, and without a Content-Encoding.")
    name = await request.changeable(request.target)
    if name.is_folder or request.http.target.endswith("/"):
        raise DavError(405, _IS_FOLDER)
    await name.files.require_write(name.path, condition := request.condition(name))
    await request.require_parent(name)
    await request.check_conditions(name)
    request.require_unlocked(name)
    stored, reply = type_headers(name), HttpResponse(204 if name.exists else 201)
    if date := _DATE.fullmatch(header("x-oc-mtime") or ""):
        stored += ((FILE_DATE_HEADER, date[0]),)
        reply.headers.append(("X-OC-Mtime", "accepted"))
    with closing(_Upload(request, name)) as body:
        tables = request.node.admin.storage.tables
        space = tables.replica.space if tables.single_node else None
        try:
            if space is not None and not space.fits((body.size or 0) + _RENAMES_BYTES):
                raise space.limit_error()
            version = await name.files.write(name.path, body, stored, condition=condition)
        except NoSuchKey as error:  # This is how the store refuses If-Match for a deleted file.
            raise PreconditionFailed from error
        except Exception:
            failed = FailedUpload(request.key.id, name.files.bucket.id, name.path, request.now_s)
            request.failed.append(failed)
            raise
    for each in request.failed_beside(name):
        if each.path == name.path and version.size:
            request.failed.remove(each)
    reply.headers.append(("ETag", f'"{version.etag_text}"'))
    return reply


async def make_folder(request: DavRequest) -> HttpResponse:
    target = request.target
    if (request.header("content-length") or "").strip("0"):
        raise DavError(415, "A request for a new folder can't have a body.")
    try:
        name = await request.locate(target) if target.bucket else None
    except NoSuchBucket:
        name = await request.changeable(target)
    if name is None or name.exists:
        raise DavError(405, "A file or folder with this name exists.")
    await name.files.require_write(name.path + b"/")
    await request.require_parent(name, as_folder=True)
    await request.check_conditions(name)
    request.require_unlocked(name)
    await name.files.write(name.path + b"/", EmptyBody(), ())
    return HttpResponse(201)
