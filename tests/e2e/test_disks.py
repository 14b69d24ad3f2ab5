"""Tests the disk screen, and replacing and removing the disks of a real appliance."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
from playwright.sync_api import Browser, expect

from garage_lite.core.disk.lsm.recovery import MANIFEST, MANIFEST_COPY
from garage_lite.core.health.disks import DiskState
from garage_lite.updates.program import START_AGAIN
from tests.e2e.appliance import START_SECONDS_MAX
from tests.e2e.browser import PASSWORD, in_french, opened
from tests.e2e.client import Client
from tests.e2e.console_appliance import ConsoleAppliance
from tests.e2e.overview_page import details_of, problem
from tests.e2e.rescue import look
from tests.e2e.supervised import box, ended_with, machine, store_a_file, wait_for
from tests.privileged.host import SimBox
from tests.support.waiting import until

__all__ = ["box", "machine"]

LONG_MS = START_SECONDS_MAX * 1000
RESTARTING = ["net::ERR_", "400 (Bad Request)", "503 (Service Unavailable)"]


def log_in(page, box):
    page.context.add_cookies([{"name": "gl_s", "value": box.log_in(), "url": box.url}])


def restart(box):
    ended_with(box, START_AGAIN)
    box.start_with_node()


def confirm(page, action):
    page.get_by_label("Password").fill(PASSWORD)
    page.get_by_role("button", name=action).click()


def test_the_first_disk_is_replaced_twice(
    browser: Browser, box: ConsoleAppliance, machine: SimBox, tmp_path: Path
) -> None:
    is_readable = store_a_file(box)
    with opened(browser) as (page, watched):
        log_in(page, box)
        page.goto(f"{box.url}/#/settings/disks")
        expect(page.get_by_text("Working")).to_be_visible()
        expect(page.get_by_role("link", name="Remove this disk")).to_have_count(0)
        look(page, "disks")
        page.get_by_role("link", name="Replace this disk").click()
        page.get_by_role("radio", name="<b>New</b> disk").check()
        look(page, "replace")
        watched.tolerated = RESTARTING
        confirm(page, "Start the replacement")
        expect(page.get_by_text("The box is stopping")).to_be_visible()
        look(page, "replace-stopping")
        restart(box)
        expect(page.get_by_text("The box no longer uses")).to_be_visible(timeout=LONG_MS)
        page.reload()
        expect(page.get_by_text("The metadata is now in")).to_be_visible()
        look(page, "replace-done")
        assert list((box.storage / "data/packs").iterdir())
        box.storage.rename(tmp_path / "unplugged")
        assert is_readable()

        (third := tmp_path / "third").mkdir()
        box.cli("disk", "replace", machine.disks["sda"].mounted, f"{third}/", "--no-wait")
        restart(box)
        page.reload()
        expect(page.get_by_text("The disk can be unplugged.")).to_be_visible(timeout=LONG_MS)
        look(page, "replace-unplug")
        assert "can be unplugged." in box.cli("disk", "status")
        page.get_by_role("button", name="Close").click()
        expect(page.get_by_role("heading", name="Replacement of a disk")).to_have_count(0)
    assert machine.disks["sda"].mounted is None and not machine.files
    (tmp_path / "srv").rename(tmp_path / "unplugged too")
    box.stop()
    box.start_with_node()
    assert is_readable() and f'data_dir = "{third}/data"' in box.config.read_text()


def test_a_disk_that_is_gone_is_removed_and_its_files_are_named(
    browser: Browser, box: ConsoleAppliance, machine: SimBox, tmp_path: Path
) -> None:
    with opened(browser) as (page, watched):
        log_in(page, box)
        watched.tolerated = RESTARTING
        page.goto(f"{box.url}/disks")
        page.get_by_role("radio", name="<b>New</b> disk").check()
        look(page, "add-disk")
        page.get_by_role("button", name="Add this disk").click()
        restart(box)
        client = Client(box)
        path, names = f"{client.bucket('photos')}/content", [f"{n}.jpg" for n in range(24)]
        for name in names:
            assert client.call("PUT", path, os.urandom(8000), key=name).status == 200
        box.stop()
        Path(machine.disks["sda"].mounted, "garage-lite").rename(tmp_path / "unplugged")
        box.start_with_node()
        until(lambda: b"replace_disk" in client.call("GET", "/v2/ListClusterTroubles").body, 60)
        page.goto(f"{box.url}/#/overview")
        details = details_of(problem(page, "A disk of this box is missing."))
        look(page, "disks-missing-overview")
        details.get_by_role("link", name="Show the disks").click()
        missing = page.get_by_role("listitem").filter(has_text="Missing")
        expect(missing).to_be_visible()
        look(page, "disks-missing")
        missing.get_by_role("link", name="Remove this disk").click()
        confirm(page, "Start the removal")
        expect(page.get_by_role("alert")).to_contain_text("confirm that it is gone")
        look(page, "remove-gone")
        page.get_by_label("This disk is gone for good").check()
        confirm(page, "Start the removal")
        expect(page.get_by_text("The box no longer uses")).to_be_visible(timeout=LONG_MS)
        look(page, "remove-lost")
        lost = client.ask("GET", "/api/box/disk-job")["job"]["report"]["lostFiles"]
        assert all(page.get_by_text(name, exact=True).count() for name in lost)
        unreadable = [n for n in names if client.call("GET", path, key=n).status != 200]
        assert unreadable and sorted(lost) == sorted(f"photos/{name}" for name in unreadable)
        assert f'data_dir = "{box.storage}/data"' in box.config.read_text()
        mount = next((tmp_path / "srv").iterdir())
        (tmp_path / "unplugged").rename(mount / "garage-lite")
        page.goto(f"{box.url}/disks")
        expect(page.get_by_role("radio", name="will be erased")).to_be_visible()
        page.get_by_role("radio", name="will be kept").check()
        page.get_by_role("button", name="Add this disk").click()
        restart(box)
    client = Client(box)
    until(lambda: all(client.call("GET", path, key=n).status == 200 for n in unreadable), 90)


def test_a_node_that_does_not_start_is_repaired_on_its_new_disk(
    browser: Browser, box: ConsoleAppliance
) -> None:
    is_readable, cookie = store_a_file(box), box.log_in()
    box.stop()
    for name in (MANIFEST, MANIFEST_COPY):
        (box.storage / "meta/metalog" / name).write_bytes(b"damaged" * 20)
    box.start()
    wait_for(box, "/", 503, {"Cookie": f"gl_s={cookie}"})
    with opened(browser) as (page, watched):
        log_in(page, box)
        watched.tolerated = RESTARTING
        page.goto(box.url)
        look(page, "stopped-replace")
        page.get_by_role("link", name="Replace this disk").click()
        page.get_by_role("radio", name="<b>New</b> disk").check()
        confirm(page, "Start the replacement")
        expect(page.get_by_text("moves as soon as Garage Lite runs")).to_be_visible(timeout=LONG_MS)
        page.get_by_role("link", name="Repair the metadata").click()
        confirm(page, "Start the repair")
        expect(page.get_by_text("The box is running.")).to_be_visible(timeout=LONG_MS)
        page.goto(f"{box.url}/#/settings/disks")
        expect(page.get_by_text("The box no longer uses")).to_be_visible(timeout=LONG_MS)
    assert is_readable()
    assert (box.storage / "meta/metalog" / MANIFEST).read_bytes().startswith(b"damaged")


STATES = [each.value for each in DiskState]
REPORT = {
    "disk": "emptying", "path": "/srv/emptying/data", "gone": False, "state": "waiting",
    "phase": "retrying", "bytesDone": 7 * 10**11, "bytesTotal": 10**12, "errorText": None,
    "error": "The disk of /srv/emptying/data is not responding.",
}  # fmt: skip
PLAN = {"disk": "/srv/old", "data": "/srv/old/data", "target": "/srv/new/data", "metadata": "/m"}
JOB = {
    "plan": PLAN | {"new_metadata": "/srv/new/meta"}, "step": "empty", "state": "running",
    "unreadable": ["/srv/new/meta/metalog/log-7"], "unmarked": {"/m": "/srv/new/meta"},
    "lost": ["/m/metalog/log-7"],
    "report": REPORT | {"state": "running", "phase": "copying", "error": None},
}  # fmt: skip


def disk_in(state):
    is_failing = state == "failing"
    return {
        "id": state, "path": f"/srv/{state}/data", "roles": ["data"], "state": state,
        "reason": "", "since": None if state == "working" else "2026-03-01T10:00:00Z",
        "failing": "Input/output error" if is_failing else None,
        "smart": [{"verdict": "warning" if is_failing else "passed"}],
        "freeBytes": 0 if state == "full" else 10**12, "totalBytes": 2 * 10**12,
    }  # fmt: skip


@pytest.mark.parametrize("language", ["en", "fr"])
def test_every_state_fits_the_screen(browser: Browser, box: ConsoleAppliance, language) -> None:
    (own,) = Client(box).ask("GET", "/v2/GetNodeInfo", node="self")["success"]
    nodes = {
        own: {"name": "home", "disks": [disk_in("working") | {"roles": ["backup"]}]},
        "b" * 64: {"name": "attic", "disks": list(map(disk_in, STATES))},
    }
    answers = {
        "v2/ListDisks?*": {"success": nodes, "error": {"c" * 64: "offline"}},
        "v2/GetDiskJobs?*": {"success": {own: {"jobs": [REPORT]}}},
        "v2/AcknowledgeDisk?*": {"success": {own: {}}},
        "api/box/disk-job": {"job": JOB, "directories": []},
    }
    with opened(browser) as (page, _):
        log_in(page, box)
        page.context.add_cookies([{"name": "gl_lang", "value": language, "url": box.url}])
        for path, value in answers.items():
            answer = in_french(value) if language == "fr" else value
            page.route(f"**/{path}", lambda route, _, answer=answer: route.fulfill(json=answer))
        page.goto(f"{box.url}/#/settings/disks")
        expect(
            page.get_by_text("is not responding").or_(page.get_by_text("data ne "))
        ).to_be_visible()
        assert "replace." not in page.inner_text("main")
        look(page, f"disks-states-{language}")
        buttons = page.get_by_role("listitem").filter(has_text="/srv/failing").get_by_role("button")
        with page.expect_request("**/AcknowledgeDisk?*") as sent:
            buttons.last.click()
        assert sent.value.post_data_json == {"disk": "failing"} and "b" * 64 in sent.value.url
        buttons.first.click()
        expect(page.get_by_role("dialog")).to_contain_text(
            "disk replace /srv/failing/data /mnt/new"
        )
        look(page, f"disks-command-{language}")
