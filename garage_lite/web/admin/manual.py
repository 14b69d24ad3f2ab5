"""Serves the manual at /manual/ from the Markdown files next to this package.

Each page is one HTML document with no scripts and no external resources. This module must not know
how Markdown is parsed.
"""

from __future__ import annotations

import base64
import posixpath
from functools import cache
from hashlib import sha256
from html import escape
from pathlib import Path
from typing import Final

from garage_lite.web.admin.markdown import title_of, to_html

DIRECTORY: Final = Path(__file__).parent.parent / "manual"
PATH: Final = "/manual/"
FIRST_PAGE: Final = "index"
_SUFFIX: Final = ".md"
_RENAMED: Final = {"tour": "architecture"}
"""Pages that a release served under another name."""

STYLE: Final = """
:root{color-scheme:light dark;--ink:#1c1c1e;--soft:#5b5b62;--line:#d9d9de;--page:#fbfbfc;
--code:#f0f0f3;--link:#0b57a4}
@media (prefers-color-scheme:dark){:root{--ink:#ececef;--soft:#a5a5ae;--line:#3a3a40;--page:#161618;
--code:#222226;--link:#8ab8f0}}
*{box-sizing:border-box}
body{margin:0 auto;max-width:52rem;padding:1rem 1rem 4rem;background:var(--page);color:var(--ink);
font:16px/1.6 system-ui,sans-serif;overflow-wrap:anywhere}
nav{display:flex;gap:1.25rem;padding-bottom:.75rem;border-bottom:1px solid var(--line)}
a{color:var(--link)}
h1{font-size:1.75rem;line-height:1.25;margin:1.5rem 0 1rem}
h2{font-size:1.25rem;margin:2.25rem 0 .5rem}
h3{font-size:1rem;margin:1.5rem 0 .5rem}
code{font-size:.9em;background:var(--code);border-radius:3px;padding:.1em .3em}
pre{background:var(--code);border-radius:6px;padding:.75rem 1rem;overflow-x:auto;line-height:1.45}
pre code{background:none;padding:0;overflow-wrap:normal}
li{margin:.25rem 0}
table{border-collapse:collapse;width:100%;margin:1rem 0}
th{font-weight:600;color:var(--soft)}
th,td{text-align:start;vertical-align:top;padding:.45rem .9rem .45rem 0;
border-bottom:1px solid var(--line)}
"""
_DIGEST: Final = base64.b64encode(sha256(STYLE.encode()).digest()).decode()
CONTENT_SECURITY_POLICY: Final = (
    f"default-src 'none'; style-src 'sha256-{_DIGEST}'; base-uri 'none'; form-action 'none';"
    " frame-ancestors 'none'"
)


@cache
def pages() -> dict[str, Path]:
    """Return the Markdown files by page name, such as `applications/restic`. Blocks on disk I/O."""
    return {
        path.relative_to(DIRECTORY).with_suffix("").as_posix(): path
        for path in sorted(DIRECTORY.rglob(f"*{_SUFFIX}"))
    }


def manual_page(path: str) -> str | None:
    """Render the page at a path below `PATH`, or return None if there is none. Blocks on disk
    I/O."""
    name = path.removeprefix(PATH) or FIRST_PAGE
    name = _RENAMED.get(name, name)
    file = pages().get(name)
    if file is None:
        return None
    text = file.read_text(encoding="utf-8")
    return (
        '<!doctype html><html lang="en"><head><meta charset="utf-8">'
        '<meta name="viewport" content="width=device-width,initial-scale=1">'
        f"<title>{escape(title_of(text))} – Garage Lite</title><style>{STYLE}</style></head><body>"
        f'<nav><a href="{PATH}">Manual</a><a href="/">This node</a></nav><main>'
        f"{to_html(text, lambda target: resolve_link(name, target))}</main></body></html>"
    )


def resolve_link(page: str, target: str) -> str | None:
    """Resolve a link on `page` to the URL of another page, a heading or an external site.

    Return None if the target is not served, such as a file in the source tree.
    """
    if target.startswith(("https://", "http://", "#")):
        return target
    path, mark, heading = target.partition("#")
    other = posixpath.normpath(posixpath.join(posixpath.dirname(page), path))
    if not other.endswith(_SUFFIX) or other.removesuffix(_SUFFIX) not in pages():
        return None
    name = other.removesuffix(_SUFFIX)
    return PATH + ("" if name == FIRST_PAGE else name) + mark + heading
