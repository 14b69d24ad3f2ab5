"""Which files a link shows as photos and videos. The console's photos/kinds.js has the same rules.

A file's name decides, and never its stored content type, which its uploader chose.
"""

from __future__ import annotations

from typing import Final

from garage_lite.core.limits import KIB
from garage_lite.core.model.system_files import is_system_file
from garage_lite.web.media_types import TYPES

IMAGES: Final = ("png", "jpg", "jpeg", "jfif", "gif", "webp", "avif", "bmp", "heic", "heif")
VIDEOS: Final = ("mp4", "m4v", "webm", "ogv", "mov")
SMALL_BYTES: Final = 24 * KIB
"""An image of up to this size serves as its own thumbnail, unless it is HEIC."""


def shown_type(name: str, size: int) -> str | None:
    """Return the type with which a browser may display a file. None of them can run a script."""
    _, dot, extension = name.lower().rpartition(".")
    is_shown = dot and size and extension in IMAGES + VIDEOS and not is_system_file(name.encode())
    return TYPES[extension] if is_shown else None
