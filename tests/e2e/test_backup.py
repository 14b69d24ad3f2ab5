"""Tests backups in the console and restores in the wizard, with simulated disks."""

from __future__ import annotations

import contextlib
import os
import random
import re
import shutil
import urllib.error
import urllib.request
from types import SimpleNamespace

import pytest
from playwright.sync_api import expect

from tests.clients.conftest import Site, boto_client
from tests.e2e.appliance import Appliance
from tests.e2e.backup_pages import SLOW, log_in, press
from tests.e2e.browser import PASSWORD, check_accessible, check_fits, opened, picture
from tests.privileged.host import SimBox, SimDisk, SimPrivilegedService
from tests.waiting import until

CONTENT = random.Random(1).randbytes(2_500_000)
NEW_PASSWORD = "another long passphrase"


def usb_disk(contents):
    return SimDisk(
        "sdb", model="WD Elements", file_system="exfat", uuid="12AB-34CD", contents=contents
    )


@contextlib.contextmanager
def running_box(directory, *disks):
    directory.mkdir()
    box, machine = Appliance(directory), SimBox(*disks, with_folders=True)
    privileged = SimPrivilegedService(
        box.caretaker, machine, {os.getuid()}, mounts=f"{directory}/srv", idle=300
    )
    box.start()
    try:
        yield box, machine
        box.stop()
    finally:
        box.kill()
        privileged.end()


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


def schedule(page, password=PASSWORD):
    page.locator("dialog [name=password]").fill(password)
    page.locator("dialog .button.primary").click()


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


def download(box, key):
    with contextlib.closing(boto_client(Site(box.endpoint, key))) as s3:
        return s3.get_object(Bucket="photos", Key="cat")["Body"].read()


@pytest.fixture(scope="module")
def old(browser, tmp_path_factory):
    """Set up a box, store an object, and back it up to a disk through the console."""
    directory = tmp_path_factory.mktemp("old")
    contents = directory / "usb"
    (contents / "Holidays").mkdir(parents=True)
    with (
        running_box(directory / "box", usb_disk(contents)) as (box, machine),
        opened(browser) as (page, watched),
    ):
        watched.tolerated = ["400 (Bad Request)", "403 (Forbidden)"]
        box.set_up(finish=True)
        key = box.create_key("app")
        with contextlib.closing(boto_client(Site(box.endpoint, key))) as s3:
            s3.create_bucket(Bucket="photos")
            s3.put_object(Bucket="photos", Key="cat", Body=CONTENT)
        log_in(page, box, PASSWORD)
        expect(page.get_by_text("This node has no backup yet")).to_be_visible()
        page.get_by_role("link", name="Backups", exact=True).click()
        press(page, "Set up backups")
        expect(page.get_by_role("radio", name="WD Elements")).to_be_checked()
        look(page, "backup-dialog")
        schedule(page, "not the password")
        expect(page.locator("dialog [role=alert]")).to_be_visible()
        assert machine.disks["sdb"].mounted is None
        page.get_by_role("radio", name="Folder").check()
        page.locator("[name=folder]").fill(f"{directory}/here")
        schedule(page)
        expect(page.locator("dialog [role=alert]")).to_contain_text("same disk as the data")
        page.get_by_role("radio", name="WD Elements").check()
        schedule(page)
        expect(page.get_by_text("Last successful backup:")).to_be_visible(**SLOW)

        next(contents.glob("*/*/blocks/*/*")).write_bytes(b"damaged")
        press(page, "Verify the backup")
        expect(page.get_by_text("The backup is damaged (files affected: 1)")).to_be_visible(**SLOW)
        disk = machine.unplug("sdb")
        press(page, "Back up now")
        expect(page.get_by_text("Connect and mount its disk")).to_be_visible(**SLOW)
        look(page, "backup-failed")
        assert not list((box.directory / "srv").iterdir())
        machine.plug(disk)  # The node notices this, and its run repairs the damage.
        expect(page.get_by_text("Connect and mount its disk")).to_be_hidden(**SLOW)
        press(page, "Verify the backup")
        expect(page.get_by_text("Every file in the backup was intact")).to_be_visible(**SLOW)

        press(page, "Turn off backups")
        schedule(page)
        expect(page.get_by_text("Scheduled backups are off.")).to_be_visible()
        assert disk.mounted is None and (contents / "Holidays").exists()
        page.reload()
        expect(page.locator("li", has_text="Turned off backups")).to_be_visible()
    return SimpleNamespace(contents=contents, key=key)


@pytest.fixture
def new(old, tmp_path):
    """Provide an empty box with a new disk and a copy of the backup disk."""
    contents = shutil.copytree(old.contents, tmp_path / "usb")
    disks = SimDisk("sda", model="Samsung T7"), usb_disk(contents)
    with running_box(tmp_path / "box", *disks) as found:
        yield found


def test_a_new_box_is_restored_without_scripts(browser, old, new):
    box, machine = new
    with opened(browser, java_script_enabled=False) as (page, watched):
        watched.tolerated = ["400 (Bad Request)", "403 (Forbidden)"]
        page.goto(f"{box.url}/setup/backup")
        expect(page.locator("[name=backup]")).to_have_count(0)
        claim(page, box)
        page.get_by_role("radio", name="WD Elements").check()
        page.get_by_label("To erase this disk, type sdb").fill("sdb")
        press(page, "Next")
        expect(page.get_by_role("alert")).to_contain_text("holds a Garage Lite backup")
        assert machine.disks["sdb"].file_system == "exfat"

        page.get_by_role("link", name="Restore from a backup disk").click()
        expect(page.get_by_role("radio", name=re.compile("1 file · .*WD Elements"))).to_be_checked()
        press(page, "Next")
        expect(page.get_by_role("radio", name="WD Elements")).to_have_count(0)
        disk = machine.unplug("sdb")
        page.get_by_role("radio", name="Samsung T7").check()
        press(page, "Restore")
        expect(page.get_by_role("alert")).to_contain_text("disk is not connected", **SLOW)
        machine.plug(disk)
        press(page, "Restore")
        expect(page.get_by_role("heading", name="Your node has been restored")).to_be_visible(
            **SLOW
        )
        assert "/backup-" in disk.mounted
    box.restart()
    wait_for_node(box)
    with opened(browser) as (page, watched):
        watched.tolerated = ["403 (Forbidden)"]
        log_in(page, box, NEW_PASSWORD)
        expect(page.get_by_role("alert")).to_be_visible()
        log_in(page, box, PASSWORD)
        expect(page.get_by_role("heading", name="Overview")).to_be_visible()
    assert download(box, old.key) == CONTENT


def test_bad_backups_and_power_cuts(browser, old, new):
    box, machine = new
    contents = machine.unplug("sdb").contents
    (folder,) = contents.glob("garage-lite-backups/*")
    newer = shutil.copytree(folder, box.directory / "newer") / "garage-lite-backup"
    newer.write_bytes(newer.read_bytes().replace(b"format 1", b"format 9"))
    next(folder.glob("blocks/*/*")).unlink()
    with opened(browser) as (page, watched):
        watched.tolerated = ["400 (Bad Request)"]
        claim(page, box)
        page.get_by_role("link", name="Restore from a backup disk").click()
        for typed, message in (
            ("usb", "starting with /"),
            (contents / "Holidays", "not a Garage Lite backup"),
            (newer.parent, "newer version"),
            (contents, None),
        ):
            page.get_by_role("radio", name="Another folder").check()
            page.locator("[name=folder]").fill(str(typed))
            press(page, "Next")
            if message:
                expect(page.get_by_role("alert")).to_contain_text(message)
        restore_into(page, box.storage)
        expect(page.get_by_role("alert")).to_contain_text("is damaged", **SLOW)
        expect(page.get_by_role("alert")).not_to_contain_text("--partial")
        look(page, "restore-damaged")

        setup = box.config.with_name("setup.json")
        before = setup.read_bytes()

        def cut_power_before_the_commit():
            expect(page.get_by_role("heading", name="Your node has been restored")).to_be_visible(
                **SLOW
            )
            page.goto("about:blank")
            box.kill()
            box.config.rename(f"{box.config}.restored")
            setup.write_bytes(before)

        page.get_by_label("Keep the password").check()
        page.get_by_label("Restore everything that is intact").check()
        restore_into(page, box.storage)
        expect(page.get_by_text("Some data was missing from the backup")).to_be_visible(**SLOW)
        cut_power_before_the_commit()
        shutil.copytree(old.contents, contents, dirs_exist_ok=True)
        (box.storage / "meta/restore-in-progress").write_text(f'"{box.storage}/data"\n')
        box.start()
        log_in(page, box, NEW_PASSWORD)
        expect(page.get_by_role("alert")).to_contain_text("was interrupted")
        page.get_by_label("Keep the password").check()
        press(page, "Restore")
        cut_power_before_the_commit()
        box.start()  # The data is whole, so this start finishes the restore.
        wait_for_node(box)
        log_in(page, box, NEW_PASSWORD)
        expect(page.get_by_role("heading", name="Overview")).to_be_visible()
    assert download(box, old.key) == CONTENT
