"""Tests that changes made in the console appear in its audit log."""

from __future__ import annotations

import pytest
from playwright.sync_api import Page, expect

from tests.e2e.browser import check_accessible, check_fits, picture
from tests.e2e.client import Client
from tests.e2e.conftest import ConsoleNode


@pytest.mark.timeout(600)
def test_what_was_changed_is_told(page: Page, node: ConsoleNode) -> None:
    client = Client(node)
    client.ask("POST", f"{client.bucket('on-record')}/delete", {"keys": ["old.txt"]})
    page.goto(f"{node.url}/#/settings")
    expect(page.get_by_role("heading", name="Audit log")).to_be_visible()
    expect(page.get_by_text("CreateBucket").first).to_be_visible()
    expect(page.get_by_text("Files deleted")).to_be_visible()
    check_accessible(page)
    check_fits(page)
    picture(page, "settings-audit")
