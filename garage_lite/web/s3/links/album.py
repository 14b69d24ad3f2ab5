"""Renders files as the tiles of a grid. The console's photos.css and tiles.js show them.

Each tile is a plain link. photos/link-page.js reads its `data-` attributes and opens the viewer.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from html import escape
from typing import Final, NamedTuple

from garage_lite.core.model.objects import Thumbnail
from garage_lite.core.model.thumbnail_images import is_convertible
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.i18n import size_text, translate
from garage_lite.web.s3.links.icons import type_icon
from garage_lite.web.s3.links.media import SMALL_BYTES, shown_type
from garage_lite.web.s3.links.pages import Heading, name_html
from garage_lite.web.s3.links.visit import Visit

PAGE_PICTURES: Final = 45
"""A browser without JavaScript loads all thumbnails of a page at once, each of up to 32 KiB."""
_TEXTS: Final = """
    close download failed full_screen next no_heic no_image no_video not_loaded previous zoom
"""
_NEEDS_VIEWER: Final = ("video/", "image/hei")
"""Not every browser can show these types on their own, so their plain link downloads them."""


class Entry(NamedTuple):
    """A file, or a folder if its name ends with a slash."""

    name: str
    size: int = 0
    content: bytes = b""
    thumbnail: Thumbnail | None = None

    @property
    def is_folder(self) -> bool:
        return self.name.endswith("/")

    @property
    def shown_type(self) -> str | None:
        return shown_type(self.name, self.size)

    @property
    def opens_by_itself(self) -> bool:
        """Whether every browser displays the file without a page around it."""
        return self.shown_type is not None and not self.shown_type.startswith(_NEEDS_VIEWER)

    @property
    def label(self) -> str:
        """The name as HTML."""
        return name_html(self.name.removesuffix("/") or "/")


def _pictures(visit: Visit, path: str, entry: Entry) -> dict[str, str]:
    """Return the URLs of a tile's `thumbnail`, and of the one that the node can make of it."""
    kind, content, urls = entry.shown_type or "", entry.content.hex(), {}
    if kind and is_convertible(entry.name.encode(), entry.size) and visit.context.converter():
        urls["converted"] = visit.lasting_url(thumbnail=path, content=content)
    if kind and entry.thumbnail:
        urls["thumbnail"] = visit.lasting_url(thumbnail=path, id=entry.thumbnail.data.hex())
    elif entry.opens_by_itself and entry.size <= SMALL_BYTES:
        urls["thumbnail"] = visit.lasting_url(file=path, content=content)
    return urls


def media_urls(visit: Visit, path: str, entry: Entry) -> dict[str, str]:
    """Return the URLs of `_pictures`, and the `source` from which a photo or video is displayed."""
    urls, content = _pictures(visit, path, entry), entry.content.hex()
    needs_jpeg = "converted" in urls and (entry.shown_type or "").startswith("image/hei")
    if needs_jpeg:
        return urls | {"source": visit.lasting_url(file=path, content=content, screen="")}
    return urls | {"source": visit.lasting_url(file=path, content=content)}


def first_page(visit: Visit, entries: Sequence[Entry]) -> Sequence[Entry]:
    """Return the first entries, as far as they have at most PAGE_PICTURES pictures."""
    pictures = [at for at, each in enumerate(entries) if _pictures(visit, each.name, each)]
    return entries[: pictures[PAGE_PICTURES]] if len(pictures) > PAGE_PICTURES else entries


def tiles(visit: Visit, folder: str, entries: Sequence[Entry]) -> str:
    """Return the HTML of a grid. `folder` is the path of the entries within the link."""
    texts = {name: translate(visit.pages.language, f"viewer.{name}") for name in _TEXTS.split()}
    items = (_tile(visit, folder + e.name, e) for e in entries)
    described = escape(json.dumps(texts, ensure_ascii=False))
    return f'<ul class="tiles" data-texts="{described}">\n{"".join(items)}</ul>'


def page(visit: Visit, heading: Heading, content: str) -> HttpResponse:
    """Return a page whose HTML `content` has a grid."""
    nonce = visit.context.entropy.token(16).hex()
    return visit.pages.album(heading, content, nonce, is_secure=visit.is_secure)


def _tile(visit: Visit, path: str, entry: Entry) -> str:
    href = visit.url(folder=path) if entry.is_folder else visit.url(file=path)
    data, frame = {}, type_icon(entry.name)
    if media := entry.shown_type:
        data = media_urls(visit, path, entry) | {"download": href}
        data["details"] = size_text(visit.pages.language, entry.size)
        if kept := entry.thumbnail:
            data |= {"width": str(kept.width), "height": str(kept.height)}
        picture = data.get("thumbnail") or data.get("converted")
        image = f'<noscript><img src="{picture}" alt=""></noscript>' if picture else ""
        frame = f'<span class="thumbnail" data-kind="{media.partition("/")[0]}">{image}</span>'
        if entry.opens_by_itself:
            href = data["source"]
    attributes = "".join(f' data-{name}="{value}"' for name, value in data.items())
    return (
        f'<li><a class="file" href="{href}"{attributes}>{frame}'
        f"<span>{entry.label}</span></a></li>\n"
    )
