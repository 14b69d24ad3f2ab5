"""The steps of the guide for a box that was removed, in the words that the guide uses."""

from __future__ import annotations

import re

from playwright.sync_api import Locator, Page, expect

from tests.e2e.browser import WIDE, check_accessible, check_fits, confirm, picture
from tests.e2e.default_boxes import SLOW_MS, open_panel, see_closed
from tests.e2e.overview_page import details_of, problem

REMOVED = "This box was removed from its cluster"
SPLIT = "Your boxes have split into two groups"
MEMBER = "This box is a member of its cluster"
SET_ASIDE = "has set old data aside, which may have files that you lack."
UNAVAILABLE = "503 (Service Unavailable)"
"""What the browser logs for a request to a box that is removed, cut off or restarting."""


def look(page: Page, name: str) -> None:
    check_accessible(page)
    for size in ({"width": 390, "height": 844}, WIDE):
        page.set_viewport_size(size)
        check_fits(page)
        is_page = page.get_by_role("dialog").count() == 0
        picture(page, f"membership-{name}-{size['width']}", full_page=is_page)


def see_heading(page: Page, text: str) -> None:
    expect(page.get_by_role("heading", name=text, exact=True)).to_be_visible(timeout=SLOW_MS)


def follow(within: Page | Locator, name: str) -> None:
    within.get_by_role("link", name=name, exact=True).click(timeout=SLOW_MS)


def open_dialog(page: Page, button: str) -> Locator:
    page.get_by_role("button", name=button, exact=True).click(timeout=SLOW_MS)
    return page.get_by_role("dialog")


def agree(dialog: Locator, button: str) -> None:
    confirm(dialog, button)
    see_closed(dialog)


def open_choices(page: Page, headline: str, name: str) -> None:
    """Go from the Overview, once it has this headline, to the page with the choices."""
    open_panel(page, "overview")
    see_heading(page, headline)
    look(page, f"{name}-overview")
    follow(page, "See your choices")
    expect(page.get_by_role("link", name="Set up again")).to_have_attribute(
        "href", "/maintenance/again"
    )
    expect(page.get_by_role("main").get_by_role("button")).to_have_text(
        ["Join again", "Go on alone"]
    )
    look(page, f"{name}-choices")


def invite(page: Page) -> str:
    open_panel(page, "nodes")
    dialog = open_dialog(page, "Invite a node")
    expect(dialog).to_contain_text("choose “Join again”")
    invitation = dialog.locator("code").inner_text()
    dialog.get_by_role("button", name="Done").click()
    return invitation


def join_again(page: Page, invitation: str = "") -> None:
    dialog = open_dialog(page, "Join again")
    expect(dialog).to_contain_text("What only this box has is set aside")
    dialog.get_by_label("Invitation").fill(invitation)
    look(page, "join-invited" if invitation else "join")
    agree(dialog, "Join again")
    see_heading(page, MEMBER)


def import_set_aside_files(page: Page) -> None:
    look(page, "set-aside")
    dialog = open_dialog(page, "Import the files")
    look(page, "import")
    dialog.get_by_role("button", name="Start the import").click()
    see_closed(dialog)
    expect(page.locator(".transfer .tag").first).to_have_text("Complete", timeout=SLOW_MS)
    look(page, "imported")


def delete_set_aside_files(page: Page) -> None:
    open_panel(page, "overview")
    details = details_of(problem(page, SET_ASIDE), timeout=SLOW_MS)
    expect(details).to_contain_text("set its old data aside")
    is_catching_up = re.compile("layout change|recovering|receiving|syncing")
    expect(page.locator(".problems")).not_to_contain_text(is_catching_up, timeout=SLOW_MS)
    look(page, "set-aside-overview")
    open_panel(page, "nodes")
    follow(page, "Show the files")
    dialog = open_dialog(page, "Delete")
    expect(dialog).to_contain_text("that you have not imported, is lost")
    look(page, "delete")
    agree(dialog, "Delete")
    expect(page.get_by_role("button", name="Import the files")).to_have_count(0)
