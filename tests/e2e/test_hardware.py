"""What the wizard and the console say about SMART, and dismissing a report of low voltage."""

from __future__ import annotations

from pathlib import Path

import pytest
from playwright.sync_api import Browser, expect

from tests.e2e.browser import PASSWORD, opened
from tests.e2e.conftest import ConsoleNode
from tests.e2e.console_appliance import ConsoleAppliance
from tests.e2e.overview_page import details_of, problem
from tests.support.requirements import require_programs, require_root
from tests.support.waiting import until

AS_PI_5 = """
mount -t tmpfs none /sys/firmware && mount -t tmpfs none /sys/bus/platform/drivers
mkdir -p /sys/bus/platform/drivers/raspberrypi-firmware /sys/firmware/devicetree/base/chosen/power
printf '\\0\\0\\0\\2' >/sys/firmware/devicetree/base/chosen/power/power_reset
mount --bind "$0" /proc/sys/kernel/random/boot_id
exec "$@"
"""


class Pi5(ConsoleNode):
    """A node whose private view of /sys says that low voltage has switched the board off."""

    def _command(self) -> list[str]:
        boot_id = str(self.directory / "boot_id")
        return ["unshare", "--mount", "sh", "-ec", AS_PI_5, boot_id, *super()._command()]

    def start_machine(self, boot_id: str) -> None:
        (self.directory / "boot_id").write_text(boot_id)
        self.start()

    def is_low(self) -> bool:
        troubles = self.asked("ListClusterTroubles")["troubles"]
        return "undervoltage" in [each["kind"] for each in troubles]


@pytest.mark.timeout(400)
def test_low_voltage_is_dismissed_until_the_power_is_lost(browser: Browser, tmp_path: Path) -> None:
    require_root("a mount namespace")
    require_programs("unshare")
    node = Pi5(tmp_path)
    try:
        node.start_machine("first")
        node.lay_out()
        until(node.is_low, 90, pause=0.5)
        with opened(browser) as (page, _):
            page.context.add_cookies([{"name": "gl_s", "value": node.claim(), "url": node.url}])
            page.goto(f"{node.url}/#/overview")
            details = details_of(problem(page, "The power supply of this box has been too weak."))
            expect(details).to_contain_text("supply voltage")
            details.get_by_role("button", name="Dismiss the warning").click()
            page.get_by_role("dialog").get_by_role("button", name="Dismiss the warning").click()
            expect(page.get_by_role("dialog")).to_have_count(0)
        node.stop()
        node.start_machine("second")
        until(lambda: not node.is_low(), 90, pause=0.5)
        node.kill()
        node.start_machine("third")
        until(node.is_low, 90, pause=0.5)
        node.cli("node", "acknowledge-undervoltage")
        until(lambda: not node.is_low(), 90, pause=0.5)
    finally:
        node.kill()


def test_the_wizard_and_the_console_say_why_a_disk_is_not_watched(
    browser: Browser, tmp_path: Path, monkeypatch
) -> None:
    """No disk gives a result here, but the reason depends on the machine."""
    (smartctl := tmp_path / "smartctl").write_text("#!/bin/sh\necho {}\n")
    smartctl.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    box = ConsoleAppliance(tmp_path)
    try:
        box.start()
        with opened(browser) as (page, _):
            page.goto(box.url)
            page.get_by_label("Setup code").fill(box.setup_code())
            page.get_by_label("New password", exact=True).fill(PASSWORD)
            page.get_by_role("button", name="Start").click()
            page.get_by_role("radio", name="Another folder").check()
            page.get_by_label("Folder", exact=True).fill(str(box.storage))
            page.get_by_role("button", name="Next").click()
            said = page.get_by_text("can’t be watched: ").inner_text()
            why = said.partition(": ")[2].rstrip(".")
            page.context.add_cookies([{"name": "gl_lang", "value": "fr", "url": box.url}])
            page.reload()
            french = page.get_by_text("ne peut pas être surveillé").inner_text()
            assert why not in french
            box.set_up_claimed(f"gl_s={box.log_in()}", finish=True)
            until(lambda: f"not read: {why}" in box.cli("disk", "list"), 90, pause=3)
            page.goto(f"{box.url}/#/settings/disks")
            expect(page.get_by_text(french)).to_be_visible()
    finally:
        box.kill()
