"""Tests the served manual, follows its guide, and takes the screenshots that it shows.

To renew them, run this file with SCREENSHOTS=garage_lite/web/manual/images, and shrink them
with `pngquant --force --ext .png`. To avoid warnings about your machine, put `--basetemp` on a file
system with a journal, and set SECOND_DISK to an empty folder on another disk. Make Inter
the system's sans-serif font first.
"""

from __future__ import annotations

import os
import re

from playwright.sync_api import expect

from tests.e2e import files_page
from tests.e2e.backup_pages import (
    SLOW,
    from_menu,
    press,
    read_and_confirm_the_sheet,
    running_box,
    schedule,
    usb_disk,
)
from tests.e2e.browser import (
    NARROW,
    PASSWORD,
    SCREENS,
    check_accessible,
    check_fits,
    more_options,
    opened,
    picture,
)
from tests.e2e.family import ALBUM, document, family_files
from tests.e2e.files_page import (
    entry,
    entry_names,
    from_add_menu,
    from_entry_menu,
    from_header_menu,
    navigation,
    toast,
)
from tests.privileged.host import SimDisk

VIEWPORT = {"width": 1280, "height": 720}
LOST = "Recipes.txt"
FOLDERS = ["Documents", "Music", "Photos"]
FILES = ["Beach.jpg", "Budget 2027.xlsx", "Christmas menu.pdf", LOST, "School project.pptx"]


def follow(page, *links):
    for name in links:
        page.get_by_role("link", name=name, exact=True).first.click()


def go_to(page, name):
    files_page.go_to(page, name)
    see(page, name)


def see(page, title):
    expect(page.get_by_role("heading", level=1)).to_contain_text(title, **SLOW)
    page.wait_for_load_state()


def type_into(page, label, text):
    page.get_by_label(label, exact=True).fill(text)


def shoot(page, name):
    if SCREENS is not None:
        expect(page.locator(".spinner, .toast")).to_have_count(0)
        page.mouse.move(0, 0)
        picture(page, name, full_page=False)


def set_up(page, box):
    page.goto(box.url)
    type_into(page, "Setup code", box.setup_code())
    type_into(page, "New password", PASSWORD)
    press(page, "Start")
    see(page, "Where should your data be stored?")
    page.get_by_role("radio", name="Samsung T7").check()
    press(page, "Next")
    see(page, "Start using your storage")
    more_options(page)
    follow(page, "Encrypt your files, or set up an application")
    see(page, "What will you store first?")
    page.get_by_role("radio", name=re.compile("^Files")).check()
    type_into(page, "Space name", "family")
    page.locator("form.card").evaluate("form => form.scrollIntoView()")
    shoot(page, "wizard")
    press(page, "Create space")
    press(page, "Open your files")
    see(page, "family")


def store_and_share(page, directory):
    files = family_files(page)
    for name, content in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_bytes(content)
    for folder in FOLDERS:
        page.get_by_test_id("folder").set_input_files(directory / folder)
    with page.expect_file_chooser() as chooser:
        from_add_menu(page, "Upload files")
    chooser.value.set_files([directory / name for name in FILES])
    expect(page.get_by_text(f"{len(files)} files uploaded")).to_be_visible(**SLOW)
    press(page, "Close")
    expect(entry_names(page)).to_have_text(FOLDERS + FILES)
    from_entry_menu(page, "Photos", "Share")
    press(page, "Create link")
    press(page, "Done")
    press(page, "Dismiss")  # The backup is a later step of the guide.
    from_entry_menu(page, LOST, "Share")
    page.get_by_label("Expires after").select_option(label="7 days")
    shoot(page, "share")
    press(page, "Create link")
    expect(page.locator("dialog code")).to_contain_text("/_s/")
    press(page, "Done")


def make_a_key(page):
    go_to(page, "Devices")
    follow(page, "Connect a device")
    dialog = page.get_by_role("dialog")
    dialog.get_by_role("radio", name="Android phone").check()
    type_into(dialog, "Name", "My phone")
    expect(dialog).to_contain_text("a folder of this name in “family”")
    press(dialog, "Next")
    see(page, "My phone")
    expect(page.get_by_text("family/My phone", exact=True)).to_be_visible()
    page.set_viewport_size(VIEWPORT | {"height": 830})
    shoot(page, "key")
    page.set_viewport_size(VIEWPORT)


def add_a_person(page):
    go_to(page, "People")
    press(page, "Add a person")
    type_into(page, "Name", "Anna")
    type_into(page, "Your password, to confirm", PASSWORD)
    press(page, "Create")
    press(page, "Done")
    press(page, "Give access")
    page.get_by_label("Space", exact=True).select_option(label="family")
    page.get_by_role("dialog").get_by_role("button", name="Documents").click()
    press(page, "Save")
    expect(page.get_by_role("dialog")).to_have_count(0)
    expect(page.get_by_text("family/Documents")).to_be_visible()
    shoot(page, "people")


def back_up(page):
    go_to(page, "Settings")
    press(page, "Set up backups")
    page.get_by_role("radio", name="WD Elements").check()
    expect(page.locator("label", has_text="Encrypt the backup").locator("input")).to_be_checked()
    shoot(page, "backup")
    schedule(page)
    read_and_confirm_the_sheet(page)
    expect(page.get_by_text("Last successful backup:")).to_be_visible(**SLOW)
    expect(page.get_by_role("button", name="Back up now")).to_be_enabled(**SLOW)


def open_the_invitation(page):
    press(page, "Invite a friend")
    page.get_by_label(re.compile("Your friend.s name")).fill("ben")
    type_into(page, "Disk space that you offer (GB)", "200")
    shoot(page, "friend")
    press(page, "Cancel")


def look_at_the_files(page):
    page.goto(page.url.partition("#")[0])
    expect(entry(page, "Beach.jpg").locator("img")).to_be_visible()
    expect(entry(page, "Photos")).to_contain_text("Link until")
    expect(navigation(page)).to_contain_text("Backed up")
    shoot(page, "files")
    for folder in ALBUM.split("/")[:-1]:
        entry(page, folder).click()
    expect(page.locator(".wall .drawn").nth(11)).to_be_visible()
    shoot(page, "photos")
    follow(navigation(page), "family")


def delete_the_file(page):
    from_entry_menu(page, LOST, "Move to the bin")
    expect(page.get_by_role("dialog")).to_contain_text(f"a link to {LOST}")
    press(page.get_by_role("dialog"), "Delete")
    expect(toast(page, "Undo")).to_be_visible()
    expect(entry(page, LOST)).to_have_count(0)


def preview_going_back(page, then):
    from_header_menu(page, "Go back in time")
    type_into(page, "Date and time", then)
    press(page, "Preview")
    expect(page.get_by_role("button", name="Restore now")).to_be_visible()
    expect(page.get_by_role("dialog").get_by_role("listitem")).to_have_text([LOST])
    page.set_viewport_size(VIEWPORT | {"height": 760})
    shoot(page, "restore")
    page.set_viewport_size(VIEWPORT)
    page.get_by_role("dialog").get_by_text("Close", exact=True).click()


def restore_from_the_backup(page):
    go_to(page, "Settings")
    from_menu(page, "Restore files")
    follow(page.get_by_role("main"), "family")
    expect(page.get_by_role("button", name=f"Restore {LOST}")).to_be_visible()
    expect(page.get_by_text("Disk WD Elements")).to_be_visible()
    press(page, f"Restore {LOST}")
    schedule(page)
    expect(page.get_by_text("The restore is complete.")).to_be_visible(**SLOW)
    log = page.evaluate("fetch('/api/audit').then((response) => response.text())")
    assert "RestoreFromBackup" in log and "incomplete" not in log
    follow(page, "Open the folder")


def test_the_guide_leads_from_the_wizard_to_a_restored_file(browser, tmp_path):
    (usb := tmp_path / os.environ.get("SECOND_DISK", "usb")).mkdir(exist_ok=True)
    disks = SimDisk("sda", model="Samsung T7"), usb_disk(usb)
    with (
        running_box(tmp_path / "box", *disks) as (box, _),
        opened(browser, viewport=VIEWPORT, reduced_motion="reduce") as (page, _),
    ):
        set_up(page, box)
        store_and_share(page, tmp_path / "computer")
        make_a_key(page)
        add_a_person(page)
        back_up(page)
        open_the_invitation(page)
        go_to(page, "Overview")
        expect(page.locator(".protection")).to_contain_text("Disk WD Elements")
        expect(page.get_by_role("main")).to_contain_text("My phone")
        shoot(page, "overview")
        look_at_the_files(page)
        then = page.evaluate("new Date().toLocaleString('sv')").replace(" ", "T")
        delete_the_file(page)
        preview_going_back(page, then.removesuffix(":00"))
        restore_from_the_backup(page)
        press(page, LOST)
        with page.expect_download() as download:
            follow(page.get_by_role("dialog"), "Download")
        assert download.value.path().read_bytes() == document(LOST)


def test_the_manual_has_a_sidebar_and_a_search(page, node):
    page.goto(f"{node.url}/manual/")
    assert page.get_by_role("img").evaluate("image => image.naturalWidth") == VIEWPORT["width"]
    sidebar = page.get_by_role("navigation", name="Contents")
    sidebar.get_by_role("link", name="Configuration").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("Configuration")
    page.wait_for_load_state()
    assert sidebar.bounding_box()["x"] < page.get_by_role("main").bounding_box()["x"]
    page.set_viewport_size(NARROW)
    check_fits(page)
    page.get_by_role("searchbox").fill("Forgot password")
    page.keyboard.press("Enter")
    expect(page.get_by_role("heading", level=1)).to_contain_text("Forgot password")
    page.wait_for_load_state()
    check_accessible(page)
    page.get_by_role("link", name="Set up the box: If you forgot the password").click()
    expect(page.get_by_role("heading", name="If you forgot the password")).to_be_in_viewport()
