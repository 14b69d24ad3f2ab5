"""Tests that the admin listener serves every page of the manual, and that all links resolve."""

from __future__ import annotations

import re

import pytest

from garage_lite.web.admin.manual import PATH, manual_page, pages, resolve_link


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


def test_the_released_address_of_a_renamed_page_still_works():
    assert "<h1" in manual_page(PATH + "tour")
    assert manual_page(PATH + "tour") == manual_page(PATH + "architecture")


def test_where_links_lead() -> None:
    assert resolve_link("applications/restic", "../limits.md#memory") == "/manual/limits#memory"
    assert resolve_link("limits", "index.md") == "/manual/"
    assert resolve_link("limits", "https://example.org/") == "https://example.org/"
    assert resolve_link("limits", "#memory") == "#memory"
    for nowhere in ("../../../LICENSE", "gone.md", "javascript:alert(1)", "//evil.example/x.md"):
        assert resolve_link("limits", nowhere) is None
