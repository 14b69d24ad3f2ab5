"""A fresh appliance, and a user who goes through its wizard."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from tests.e2e.appliance import Appliance
from tests.e2e.browser import check_accessible, check_fits, picture


@pytest.fixture
def box(tmp_path: Path) -> Iterator[Appliance]:
    with Appliance(tmp_path).running(lay_out=False) as found:
        yield found


class Person:
    """A simulated user who counts clicks and filled-in fields."""

    def __init__(self, page: Page, looks: str = "") -> None:
        self.page = page
        self.clicks = self.typed = 0
        self._looks = looks

    def click(self, name: str) -> None:
        self.page.get_by_role("button", name=name, exact=True).click()
        self.clicks += 1

    def type(self, label: str, text: str) -> None:
        self.page.get_by_label(label, exact=True).fill(text)
        self.typed += 1

    def see(self, title: str) -> None:
        """Wait for the page with this title, and check its accessibility and width."""
        expect(self.page.get_by_role("heading", level=1)).to_have_text(title, timeout=30_000)
        check_accessible(self.page)
        check_fits(self.page)
        if self._looks:
            step = self.page.url.rpartition("/")[2]
            picture(self.page, f"setup-{step}-{self._looks}")
