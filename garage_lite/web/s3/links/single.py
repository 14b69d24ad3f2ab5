"""Serves a link to one file: the file itself, or a page with its preview and a download button.

The page starts with a stand-in that every browser shows: the stored thumbnail, or else an icon.
static/preview.js replaces it with the photo, the video or the PDF if the browser can show that.
"""

from __future__ import annotations

from garage_lite.core.errors import AccessDenied, NoSuchKey
from garage_lite.core.model.objects import thumbnail_of
from garage_lite.core.store.files.reading import File
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.i18n import size_text
from garage_lite.web.s3.links import addresses, album
from garage_lite.web.s3.links.download import send_file, send_pdf, send_thumbnail
from garage_lite.web.s3.links.icons import icon, type_icon
from garage_lite.web.s3.links.media import file_type, shown_type
from garage_lite.web.s3.links.pages import Heading, name_html
from garage_lite.web.s3.links.visit import Refusal, Visit, base_name


async def serve(visit: Visit) -> HttpResponse:
    if "thumbnail" in visit.request.query:
        return await send_thumbnail(visit, visit.link.key.encode())
    file = await _shared_file(visit)
    return _page(visit, file) if _wants_page(visit, file) else await send_file(visit, file)


async def serve_pdf(visit: Visit) -> HttpResponse:
    """Respond to an address from `addresses.pdf_path`. Its query means nothing."""
    return await send_pdf(visit, await _shared_file(visit))


async def _shared_file(visit: Visit) -> File:
    try:
        file = await visit.files.stat(visit.link.key.encode())
    except NoSuchKey as error:
        raise Refusal(404, "links.file_gone") from error
    except AccessDenied as error:
        raise Refusal(403, "links.denied") from error
    if file.version.meta.needs_customer_key:
        raise Refusal(400, "links.customer_key")
    return file


def _wants_page(visit: Visit, file: File) -> bool:
    request = visit.request
    if "file" in request.query:
        return False
    if visit.link.password_hash:  # A download would leave the password's form on the screen.
        return True
    # Some libraries accept HTML too, but not XHTML. A browser that sends a range is resuming.
    is_browser = "application/xhtml+xml" in (request.header("accept") or "")
    is_opening = is_browser and request.header("range") is None
    # People hold links to photos and videos that have no name, and these open a page too.
    had_page = shown_type(base_name(visit.link.key), file.version.size) is not None
    return is_opening and (had_page or addresses.asks_for_page(request.key))


def _page(visit: Visit, file: File) -> HttpResponse:
    pages, name, version = visit.pages, base_name(visit.link.key), file.version
    entry = album.Entry(name, version.size, version.id, thumbnail_of(version.attributes))
    heading = Heading(
        name_html(name),
        type_icon(name),
        facts=[size_text(pages.language, entry.size)],
        expires_ms=visit.link.expires_ms,
        actions=f'<a class="button" href="{visit.url(file="")}">'
        f"{icon('down')}{pages.t('download')}</a>",
    )
    if file_type(name) == "pdf" and entry.size:
        source = addresses.pdf_path(visit.link)
        opener = f'<a class="button plain" href="{source}">{pages.t("links.open_pdf")}</a>'
        preview = _preview(visit, entry, "pdf", {"source": source}, opener)
        return pages.preview(heading, preview, is_secure=visit.is_secure, has_frame=True)
    if entry.shown_type:
        kind, urls = entry.shown_type.partition("/")[0], album.media_urls(visit, "", entry)
        opener = ""
        if entry.opens_by_itself:
            link = f'<a class="button plain" href="{urls["source"]}">{pages.t("links.open")}</a>'
            opener = f"<noscript>{link}</noscript>"
        preview = _preview(visit, entry, kind, urls, opener)
        return pages.preview(heading, preview, is_secure=visit.is_secure, has_frame=False)
    return pages.page(heading, "")


def _preview(visit: Visit, entry: album.Entry, kind: str, urls: dict[str, str], opener: str) -> str:
    """Return the stand-in, with the `urls` for preview.js. `opener` is the HTML of a link."""
    attributes = "".join(f' data-{name}="{url}"' for name, url in urls.items())
    # A small image serves as its own thumbnail on a tile, but nothing says that it can be decoded.
    picture = f'<img src="{urls["thumbnail"]}" alt="">' if entry.thumbnail and kind != "pdf" else ""
    return (
        f'<div class="preview" data-kind="{kind}"{attributes}>{picture}{type_icon(entry.name)}'
        f'<p role="status" hidden>{visit.pages.t("links.no_preview")}</p>{opener}</div>'
    )
