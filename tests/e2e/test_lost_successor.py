"""A household moves to a new box, which dies before it has received the files' content."""

from __future__ import annotations

import random
from contextlib import ExitStack
from pathlib import Path

from playwright.sync_api import Browser, Page, expect

from tests.e2e.appliance import Appliance
from tests.e2e.browser import opened
from tests.e2e.default_boxes import SLOW_MS, card, download, log_in, open_bucket, open_panel
from tests.e2e.membership_pages import (
    UNAVAILABLE,
    agree,
    follow,
    import_set_aside_files,
    look,
    open_dialog,
    see_heading,
)
from tests.support.waiting import until

STALLED = "This box can’t finish its retirement"
VIDEO = random.Random(2).randbytes(30_000_000)
"""It takes four minutes at the lowest bandwidth."""


def started(stack: ExitStack, directory: Path) -> Appliance:
    directory.mkdir()
    box = Appliance(directory)
    box.start()
    stack.callback(box.kill)
    return box


def see_that_the_last_role_can_be_replaced(page: Page) -> None:
    """The dead box can lose its role once another role is staged. Nothing is applied."""
    open_panel(page, "nodes")
    remove = page.get_by_role("button", name="Remove this node from the cluster")
    card(page, "attic").get_by_role("button", name="Edit").click()
    expect(page.get_by_role("button", name="Stage change")).to_be_visible()
    expect(remove).to_have_count(0)
    page.get_by_role("dialog").get_by_role("button", name="Cancel").click()
    card(page, "home").get_by_role("button", name="Assign a role").click()
    page.get_by_role("dialog").locator("[name=zone]").fill("home")
    page.get_by_role("button", name="Stage change").click()
    expect(page.get_by_role("button", name="Discard changes")).to_be_visible()
    card(page, "attic").get_by_role("button", name="Edit").click()
    expect(remove).to_be_visible()
    page.get_by_role("dialog").get_by_role("button", name="Cancel").click()
    open_panel(page, "overview")


def test_the_old_box_gets_its_files_back(browser: Browser, tmp_path: Path) -> None:
    with ExitStack() as stack:
        old, new = started(stack, tmp_path / "old"), started(stack, tmp_path / "new")
        old.set_up("home", finish=True)
        old.cli("bucket", "create", "files")
        old.cli("worker", "set", "resync-bandwidth", "125K")
        page, watched = stack.enter_context(opened(browser))
        watched.tolerated = [UNAVAILABLE]
        log_in(page, old.url)
        open_bucket(page, "files")
        file = {"name": "video.bin", "mimeType": "application/octet-stream", "buffer": VIDEO}
        page.get_by_test_id("files").set_input_files(file)
        expect(page.get_by_role("button", name="video.bin", exact=True)).to_be_visible(
            timeout=SLOW_MS
        )

        new.set_up("attic", cluster="join", join=old.cli("node", "invite", "-q").strip())
        open_panel(page, "nodes")
        expect(card(page, "attic")).to_contain_text("Online", timeout=SLOW_MS)
        card(page, "home").get_by_role("button", name="Edit").click()
        open_dialog(page, "Remove this node from the cluster")
        agree(open_dialog(page, "Apply these changes"), "Apply")
        until(lambda: "stable state" in old.cli("layout", "history"), pause=0.5)
        new.kill()

        open_panel(page, "overview")
        see_heading(page, STALLED)
        see_that_the_last_role_can_be_replaced(page)
        look(page, "stalled-overview")
        follow(page, "This box is gone")
        see_heading(page, STALLED)
        look(page, "stalled-gone")
        follow(page, "See your choices")
        dialog = open_dialog(page, "Go on alone")
        expect(dialog).to_contain_text("has kept the files that it had on")
        look(page, "stalled-dialog")
        agree(dialog, "Go on alone")
        see_heading(page, "This box works alone")
        expect(page.locator(".health")).to_contain_text("missing from its spaces")
        import_set_aside_files(page)
        open_panel(page, "overview")
        follow(page, "Open")
        agree(open_dialog(page, "Delete"), "Delete")
        assert download(page, "video.bin") == VIDEO
