"""Serves the manual at /manual/ from the Markdown files next to this package.

Pages have no scripts and no external resources. The sidebar repeats the links of the first page,
and the search runs on the node.

The search finds the sections that contain all words of a query.
"""

from __future__ import annotations

import base64
import posixpath
import re
import textwrap
from collections.abc import Iterable
from functools import cache
from hashlib import sha256
from html import escape
from pathlib import Path
from typing import Final, NamedTuple

lazy from garage_lite.web.admin.markdown import anchor_of, sections, title_of, to_html

DIRECTORY: Final = Path(__file__).parent.parent / "manual"
PATH: Final = "/manual/"
FIRST_PAGE: Final = "index"
_SUFFIX: Final = ".md"

STYLE: Final = """
:root{color-scheme:light dark;--ink:#1c1c1e;--soft:#5b5b62;--line:#d9d9de;--page:#fbfbfc;
--code:#f0f0f3;--link:#0b57a4}
@media (prefers-color-scheme:dark){:root{--ink:#ececef;--soft:#a5a5ae;--line:#3a3a40;--page:#161618;
--code:#222226;--link:#8ab8f0}}
*{box-sizing:border-box}
body{margin:0 auto;max-width:72rem;padding:1rem 1rem 4rem;background:var(--page);color:var(--ink);
font:16px/1.6 system-ui,sans-serif;overflow-wrap:break-word}
header{display:flex;flex-wrap:wrap;align-items:center;gap:.5rem 1.25rem;padding-bottom:.75rem;
border-bottom:1px solid var(--line)}
form{display:flex;gap:.5rem;flex:1 1 16rem;justify-content:end}
input,button{font:inherit;padding:.25rem .6rem;color:var(--ink);background:var(--code);
border:1px solid var(--soft);border-radius:6px}
input{flex:0 1 20rem;min-width:0;background:var(--page)}
nav{margin-top:3rem;font-size:.9rem}
nav h2{font-size:1rem;margin:1.5rem 0 .25rem}
nav h3{font-size:inherit;margin:.75rem 0 .25rem;color:var(--soft)}
nav ul{list-style:none;margin:0;padding:0}
nav a{text-decoration:none}
nav [aria-current]{color:var(--ink);font-weight:600}
@media (min-width:56rem){body{display:grid;grid-template-columns:15rem minmax(0,1fr);gap:0 2.5rem}
header{grid-column:1/3}nav{grid-area:2/1;margin-top:.5rem}main{grid-area:2/2}}
img{display:block;max-width:100%;border:1px solid var(--line);border-radius:6px;margin:1rem 0}
a{color:var(--link)}
h1{font-size:1.75rem;line-height:1.25;margin:1.5rem 0 1rem}
h2{font-size:1.25rem;margin:2.25rem 0 .5rem}
h3{font-size:1rem;margin:1.5rem 0 .5rem}
code{font-size:.9em;background:var(--code);border-radius:3px;padding:.1em .3em}
pre{background:var(--code);border-radius:6px;padding:.75rem 1rem;overflow-x:auto;line-height:1.45}
pre code{background:none;padding:0;overflow-wrap:normal}
li{margin:.25rem 0}
table{display:block;overflow-x:auto;border-collapse:collapse;margin:1rem 0}
th{font-weight:600;color:var(--soft)}
th,td{text-align:start;vertical-align:top;padding:.45rem .9rem .45rem 0;
border-bottom:1px solid var(--line)}
"""
_DIGEST: Final = base64.b64encode(sha256(STYLE.encode()).digest()).decode()
CONTENT_SECURITY_POLICY: Final = (
    f"default-src 'none'; style-src 'sha256-{_DIGEST}'; img-src 'self' data:; base-uri 'none';"
    " form-action 'self'; frame-ancestors 'none'"
)
QUERY_CHARACTERS_MAX: Final = 100
RESULTS_MAX: Final = 30
_EXCERPT_CHARACTERS: Final = 200
_PUNCTUATION: Final = "\"'`“”‘’«»?!,.;:()"


class Resource(NamedTuple):
    body: bytes
    content_type: str


@cache
def pages() -> dict[str, Path]:
    """Return the Markdown files by page name, such as `applications/restic`. Blocks on disk I/O."""
    return {
        path.relative_to(DIRECTORY).with_suffix("").as_posix(): path
        for path in sorted(DIRECTORY.rglob(f"*{_SUFFIX}"))
    }


@cache
def images() -> dict[str, Path]:
    """Return the screenshots by name, such as `images/files.png`. Blocks on disk I/O."""
    return {f"images/{path.name}": path for path in sorted(DIRECTORY.glob("images/*.png"))}


def resource(path: str, query: str) -> Resource | None:
    """Return the page or image at a path below `PATH`, or the results for a query that is not
    blank. Return None if there is no such path. Blocks on disk I/O."""
    if image := images().get(path.removeprefix(PATH)):
        return Resource(image.read_bytes(), "image/png")
    text = _results_page(query) if query.strip() else manual_page(path)
    return None if text is None else Resource(text.encode(), "text/html; charset=utf-8")


def manual_page(path: str) -> str | None:
    """Render the page at a path below `PATH`, or return None if there is none. Blocks on disk
    I/O."""
    name = path.removeprefix(PATH) or FIRST_PAGE
    if name not in pages():
        return None
    text = _source(name)
    return _document(title_of(text), to_html(text, lambda link: resolve_link(name, link)), name)


def _source(name: str) -> str:
    return pages()[name].read_text(encoding="utf-8")


def _results_page(query: str) -> str:
    query = query.strip()[:QUERY_CHARACTERS_MAX]
    sources = ((name, _source(name)) for name in pages() if name != FIRST_PAGE)
    items = "".join(
        f'<li><a href="{PATH}{escape(hit.page)}#{escape(hit.anchor)}">{escape(hit.title)}</a>'
        f"<br>{escape(hit.excerpt)}</li>"
        for hit in search(sources, query)
    )
    found = f"<ol>{items}</ol>" if items else "<p>No section contains all of these words.</p>"
    return _document("Search", f"<h1>Results for “{escape(query)}”</h1>{found}", query=query)


def _document(title: str, content: str, current: str = "", query: str = "") -> str:
    return (
        '<!doctype html><html lang="en"><head><meta charset="utf-8">'
        '<meta name="viewport" content="width=device-width,initial-scale=1">'
        '<link rel="icon" href="data:,">'
        f"<title>{escape(title)} – Garage Lite</title><style>{STYLE}</style></head><body>"
        f'<header><a href="{PATH}">Manual</a><a href="/">Console</a>'
        f'<form role="search" action="{PATH}"><input type="search" name="q" value="{escape(query)}"'
        f' maxlength="{QUERY_CHARACTERS_MAX}" aria-label="Search the manual">'
        f"<button>Search</button></form></header><main>{content}</main>"
        f'<nav aria-label="Contents">{_sidebar(current)}</nav></body></html>'
    )


def _sidebar(current: str) -> str:
    """List the pages that begin the table rows of the first page, under its headings."""
    groups = []
    for level, heading, rows in re.findall(r"^(###?) (.+)\n([^#]*)", _source(FIRST_PAGE), re.M):
        items = "".join(
            f'<li><a href="{PATH}{name}"{" aria-current=page" * (name == current)}>'
            f"{escape(title)}</a></li>"
            for title, name in re.findall(r"^\| \[(.+?)\]\(([\w/-]+)\.md\)", rows, re.M)
        )
        groups.append(f"<h{len(level)}>{escape(heading)}</h{len(level)}>")
        groups.append(items and f"<ul>{items}</ul>")
    return "".join(groups)


def resolve_link(page: str, target: str) -> str | None:
    """Resolve a link on `page` to the URL of another page, a heading, an image or another site.

    Return None if the target is not served, such as a file in the source tree.
    """
    if target.startswith(("https://", "http://", "#")):
        return target
    path, mark, heading = target.partition("#")
    other = posixpath.normpath(posixpath.join(posixpath.dirname(page), path))
    if other in images():
        return PATH + other
    if other.startswith("../console/static/"):
        return other.removeprefix("../console")
    if not other.endswith(_SUFFIX) or other.removesuffix(_SUFFIX) not in pages():
        return None
    name = other.removesuffix(_SUFFIX)
    return PATH + ("" if name == FIRST_PAGE else name) + mark + heading


class Hit(NamedTuple):
    page: str
    anchor: str
    title: str
    excerpt: str


def search(pages: Iterable[tuple[str, str]], query: str) -> list[Hit]:
    """Search pages, given by name and Markdown text, and return the best sections first.

    Case is ignored, and parts of words match. A word counts most in a section's heading, then in
    the page's title.
    """
    words = [word for part in query.lower().split() if (word := part.strip(_PUNCTUATION))]
    found = []
    for name, source in pages:
        title = title_of(source)
        for heading, text in sections(source):
            lower = text.lower()
            scores = [
                10 * (word in heading.lower())
                + 5 * (word in title.lower())
                + min(lower.count(word), 4)
                for word in words
            ]
            if scores and all(scores):
                found.append((sum(scores), name, title, heading, text))
    found.sort(key=lambda each: -each[0])
    return [
        Hit(
            name,
            anchor_of(heading),
            title if heading == title else f"{title}: {heading}",
            _excerpt(text, words),
        )
        for _, name, title, heading, text in found[:RESULTS_MAX]
    ]


def _excerpt(text: str, words: Iterable[str]) -> str:
    """Return some text around the first of the words, or the beginning if it has none."""
    first = min((at for word in words if (at := text.lower().find(word)) >= 0), default=0)
    start = text.rfind(" ", 0, max(first - _EXCERPT_CHARACTERS // 3, 0)) + 1
    excerpt = textwrap.shorten(text[start:], _EXCERPT_CHARACTERS, placeholder=" …")
    return f"… {excerpt}" if start else excerpt
