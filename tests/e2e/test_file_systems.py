"""Tests that the console names a file system that can lose data."""

from __future__ import annotations

from playwright.sync_api import Page, expect

from tests.e2e.browser import picture
from tests.e2e.conftest import ConsoleNode
from tests.e2e.overview_page import details_of, problem


def test_the_overview_and_the_disks_warn(page: Page, node: ConsoleNode) -> None:
    warning = {"node": "ab" * 32, "name": "attic", "paths": ["/usb/meta", "/usb/data"]}
    warning |= {"fileSystem": "exFAT", "risk": "no_journal"}

    def with_warning(route):
        route.fulfill(json=node.asked("ListClusterTroubles") | {"fileSystemWarnings": [warning]})

    page.route("**/v2/ListClusterTroubles*", with_warning)
    page.goto(f"{node.url}/#/overview")
    sentence = "A disk of attic is set up in a way that may lose files in a power cut."
    details = details_of(problem(page, sentence))
    expect(details).to_contain_text("The file system of /usb/meta, /usb/data is exFAT")
    expect(details.get_by_role("link")).to_have_attribute("href", "/manual/durability#file-systems")

    warning |= {"fileSystem": "ext4 (USB Elements 25A3, /dev/sda)", "risk": "no_flush"}
    page.goto(f"{node.url}/#/settings/disks")
    expect(page.locator("ul.disks")).to_be_visible()
    notice = page.get_by_role("status").filter(has_text="attic")
    expect(notice).to_contain_text("Elements 25A3, /dev/sda), and it does not flush")
    for width in (1280, 360):
        page.set_viewport_size({"width": width, "height": 800})
        picture(page, f"disks-no-flush-{width}")
