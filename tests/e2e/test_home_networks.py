"""Follows the guide from an empty box to a shared folder of photos, in each kind of home network.

The IPv6 prefixes are those for documentation, which the box takes for public ones.
"""

from __future__ import annotations

from contextlib import ExitStack, closing

import pytest
from playwright.sync_api import expect, sync_playwright

from tests.cluster.machines import home_network
from tests.e2e.browser import NAME, PASSWORD, launch, opened
from tests.e2e.default_boxes import SLOW_MS, Box, chromium_on, open_first_files, press, t
from tests.e2e.networks import add_addresses, look_up, post_form, remove_ipv4, run_on
from tests.e2e.photos import noisy
from tests.support.requirements import require_programs
from tests.support.waiting import until

IPV4_GROUP, IPV6_GROUP = "224.0.0.251", "ff02::fb"


@pytest.fixture
def stack():
    require_programs("chromium", "curl")
    with ExitStack() as found:
        yield found


def home(stack, families, count=2):
    machines = stack.enter_context(home_network(count))
    for number, machine in enumerate(machines, 11):
        if "6" in families:
            add_addresses(machine, f"fe80::{number}/64", f"2001:db8:77::{number}/64")
        if "4" not in families:
            remove_ipv4(machine)
    return machines


def switched_on(stack, machine, log):
    box = Box(machine, log)
    stack.callback(box.destroy)
    box.switch_on()
    box.setup_code()
    return box


def browser_on(stack, machine, address, directory):
    playwright = stack.enter_context(sync_playwright())
    names = {NAME: f"[{address}]" if ":" in address else address}
    return stack.enter_context(closing(launch(playwright, names, chromium_on(machine, directory))))


@pytest.mark.parametrize(
    ("families", "groups", "announced"),
    [
        ("ipv4", [IPV4_GROUP], ["192.168.1.11"]),
        ("ipv4+6", [IPV4_GROUP, IPV6_GROUP], ["192.168.1.11", "2001:db8:77::11"]),
        ("ipv6", [IPV6_GROUP], ["2001:db8:77::11"]),
    ],
    ids=["ipv4", "both", "ipv6"],
)
def test_from_an_empty_box_to_shared_photos(stack, tmp_path, families, groups, announced):
    machine, laptop = home(stack, families)
    box = switched_on(stack, machine, tmp_path / "log")
    for group in groups:
        found = look_up(laptop, group)
        assert found == announced
    browser = browser_on(stack, laptop, found[-1], tmp_path)  # Browsers prefer IPv6.
    page, _ = stack.enter_context(opened(browser))
    open_first_files(page, box)

    folder = tmp_path / "Holiday"
    folder.mkdir()
    for number in range(3):
        (folder / f"IMG_{number}.jpg").write_bytes(noisy(page, 400 + number, 300))
    page.get_by_test_id("folder").set_input_files(folder)
    expect(page.get_by_text("3 files uploaded")).to_be_visible(timeout=SLOW_MS)
    page.get_by_role("link", name="Holiday").click()
    expect(page.get_by_role("button", name="IMG_2.jpg", exact=True)).to_be_visible()
    page.get_by_role("button", name="Share").first.click()
    dialog = page.get_by_role("dialog")
    press(dialog, "sharing.make")
    expect(dialog.get_by_text(t("sharing.home_only"))).to_be_visible()
    url = dialog.locator("code").inner_text()
    assert url.startswith(f"http://{NAME}:3900/_s/")

    visitor, _ = stack.enter_context(opened(browser))
    visitor.goto(url)
    for photo in folder.iterdir():
        address = visitor.get_by_role("link", name=photo.name).first.evaluate("link => link.href")
        content = visitor.evaluate(
            "async url => [...new Uint8Array(await (await fetch(url)).arrayBuffer())]", address
        )
        assert bytes(content) == photo.read_bytes()


def test_every_prefix_of_the_box_is_at_home_and_no_other(stack, tmp_path):
    machine, laptop = home(stack, "6")
    box = switched_on(stack, machine, tmp_path / "log")
    add_addresses(machine, "fd00::11/64")
    add_addresses(laptop, "2001:db8:88::12/64")
    for each in (machine, laptop):
        run_on(each, "ip", "-6", "route", "add", "default", "dev", "eth0")
    look_up(laptop, IPV6_GROUP)

    def claim(source, target, code="AAAA-AAAA"):
        url, fields = f"http://[{target}]/setup/claim", {"code": code, "password": PASSWORD}
        return post_form(laptop, url, "--interface", source, **fields)

    status, text = claim("2001:db8:88::12", "2001:db8:77::11", box.setup_code())
    assert status == 403 and "its local network" in text and f"http://{NAME}" in text
    status, text = claim("2001:db8:77::12", "fd00::11")
    assert status == 403 and "its local network" not in text, "a neighbour still needs the code"
    add_addresses(machine, "2001:db8:88::11/64")  # The provider has changed the prefix.
    assert claim("2001:db8:88::12", "fd00::11", box.setup_code())[0] == 303
    until(lambda: "2001:db8:88::11" in look_up(laptop, IPV6_GROUP), 60)


def test_a_second_box_is_added_without_ipv4(stack, tmp_path):
    first, second, laptop = home(stack, "6", 3)
    box = switched_on(stack, first, tmp_path / "first")
    (address,) = look_up(laptop, IPV6_GROUP)
    page, _ = stack.enter_context(opened(browser_on(stack, laptop, address, tmp_path)))
    open_first_files(page, box)
    code = switched_on(stack, second, tmp_path / "second").setup_code()
    page.goto(f"http://{NAME}/#/nodes")
    expect(page.get_by_text("2001:db8:77::12")).to_be_visible(timeout=SLOW_MS)
    press(page, "nearby.take_in")
    dialog = page.get_by_role("dialog")
    dialog.get_by_label(t("nearby.code")).fill(code)
    dialog.get_by_label(t("nearby.zone")).fill("Attic")
    press(dialog, "nearby.take_in")
    expect(page.get_by_text(t("nearby.done", name="garage-2"))).to_be_visible(timeout=SLOW_MS)
