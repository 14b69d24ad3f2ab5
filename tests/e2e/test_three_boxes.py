"""Tests the life of a cluster through the browser only, with every port and setting at its default.

The test reads nothing from a box but its setup code, which the owner sees on the box's screen.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect, sync_playwright

from tests.cluster.machines import Machine, home_network
from tests.e2e.browser import NAME, PASSWORD, check_accessible, check_fits, launch, opened, picture
from tests.e2e.default_boxes import (
    CONTENT,
    SLOW_MS,
    Box,
    card,
    chromium_on,
    claim,
    download,
    open_bucket,
    open_panel,
    press,
    see_closed,
    see_health,
    set_up,
    t,
    type_into,
    upload_in_browser,
)
from tests.e2e.files_page import from_header_menu, header, select, toast
from tests.e2e.overview_page import problem
from tests.support.requirements import require_programs

SPARE_NAME = "garage-4.local"


@pytest.fixture
def network() -> Iterator[list[Machine]]:
    """Provide the owner's computer and four more machines."""
    require_programs("chromium")
    with home_network(5) as found:
        yield found


@pytest.fixture
def boxes(network: list[Machine], tmp_path: Path) -> Iterator[list[Box]]:
    """Provide three boxes and a spare one, all switched off."""
    with ExitStack() as stop:
        found = [Box(host, tmp_path / f"{host.host}.log") for host in network[1:]]
        for box in found:
            stop.callback(box.destroy)
        yield found


def look(page: Page, name: str) -> None:
    check_accessible(page)
    for width in (360, 1280):
        page.set_viewport_size({"width": width, "height": 900})
        check_fits(page)
        picture(page, f"three-boxes-{name}-{width}")


def add(page: Page, box: Box, location: str, name: str, is_second: bool = False) -> None:
    code = box.setup_code()
    open_panel(page, "nodes")
    listed = page.get_by_role("listitem").filter(has_text=box.machine.host)
    press(listed, "nearby.take_in")
    dialog = page.get_by_role("dialog")
    expect(dialog.locator("datalist option[value=Home]")).to_have_count(1)
    expect(dialog.get_by_text(t("network.two_nodes"))).to_have_count(int(is_second))
    type_into(dialog, "nearby.code", code)
    type_into(dialog, "nearby.zone", location)
    if is_second:
        look(page, "add")
    press(dialog, "nearby.take_in")
    see_closed(dialog)
    expect(listed.get_by_role("button", name=t("nearby.take_in"))).to_have_count(0)
    expect(card(page, name)).to_contain_text(location, timeout=SLOW_MS)


def remove_lost_node(page: Page, name: str, copies: int) -> None:
    """Follow the only button of the problem, and confirm once."""
    open_panel(page, "overview")
    offline = problem(page, f"{name} is offline, so check its power and its network.")
    expect(offline).to_be_visible()
    look(page, f"{name}-offline")
    offline.get_by_role("link", name=t("offline.gone", n=1)).click()
    expect(page.get_by_role("heading", name=t("gone.safe"), exact=True)).to_be_visible(
        timeout=SLOW_MS
    )
    expect(
        page.get_by_text(t("gone.fewer" if copies < 3 else "gone.same", n=copies))
    ).to_be_visible()
    look(page, f"{name}-verdict")
    dialog = page.get_by_role("dialog")
    press(page, "gone.without", names=name)
    type_into(dialog, "settings.password", PASSWORD)
    look(page, f"{name}-confirm")
    press(dialog, "gone.remove", names=name)
    see_closed(dialog)
    expect(page.locator(".health")).to_contain_text(t("gone.done", n=1, names=name))
    expect(page.get_by_text(t("gone.add_text"))).to_have_count(int(copies < 3), timeout=SLOW_MS)
    look(page, f"{name}-removed")
    see_health(page, "health.good" if copies > 1 else "health.one_copy")
    open_panel(page, "nodes")
    expect(card(page, "garage")).to_be_visible()
    expect(page.locator(".node-cards")).not_to_contain_text(t("nodes.off"))


def lose_one_of_two(page: Page, box: Box) -> None:
    see_health(page, "health.good")
    box.destroy()
    see_health(page, "health.read_only")
    assert download(page, "before.bin") == CONTENT
    file = {"name": "waiting.bin", "mimeType": "application/octet-stream", "buffer": CONTENT}
    page.get_by_test_id("files").set_input_files(file)
    expect(page.get_by_text(t("error.nodes_offline")).first).to_be_visible(timeout=60_000)
    remove_lost_node(page, "garage-2", copies=1)
    upload_in_browser(page, "alone.bin")


def see_why_the_port_stays_closed(page: Page) -> None:
    """The network has no router. The console shows the node's own reason."""
    open_panel(page, "nodes")
    press(page, "reach.button")
    expect(page.get_by_text(t("network.port_hint"))).to_be_visible()
    press(page, "reach.open")
    expect(page.get_by_role("dialog")).to_contain_text("network has no router")
    look(page, "router")
    press(page.get_by_role("dialog"), "close")


def check_versioning(page: Page) -> None:
    open_bucket(page, "settings")
    page.get_by_role("link", name=t("pages.protection")).click()
    expect(page.get_by_label(t("versions.keep_for"))).to_have_value("30")
    expect(page.get_by_text(t("exposure.tag_enabled"), exact=True)).to_be_visible()


def delete(page: Page, name: str) -> None:
    open_bucket(page, "files")
    select(page, name)
    press(header(page), "delete")
    expect(toast(page, t("folders.binned_one", name=name))).to_be_visible(timeout=SLOW_MS)
    expect(page.get_by_role("button", name=name, exact=True)).to_have_count(0)


def restore(page: Page, name: str) -> None:
    open_bucket(page, "files")
    from_header_menu(page, t("browser.deleted_here"))
    expect(page.get_by_role("list", name=t("versions.deleted"))).to_contain_text(name)
    press(page, "versions.restore")
    expect(
        page.get_by_text(t("folders.restore_done", n=1, size="").partition("(")[0])
    ).to_be_visible()


@pytest.mark.timeout(1200)
def test_set_up_pair_lose_replace_and_restore(network, boxes, tmp_path):
    chromium = chromium_on(network[0], tmp_path)
    first, second, third, spare = boxes
    names = {NAME: first.machine.host, SPARE_NAME: spare.machine.host}
    first.switch_on()
    with (
        sync_playwright() as playwright,
        closing(launch(playwright, names, chromium)) as browser,
        opened(browser) as (page, watched),
    ):
        watched.hosts.add(SPARE_NAME)
        watched.tolerated = ["503 (Service Unavailable)"]
        set_up(page, first)
        second.switch_on()  # one at a time, so that their names are numbered in this order
        check_versioning(page)
        upload_in_browser(page, "before.bin")
        see_why_the_port_stays_closed(page)

        add(page, second, "Office", "garage-2", is_second=True)
        lose_one_of_two(page, second)
        second.switch_on()  # with an empty disk, it is a new box
        add(page, second, "Office", "garage-2", is_second=True)
        third.switch_on()
        add(page, third, "Parents", "garage-3")
        see_health(page, "health.good")

        third.destroy()
        spare.switch_on()
        see_health(page, "health.degraded")
        upload_in_browser(page, "meanwhile.bin")
        delete(page, "before.bin")
        add(page, spare, "Parents", "garage-4")
        remove_lost_node(page, "garage-3", copies=3)

        # With the replacement, the cluster again survives the loss of a box.
        claim(page, spare, SPARE_NAME)
        open_panel(page, "overview")
        first.destroy()
        restore(page, "before.bin")
        assert download(page, "before.bin") == download(page, "meanwhile.bin") == CONTENT
