"""Steps that the browser tests of backups and cluster keys share."""

from __future__ import annotations

import contextlib
import os
import urllib.error
import urllib.request

from playwright.sync_api import expect

from tests.e2e.appliance import Appliance
from tests.e2e.browser import PASSWORD, check_accessible, check_fits, picture
from tests.e2e.files_page import go_to, navigation
from tests.e2e.overview_page import problem
from tests.privileged.host import SimBox, SimDisk, SimPrivilegedService
from tests.support.waiting import until

NEW_PASSWORD = "another long passphrase"
NO_BACKUP = "Without a backup, your files are lost if the box’s disk fails."
SLOW = {"timeout": 60_000}


def press(page, name):
    page.get_by_role("button", name=name, exact=True).click()


def from_menu(page, name, destination=None):
    (destination or page).get_by_role("button", name="Restore and more").last.click()
    page.get_by_role("menuitem", name=name, exact=True).click()


def log_in(page, box, password):
    page.context.clear_cookies()
    page.goto(f"{box.url}/login")
    page.locator("[name=password]").fill(password)
    page.locator("main form .button.primary").click()


def open_overview(page):
    expect(navigation(page)).to_be_visible(**SLOW)
    go_to(page, "Overview")


def open_backup_dialog(page, sentence=NO_BACKUP):
    """Press the button of the problem on Overview that says that there is no backup."""
    problem(page, sentence).get_by_role("link", name="Set up a backup").click()


def usb_disk(contents):
    return SimDisk(
        "sdb", model="WD Elements", file_system="exfat", uuid="12AB-34CD", contents=contents
    )


@contextlib.contextmanager
def running_box(directory, *disks):
    directory.mkdir()
    box, machine = Appliance(directory), SimBox(*disks, with_folders=True)
    privileged = SimPrivilegedService(
        box.caretaker, machine, {os.getuid()}, mounts=f"{directory}/srv", idle=1200
    )
    box.start()
    try:
        yield box, machine
        box.stop()
    finally:
        box.kill()
        privileged.end()


def schedule(page, password=PASSWORD):
    page.locator("dialog [name=password]").fill(password)
    page.locator("dialog .button.primary").click()


def read_and_confirm_the_sheet(page):
    passphrase = page.locator(".sheet .passphrase").inner_text()
    press(page, "I have my copy")
    page.get_by_label("Passphrase", exact=True).fill(passphrase.upper())
    press(page, "Confirm")
    expect(page.get_by_text("You have not confirmed")).to_be_hidden()
    return passphrase


def claim(page, box):
    page.goto(f"{box.url}/setup")
    page.locator("[name=code]").fill(box.setup_code())
    page.locator("[name=password]").fill(NEW_PASSWORD)
    page.locator("main form .button.primary").click()
    expect(page).to_have_url(f"{box.url}/setup/storage")


def look(page, name):
    check_accessible(page)
    page.set_viewport_size({"width": 360, "height": 740})
    check_fits(page)
    picture(page, name)
    page.set_viewport_size({"width": 1280, "height": 900})


def enter_passphrase(page, passphrase):
    page.get_by_label("Passphrase", exact=True).fill(passphrase)
    press(page, "Next")


def expect_restored(page):
    expect(page.get_by_role("heading", name="Your box has been restored")).to_be_visible(**SLOW)


def restore_into(page, folder):
    page.get_by_role("radio", name="Another folder").check()
    page.locator("[name=folder]").fill(str(folder))
    press(page, "Restore")


def wait_for_node(box):
    def is_healthy():
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{box.console_port}/health", timeout=60):
                return True
        except urllib.error.HTTPError as error:
            error.close()
            return False

    until(is_healthy, log=box.log_tail)
