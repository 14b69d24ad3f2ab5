"""The paths of a link to one file. None of them is stored.

    /_s/TOKEN                    the file itself; a browser gets a page for a photo or video
    /_s/TOKEN/NAME               a page for a browser, and the file itself for a program
    /_s/_pdf/ID/MAC/NAME         a PDF for the browser's viewer

The console hands out the second form for a photo, a video or a PDF. NAME is not compared with
anything, and so the address survives a rename. It is a path and not a query, because `wget` and
`curl -OJ` name the download after it: neither reads `filename*` by default.

A PDF's scripts can read the address from which it was loaded. The third form therefore has neither
the token nor a password's proof. Its MAC opens that PDF and nothing else, until the link ends.
"""

from __future__ import annotations

import hmac
import re
import unicodedata
from typing import Final

from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.web.http.redaction import SHARE_PATH
from garage_lite.web.s3.links.media import file_type
lazy from garage_lite.core.store.share_links import LinkKind, ShareLink, find_link, valid_links

PDF_KEY_PREFIX: Final = b"_pdf/"
_PDF_KEY: Final = re.compile(rb"_pdf/([0-9a-f]{16})/([0-9a-f]{32})/")
_PAGE_KEY: Final = re.compile(rb"[A-Za-z2-7]+/[A-Za-z0-9]")
_TYPES_WITH_PAGE: Final = ("image", "video", "pdf")
_STEM_LENGTH_MAX: Final = 40
"""Keeps the QR code of the address easy to scan."""


def link_path(link: ShareLink) -> str:
    """Return the path to hand out. A link with a password leads to a page anyway."""
    path = SHARE_PATH + link.token
    is_open_file = link.kind == LinkKind.FILE and not link.password_hash
    if is_open_file and file_type(link.key) in _TYPES_WITH_PAGE:
        return f"{path}/{_plain_name(link.key)}"
    return path


def asks_for_page(request_key: bytes) -> bool:
    """Return whether a name follows the token. `request_key` is the path after `/_s/`."""
    return _PAGE_KEY.match(request_key) is not None


def _plain_name(key: str) -> str:
    """Return a file's name in characters that no shell, mail or chat program treats specially.

    The name must have an extension that `file_type` knows.
    """
    stem, _, extension = key.rpartition("/")[2].rpartition(".")
    letters = (c for c in unicodedata.normalize("NFKD", stem) if not unicodedata.combining(c))
    words = re.findall("[A-Za-z0-9][A-Za-z0-9_]*", "".join(letters))
    plain = "-".join(words)[:_STEM_LENGTH_MAX].rstrip("-")
    return f"{plain or 'file'}.{extension.lower()}"


def pdf_path(link: ShareLink) -> str:
    return f"{SHARE_PATH}_pdf/{link.id}/{_pdf_mac(link)}/{_plain_name(link.key)}"


def _pdf_mac(link: ShareLink) -> str:
    """The password's hash is in the key, so that the token alone does not give this address."""
    return hmac.digest(f"{link.token} {link.password_hash}".encode(), b"pdf", "sha256")[:16].hex()


def find_pdf_link(catalog: CatalogCache, request_key: bytes, now_ms: int) -> ShareLink | None:
    """Return the link for which `pdf_path` made this path, if that link works now."""
    if (parts := _PDF_KEY.match(request_key)) is None:
        return None
    link_id, mac = parts[1].decode(), parts[2].decode()
    for link in valid_links(catalog, now_ms):
        is_to_pdf = link.kind == LinkKind.FILE and file_type(link.key) == "pdf"
        if is_to_pdf and link.id == link_id and hmac.compare_digest(mac, _pdf_mac(link)):
            return find_link(catalog, link.token, now_ms)  # It refuses a suspended link.
    return None
