"""Tests that the console names a file system that can lose data."""

from __future__ import annotations

from playwright.sync_api import Page, expect

from tests.e2e.conftest import ConsoleNode


def test_the_overview_warns(page: Page, node: ConsoleNode) -> None:
    warning = {"node": "ab" * 32, "name": "attic", "paths": ["/usb/meta", "/usb/data"]}
    warning |= {"fileSystem": "exFAT", "risk": "no_journal"}

    def with_warning(route):
        route.fulfill(json=node.asked("ListClusterTroubles") | {"fileSystemWarnings": [warning]})

    page.route("**/v2/ListClusterTroubles*", with_warning)
    page.goto(f"{node.url}/#/overview")
    notice = page.get_by_role("status").filter(has_text="attic")
    expect(notice).to_contain_text("The file system of /usb/meta, /usb/data is exFAT")
    expect(notice.get_by_role("link")).to_have_attribute("href", "/manual/durability#file-systems")
