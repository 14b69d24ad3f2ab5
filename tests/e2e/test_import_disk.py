"""Imports a plugged-in disk in the browser."""

from playwright.sync_api import expect

from tests.e2e.backup_pages import SLOW, log_in, look, press, running_box, usb_disk
from tests.e2e.browser import PASSWORD, opened, picture
from tests.services.transfer.importing.folders import write_files


def test_a_disk_is_offered_copied_and_unmounted(browser, tmp_path):
    write_files(tmp_path / "usb", {"Photos/a.jpg": b"photo"})
    (tmp_path / "usb/<b>OneDrive").symlink_to("unsupported reparse tag 0x9000701a")
    (tmp_path / "usb/keys").symlink_to(tmp_path / "box")
    with running_box(tmp_path / "box") as (box, machine), opened(browser) as (page, watched):
        watched.tolerated = ["400 (Bad Request)"]
        box.set_up(finish=True)
        log_in(page, box, PASSWORD)
        page.goto(f"{box.url}/#/buckets/transfer")
        press(page, "Import a USB disk")
        dialog = page.get_by_role("dialog")
        expect(dialog).to_contain_text("Plug in a USB disk")
        machine.plug(usb_disk(tmp_path / "usb"))
        expect(dialog).to_contain_text("WD Elements", **SLOW)
        dialog.get_by_label("Copy into").fill("Old disk")
        press(dialog, "Start the import")
        expect(dialog.get_by_role("alert")).to_be_visible()
        look(page, "import-disk")
        dialog.get_by_label("Copy into").fill("first/Old disk")
        press(dialog, "Start the import")
        expect(page.get_by_text("Don't erase the source")).to_be_visible(**SLOW)
        picture(page, "import-disk-report")
        expect(page.get_by_text("first/Old disk/<b>OneDrive")).to_be_visible()
        with page.expect_download() as download:
            press(page, "Download the full list")
        paths = {line.split("\t")[0] for line in download.value.path().read_text().splitlines()}
        assert paths == {"first/Old disk/<b>OneDrive", "first/Old disk/keys"}
        (tmp_path / "usb/<b>OneDrive").unlink()
        write_files(tmp_path / "usb", {"Photos/a.jpg": b"another"})
        for check, advice in ((False, "Before you erase the source"), (True, "You can erase it")):
            press(page, "Import a USB disk")
            expect(dialog).to_contain_text("WD Elements", **SLOW)
            dialog.get_by_label("Copy into").fill("first/Old disk")
            dialog.get_by_label("Only compare").set_checked(check)
            press(dialog, "Start the import")
            expect(page.get_by_text(advice)).to_be_visible(**SLOW)
        assert box.asked("GetBucketInfo?globalAlias=first")["objects"] == 2
        assert machine.disks["sdb"].mounted is None and not machine.disks["sdb"].read_only
