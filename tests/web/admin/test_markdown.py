"""Tests rendering Markdown as HTML: every construct in the manual, and escaping of markup."""

from __future__ import annotations

import re
from html.parser import HTMLParser

import pytest
from hypothesis import given
from hypothesis import strategies as st

from garage_lite.web.admin.markdown import anchor_of, title_of, to_html


def shown(text: str) -> str:
    """Render `text` with link targets unchanged, except that `gone` does not resolve."""
    return to_html(text, lambda target: None if target == "gone" else target)


@pytest.mark.parametrize(
    ("text", "html"),
    [
        ("one\ntwo\n\nthree", "<p>one two</p>\n<p>three</p>"),
        ("## What a *200* means", '<h2 id="what-a-200-means">What a *200* means</h2>'),
        ("### `[s3_api]`", '<h3 id="s3_api"><code>[s3_api]</code></h3>'),
        ("a `b < c` d", "<p>a <code>b &lt; c</code> d</p>"),
        ("**now `this`**!", "<p><strong>now <code>this</code></strong>!</p>"),
        ("see [the *page*](page.md#x)", '<p>see <a href="page.md#x">the *page*</a></p>'),
        ("see [the page](gone)", "<p>see the page</p>"),
        ("```sh\na  <b>\n# no heading\n```\nc", None),
        ("- one\n- two\n  more", "<ul><li>one</li><li>two more</li></ul>"),
        (
            "1. one\n\n   - inner\n2. two",
            "<ol><li>one<ul><li>inner</li></ul></li><li>two</li></ol>",
        ),
        (
            "| a | b |\n|---|---|\n| `x \\| y` | |",
            '<table tabindex="0"><thead><tr><th>a</th><th>b</th></tr></thead>'
            "<tbody><tr><td><code>x | y</code></td><td></td></tr></tbody></table>",
        ),
        (
            "| | |\n|---|---|\n| c |",
            '<table tabindex="0"><tbody><tr><td>c</td></tr></tbody></table>',
        ),
    ],
)
def test_forms(text: str, html: str | None) -> None:
    code = '<pre tabindex="0"><code>a  &lt;b&gt;\n# no heading\n</code></pre>\n<p>c</p>'
    assert shown(text) == (code if html is None else html)


class Tags(HTMLParser):
    """An HTML parser that asserts that elements are properly nested."""

    def __init__(self) -> None:
        super().__init__()
        self.open: list[str] = []
        self.seen: set[str] = set()
        self.attributes: set[str] = set()

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.open.append(tag)
        self.seen.add(tag)
        self.attributes |= {name for name, _ in attrs}

    def handle_endtag(self, tag: str) -> None:
        assert self.open.pop() == tag


PIECES = ["<script>", "\"'&", "`", "**", "[a](b\"onclick='x')", "|", "- ", "1. ", "# ", "```", " x"]


@given(st.lists(st.sampled_from([*PIECES, "\n", "\n\n", "   "]), max_size=30).map("".join))
def test_whatever_is_written_no_markup_gets_through(text: str) -> None:
    tags = Tags()
    tags.feed(shown(text))
    tags.close()
    assert not tags.open
    assert not tags.seen & {"script", "b"} and tags.attributes <= {
        "href",
        "id",
        "tabindex",
        "src",
        "alt",
    }
    assert not re.search(r"<(?!/?[a-z1-4]+[ >])", shown(text))


def test_titles_and_anchors() -> None:
    assert title_of("\n# The `doctor`\n## more") == "The doctor"
    assert title_of("text") == ""
    assert anchor_of("Garage Lite's own series") == "garage-lites-own-series"
