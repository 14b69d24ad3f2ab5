"""Serves a link to a folder: `?folder=PATH` lists, `?file=PATH` and `?zip=PATH` download.

`?thumbnail=PATH` and `?file=PATH&content=ID` serve the grid and the viewer (download.py).

`&past=NAME` continues a listing in the console's order. `&after=NAME` continues one in key order,
which a folder keeps if it is too large to sort.

A path is appended to the link's folder as it is. `..` has no meaning in a key, so no path leaves
the folder. A file that the link may not deliver is treated as if it did not exist.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing
from typing import Final

from garage_lite.core.errors import AccessDenied, NoSuchKey
from garage_lite.core.limits import (
    LINK_ARCHIVE_BYTES,
    LINK_ARCHIVES_MAX,
    LINK_COUNTS_MAX,
    STORED_KEY_BYTES_MAX,
)
from garage_lite.core.model.system_files import is_system_file
from garage_lite.core.store.listing.pages import ListMarker
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.i18n import size_text, translate
from garage_lite.web.s3.archive.selection import Selection, fits, zipped
from garage_lite.web.s3.links import album, tally
from garage_lite.web.s3.links.album import Entry
from garage_lite.web.s3.links.download import attachment_headers, send_file, send_thumbnail
from garage_lite.web.s3.links.icons import icon, type_icon
from garage_lite.web.s3.links.pages import Heading, name_html
from garage_lite.web.s3.links.visit import Refusal, Visit, base_name

PAGE_ENTRIES: Final = 200
SORTED_ENTRIES_MAX: Final = 10_000
"""Each sorted page reads the whole folder. Later pages allow twice as many, since folders grow."""


async def serve(visit: Visit) -> HttpResponse:
    query = visit.request.query
    if query.get("thumbnail"):
        return await send_thumbnail(visit, _key(visit, query["thumbnail"]))
    if query.get("file"):
        try:
            file = await visit.files.stat(_key(visit, query["file"]))
        except (AccessDenied, NoSuchKey) as error:
            raise Refusal(404, "links.not_in_folder") from error
        return await send_file(visit, file)
    path = query.get("zip", query.get("folder", ""))
    if path and not path.endswith("/"):
        path += "/"
    if not visit.files.rights.may_list(_key(visit, path)):
        raise Refusal(403, "links.denied")
    return await (_archive if "zip" in query else _listing)(visit, path)


def _key(visit: Visit, path: str) -> bytes:
    key = (visit.link.key + path).encode(errors="replace")
    if len(key) > STORED_KEY_BYTES_MAX:
        raise Refusal(404, "links.not_in_folder")
    return key


def _title(visit: Visit, path: str) -> str:
    """Never use the bucket's name: that of a private space has its owner's login name in it."""
    return base_name(visit.link.key + path) or translate(visit.pages.language, "links.shared_files")


async def _sorted_entries(visit: Visit, folder: bytes, past: str) -> list[Entry] | None:
    """Like `_entries`, in the console's order. Return None if the folder is too large for that."""
    keys_max = SORTED_ENTRIES_MAX * (2 if past else 1)
    name = past.encode(errors="replace")
    found = await visit.files.list_by_name(folder, name, PAGE_ENTRIES + 1, keys_max)
    if found is None:
        if past:  # Continuing in another order would skip some files and repeat others.
            raise Refusal(400, "links.folder_grew")
        return None
    return [Entry(e.key[len(folder) :].decode(), e.size, e.content, e.thumbnail) for e in found]


async def _entries(visit: Visit, folder: bytes, after: bytes) -> list[Entry]:
    """Return visible entries in key order: more than PAGE_ENTRIES if there is another page."""
    found: list[Entry] = []
    mark: ListMarker | None = ListMarker(after, False)
    while mark is not None and len(found) <= PAGE_ENTRIES:
        page = await visit.files.list_folder(folder, mark, PAGE_ENTRIES + 1)
        found += [Entry(key[len(folder) :].decode()) for key in page.prefixes if key > after]
        found += [
            Entry(e.key[len(folder) :].decode(), e.size, e.content, e.thumbnail)
            for e in page.entries
            if not is_system_file(e.key)
        ]
        mark = page.next
    return sorted(found, key=lambda entry: entry.name)


async def _listing(visit: Visit, path: str) -> HttpResponse:
    """A page with a photo or video is a grid, and so are those after it. Others are lists."""
    t, query = visit.pages.t, visit.request.query
    folder, after, cursor = _key(visit, path), query.get("after", ""), "past"
    found = None if after else await _sorted_entries(visit, folder, query.get("past", ""))
    if found is None:
        found, cursor = await _entries(visit, folder, _key(visit, path + after)), "after"
    shown = album.first_page(visit, found[:PAGE_ENTRIES])
    is_grid = bool(shown) and ("grid" in query or any(entry.shown_type for entry in shown))
    ordered = sorted(shown, key=lambda entry: not entry.is_folder)
    parts = [(album.tiles if is_grid else _list)(visit, path, ordered)]
    if len(found) > len(shown):
        url = visit.url(folder=path, **{cursor: shown[-1].name}, **{"grid": ""} if is_grid else {})
        parts.append(f'<a rel="next" href="{url}">{t("links.next")}</a>')
    heading, content = await _heading(visit, path, has_entries=bool(shown)), "\n".join(parts)
    if is_grid:
        return album.page(visit, heading, content)
    return visit.pages.page(heading, content)


async def _heading(visit: Visit, path: str, *, has_entries: bool) -> Heading:
    """Only a folder's first page counts its files, because scrolling loads many of the others."""
    pages, query = visit.pages, visit.request.query
    facts, download, parent_link = [], "", ""
    is_first_page = not query.get("past") and not query.get("after")
    if has_entries and is_first_page:
        facts = await _size_facts(visit, path)
    if has_entries:
        label = icon("down") + pages.t("links.zip")
        download = f'<a class="button" href="{visit.url(zip=path)}">{label}</a>'
    if path:
        parent = visit.url(folder=path[: path.rfind("/", 0, -1) + 1])
        parent_link = f'<a class="back" href="{parent}">{icon("back")}{pages.t("links.parent")}</a>'
    return Heading(
        name_html(_title(visit, path)),
        type_icon("/"),
        facts=facts,
        expires_ms=visit.link.expires_ms,
        actions=download,
        above=parent_link,
    )


def _list(visit: Visit, path: str, entries: Sequence[Entry]) -> str:
    pages, items = visit.pages, []
    if not entries:
        return f"<p>{pages.t('links.empty')}</p>"
    for entry in entries:
        if entry.is_folder:
            url, size = visit.url(folder=path + entry.name), ""
        else:
            url = visit.url(file=path + entry.name)
            size = f"<small>{size_text(pages.language, entry.size)}</small>"
        row = f"{type_icon(entry.name)}<bdi>{entry.label}</bdi>{size}"
        items.append(f'<li><a href="{url}">{row}</a></li>')
    return "\n".join(['<ul class="rows">', *items, "</ul>"])


async def _size_facts(visit: Visit, path: str) -> list[str]:
    """Return a folder's number of files and size, or nothing while too many are being counted."""
    state = visit.context.links
    if state.counts >= LINK_COUNTS_MAX:
        return []
    state.counts += 1
    try:
        counted = await tally.count(visit.files, _key(visit, path))
    finally:
        state.counts -= 1
    return tally.describe(counted, visit.pages.language)


async def _archive(visit: Visit, path: str) -> HttpResponse:
    if visit.request.method == "HEAD":
        raise Refusal(405, "links.wrong_method")
    folder, title = _key(visit, path), _title(visit, path)
    selection = Selection(folder, [b""], title, LINK_ARCHIVE_BYTES)
    headers = attachment_headers(f"{title}.zip", "application/zip")
    is_chunked = visit.exchange.message.version >= (1, 1)
    if is_chunked:
        headers.append(("Transfer-Encoding", "chunked"))
    stream = _archive_body(visit, selection, is_chunked)
    await anext(stream)
    return HttpResponse(200, headers, stream=stream)


async def _archive_body(
    visit: Visit, selection: Selection, is_chunked: bool
) -> AsyncGenerator[bytes]:
    """Raise Refusal or yield an empty chunk, and then yield the body."""
    files, state = visit.files, visit.context.links
    if state.archives >= LINK_ARCHIVES_MAX:
        raise Refusal(429, "links.zip_busy")
    state.archives += 1
    try:
        if not await fits(files, selection):
            raise Refusal(400, "links.zip_too_many")
        yield b""
        report_name = translate(visit.pages.language, "files.missing_name") + ".txt"
        async with aclosing(zipped(files, selection, report_name)) as chunks:
            async for chunk in chunks:
                if chunk:
                    yield b"%x\r\n%b\r\n" % (len(chunk), chunk) if is_chunked else chunk
    finally:
        state.archives -= 1
    if is_chunked:
        yield b"0\r\n\r\n"
