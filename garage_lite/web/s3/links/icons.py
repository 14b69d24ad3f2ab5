"""The icons of a link's pages. They copy the console's file-types.js and parts/icon.js."""

from __future__ import annotations

import re
from typing import Final

from garage_lite.web.s3.links.media import file_type

PATHS: Final = {
    "down": "M12 4v12M7 11l5 5 5-5M4 20h16",
    "up": "M12 16V4M7 9l5-5 5 5M4 20h16",
    "back": "M14 6l-6 6 6 6",
    "lock": "M5 11h14v9H5zM8 11V8a4 4 0 0 1 8 0v3",
    "warn": "M12 4L2.5 20h19zM12 10v4.5M12 17.5h.01",
    "folder": "M3 6h6l2 2.5h10V19H3z",
    "file": "M6 3h8l4 4v14H6zM14 3v4h4",
    "image": "M4 5h16v14H4zM4 16l4.5-4.5 4 4L15 13l5 4M15.5 9h.01",
    "play": "M7 5l12 7-12 7z",
}
_ICON_OF_TYPE: Final = {"folder": "folder", "image": "image", "video": "play"}
_SHORT_EXTENSION: Final = re.compile(r"[^/]\.([A-Za-z0-9]{1,4})\Z")


def icon(name: str) -> str:
    return f'<svg viewBox="0 0 24 24" aria-hidden="true"><path d="{PATHS[name]}"/></svg>'


def badge(name: str) -> str:
    """Return an icon on a coloured square, for a page that is not about a file."""
    return f'<span class="kind" data-type="{name}">{icon(name)}</span>'


def type_icon(name: str) -> str:
    """Return a picture or the extension, on the colour of the type. A folder ends with a slash."""
    kind = file_type(name)
    start = f'<span class="kind" data-type="{kind}" aria-hidden="true"'
    extension = _SHORT_EXTENSION.search(name)
    if extension and kind not in _ICON_OF_TYPE:
        return f'{start} data-label="{extension[1]}"></span>'
    return f"{start}>{icon(_ICON_OF_TYPE.get(kind, 'file'))}</span>"
