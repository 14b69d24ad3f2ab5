"""Guesses the media type of an object that was stored without one from its file extension.

The table is built in, because mime.types differs between machines. It uses the registered IANA
media types (text/javascript follows RFC 9239). This module does no I/O.
"""

from __future__ import annotations

from typing import Final

UNKNOWN: Final = "application/octet-stream"
PLACEHOLDERS: Final = frozenset(["", "binary/octet-stream"])
"""Values that mean "no type was given". S3 reports binary/octet-stream in that case, and some
clients send it back. application/octet-stream is different: it is a deliberate request to download
the page instead of displaying it."""
GENERIC: Final = PLACEHOLDERS | {UNKNOWN, "application/x-www-form-urlencoded"}
"""The types that uploaders send for any file. The last one is curl's."""

_TABLE: Final = """
text/html                       html htm
text/css                        css
text/javascript                 js mjs cjs
text/plain                      txt text log ini conf
text/markdown                   md markdown
text/csv                        csv
text/calendar                   ics
text/vcard                      vcf
text/vtt                        vtt
application/json                json map topojson
application/manifest+json       webmanifest
application/geo+json            geojson
application/ld+json             jsonld
application/xml                 xml xsl
application/xhtml+xml           xhtml
application/rss+xml             rss
application/atom+xml            atom
application/wasm                wasm
application/pdf                 pdf
application/epub+zip            epub
application/rtf                 rtf
application/msword              doc
application/vnd.openxmlformats-officedocument.wordprocessingml.document docx
application/vnd.ms-excel        xls
application/vnd.openxmlformats-officedocument.spreadsheetml.sheet xlsx
application/vnd.ms-powerpoint   ppt
application/vnd.openxmlformats-officedocument.presentationml.presentation pptx
application/vnd.oasis.opendocument.text odt
application/vnd.oasis.opendocument.spreadsheet ods
application/vnd.oasis.opendocument.presentation odp
application/zip                 zip
application/gzip                gz tgz
application/zstd                zst
application/x-bzip2             bz2
application/x-xz                xz
application/x-tar               tar
application/x-7z-compressed     7z
application/vnd.apple.mpegurl   m3u8
application/dash+xml            mpd
application/vnd.android.package-archive apk
application/vnd.debian.binary-package deb
image/svg+xml                   svg
image/png                       png
image/apng                      apng
image/jpeg                      jpg jpeg jfif
image/gif                       gif
image/webp                      webp
image/avif                      avif
image/heic                      heic
image/heif                      heif
image/bmp                       bmp
image/tiff                      tif tiff
image/vnd.microsoft.icon        ico
image/jxl                       jxl
audio/mpeg                      mp3
audio/mp4                       m4a
audio/ogg                       ogg oga opus
audio/wav                       wav
audio/flac                      flac
audio/aac                       aac
video/mp4                       mp4 m4v
video/webm                      webm
video/ogg                       ogv
video/quicktime                 mov
video/x-matroska                mkv
video/mp2t                      ts
font/woff                       woff
font/woff2                      woff2
font/ttf                        ttf
font/otf                        otf
application/vnd.ms-fontobject   eot
"""

TYPES: Final = {
    extension: line.split()[0]
    for line in _TABLE.strip().splitlines()
    for extension in line.split()[1:]
}
_COMPRESSIBLE: Final = frozenset(
    [
        "application/javascript",
        "application/json",
        "application/rtf",
        "application/vnd.apple.mpegurl",
        "application/vnd.ms-fontobject",
        "application/wasm",
        "application/xml",
        "font/otf",
        "font/ttf",
        "image/bmp",
        "image/vnd.microsoft.icon",
        "image/x-icon",
    ]
)


def media_type(stored: str | None, key: bytes) -> str:
    """Return the stored Content-Type, or else guess it from the key's extension, with text as
    UTF-8."""
    if stored is not None and stored.strip().lower() not in PLACEHOLDERS:
        return stored
    _, dot, extension = key.rpartition(b"/")[2].rpartition(b".")
    found = TYPES.get(extension.decode("ascii", "replace").lower()) if dot else None
    if found is None:
        return UNKNOWN
    return f"{found}; charset=utf-8" if found.startswith("text/") else found


def is_compressible(content_type: str) -> bool:
    """Return whether this content type compresses well, so that a precompressed variant may
    exist."""
    kind = content_type.partition(";")[0].strip().lower()
    return kind.startswith("text/") or kind.endswith(("+xml", "+json")) or kind in _COMPRESSIBLE
