"""Two homes, one behind NAT, through the browser only: the sheet restores a wiped backup."""

import re
import subprocess
import sys
from contextlib import ExitStack

import pytest
from playwright.sync_api import expect, sync_playwright

from tests.cluster.home_router import homes
from tests.e2e.backup_pages import SLOW, press
from tests.e2e.browser import NAME, PASSWORD, check_accessible, check_fits, picture
from tests.e2e.default_boxes import (
    CONTENT,
    MARKER,
    Box,
    claim,
    download,
    open_panel,
    set_up,
    switch_on_with_browser,
    upload_in_browser,
)
from tests.support.requirements import require_programs
from tests.support.tiers import ROOT

FILE = "marker-in-a-name.bin"
WIPE = """
import asyncio, sys
from tests.services.friends.boxes import wipe
asyncio.run(wipe(sys.argv[1]))
"""


def home(stack, playwright, machine, directory):
    """Return a box that is switched on, and a page on a computer in the same home."""
    box = Box(machine, directory / f"{machine.host}.log")
    page, watched = switch_on_with_browser(stack, playwright, box, directory)
    watched.tolerated = ["400 (Bad Request)", "503 (Service Unavailable)"]
    return box, page


def submit(page, **fields):
    for name, value in {**fields, "password": PASSWORD}.items():
        page.locator(f"dialog [name={name}]").fill(value)
    page.locator("dialog .button.primary").click()


def look(page, name):
    check_accessible(page)
    page.set_viewport_size({"width": 360, "height": 740})
    check_fits(page)
    picture(page, name)
    page.set_viewport_size({"width": 1280, "height": 900})


def accept(page, code):
    """Return the recovery code and the passphrase on the sheet."""
    open_panel(page, "settings")
    press(page, "Enter a friend’s code")
    submit(page, code=code[:-2], name="Ben")
    expect(page.locator("dialog").get_by_role("alert")).to_contain_text("typo")
    submit(page, code=f"Ben wrote:\n> {code[:60]}\n> {code[60:]}", space="0.5")
    sheet = page.locator(".sheet")
    expect(sheet).to_contain_text("Recovery code", **SLOW)
    look(page, "friend-sheet")
    found = sheet.locator(".mono").inner_text(), sheet.locator(".passphrase").inner_text()
    press(page, "I have my copy")
    page.get_by_label("Passphrase", exact=True).fill(found[1])
    press(page, "Confirm")
    expect(page.get_by_text("Last successful backup:")).to_be_visible(**SLOW)
    expect(page.get_by_role("article", name="ben", exact=True)).to_contain_text("Online")
    look(page, "friends")
    return found


def restore(page, box, code, passphrase):
    claim(page, box, NAME)
    page.get_by_role("link", name="Restore from a backup").click()
    page.get_by_role("radio", name="A friend’s box").check()
    page.get_by_label("Recovery code").fill(code[:-3])
    press(page, "Next")
    expect(page.get_by_role("alert")).to_contain_text("typo")
    page.get_by_label("Recovery code").fill(code.lower())
    page.get_by_text("stolen or infected").click()
    page.get_by_label("Ignore changes").fill("2999-01-01T00:00")
    press(page, "Next")
    expect(page.get_by_role("alert")).to_contain_text("a time in the past")
    session = page.context.new_cdp_session(page)
    session.send("Emulation.setTimezoneOverride", {"timezoneId": "Asia/Tokyo"})
    expect(page.locator("details time")).not_to_contain_text("UTC")
    page.get_by_label("Ignore changes from this time on", exact=True).fill("2020-01-01T00:00")
    with page.expect_request(lambda request: request.method == "POST") as sent:
        press(page, "Next")
    assert sent.value.post_data_json["before_utc"] == "2019-12-31T15:00:00.000Z"
    expect(page.get_by_role("alert")).to_contain_text("from before that time", **SLOW)
    look(page, "friend-earlier-state")
    page.get_by_label("Ignore changes").clear()
    press(page, "Next")
    page.get_by_label("Passphrase", exact=True).fill(passphrase)
    press(page, "Next")
    expect(page.get_by_text("kept from before that")).to_be_visible(**SLOW)
    expect(page.get_by_label("Keep the password")).to_be_checked()
    press(page, "Restore")
    expect(page.get_by_role("heading", name="Your box has been restored")).to_be_visible(**SLOW)
    expect(page.get_by_text("pair again under new names")).to_be_visible()
    expect(page.get_by_role("heading", name="No backup destination came back")).to_be_visible()
    look(page, "friend-restored")
    page.context.clear_cookies()
    page.goto(f"http://{NAME}/login")
    page.locator("[name=password]").fill(PASSWORD)
    page.locator("main form .button.primary").click()


def invite(host):
    open_panel(host, "settings")
    press(host, "Invite a friend")
    submit(host, name="Anna", space="1")
    invitation = host.locator("dialog code").inner_text()
    expect(host.locator("dialog")).not_to_contain_text("only local addresses")
    look(host, "friend-code")
    press(host, "Done")
    return invitation


@pytest.mark.timeout(900)
def test_a_box_is_restored_from_a_friend_after_a_wipe(tmp_path, monkeypatch):
    require_programs("chromium", "miniupnpd", "nft")
    monkeypatch.delenv("GARAGE_LITE_ROUTER")
    with (
        homes(tmp_path, cabled=False) as both,
        sync_playwright() as playwright,
        ExitStack() as stack,
    ):
        host_box, host = home(stack, playwright, both.friend, tmp_path)
        guest_box, guest = home(stack, playwright, both.box, tmp_path)
        set_up(host, host_box)
        set_up(guest, guest_box)
        upload_in_browser(guest, FILE)
        code, passphrase = accept(guest, invite(host))

        press(host, "Back up there")  # The host can't dial the guest, and uses the guest's link.
        submit(host)
        expect(host.locator(".sheet")).to_contain_text("GLR1-", **SLOW)
        host.keyboard.press("Escape")
        expect(host.get_by_text("Last successful backup:")).to_be_visible(**SLOW)
        assert guest_box.holds(FILE) and guest_box.holds(MARKER)
        assert not host_box.holds(FILE) and not host_box.holds(MARKER)

        guest.goto("about:blank")
        guest_box.destroy()
        subprocess.run([*both.box.prefix, sys.executable, "-c", WIPE, code], check=True, cwd=ROOT)
        guest_box.switch_on()
        restore(guest, guest_box, code, passphrase)
        assert download(guest, FILE) == CONTENT

        anna = host.get_by_role("article", name="anna", exact=True)
        expect(anna).to_contain_text(re.compile(r"of 1\sGB"))
        anna.get_by_role("button", name="Remove").click()
        host.get_by_label("Also delete their backup").check()
        submit(host)
        expect(anna).to_have_count(0)
