"""Tests choosing a disk in the wizard, with a simulated host and a real privileged service."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.e2e.appliance import Appliance
from tests.e2e.browser import (
    PASSWORD,
    check_accessible,
    check_fits,
    opened,
    picture,
)
from tests.privileged.host import SimBox, SimDisk, SimPrivilegedService

HEALTHY = {"smart_status": {"passed": True}, "temperature": {"current": 31}}
FAILING = {"smart_status": {"passed": False}, "temperature": {"current": 58}}


@pytest.fixture
def machine() -> SimBox:
    """Simulate a Raspberry Pi with a new disk, a photo disk, a failing disk and a card reader."""
    return SimBox(
        SimDisk("mmcblk0", 32 * 10**9, "SC32G", tran="mmc", file_system="ext4", mounted="/"),
        SimDisk("sda", 4 * 10**12, "Samsung T7", "S1", smart=HEALTHY),
        SimDisk("sdb", 2 * 10**12, "WD Elements", "S2", file_system="ntfs", label="Photos"),
        SimDisk("sdc", 10**12, "Old Faithful", "S3", file_system="exfat", smart=FAILING),
        SimDisk("mmcblk1", 64 * 10**9, "EXTREME", "S4", tran="mmc"),
        with_folders=True,
    )


@pytest.fixture
def box(tmp_path: Path, machine: SimBox) -> Iterator[Appliance]:
    found = Appliance(tmp_path)
    mounts = str(tmp_path / "srv")
    privileged = SimPrivilegedService(
        found.caretaker, machine, {os.getuid()}, mounts=mounts, idle=300
    )
    found.start()
    try:
        yield found
        found.stop()
    finally:
        found.kill()
        privileged.end()


def claim(page: Page, box: Appliance) -> None:
    page.goto(f"{box.url}/#c={box.setup_code()}")
    page.locator("[name=password]").fill(PASSWORD)
    page.locator("main form .button.primary").click()
    expect(page).to_have_url(f"{box.url}/setup/storage")


def test_a_new_disk_is_proposed_and_used(browser: Browser, box: Appliance, machine: SimBox) -> None:
    with opened(browser) as (page, _):
        claim(page, box)
        new = page.get_by_role("radio", name="Samsung T7")
        expect(new).to_be_checked()
        expect(page.locator("label", has=new)).to_contain_text("4 TB, empty")
        expect(page.locator("label", has=new)).to_contain_text("Healthy, 31 °C")
        expect(page.get_by_role("radio", name="WD Elements")).to_be_visible()
        expect(page.get_by_role("radio", name="SC32G")).to_have_count(0)
        expect(page.get_by_label("To erase")).to_have_count(2)
        expect(page.get_by_label("To erase").filter(visible=True)).to_have_count(0)
        page.get_by_role("button", name="Next").click()
        expect(page.get_by_role("heading", level=1)).to_have_text("Start a cluster or join one?")
        expect(page.get_by_text("Your disk is ready. It writes")).to_be_visible()
        check_accessible(page)
        picture(page, "disk-speed")
    assert machine.disks["sda"].file_system == "ext4"
    assert machine.disks["sda"].mounted == f"{box.directory}/srv/disk-5b1e0c44"
    assert machine.disks["sdb"].label == "Photos"


def test_a_full_disk_goes_only_when_its_name_is_typed(
    browser: Browser, box: Appliance, machine: SimBox
) -> None:
    with opened(browser) as (page, watched):
        watched.tolerated = ["400 (Bad Request)"]
        claim(page, box)
        page.get_by_role("radio", name="WD Elements").check()
        erase = page.get_by_label("To erase this disk, type sdb")
        for typed in ("", "sda", "WD Elements"):
            erase.fill(typed)
            page.get_by_role("button", name="Next").click()
            expect(page.get_by_role("alert")).to_contain_text("This disk contains data")
            expect(page.get_by_role("radio", name="WD Elements")).to_be_checked()
            assert machine.disks["sdb"].label == "Photos"
        picture(page, "disk-unconfirmed")
        erase.fill("Sdb ")
        page.get_by_role("button", name="Next").click()
        expect(page.get_by_role("heading", level=1)).to_have_text("Start a cluster or join one?")
    assert machine.disks["sdb"].label == "garage-lite"


def test_a_disk_that_was_pulled_out_meanwhile(
    browser: Browser, box: Appliance, machine: SimBox
) -> None:
    with opened(browser) as (page, watched):
        watched.tolerated = ["400 (Bad Request)"]
        claim(page, box)
        del machine.disks["sda"]
        page.get_by_role("button", name="Next").click()
        expect(page.get_by_role("alert")).to_contain_text("no longer connected")
        expect(page.get_by_role("radio", name="Samsung T7")).to_have_count(0)


@pytest.mark.parametrize("locale", ["en-GB", "fr-FR"])
def test_how_it_looks(browser: Browser, box: Appliance, locale: str) -> None:
    with opened(browser, locale=locale) as (page, _):
        claim(page, box)
        page.get_by_role("radio", name="WD Elements").check()
        for (width, height), name in (((1280, 900), "wide"), ((360, 740), "narrow")):
            page.set_viewport_size({"width": width, "height": height})
            for scheme in ("light", "dark"):
                page.emulate_media(color_scheme=scheme)
                check_accessible(page)
                check_fits(page)
                picture(page, f"disks-{locale[:2]}-{name}-{scheme}")


def test_a_linux_disk_can_be_kept_or_erased(
    browser: Browser, box: Appliance, machine: SimBox
) -> None:
    uuid = "0123abcd-0000-4000-8000-000000000002"
    old = SimDisk("sdd", 10**12, "Laptop SSD", tran="sata", file_system="ext4", uuid=uuid)
    machine.plug(old)
    with opened(browser) as (page, _):
        claim(page, box)
        expect(page.get_by_role("radio", name="Laptop SSD")).to_have_count(2)
        expect(page.get_by_label("type sdd")).to_have_count(1)
        assert old.mounted is None
        page.get_by_role("radio", name="Keep the files").check()
        picture(page, "disk-reused")
        page.locator("main form .button.primary").click()
        expect(page).to_have_url(f"{box.url}/setup/cluster")
    assert (old.uuid, old.mounted) == (uuid, f"{box.directory}/srv/disk-0123abcd")
