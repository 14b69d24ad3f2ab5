"""The guide's main journey in Firefox and WebKit, over plain HTTP."""

import os
import urllib.request

import pytest

from tests.e2e.backup_pages import running_box, usb_disk
from tests.e2e.browser import NAME, PASSWORD
from tests.e2e.family import PDF
from tests.e2e.webdriver import driving
from tests.privileged.host import SimDisk
from tests.support.waiting import until

DIALOG = "//dialog[@open]"
MAIN_BUTTON = "//*[contains(@class, 'primary')][not(@disabled)]"
ENTER, DELETE = "\ue007", "\ue017"


def confirm(user, **fields):
    for name, text in fields.items():
        user.type(f"{DIALOG}//input[@name='{name}']", text)
    user.click(DIALOG + MAIN_BUTTON)


def visit(user, url):
    user.call("/url", {"url": "about:blank"})
    user.call("/url", {"url": url})


def set_up(user, box):
    visit(user, box.url)
    assert not user.evaluate("isSecureContext")
    user.type("//input[@name='code']", box.setup_code())
    user.type("//input[@name='password']", PASSWORD)
    while (page := user.call("/url")).startswith(f"{box.url}/setup"):
        if page.endswith("/storage"):  # The wizard would propose a disk of the tests' machine.
            user.evaluate("document.querySelector('[name=place][value=other]').click()")
            user.evaluate(f"document.querySelector('[name=folder]').value = '{box.storage}'")
        user.click("//main" + MAIN_BUTTON)
        until(lambda: user.call("/url") != page)  # WebKit's click does not wait for the next page.
    user.find("//nav[@aria-label='Main']")


def upload_twice(user, folder):
    def choose(**files):
        for name, content in files.items():
            (folder / name).write_bytes(content)
        user.type("//input[@data-testid='files']", "\n".join(str(folder / n) for n in files))

    files = {"film": os.urandom(9 << 20), "empty": b"", "tax.pdf": PDF}
    choose(**files, note=b"first")
    user.see("4 files uploaded")
    user.press("Close")
    choose(**files, note=b"other")
    user.see("1 name is already taken")
    confirm(user)
    user.see("1 file uploaded")
    user.see("3 files were already stored")
    user.press("Close")
    expect_note(user, "note (2)", "other")


def expect_note(user, name, text):
    user.press(name)
    user.find(f"{DIALOG}//pre[.='{text}']")
    user.press("Close", DIALOG)


def share(user):
    user.press("note")
    user.press("Share", DIALOG)
    user.press("Create link", DIALOG)
    link = user.call(user.find(f"{DIALOG}//code") + "/text")
    with urllib.request.urlopen(link.replace(NAME, "127.0.0.1"), timeout=60) as response:
        assert response.status == 200
    user.press("Done", DIALOG)


def delete_note(user):
    user.press("note")
    user.press("Delete", DIALOG)
    user.see("a link to note")
    user.click(DIALOG + MAIN_BUTTON)
    user.find("//body[not(.//dialog)][not(.//tr[@data-key='note'])]")


def row(name):
    return f"//tr[@data-key='{name}']"


def tidy_up(user):
    """Use the menus and the keys. Neither browser's driver can start a drag."""
    user.press("Add")
    user.press("New folder", DIALOG)
    confirm(user, name="Papers")
    user.find(row("Papers/"))
    user.right_click(row("film"))
    user.press("Rename", DIALOG)
    user.find(f"{DIALOG}//input[@name='name']")
    user.keys(*"clip", ENTER)
    user.see("Renamed to “clip”")
    user.press("Undo")
    user.click(f"{row('film')}//input")
    user.keys(DELETE)
    user.see("“film” moved to the bin")
    user.press("Undo")
    user.find(row("film"))


def back_up_and_restore(user, box):
    visit(user, f"{box.url}/#/settings/backups")
    user.press("Set up backups")
    user.click(f"{DIALOG}//label[contains(., 'WD Elements')]")
    confirm(user, password=PASSWORD)
    passphrase = user.call(user.find(f"{DIALOG}//dd[@class='passphrase']") + "/text")
    confirm(user)
    confirm(user, passphrase=passphrase)
    user.see("Last successful backup:")
    visit(user, box.url)
    delete_note(user)
    visit(user, f"{box.url}/#/settings/backups")
    user.press("Restore and more")
    user.press("Restore files", DIALOG)
    user.press("Restore")
    confirm(user, password=PASSWORD)
    user.see("The restore is complete.")


def read_pdf(user, name, path):
    """This comes last, because WebKit's driver hangs on a click after a return to the first tab."""
    user.type("//input[@data-testid='files']", str(path))
    console = user.call("/window")
    user.see("1 file uploaded")
    user.press("tax.pdf")
    (tab,) = until(lambda: set(user.call("/window/handles")) - {console})
    user.call("/window", {"handle": tab})
    if name == "webkit":
        frame = user.call(user.find("//iframe") + "/rect")
        assert frame["width"] > 1000 and frame["height"] > 600
        user.call("/frame", {"id": 0})
    user.see("Tax return")
    user.picture(f"{name}-pdf")


def add_person_and_phone(user):
    user.press("People")
    user.press("Add a person")
    confirm(user, person="zoe", password=PASSWORD)
    visit(user, user.call(user.find(f"{DIALOG}//code") + "/text"))
    for number in (1, 2):
        user.type(f"(//input[@type='password'])[{number}]", "four quiet rivers")
    user.click("//main" + MAIN_BUTTON)
    until(lambda: "#/" in user.call("/url"))
    user.see("My files")
    user.press("Devices")
    user.press("Connect a device")
    user.click(f"{DIALOG}//label[contains(., 'iPhone')]")
    user.see("It gets a folder of this name")
    confirm(user, name="Phone")
    user.see("Install PhotoSync")
    user.find("//*[@aria-label='QR code of the values']")


@pytest.mark.parametrize("name", ["firefox", "webkit"])
def test_the_guides_main_journey(name, tmp_path):
    (tmp_path / "usb").mkdir()
    with (
        running_box(tmp_path / "box", SimDisk("sda", model="Samsung T7")) as (box, machine),
        driving(name, box.console_port, tmp_path) as user,
    ):
        set_up(user, box)
        visit(user, box.url)
        upload_twice(user, tmp_path)
        tidy_up(user)
        share(user)
        delete_note(user)
        user.press("Bin")
        user.press("Restore")
        user.see("No deleted files")
        machine.plug(usb_disk(tmp_path / "usb"))
        back_up_and_restore(user, box)
        visit(user, box.url)
        expect_note(user, "note", "first")
        add_person_and_phone(user)
        visit(user, box.url)
        read_pdf(user, name, tmp_path / "tax.pdf")
