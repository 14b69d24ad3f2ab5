"""Which disk the console recommends and preselects for a box without a backup."""

from dataclasses import replace

import pytest
from playwright.sync_api import expect

from tests.e2e.backup_pages import (
    NO_BACKUP,
    SLOW,
    log_in,
    open_backup_dialog,
    open_overview,
    running_box,
    schedule,
    usb_disk,
)
from tests.e2e.browser import PASSWORD, check_accessible, check_fits, more_options, opened, picture
from tests.e2e.overview_page import details_of, problem
from tests.privileged.host import TB, SimDisk

FAILING = {"smart_status": {"passed": False}}
UNFIT = {
    "formatted": {"file_system": "exfat", "uuid": "12AB-34CD"},
    "unsupported": {"file_system": "apfs"},
    "unrecognized": {"bytes": b"\0" * 5000 + b"an encrypted volume"},
    "failing": {"smart": FAILING},
}


def look(page, name, subject):
    check_accessible(page)
    for width in (360, 1280):
        page.set_viewport_size({"width": width, "height": 800})
        check_fits(page)
        subject.scroll_into_view_if_needed()
        picture(page, f"{name}-{width}", full_page=False)


@pytest.fixture
def running(tmp_path):
    system = SimDisk("mmcblk0", tran="mmc", file_system="ext4", mounted="/")
    with running_box(tmp_path / "box", system) as (box, machine):
        box.set_up(finish=True)
        yield box, machine


def test_a_new_disk_is_recommended_until_there_is_a_backup(browser, running, tmp_path):
    box, machine = running
    with opened(browser) as (page, _):
        link = page.get_by_role("link", name="Use it for backups")
        with page.expect_response("**/api/backup/suggestion", **SLOW):
            log_in(page, box, PASSWORD)
            open_overview(page)
        gap = problem(page, NO_BACKUP)
        expect(gap).to_be_visible()
        expect(gap).not_to_contain_text("is connected")

        (tmp_path / "usb").mkdir()
        machine.plug(SimDisk("sda", 10**9, "Old stick", file_system="vfat", uuid="AAAA-0001"))
        machine.plug(usb_disk(tmp_path / "usb"))
        machine.ran.clear()
        page.reload()
        expect(details_of(gap, **SLOW)).to_contain_text("WD Elements (sdb), 1 TB, is connected")
        expect(gap.get_by_role("link")).to_have_attribute("href", "/#/settings/backups?disk=sdb")
        assert not {"wipefs", "smartctl"} & {words[0] for words in machine.ran}
        look(page, "unused-disk", gap)

        page.goto(f"{box.url}/disks")
        look(page, "unused-disk-add", link)
        link.click()
        page.get_by_role("radio", name="WD Elements").check(**SLOW)
        look(page, "unused-disk-dialog", page.locator("dialog"))
        schedule(page)
        expect(page.locator(".sheet .passphrase")).to_be_visible(**SLOW)
        assert page.url.endswith("#/settings/backups")

        page.goto(f"{box.url}/disks")
        expect(page.get_by_text("Old stick")).to_be_visible()
        expect(link).to_be_hidden()


@pytest.fixture
def page(browser, running):
    with opened(browser) as (page, _):
        log_in(page, running[0], PASSWORD)
        open_overview(page)
        yield page


def open_dialog(page, box, suggested):
    page.goto("about:blank")
    page.goto(f"{box.url}/#/settings/backups?disk={suggested}")
    expect(page.locator("dialog [name=password]")).to_be_visible(**SLOW)


def test_an_empty_disk_is_preselected(page, running):
    box, machine = running
    machine.plug(SimDisk("sda", TB // 2, "Small"))
    machine.plug(SimDisk("sdb", TB, "Large"))
    open_dialog(page, box, "sda")
    expect(page.get_by_role("radio", name="Small")).to_be_checked()
    open_dialog(page, box, "")
    expect(page.get_by_role("radio", name="Large")).to_be_checked()
    schedule(page)
    expect(page.locator(".sheet .passphrase")).to_be_visible(**SLOW)
    assert [machine.disks[name].file_system for name in ("sda", "sdb")] == [None, "ext4"]


@pytest.mark.parametrize("kind", UNFIT)
def test_a_disk_that_has_files_or_is_failing_is_never_preselected(page, running, kind):
    box, machine = running
    disk = SimDisk("sda", 2 * TB, "Unfit", **UNFIT[kind])
    machine.plug(disk)
    before = replace(disk)
    for suggested in ("", "sda"):
        open_dialog(page, box, suggested)
        expect(page.get_by_role("radio", name="Unfit")).to_be_enabled()
        assert page.locator("[name=place]:checked").count() == 0
        schedule(page)
        expect(page.get_by_role("alert")).to_have_text("Choose where the backups should go.")
    warning = page.get_by_role("radio", name="About to fail")
    expect(warning).to_have_count(1 if kind == "failing" else 0)
    look(page, f"unfit-disk-{kind}", page.locator("dialog"))

    machine.plug(SimDisk("sdb", TB, "Empty"))
    for suggested in ("", "sda"):
        open_dialog(page, box, suggested)
        expect(page.get_by_role("radio", name="Empty (sdb)")).to_be_checked()
    assert disk == before and box.asked("GetBackupStatus")["destinations"] == []


def test_an_invalid_field_opens_more_options(page, running):
    running[1].plug(SimDisk("sda"))
    open_backup_dialog(page)
    folder = page.get_by_label("Folder path")
    more_options(page)
    page.get_by_role("radio", name="Folder").check()
    page.get_by_text("More options").click()
    expect(folder).to_be_hidden()
    schedule(page)
    expect(folder).to_be_visible()
    expect(folder).to_be_focused()
