"""The types of files. The console's photos/kinds.js and file-types.js have the same rules.

A file's name decides, and never its stored content type, which its uploader chose.
"""

from __future__ import annotations

import re
from typing import Final

from garage_lite.core.limits import KIB
from garage_lite.core.model.system_files import is_system_file
from garage_lite.web.media_types import TYPES

IMAGES: Final = ("png", "jpg", "jpeg", "jfif", "gif", "webp", "avif", "bmp", "heic", "heif")
VIDEOS: Final = ("mp4", "m4v", "webm", "ogv", "mov")
SMALL_BYTES: Final = 24 * KIB
"""An image of up to this size serves as its own thumbnail, unless it is HEIC."""
EXTENSIONS: Final = {
    "pdf": "pdf",
    "document": "doc docx odt rtf pages epub",
    "spreadsheet": "xls xlsx xlsm ods csv tsv numbers",
    "slides": "ppt pptx pps ppsx odp",
    "audio": "mp3 m4a aac ogg oga opus wav flac wma",
    "archive": "zip 7z rar tar gz bz2 xz zst iso dmg",
    # These are photos and videos that are never displayed.
    "image": "svg tif tiff psd dng raw cr2 cr3 nef arw",
    "video": "avi mkv mpg mpeg mts wmv 3gp",
}
_TYPE_OF_EXTENSION: Final = {
    **{extension: kind for kind, names in EXTENSIONS.items() for extension in names.split()},
    **dict.fromkeys(IMAGES, "image"),
    **dict.fromkeys(VIDEOS, "video"),
}
_EXTENSION: Final = re.compile(r"\.([A-Za-z0-9]+)\Z")


def file_type(name: str) -> str:
    """Return a key of EXTENSIONS, "other", or "folder" for a name that ends with a slash."""
    if name.endswith("/"):
        return "folder"
    extension = _EXTENSION.search(name)
    return _TYPE_OF_EXTENSION.get(extension[1].lower(), "other") if extension else "other"


def shown_type(name: str, size: int) -> str | None:
    """Return the type with which a browser may display a file. None of them can run a script."""
    _, dot, extension = name.lower().rpartition(".")
    is_shown = dot and size and extension in IMAGES + VIDEOS and not is_system_file(name.encode())
    return TYPES[extension] if is_shown else None
