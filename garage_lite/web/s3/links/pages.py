"""The HTML around every page of a share link.

Public objects have the same origin as these pages, and may contain hostile scripts. Each page is
therefore sandboxed into an origin of its own, cannot be framed, sends no referrer, uses no cookie,
and runs only the scripts that it names.

A page of photos or with a preview keeps the real origin, because browsers cache nothing for a page
with an origin of its own. A hostile page could read it only by opening the link in a window that it
controls, and over HTTPS, Cross-Origin-Opener-Policy takes that control away. A password is never
typed there. The page of a PDF has no sandbox at all, because its frame would inherit it, and
Chromium starts no PDF viewer in a sandbox.
"""

from __future__ import annotations

import hashlib
import re
from base64 import b64encode
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from html import escape
from pathlib import Path
from typing import Final, NamedTuple

from garage_lite.web.http.response import HttpResponse
from garage_lite.web.i18n import preferred, time_text, translate
from garage_lite.web.s3.links.assets import asset_url

_STATIC: Final = Path(__file__).parent / "static"
_STYLE: Final = (_STATIC / "page.css").read_text(encoding="utf-8")
UPLOAD_SCRIPT: Final = (_STATIC / "upload.js").read_text(encoding="utf-8")
_TIMES_SCRIPT: Final = (_STATIC / "times.js").read_text(encoding="utf-8")
_PREVIEW_SCRIPT: Final = (_STATIC / "preview.js").read_text(encoding="utf-8")
_MONTH_FIRST: Final = re.compile(r"\s*(en(-us)?|\*)?\s*([,;]|$)", re.I)
"""Matches an Accept-Language that starts with the United States, or with no region of English."""
INVISIBLE: Final = re.compile("[\x00-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069]")
"""Control characters, and those that reorder text and so can disguise a file's extension."""
_COMMON: Final = (
    ("Cache-Control", "no-store"),  # a cache would keep a revoked link working
    ("Referrer-Policy", "no-referrer"),
    ("X-Content-Type-Options", "nosniff"),
    ("X-Robots-Tag", "noindex"),
)
DATA_HEADERS: Final = (*_COMMON, ("Content-Security-Policy", "default-src 'none'; sandbox"))
PDF_HEADERS: Final = (
    *_COMMON,
    # WebKit sizes its viewer with an inline style.
    (
        "Content-Security-Policy",
        "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'self'",
    ),
    ("Content-Type", "application/pdf"),
)
"""With this type and `nosniff`, a browser gives the bytes to its PDF viewer, whatever they are."""


def _hash(source: str) -> str:
    return f"'sha256-{b64encode(hashlib.sha256(source.encode()).digest()).decode()}'"


_POLICY: Final = (
    f"default-src 'none'; style-src {_hash(_STYLE)};"
    f" script-src {_hash(UPLOAD_SCRIPT)} {_hash(_TIMES_SCRIPT)};"
    " connect-src *;"  # Browsers disagree about what 'self' means in a sandbox.
    " base-uri 'none'; frame-ancestors 'none'; sandbox allow-scripts allow-forms allow-downloads"
)
_ALBUM_POLICY: Final = (  # With 'self', a public object could be loaded as a script.
    f"default-src 'none'; style-src {_hash(_STYLE)} 'nonce-{{nonce}}';"
    f" script-src {_hash(_TIMES_SCRIPT)} 'nonce-{{nonce}}'; img-src 'self' data: blob:;"
    " media-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none';"
    " frame-ancestors 'none'"
)
_PREVIEW_POLICY: Final = (
    f"default-src 'none'; style-src {_hash(_STYLE)};"
    f" script-src {_hash(_TIMES_SCRIPT)} {_hash(_PREVIEW_SCRIPT)}; img-src 'self' data:;"
    " media-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
)
_SAME_ORIGIN_SANDBOX: Final = "sandbox allow-scripts allow-same-origin allow-downloads"
_NO_ICON: Final = '<link rel="icon" href="data:,">'
"""Keeps the browser from asking for /favicon.ico, which S3 would take for a bucket."""


class Heading(NamedTuple):
    """The top of a page. Its texts are HTML."""

    title: str
    icon: str
    facts: Sequence[str] = ()
    """Short texts for one line below the title, such as a size."""
    expires_ms: int | None = None
    actions: str = ""
    """The page's main button."""
    above: str = ""
    """A link to the page above this one."""


def name_html(name: str) -> str:
    return escape(INVISIBLE.sub("\ufffd", name))


def script_reply(status: int, text: str = "") -> HttpResponse:
    """Return a response for the upload page's script, whose sandbox makes it cross-origin."""
    headers = [
        *DATA_HEADERS,
        ("Content-Type", "text/plain; charset=utf-8"),
        ("Access-Control-Allow-Origin", "*"),
        ("Access-Control-Allow-Methods", "PUT"),
        ("Access-Control-Allow-Headers", "content-type"),
    ]
    return HttpResponse(status, headers, text.encode())


class Pages:
    """Renders pages in the language that a visitor prefers."""

    def __init__(self, accept_language: str) -> None:
        self.language = preferred(accept_language)
        self._is_day_first = _MONTH_FIRST.match(accept_language) is None

    def t(self, key: str, **values: object) -> str:
        """Return a translated text as HTML."""
        return escape(translate(self.language, key, **values))

    def until(self, unix_ms: int) -> str:
        """Return the note on a link's end. Its script replaces UTC with the visitor's time zone."""
        text = time_text(self.language, unix_ms, day_first=self._is_day_first)
        when = (datetime(1970, 1, 1, tzinfo=UTC) + timedelta(seconds=unix_ms // 1000)).isoformat()
        time = f'<time datetime="{when}">{text}</time>'
        note = self.t("sharing.until", when="\0").replace("\0", time)
        return f"<small>{note}</small><script>{_TIMES_SCRIPT}</script>"

    def page(self, heading: Heading, content: str, status: int = 200) -> HttpResponse:
        """Return a page with an origin of its own. `content` is HTML."""
        return self._response(status, _POLICY, heading.title, self._main(heading, content, "card"))

    def album(self, heading: Heading, content: str, nonce: str, *, is_secure: bool) -> HttpResponse:
        """Return a page with the grid and the viewer. `nonce` is random and not used again."""
        style, script = asset_url("photos/photos.css"), asset_url("photos/link-page.js")
        html = (
            f'{_NO_ICON}<link rel="stylesheet" nonce="{nonce}" href="{style}">'
            f'<script type="module" nonce="{nonce}" src="{script}"></script>\n'
            f"{self._main(heading, content, 'wide')}"
        )
        policy = _ALBUM_POLICY.format(nonce=nonce)
        return self._on_real_origin(policy, heading.title, html, is_secure, may_sandbox=True)

    def preview(
        self, heading: Heading, content: str, *, is_secure: bool, has_frame: bool
    ) -> HttpResponse:
        """Return the page of one photo or video, or with `has_frame` of one PDF."""
        main = self._main(heading, content, "wide single")
        html = f"{_NO_ICON}{main}<script>{_PREVIEW_SCRIPT}</script>"
        policy = f"{_PREVIEW_POLICY}; frame-src 'self'" if has_frame else _PREVIEW_POLICY
        return self._on_real_origin(
            policy, heading.title, html, is_secure, may_sandbox=not has_frame
        )

    def _main(self, heading: Heading, content: str, style: str) -> str:
        facts = " · ".join(heading.facts)
        until = "" if heading.expires_ms is None else self.until(heading.expires_ms)
        return (
            f'<main class="{style}">{heading.above}<header>{heading.icon}'
            f'<div><h1><bdi>{heading.title}</bdi></h1><p class="facts">{facts}</p>{until}</div>'
            f"{heading.actions}</header>\n{content}</main>"
        )

    def _on_real_origin(
        self, policy: str, title: str, html: str, is_secure: bool, *, may_sandbox: bool
    ) -> HttpResponse:
        if may_sandbox and not is_secure:
            policy = f"{policy}; {_SAME_ORIGIN_SANDBOX}"
        reply = self._response(200, policy, title, html)
        # Browsers ignore this header without HTTPS, and refuse a page that also has a sandbox.
        if is_secure:
            reply.headers.append(("Cross-Origin-Opener-Policy", "same-origin"))
        return reply

    def _response(self, status: int, policy: str, title: str, html: str) -> HttpResponse:
        text = (
            f'<!DOCTYPE html>\n<html lang="{self.language}"><meta charset="utf-8">'
            '<meta name="viewport" content="width=device-width, initial-scale=1">'
            f"<title>{title}</title><style>{_STYLE}</style>\n{html}</html>\n"
        )
        headers = [
            *_COMMON,
            ("Content-Security-Policy", policy),
            ("Content-Type", "text/html; charset=utf-8"),
        ]
        return HttpResponse(status, headers, text.encode())
