"""Finds the sections of the manual that contain all words of a query. This module does no I/O."""

from __future__ import annotations

import textwrap
from collections.abc import Iterable
from typing import Final, NamedTuple

from garage_lite.web.admin.markdown import anchor_of, sections, title_of

QUERY_CHARACTERS_MAX: Final = 100
RESULTS_MAX: Final = 30
_EXCERPT_CHARACTERS: Final = 200
_PUNCTUATION: Final = "\"'`“”‘’«»?!,.;:()"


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
