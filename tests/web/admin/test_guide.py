"""Tests the guide's labels and order. tests/e2e/test_manual.py follows its steps."""

from __future__ import annotations

import re
from itertools import pairwise

import pytest

from garage_lite.web.admin.manual import images, pages, search
from garage_lite.web.admin.markdown import title_of
from garage_lite.web.i18n import texts

SOURCES = {name: path.read_text() for name, path in pages().items()}
GUIDE = re.findall(r"^\| \[.+?\]\((guide/[\w-]+)\.md\)", SOURCES["index"], re.M)


@pytest.mark.parametrize("name", [*GUIDE, "console"])
def test_bold_text_is_a_label_of_the_console(name):
    bold = re.findall(r"\*\*(.+?)\*\*", SOURCES[name])
    labels = {label for text in bold for label in text.split(" > ")}
    assert labels - set(texts("en").values()) == set()


def test_each_page_ends_with_a_link_to_the_next():
    assert set(GUIDE) == {name for name in SOURCES if name.startswith("guide/")}
    assert GUIDE[0] == "guide/flash" and len(GUIDE) <= 15
    for name, following in pairwise(GUIDE):
        link = f"[{title_of(SOURCES[following])}]({following.removeprefix('guide/')}.md)"
        assert SOURCES[name].endswith(f"Next: {link}\n")


@pytest.mark.parametrize(
    ("query", "page"),
    [
        ("iphone", "guide/phones"),
        ("immich", "guide/phones"),
        ("time machine", "guide/laptops"),
        ("windows", "guide/drive"),
    ],
)
def test_the_search_finds_the_guide_first(query, page):
    assert search(SOURCES.items(), query)[0].page == page


def test_the_screenshots_are_small():
    assert sum(path.stat().st_size for path in images().values()) < 600_000
