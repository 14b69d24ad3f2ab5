"""Checks the header of an image that a browser or the thumbnail service has made. Pure.

The node never decodes an image. It only makes sure that a browser will take the bytes for a small
still picture. Sources: ITU-T T.81, annex B (JPEG), and RFC 9649 (WebP).
"""

from __future__ import annotations

from typing import Final

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.limits import MIB, THUMBNAIL_BYTES_MAX, THUMBNAIL_PIXELS_MAX
from garage_lite.core.text.message import coded

ORIGINAL_PIXELS_MAX: Final = 1_000_000
CONVERTED_BYTES_MAX: Final = 64 * MIB
_CONVERTED: Final = tuple(b".png .jpg .jpeg .jfif .gif .webp .avif .heic .heif".split())
_JPEG_START: Final = b"\xff\xd8\xff"
_FRAME_MARKERS: Final = (0xC0, 0xC1, 0xC2)
"""Baseline, extended and progressive JPEG."""
_TABLE_AND_COMMENT_MARKERS: Final = frozenset({0xC4, 0xDB, 0xDD, 0xFE, *range(0xE0, 0xF0)})
_START_OF_SCAN: Final = 0xDA
_ANIMATED: Final = 2

_Size = tuple[int, int]
_INVALID: Final = (0, 0)


def image_type(image: bytes) -> str:
    """Return the media type of an image that `check_thumbnail` has accepted."""
    return "image/jpeg" if image.startswith(_JPEG_START) else "image/webp"


def check_thumbnail(image: bytes, width: int, height: int) -> None:
    """Raise InvalidArgument unless the image is a small JPEG or WebP picture.

    `width` and `height` are those of the original.
    """
    size = jpeg_size(image) if image.startswith(_JPEG_START) else _webp_size(image)
    if len(image) > THUMBNAIL_BYTES_MAX or min(size) < 1 or max(size) > THUMBNAIL_PIXELS_MAX:
        raise InvalidArgument(
            coded(
                "thumbnail.invalid",
                t"A thumbnail must be a JPEG or WebP picture of at most {THUMBNAIL_BYTES_MAX}"
                t" bytes and {THUMBNAIL_PIXELS_MAX} pixels a side.",
                names="bytes pixels",
            )
        )
    if min(width, height) < 1 or max(width, height) > ORIGINAL_PIXELS_MAX:
        raise InvalidArgument(
            coded(
                "thumbnail.original_size",
                t"The width and the height must be numbers from 1 to {ORIGINAL_PIXELS_MAX}.",
                names="pixels",
            )
        )


def is_convertible(key: bytes, size: int) -> bool:
    """Return whether the thumbnail service is given a file of this name and size."""
    return 0 < size <= CONVERTED_BYTES_MAX and key.lower().endswith(_CONVERTED)


def is_whole_jpeg(image: bytes, pixels_max: int) -> bool:
    """Return whether its encoder finished the image, and no side exceeds `pixels_max`."""
    is_whole = image.startswith(_JPEG_START) and image.endswith(b"\xff\xd9")
    return is_whole and all(1 <= side <= pixels_max for side in jpeg_size(image))


def jpeg_size(image: bytes) -> _Size:
    """Return the size in the only frame header before the first scan."""
    sizes: list[_Size] = []
    at = 2
    while at + 4 <= len(image) and image[at] == 0xFF:
        marker, length = image[at + 1], int.from_bytes(image[at + 2 : at + 4], "big")
        if marker == _START_OF_SCAN and len(sizes) == 1:
            return sizes[0]
        if marker in _FRAME_MARKERS and length >= 8:
            height, width = image[at + 5 : at + 7], image[at + 7 : at + 9]
            sizes.append((int.from_bytes(width, "big"), int.from_bytes(height, "big")))
        elif marker not in _TABLE_AND_COMMENT_MARKERS or length < 2:
            break
        at += 2 + length
    return _INVALID


def _webp_size(image: bytes) -> _Size:
    """Return the size in the first chunk. Decoders refuse a picture that differs from it."""

    def number(start: int, end: int) -> int:
        return int.from_bytes(image[start:end], "little")

    is_whole = len(image) >= 30 and number(4, 8) == len(image) - 8
    if not is_whole or image[:4] != b"RIFF" or image[8:12] != b"WEBP":
        return _INVALID
    chunk = image[12:16]
    if chunk == b"VP8 " and image[23:26] == b"\x9d\x01\x2a":
        return number(26, 28) & 0x3FFF, number(28, 30) & 0x3FFF
    if chunk == b"VP8L" and image[20] == 0x2F:
        return (number(21, 25) & 0x3FFF) + 1, (number(21, 25) >> 14 & 0x3FFF) + 1
    if chunk == b"VP8X" and not image[20] & _ANIMATED:
        return number(24, 27) + 1, number(27, 30) + 1
    return _INVALID
