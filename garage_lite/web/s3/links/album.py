"""Renders files as the tiles of a grid, with the markup and the style sheet of the console's grid.

Each tile is a plain link. photos/link-page.js reads its `data-` attributes and opens the viewer.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from html import escape
from typing import Final, NamedTuple

from garage_lite.core.model.objects import Thumbnail
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.i18n import size_text, translate
from garage_lite.web.s3.links.media import SMALL_BYTES, is_system_file, shown_type
from garage_lite.web.s3.links.pages import name_html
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
    modified_ms: int = 0
    content: bytes = b""
    thumbnail: Thumbnail | None = None

    @property
    def is_folder(self) -> bool:
        return self.name.endswith("/")

    @property
    def shown_type(self) -> str | None:
        return shown_type(self.name, self.size)

    @property
    def has_picture(self) -> bool:
        kind = self.shown_type or ""
        is_small = kind.startswith("image/") and self.size <= SMALL_BYTES
        return is_small or bool(kind and self.thumbnail)


def first_page(entries: Sequence[Entry]) -> Sequence[Entry]:
    """Return the first entries, as far as they have at most PAGE_PICTURES pictures."""
    pictures = [at for at, entry in enumerate(entries) if entry.has_picture]
    return entries[: pictures[PAGE_PICTURES]] if len(pictures) > PAGE_PICTURES else entries


def tiles(visit: Visit, folder: str, entries: Sequence[Entry], style: str = "tiles") -> str:
    """Return the HTML of a grid. `folder` is the path of the entries within the link."""
    texts = {name: translate(visit.pages.language, f"viewer.{name}") for name in _TEXTS.split()}
    items = (_tile(visit, folder + e.name, e) for e in entries if not is_system_file(e.name))
    described = escape(json.dumps(texts, ensure_ascii=False))
    return f'<ul class="{style}" data-texts="{described}">\n{"".join(items)}</ul>'


def page(visit: Visit, title: str, content: str) -> HttpResponse:
    """Return a page whose HTML `content` has a grid."""
    nonce, client = visit.context.entropy.token(16).hex(), visit.files.rights.principal.client
    is_secure = client is not None and client.secure
    return visit.pages.album(name_html(title), content, nonce, is_secure=is_secure)


def _tile(visit: Visit, path: str, entry: Entry) -> str:
    href = visit.url(folder=path) if entry.is_folder else visit.url(file=path)
    kind, data, image = "folder" if entry.is_folder else "file", {}, ""
    if media := entry.shown_type:
        kind, source = (
            media.partition("/")[0],
            visit.lasting_url(file=path, content=entry.content.hex()),
        )
        size = size_text(visit.pages.language, entry.size)
        data = {
            "source": source,
            "download": href,
            "size": size,
            "modified": str(entry.modified_ms),
        }
        if kept := entry.thumbnail:
            data["thumbnail"] = visit.lasting_url(thumbnail=path, id=kept.data.hex())
            data |= {"width": str(kept.width), "height": str(kept.height)}
        elif entry.has_picture:
            data["thumbnail"] = source
        if entry.has_picture:
            image = f'<noscript><img src="{data["thumbnail"]}" alt=""></noscript>'
        if not media.startswith(_NEEDS_VIEWER):
            href = source
    attributes = "".join(f' data-{name}="{value}"' for name, value in data.items())
    return (
        f'<li><a class="file" href="{href}"{attributes}>'
        f'<span class="thumbnail" data-kind="{kind}">{image}</span>'
        f"<span>{name_html(entry.name.removesuffix('/') or '/')}</span></a></li>\n"
    )
