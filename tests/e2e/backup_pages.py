"""Steps that the browser tests of backups and cluster keys share."""

from __future__ import annotations

SLOW = {"timeout": 60_000}


def press(page, name):
    page.get_by_role("button", name=name, exact=True).click()


def log_in(page, box, password):
    page.context.clear_cookies()
    page.goto(f"{box.url}/login")
    page.locator("[name=password]").fill(password)
    page.locator("main form .button.primary").click()
