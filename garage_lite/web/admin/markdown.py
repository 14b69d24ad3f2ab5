"""Converts the subset of Markdown that the manual uses to HTML.

The supported blocks are headings, paragraphs, lists, tables, fenced code and images on a line of
their own. The supported inline elements are `code`, **strong** and [links](page.md). Everything is
escaped, so HTML in the source appears as text. This module must not know where pages are stored;
the caller resolves links.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from html import escape
from typing import Final

LinkResolver = Callable[[str], str | None]
"""Maps a link's target to a URL. If it returns None, only the link's text is shown."""

_HEADING: Final = re.compile(r"(#{1,4}) (.+)")
_IMAGE: Final = re.compile(r"!\[([^\]]+)\]\(([^)\s]+)\)")
_ITEM: Final = re.compile(r"(\d+\.|-) +")
_CELL_END: Final = re.compile(r"(?<!\\)\|")
_INLINE: Final = re.compile(r"`([^`]+)`|\*\*(.+?)\*\*|\[([^\]]+)\]\(([^)\s]+)\)")
_FENCE: Final = "```"


def to_html(text: str, link: LinkResolver) -> str:
    """Render a page as an HTML fragment."""
    return "\n".join(_blocks(text.splitlines(), link))


def title_of(text: str) -> str:
    """Return the text of the first heading without markup, or "" if there is none."""
    found = re.search(r"^# (.+)$", text, re.M)
    return "" if found is None else found[1].replace("`", "")


def sections(text: str) -> Iterator[tuple[str, str]]:
    """Yield each heading of a page and the text below it, both without markup."""
    heading, below, in_code = "", list[str](), False
    for line in text.splitlines():
        if line.startswith(_FENCE):
            in_code = not in_code
        elif in_code:
            below.append(line)
        elif found := _HEADING.fullmatch(line):
            if heading:
                yield heading, " ".join(below)
            heading, below = _without_markup(found[2]), []
        elif line.strip("-| ") and not _IMAGE.fullmatch(line):
            below.append(_without_markup(line).strip("| ").replace(" | ", " – "))
    yield heading, " ".join(below)


def _without_markup(text: str) -> str:
    return _INLINE.sub(lambda found: found[1] or _without_markup(found[2] or found[3]), text)


def anchor_of(heading: str) -> str:
    """Return the URL fragment of a heading, as GitHub generates it."""
    return re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-")


def _blocks(lines: Sequence[str], link: LinkResolver) -> Iterator[str]:
    at = 0
    while at < len(lines):
        line = lines[at]
        begin = at
        at += 1
        if not line.strip():
            continue
        heading = _HEADING.fullmatch(line)
        if heading is not None:
            level, words = len(heading[1]), heading[2]
            yield f'<h{level} id="{escape(anchor_of(words))}">{_inline(words, link)}</h{level}>'
        elif (image := _IMAGE.fullmatch(line)) and (address := link(image[2])):
            yield f'<img src="{escape(address)}" alt="{escape(image[1])}">'
        elif line.startswith(_FENCE):
            at = _end(lines, at, lambda each: not each.startswith(_FENCE))
            code = escape("\n".join(lines[begin + 1 : at]))
            yield f'<pre tabindex="0"><code>{code}\n</code></pre>'
            at += 1
        elif line.startswith("|"):
            at = _end(lines, at, lambda each: each.startswith("|"))
            yield _table(lines[begin:at], link)
        elif _ITEM.match(line):
            at = _end(lines, at, _in_list)
            yield _list(lines[begin:at], link)
        else:
            at = _end(lines, at, _in_paragraph)
            yield f"<p>{_inline(' '.join(lines[begin:at]), link)}</p>"


def _end(lines: Sequence[str], at: int, continues: Callable[[str], object]) -> int:
    while at < len(lines) and continues(lines[at]):
        at += 1
    return at


def _in_list(line: str) -> bool:
    return not line.strip() or line.startswith(" ") or _ITEM.match(line) is not None


def _in_paragraph(line: str) -> bool:
    return bool(line.strip()) and not line.startswith((_FENCE, "|", "#")) and not _ITEM.match(line)


def _list(lines: Sequence[str], link: LinkResolver) -> str:
    """Render a list. Lines indented below an item are nested blocks of that item."""
    items: list[list[str]] = []
    width = 0
    for line in lines:
        mark = _ITEM.match(line)
        if mark is not None:
            width = mark.end()
            items.append([line[width:]])
        else:
            items[-1].append(line[min(width, len(line) - len(line.lstrip())) :])
    name = "ul" if lines[0].startswith("-") else "ol"
    shown = []
    for item in items:
        blocks = list(_blocks(item, link))
        if blocks and blocks[0].startswith("<p>"):
            blocks[0] = blocks[0].removeprefix("<p>").removesuffix("</p>")
        shown.append(f"<li>{''.join(blocks)}</li>")
    return f"<{name}>{''.join(shown)}</{name}>"


def _table(lines: Sequence[str], link: LinkResolver) -> str:
    """Render a table. The first row is the header and the second is the separator. An empty header
    is omitted."""
    rows = [_CELL_END.split(line.strip())[1:-1] for line in lines]
    head = ""
    if any(cell.strip() for cell in rows[0]):
        head = f"<thead>{_row(rows[0], 'th', link)}</thead>"
    body = "".join(_row(row, "td", link) for row in rows[2:])
    return f'<table tabindex="0">{head}<tbody>{body}</tbody></table>'


def _row(cells: Sequence[str], name: str, link: LinkResolver) -> str:
    shown = [f"<{name}>{_inline(cell.strip(), link)}</{name}>" for cell in cells]
    return f"<tr>{''.join(shown)}</tr>"


def _inline(text: str, link: LinkResolver) -> str:
    shown = []
    at = 0
    for found in _INLINE.finditer(text):
        shown.append(_plain(text[at : found.start()]))
        at = found.end()
        code, strong, words, target = found.groups()
        if code is not None:
            shown.append(f"<code>{_plain(code)}</code>")
        elif strong is not None:
            shown.append(f"<strong>{_inline(strong, link)}</strong>")
        else:
            address = link(target)
            inner = _inline(words, link)
            shown.append(inner if address is None else f'<a href="{escape(address)}">{inner}</a>')
    return "".join([*shown, _plain(text[at:])])


def _plain(text: str) -> str:
    return escape(text.replace("\\|", "|"))
