"""Tests host administration in the console, with a simulated host and a real privileged service."""

from __future__ import annotations

import os
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, expect

from tests.e2e.browser import check_accessible, check_fits, opened, picture
from tests.e2e.conftest import ConsoleNode
from tests.e2e.console_appliance import ConsoleAppliance
from tests.privileged.host import SimBox, SimPrivilegedService
from tests.support.waiting import until


@pytest.fixture
def machine() -> SimBox:
    """Simulate a Raspberry Pi whose clock has not been set by a time server."""
    return SimBox()


@pytest.fixture
def box(tmp_path: Path, machine: SimBox) -> Iterator[ConsoleAppliance]:
    found = ConsoleAppliance(tmp_path)
    privileged = SimPrivilegedService(found.caretaker, machine, {os.getuid()}, idle=300)
    found.start()
    try:
        found.set_up(finish=True)
        yield found
        found.stop()
    finally:
        found.kill()
        privileged.end()


def test_its_owner_needs_no_shell(browser: Browser, box: ConsoleAppliance, machine: SimBox) -> None:
    with opened(browser) as (page, watched):
        page.context.add_cookies([{"name": "gl_s", "value": box.log_in(), "url": box.url}])
        page.goto(f"{box.url}/#/settings/system")
        own = page.locator("section", has=page.get_by_role("heading", name="This box", exact=True))
        expect(own.get_by_text("The clock is not synchronized")).to_be_visible()
        own.scroll_into_view_if_needed()
        picture(page, "settings-box")
        machine.synchronised = True  # the network came up a moment before the click
        watched.tolerated = ["400 (Bad Request)"]
        own.get_by_role("button", name="Set the clock").click()
        expect(
            page.get_by_text("The clock is already synchronized with time servers.")
        ).to_be_visible()
        assert not any(words[0] == "systemd-run" for words in machine.ran)
        machine.synchronised = False
        own.get_by_role("button", name="Set the clock").click()
        expect(own.get_by_role("button", name="Set the clock")).to_be_enabled()
        until(lambda: machine.clock is not None, sleep=lambda s: page.wait_for_timeout(1000 * s))
        assert abs(machine.clock - time.time()) < 60

        own.get_by_role("button", name="Connect to Wi-Fi").click()
        dialog = page.get_by_role("dialog")
        dialog.get_by_label("Network name (SSID)").fill("Café #1")
        dialog.get_by_label("Wi-Fi password").fill("correct horse")
        dialog.get_by_label("Country").fill("fr")
        check_accessible(page)
        picture(page, "settings-wifi")
        dialog.get_by_role("button", name="Connect to Wi-Fi").click()
        expect(page.get_by_text("The box is connecting to the network.")).to_be_visible()
        joined = machine.files["/etc/wpa_supplicant/wpa_supplicant-wlan0.conf"]
        assert joined.startswith("country=FR\n") and "Café #1".encode().hex() in joined

        page.set_viewport_size({"width": 360, "height": 740})
        own.get_by_role("button", name="Shut down").click()
        check_accessible(page)
        check_fits(page)
        picture(page, "settings-off")
        page.get_by_role("dialog").get_by_role("button", name="Shut down").click()
        expect(page.get_by_text("Unplug it once")).to_be_visible()
        assert machine.ended == "poweroff"


def test_where_nobody_is_root(browser: Browser, node: ConsoleNode) -> None:
    """Without a privileged service, the clock is shown but no actions are offered."""
    with opened(browser) as (page, _):
        page.context.add_cookies([{"name": "gl_s", "value": node.log_in(), "url": node.url}])
        page.goto(f"{node.url}/#/settings/system")
        own = page.locator("section", has=page.get_by_role("heading", name="This box", exact=True))
        expect(own.get_by_text("System time:")).to_be_visible()
        expect(own.get_by_role("button")).to_have_count(0)
