"""Tests looking after an appliance without a shell: its addresses, disks, name and password."""

from __future__ import annotations

import os
import signal
from pathlib import Path

from playwright.sync_api import Browser, expect

from garage_lite.appliance.disk_watch import DISK_GONE_STATUS
from garage_lite.core.disk.lsm.recovery import MANIFEST, MANIFEST_COPY
from garage_lite.updates.program import START_AGAIN
from tests.e2e.browser import PASSWORD, check_accessible, check_fits, opened, picture
from tests.e2e.console_appliance import ConsoleAppliance
from tests.e2e.rescue import look
from tests.e2e.supervised import box, ended_with, machine, store_a_file, wait_for
from tests.privileged.host import SimBox

__all__ = ["box", "machine"]


def test_the_settings_replace_a_shell(
    browser: Browser, box: ConsoleAppliance, machine: SimBox
) -> None:
    other_name = {"Host": "nas.example.org"}
    assert box.ask("/login", other_name)[0] == 421
    cookie = box.log_in()
    with opened(browser) as (page, watched):
        watched.tolerated = ["400 (Bad Request)"]
        page.context.add_cookies([{"name": "gl_s", "value": cookie, "url": box.url}])
        page.goto(f"{box.url}/#/settings/system")
        page.get_by_role("button", name="Start a scrub").click()
        expect(page.get_by_text("The scrub has started")).to_be_visible()
        page.get_by_role("button", name="Resync now").click()
        expect(page.get_by_text("The resync has started")).to_be_visible()

        page.get_by_role("link", name="Network", exact=True).click()
        page.get_by_role("button", name="Change addresses").click()
        dialog = page.get_by_role("dialog")
        dialog.get_by_label("Additional console address").fill("nas example")
        dialog.get_by_role("button", name="Save").click()
        expect(dialog.get_by_role("alert")).to_contain_text("console address is not valid")
        dialog.get_by_label("Additional console address").fill(" NAS.example.org/")
        dialog.get_by_role("button", name="Save").click()
        expect(page.get_by_text("http://nas.example.org", exact=True)).to_be_visible()
        assert box.ask("/login", other_name)[0] == 200

        page.get_by_role("link", name="System", exact=True).click()
        page.get_by_role("button", name="Rename").click()
        dialog.get_by_label("Host name").fill("Garage-Attic.local ")
        dialog.get_by_role("button", name="Rename and restart").click()
        expect(page.get_by_text("open http://garage-attic.local/")).to_be_visible()
        assert (machine.files["/etc/hostname"], machine.ended) == ("garage-attic", "reboot")

        with page.expect_download() as download:
            page.get_by_role("link", name="Download support report").click()
        report = Path(download.value.path()).read_text()
        assert "E: dpkg was interrupted" in report and "4815-1623" not in report
        picture(page, "settings-maintenance")
        page.set_viewport_size({"width": 360, "height": 740})
        check_fits(page)
        picture(page, "settings-maintenance-narrow")

        page.get_by_role("link", name="Add a data disk").click()
        page.get_by_role("radio", name="<b>New</b> disk").check()
        check_accessible(page)
        check_fits(page)
        picture(page, "add-disk")
        watched.tolerated.append("net::ERR_")  # the restart may overtake the next page's icon
        page.get_by_role("button", name="Add this disk").click()
        expect(page.get_by_role("heading", level=1)).to_have_text("The disk was added")
    ended_with(box, START_AGAIN)

    box.start()
    session = {"Cookie": f"gl_s={cookie}"}
    wait_for(box, "/v2/GetClusterHealth", 200, session)
    assert box.ask("/login", other_name)[0] == 200
    added = Path(machine.disks["sda"].mounted, "garage-lite")
    assert (added / "data" / "garage-lite-marker").exists()


def test_damaged_metadata_is_repaired_from_the_failure_page(
    browser: Browser, box: ConsoleAppliance
) -> None:
    is_readable, cookie = store_a_file(box), box.log_in()
    box.stop()
    for name in (MANIFEST, MANIFEST_COPY):
        (box.storage / "meta/metalog" / name).write_bytes(b"damaged" * 20)
    box.start()
    wait_for(box, "/", 503, {"Cookie": f"gl_s={cookie}"})
    with opened(browser) as (page, watched):
        watched.tolerated = ["400 (Bad Request)", "503 (Service Unavailable)"]
        page.context.add_cookies([{"name": "gl_s", "value": cookie, "url": box.url}])
        french = box.ask("/", {"Cookie": f"gl_s={cookie}; gl_lang=fr"})[1]
        assert "le manifeste des métadonnées est endommagé" in french
        page.goto(box.url)
        look(page, "repair-offer")
        page.get_by_role("link", name="Repair the metadata").click()
        page.get_by_label("Password").fill("not the password")
        page.get_by_role("button", name="Start the repair").click()
        expect(page.get_by_role("alert")).to_have_text("Incorrect password.")
        look(page, "repair")
        page.get_by_label("Password").fill(PASSWORD)
        page.get_by_role("button", name="Start the repair").click()
        expect(page.get_by_text("The box is running.")).to_be_visible()
        expect(page.get_by_text("lost data can only come from a backup")).to_be_visible()
        page.get_by_text("Technical details").click()
        expect(page.get_by_text("a new manifest was written").first).to_be_visible()
        look(page, "repair-result")
    assert is_readable()


def test_the_node_follows_its_disk(box: ConsoleAppliance, tmp_path: Path) -> None:
    session = {"Cookie": f"gl_s={box.log_in()}"}
    box.process.send_signal(signal.SIGSTOP)
    os.waitid(os.P_PID, box.process.pid, os.WSTOPPED)
    box.storage.rename(tmp_path / "unplugged")
    box.storage.symlink_to(tmp_path / "nowhere")  # like a mount point, it can't be written to
    box.process.send_signal(signal.SIGCONT)
    ended_with(box, DISK_GONE_STATUS)
    box.start()
    wait_for(box, "/", 503, session)
    (tmp_path / "unplugged").rename(tmp_path / "nowhere")
    wait_for(box, "/v2/GetClusterHealth", 200, session)


def test_a_reset_that_waits_at_startup_publishes_its_code(box: ConsoleAppliance) -> None:
    box.stop()
    box.code_file.unlink(missing_ok=True)
    (box.directory / "state" / "reset-admin").write_text("48151623")
    box.start()
    assert box.setup_code() == "4815-1623"
