"""Tests that the admin listener serves every page of the manual, and that all links resolve."""

from __future__ import annotations

import re

import pytest

from garage_lite.web.admin.manual import (
    PATH,
    RESULTS_MAX,
    images,
    manual_page,
    pages,
    resolve_link,
    resource,
)
from garage_lite.web.admin.markdown import anchor_of, sections


def followed(start: str) -> dict[str, str]:
    """Return every page that is reachable by links from `start`, keyed by path."""
    found: dict[str, str] = {}
    ahead = [start]
    while ahead:
        path = ahead.pop()
        if path not in found:
            page = manual_page(path)
            assert page is not None, path
            found[path] = page
            links = re.findall(r'<a href="(/manual/[^"#]*)', page)
            ahead += links
    return found


def test_every_page_is_reached_and_every_heading_that_is_linked_exists() -> None:
    found = followed(PATH)
    expected = {PATH if name == "index" else PATH + name for name in pages()}
    assert set(found) == expected and len(found) > 25
    for path, page in found.items():
        for target, heading in re.findall(r'<a href="([^"#]*)#([^"]+)"', page):
            assert f'id="{heading}"' in found[target or path], f"{path} links to {target}#{heading}"


@pytest.mark.parametrize("name", ["gone", "index.md", "../../../README", "%2e%2e/x", "/etc/passwd"])
def test_only_pages_are_served(name: str) -> None:
    assert manual_page(PATH + name) is None


def test_where_links_lead() -> None:
    assert resolve_link("applications/restic", "../limits.md#memory") == "/manual/limits#memory"
    assert resolve_link("limits", "index.md") == "/manual/"
    assert resolve_link("limits", "https://example.org/") == "https://example.org/"
    assert resolve_link("limits", "#memory") == "#memory"
    assert 'href="/static/explorer-limits.reg"' in manual_page(PATH + "guide/drive")
    for nowhere in ("../../../LICENSE", "gone.md", "javascript:alert(1)", "//evil.example/x.md"):
        assert resolve_link("limits", nowhere) is None


def shown(query):
    return resource(PATH, query).body.decode()


def results(query):
    return re.findall(r'<li><a href="(/manual/[^"]+#[^"]*)"', shown(query))


def test_the_sidebar_lists_every_page_and_marks_the_current_one():
    sidebar = manual_page(PATH + "backup").partition("<nav")[2]
    listed = re.findall(r'href="/manual/([^"]+)"', sidebar)
    expected = {name for name in pages() if not name.startswith("applications/")} - {"index"}
    assert sorted(listed) == sorted(expected)
    assert re.findall(r'href="([^"]+)" aria-current', sidebar) == ["/manual/backup"]


def test_search_ignores_case_and_ranks_headings_first():
    assert results("“Pack FILES”?")[0] == "/manual/limits#pack-files"
    assert results("restic")[0] == "/manual/applications/restic#restic"
    assert results("restic zzzz") == results("?") == []
    assert len(results("the")) == RESULTS_MAX


def test_every_section_that_search_can_find_has_its_anchor():
    for name, file in pages().items():
        page = manual_page(PATH + name)
        for heading, _ in sections(file.read_text()):
            assert f'id="{anchor_of(heading)}"' in page, (name, heading)


def test_a_query_stays_text_and_is_bounded():
    assert "<script" not in shown('"><script>alert(1)</script>')
    assert "x" * 101 not in shown("x" * 8000)


def test_every_image_is_shown_and_served():
    used = re.findall(r'<img src="([^"]+)"', "".join(followed(PATH).values()))
    assert set(used) == {PATH + name for name in images()} != set()
    for path in used:
        assert resource(path, "").body.startswith(b"\x89PNG")
    assert resource(PATH + "images/../index.md", "") is None
