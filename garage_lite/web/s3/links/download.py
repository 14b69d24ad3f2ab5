"""Sends one file of a share link, always as an attachment, so that an uploaded page never runs."""

from __future__ import annotations

from garage_lite.core.errors import AccessDenied, NoSuchKey
from garage_lite.core.store.files.reading import File
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.i18n import size_text
from garage_lite.web.s3.links.pages import DATA_HEADERS, name_html
from garage_lite.web.s3.links.visit import Refusal, Visit, base_name
from garage_lite.web.s3.protocol.delivery import attachment, delivery_of, file_headers
from garage_lite.web.s3.protocol.responses import attach_stream


async def serve(visit: Visit) -> HttpResponse:
    """Serve a link to one file. After a password, a page replaces the form and offers the file."""
    link, pages, key = visit.link, visit.pages, visit.link.key.encode()
    try:
        file = await visit.files.stat(key)
    except NoSuchKey as error:
        raise Refusal(404, "links.file_gone") from error
    except AccessDenied as error:
        raise Refusal(403, "links.denied") from error
    if link.password_hash and "file" not in visit.request.query:
        content = (
            f"<p>{size_text(pages.language, file.version.size)}</p>"
            f'<a class="button" href="{visit.url(file="")}">{pages.t("download")}</a>'
        )
        return pages.page(name_html(base_name(link.key)), content)
    return await send_file(visit, file)


def attachment_headers(name: str, content_type: str) -> list[tuple[str, str]]:
    return [
        *DATA_HEADERS,
        ("Content-Type", content_type),
        ("Content-Disposition", attachment(name)),
    ]


async def send_file(visit: Visit, file: File) -> HttpResponse:
    """Send a file, or the requested range of it."""
    if file.version.meta.needs_customer_key:
        raise Refusal(400, "links.customer_key")
    headers = attachment_headers(base_name(file.key.decode()) or "file", "application/octet-stream")
    delivery = delivery_of(visit.request.header, file.version)
    reply, (_, start, end, _) = delivery.response(headers + file_headers(file.version)), delivery
    if visit.request.method == "HEAD":
        reply.length = end - start
    elif end > start:
        await attach_stream(reply, await visit.files.read(file, start, end), end - start)
    return reply
