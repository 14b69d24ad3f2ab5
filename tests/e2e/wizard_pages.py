"""A fresh appliance, and checks of its wizard's pages."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from tests.e2e.appliance import Appliance
from tests.e2e.browser import PASSWORD, more_options

ICON = "/static/icon.svg"
"""The browser may request this at any time, even while a test has stopped the appliance."""


@pytest.fixture
def box(tmp_path: Path) -> Iterator[Appliance]:
    with Appliance(tmp_path).running(lay_out=False) as found:
        yield found


def see(page: Page, title: str) -> None:
    """Wait until the page with this title has fully loaded, so that the node can be stopped."""
    expect(page.get_by_role("heading", level=1)).to_have_text(title, timeout=30_000)
    page.wait_for_load_state()


def open_options(page: Page) -> None:
    more_options(page)
    page.get_by_role("link", name="Encrypt your files, or set up an application").click()
    see(page, "What will you store first?")


def finish(page: Page) -> None:
    see(page, "Start using your storage")
    more_options(page)
    page.get_by_role("button", name="Finish").click()
    see(page, "Your box is ready")


def log_in(page: Page, box: Appliance) -> None:
    page.goto(box.url)
    page.get_by_label("Password", exact=True).fill(PASSWORD)
    page.get_by_role("button", name="Log in").click()
