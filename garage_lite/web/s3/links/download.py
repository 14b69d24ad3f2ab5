"""Sends one file of a share link, or its thumbnail.

A file is an attachment, so that an uploaded page never runs. Only a photo or video that is asked
for by its exact content is displayed, with a fixed type, and browsers may keep it.
"""

from __future__ import annotations

from garage_lite.core.errors import AccessDenied, NoSuchKey, NotFound, PreconditionFailed
from garage_lite.core.model.objects import thumbnail_of
from garage_lite.core.store.files.reading import File
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.i18n import size_text
from garage_lite.web.s3.links import album
from garage_lite.web.s3.links.media import shown_type
from garage_lite.web.s3.links.pages import DATA_HEADERS, name_html
from garage_lite.web.s3.links.visit import Refusal, Visit, base_name
from garage_lite.web.s3.protocol.delivery import attachment, delivery_of, file_headers
from garage_lite.web.s3.protocol.responses import attach_stream
from garage_lite.web.s3.protocol.thumbnails import thumbnail_response


async def serve(visit: Visit) -> HttpResponse:
    """Serve a link to one file. After a password, a page replaces the form and offers the file."""
    link, pages, key = visit.link, visit.pages, visit.link.key.encode()
    query = visit.request.query
    if "thumbnail" in query:
        return await send_thumbnail(visit, key)
    try:
        file = await visit.files.stat(key)
    except NoSuchKey as error:
        raise Refusal(404, "links.file_gone") from error
    except AccessDenied as error:
        raise Refusal(403, "links.denied") from error
    if "file" not in query and _is_for_a_person(visit) and (page := _media_page(visit, file)):
        return page
    if link.password_hash and "file" not in query:
        content = (
            f"<p>{size_text(pages.language, file.version.size)}</p>"
            f'<a class="button" href="{visit.url(file="")}">{pages.t("download")}</a>'
        )
        return pages.page(name_html(base_name(link.key)), content)
    return await send_file(visit, file)


def _is_for_a_person(visit: Visit) -> bool:
    """Whether a browser is opening the link. Some libraries accept HTML too, but not XHTML."""
    header = visit.request.header
    return "application/xhtml+xml" in (header("accept") or "") and header("range") is None


def _media_page(visit: Visit, file: File) -> HttpResponse | None:
    """Return the page that shows a photo or video, or None for another file."""
    name, version = base_name(visit.link.key), file.version
    entry = album.Entry(name, version.size, version.id, thumbnail_of(version.attributes))
    if entry.shown_type is None or version.meta.needs_customer_key:
        return None
    content = (
        f'<a class="button" href="{visit.url(file="")}">{visit.pages.t("download")}</a>'
        f"{album.tiles(visit, '', [entry], 'tiles single')}"
        f"{visit.pages.until(visit.link.expires_ms)}"
    )
    return album.page(visit, name, content)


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
        disposition = attachment(name).replace("attachment", "inline", 1)
        headers = [*shown.items(), ("Content-Type", kind), ("Content-Disposition", disposition)]
    else:
        headers = attachment_headers(name, "application/octet-stream")
    delivery = delivery_of(visit.request.header, file.version)
    reply, (_, start, end, _) = delivery.response(headers + file_headers(file.version)), delivery
    if visit.request.method == "HEAD":
        reply.length = end - start
    elif end > start:
        await attach_stream(reply, await visit.files.read(file, start, end), end - start)
    return reply
