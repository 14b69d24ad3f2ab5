"""Tests for logging in to and out of the console."""

from __future__ import annotations

from playwright.sync_api import Browser, expect

from tests.e2e.browser import NAME, NARROW, PASSWORD, check_accessible, check_fits, opened, picture
from tests.e2e.conftest import ConsoleNode
from tests.e2e.files_page import go_to


def test_in_and_out(browser: Browser, node: ConsoleNode) -> None:
    with opened(browser) as (page, watched):
        watched.tolerated = ["403 (Forbidden)"]
        page.goto(node.url)
        expect(page).to_have_url(f"{node.url}/login")
        check_accessible(page)
        picture(page, "login")
        page.get_by_label("Password").fill("wrong password")
        page.get_by_role("button", name="Log in").click()
        expect(page.get_by_role("alert")).to_have_text("Incorrect password.")
        page.get_by_label("Password").fill(PASSWORD)
        page.get_by_role("button", name="Log in").click()
        expect(page).to_have_url(f"{node.url}/")
        assert page.evaluate("fetch('/v2/GetClusterHealth').then(r => r.status)") == 200


def test_french_on_a_phone(browser: Browser, node: ConsoleNode) -> None:
    with opened(browser, viewport=NARROW, locale="fr-FR", color_scheme="dark") as (page, _):
        page.goto(f"{node.url}/login")
        expect(page.get_by_role("heading", name="Connexion")).to_be_visible()
        check_accessible(page)
        check_fits(page)
        picture(page, "login-fr-narrow-dark")


def test_logging_in_again_returns_to_the_same_page(browser: Browser, node: ConsoleNode) -> None:
    with opened(browser) as (page, watched):
        watched.tolerated = ["401 (Unauthorized)", "403 (Forbidden)"]
        page.context.add_cookies([{"name": "gl_s", "value": node.log_in(), "url": node.url}])
        # Only the sidebar polls on this page, and so rarely that the click gets the first 401.
        page.goto(f"{node.url}/#/keys")
        page.wait_for_load_state("networkidle")
        page.context.clear_cookies()  # as when another tab logs out
        go_to(page, "All spaces")
        page.get_by_label("Password").fill("wrong password")
        page.get_by_role("button", name="Log in").click()
        expect(page.get_by_role("alert")).to_have_text("Incorrect password.")
        page.get_by_label("Password").fill(PASSWORD)
        page.get_by_role("button", name="Log in").click()
        expect(page.get_by_role("heading", name="All spaces", exact=True)).to_be_visible()


def test_a_cookie_that_the_browser_refuses_is_explained(browser, node):
    """A browser lets no page on plain HTTP replace a cookie that it got over HTTPS."""
    with opened(browser) as (page, _):
        secure = {"name": "gl_s", "value": "x", "domain": NAME, "path": "/", "secure": True}
        page.context.add_cookies([secure])
        page.goto(node.url)
        expect(page.get_by_role("alert")).to_have_count(0)
        page.get_by_label("Password").fill(PASSWORD)
        page.get_by_role("button", name="Log in").click()
        expect(page.get_by_role("alert")).to_contain_text("did not keep the login")
