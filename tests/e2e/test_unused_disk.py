"""The console recommends a disk that is plugged into a box without a backup."""

import pytest
from playwright.sync_api import expect

from tests.e2e.backup_pages import SLOW, log_in, open_overview, running_box, schedule, usb_disk
from tests.e2e.browser import PASSWORD, check_accessible, check_fits, opened, picture
from tests.privileged.host import SimDisk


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
        expect(page.get_by_text("This box has no backup yet")).to_be_visible()
        expect(link).to_be_hidden()

        (tmp_path / "usb").mkdir()
        machine.plug(SimDisk("sda", 10**9, "Old stick", file_system="vfat", uuid="AAAA-0001"))
        machine.plug(usb_disk(tmp_path / "usb"))
        machine.ran.clear()
        page.reload()
        expect(page.get_by_text("WD Elements (sdb), 1 TB, is connected")).to_be_visible(**SLOW)
        assert not {"wipefs", "smartctl"} & {words[0] for words in machine.ran}
        look(page, "unused-disk", link)

        page.goto(f"{box.url}/disks")
        look(page, "unused-disk-add", link)
        link.click()
        expect(page.get_by_role("radio", name="WD Elements")).to_be_checked(**SLOW)
        look(page, "unused-disk-dialog", page.locator("dialog"))
        schedule(page)
        expect(page.locator(".sheet .passphrase")).to_be_visible(**SLOW)
        assert page.url.endswith("#/settings/backups")

        page.goto(f"{box.url}/disks")
        expect(page.get_by_text("Old stick")).to_be_visible()
        expect(link).to_be_hidden()
