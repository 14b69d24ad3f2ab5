"""Sends one file of a share link, or its thumbnail.

A file is an attachment, so that an uploaded page never runs. Only a photo or video that is asked
for by its exact content is displayed, with a fixed type, and browsers may keep it. A PDF is
displayed only at an address of its own (addresses.py).
"""

from __future__ import annotations

from garage_lite.core.errors import AccessDenied, NotFound, PreconditionFailed
from garage_lite.core.store.files.reading import File
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.s3.links.media import shown_type
from garage_lite.web.s3.links.pages import DATA_HEADERS, PDF_HEADERS
from garage_lite.web.s3.links.visit import Refusal, Visit, base_name
from garage_lite.web.s3.protocol.delivery import attachment, delivery_of, file_headers
from garage_lite.web.s3.protocol.responses import attach_stream
from garage_lite.web.s3.protocol.thumbnails import thumbnail_response


def _shown_headers(visit: Visit) -> dict[str, str]:
    """Only the visitor's own browser may keep the content, and not beyond the link's end."""
    seconds = max(0, visit.link.expires_ms - visit.context.clock.now_ms()) // 1000
    return dict(DATA_HEADERS) | {"Cache-Control": f"private, max-age={seconds}, immutable"}


async def send_thumbnail(visit: Visit, key: bytes) -> HttpResponse:
    """Send the thumbnail `id`, or that of `content`, which is made if it is missing."""
    query, converter = visit.request.query, visit.context.converter()
    try:
        if converter and (id_ := query.get("content", "")):
            image, _ = await converter.thumbnail(visit.files, key, id_)
        else:
            image = await visit.files.thumbnail(key, id_ := query.get("id", ""))
    except (AccessDenied, NotFound, PreconditionFailed) as error:
        raise Refusal(404, "links.file_gone") from error
    reply = thumbnail_response(visit.request.header, id_, image)
    reply.headers = [*(dict(reply.headers) | _shown_headers(visit)).items()]
    return reply


def attachment_headers(name: str, content_type: str) -> list[tuple[str, str]]:
    return [
        *DATA_HEADERS,
        ("Content-Type", content_type),
        ("Content-Disposition", attachment(name)),
    ]


async def send_file(visit: Visit, file: File) -> HttpResponse:
    """Send a file, or the requested range of it. `screen` asks for a photo as a JPEG instead."""
    if file.version.meta.needs_customer_key:
        raise Refusal(400, "links.customer_key")
    name, content = base_name(file.key.decode()) or "file", visit.request.query.get("content")
    if content is not None and content != file.version.id.hex():
        raise Refusal(404, "links.file_replaced")
    if content is not None and (kind := shown_type(name, file.version.size)):
        shown, converter = _shown_headers(visit), visit.context.converter()
        if "screen" in visit.request.query and visit.request.method == "GET":
            if converter and (made := await converter.screen(visit.files, file)):
                reply = HttpResponse(200, [*shown.items(), ("Content-Type", "image/jpeg")])
                await attach_stream(reply, *made)
                return reply
            shown = dict(DATA_HEADERS)  # The JPEG may be possible later.
        headers = [*shown.items(), ("Content-Type", kind), ("Content-Disposition", _inline(name))]
    else:
        headers = attachment_headers(name, "application/octet-stream")
    return await _send(visit, file, headers)


async def send_pdf(visit: Visit, file: File) -> HttpResponse:
    """Send a file, or the requested range of it, to the browser's PDF viewer."""
    disposition = _inline(base_name(file.key.decode()))
    return await _send(visit, file, [*PDF_HEADERS, ("Content-Disposition", disposition)])


def _inline(name: str) -> str:
    return attachment(name).replace("attachment", "inline", 1)


async def _send(visit: Visit, file: File, headers: list[tuple[str, str]]) -> HttpResponse:
    delivery = delivery_of(visit.request.header, file.version)
    reply, (_, start, end, _) = delivery.response(headers + file_headers(file.version)), delivery
    if visit.request.method == "HEAD":
        reply.length = end - start
    elif end > start:
        await attach_stream(reply, await visit.files.read(file, start, end), end - start)
    return reply
