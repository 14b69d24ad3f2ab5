"""Tests that the owners of a split cluster get back to one, by the guide and in the browser alone.

Commands only make the key with which rclone checks the result. `--log-cli-level=INFO` shows the
bytes that the box received when it joined again.
"""

from __future__ import annotations

import json
import logging
import random
import shutil
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from typing import NamedTuple

import pytest
from playwright.sync_api import Page, expect, sync_playwright

from tests.cluster.machines import Machine, home_network
from tests.e2e.browser import NAME, launch, opened
from tests.e2e.default_boxes import (
    SLOW_MS,
    Box,
    card,
    chromium_on,
    claim,
    open_bucket,
    open_panel,
    press,
    see_closed,
    see_health,
    set_up,
    type_into,
)
from tests.e2e.files_page import header
from tests.e2e.membership_pages import (
    SET_ASIDE,
    SPLIT,
    UNAVAILABLE,
    agree,
    delete_set_aside_files,
    follow,
    import_set_aside_files,
    join_again,
    look,
    open_choices,
    open_dialog,
    see_heading,
)
from tests.e2e.networks import run_on
from tests.e2e.overview_page import details_of, problem
from tests.support.requirements import require_programs
from tests.support.tiers import ROOT

log = logging.getLogger(__name__)

LACKED_BYTES = 3_000_000
"""The size of what the two boxes get while the third is cut off."""


class Household(NamedTuple):
    computer: Machine
    boxes: list[Box]
    majority: Page
    """The console of the first box."""
    minority: Page
    """The console of the third box, which will be cut off."""


def add(page: Page, box: Box, location: str) -> None:
    box.switch_on()
    code = box.setup_code()
    open_panel(page, "nodes")
    press(page.get_by_role("listitem").filter(has_text=box.machine.host), "nearby.take_in")
    dialog = page.get_by_role("dialog")
    type_into(dialog, "nearby.code", code)
    type_into(dialog, "nearby.zone", location)
    press(dialog, "nearby.take_in")
    see_closed(dialog)
    expect(page.locator(".node-cards")).to_contain_text(location, timeout=SLOW_MS)


@pytest.fixture
def household(tmp_path: Path) -> Iterator[Household]:
    """Provide a cluster of three boxes, with the empty bucket "files"."""
    require_programs("chromium", "rclone")
    with ExitStack() as stack:
        computer, *machines = stack.enter_context(home_network(4))
        boxes = [Box(machine, tmp_path / f"{machine.host}.log") for machine in machines]
        for box in boxes:
            stack.callback(box.destroy)
        names = {NAME: machines[0].host, "garage-3.local": machines[2].host}
        playwright = stack.enter_context(sync_playwright())
        browser = launch(playwright, names, chromium_on(computer, tmp_path))
        page, watched = stack.enter_context(opened(stack.enter_context(closing(browser))))
        watched.hosts.update(names)
        watched.tolerated = [UNAVAILABLE]
        boxes[0].switch_on()
        set_up(page, boxes[0])
        add(page, boxes[1], "Office")
        add(page, boxes[2], "Parents")
        other = page.context.new_page()
        claim(other, boxes[2], "garage-3.local")
        yield Household(computer, boxes, page, other)


def real_folder(path: Path) -> Path:
    """Collect pages, pictures, scripts and one large program."""
    for name in ("manual", "console/static"):
        shutil.copytree(ROOT / "garage_lite/web" / name, path / name)
    shutil.copy(str(shutil.which("rclone")), path)
    return path


def new_photos(path: Path, total_bytes: int) -> Path:
    """Make files that, like photos, can't be compressed."""
    path.mkdir()
    for number in range(4):
        content = random.Random(f"{path.name}{number}").randbytes(total_bytes // 4)
        (path / f"{number}.raw").write_bytes(content)
    return path


def files_in(folder: Path) -> list[Path]:
    return [path for path in folder.rglob("*") if path.is_file()]


def upload_folder(page: Page, folder: Path) -> None:
    page.bring_to_front()
    open_bucket(page, "files")
    expect(header(page).get_by_role("button", name="Add", exact=True)).to_be_visible()
    expect(page.locator(".spinner")).to_have_count(0)
    page.get_by_test_id("folder").set_input_files(folder)
    done = page.get_by_text(f"{len(files_in(folder))} files uploaded")
    expect(done).to_be_visible(timeout=SLOW_MS)
    page.reload()


def change_routes(verb: str, box: Box, others: list[Box]) -> None:
    """Add or delete routes that drop the traffic between boxes. The browser reaches them all."""
    for other in others:
        run_on(box.machine, "ip", "route", verb, "blackhole", other.machine.host)
        run_on(other.machine, "ip", "route", verb, "blackhole", box.machine.host)


def received_bytes(box: Box) -> int:
    """Return all that the box's network interface has received, also from the browser."""
    return int(run_on(box.machine, "cat", "/sys/class/net/eth0/statistics/rx_bytes"))


def declare_the_others_gone(page: Page) -> None:
    open_panel(page, "overview")
    follow(page, "These boxes are gone")
    expect(page.get_by_text("splits your boxes into two groups")).to_be_visible(timeout=SLOW_MS)
    look(page, "cut-off-gone")
    page.get_by_role("button", name="Go on without").click()
    agree(page.get_by_role("dialog"), "Remove and accept the risk")


def see_the_split_from_the_majority(page: Page) -> None:
    open_choices(page, SPLIT, "majority")
    expect(page.locator(".card h2").first).to_have_text("Keep this group")
    open_panel(page, "nodes")
    expect(card(page, "garage-3").locator(".tag")).to_have_text("In the other group")
    for name in ("garage", "garage-2"):
        expect(card(page, name).locator(".tag")).to_contain_text("Online")
    look(page, "majority-nodes")
    open_panel(page, "overview")
    expect(page.get_by_role("main")).not_to_contain_text("Last contact")
    problem(page, "You can keep this group").get_by_role("button", name="What to do").click()
    follow(page, "This box is gone")
    expect(page.get_by_text("garage-3 is running, but has gone on without")).to_be_visible()
    expect(page.get_by_text("since the split is only there")).to_be_visible(timeout=SLOW_MS)
    expect(page.get_by_role("button", name="Go on without garage-3")).to_be_visible()
    look(page, "majority-gone")


def see_the_split_from_the_minority(page: Page) -> None:
    open_panel(page, "nodes")
    for name in ("garage", "garage-2"):
        expect(card(page, name).locator(".tag")).to_have_text("In the other group")
        expect(card(page, name).get_by_role("button")).to_have_text(["Remove"])
    look(page, "minority-nodes")
    open_choices(page, SPLIT, "minority")
    expect(page.locator(".card h2").first).to_have_text("Join again")
    dialog = open_dialog(page, "Go on alone")
    expect(dialog).to_contain_text("All the content is here.")
    expect(dialog).to_contain_text("revoked there still work")
    look(page, "minority-alone-dialog")
    dialog.get_by_role("button", name="Cancel").click()


def check_with_rclone(home: Household, expected: Path) -> None:
    made = json.loads(home.boxes[0].run("json-api", "CreateKey", '{"name": "check"}').stdout)
    assert home.boxes[0].run("bucket", "allow", "--read", "--key", "check", "files").returncode == 0
    for box in home.boxes:
        run_on(
            home.computer,
            *("env", "-i", "PATH=/usr/bin", "rclone", "--config", "/dev/null"),
            *("check", "--download", str(expected), ":s3:files"),
            *("--s3-provider", "Other", "--s3-region", "garage"),
            *("--s3-endpoint", f"http://{box.machine.host}:3900"),
            *("--s3-access-key-id", made["accessKeyId"]),
            *("--s3-secret-access-key", made["secretAccessKey"]),
        )


@pytest.mark.timeout(1800)
def test_two_groups_become_one_cluster_with_every_file(
    household: Household, tmp_path: Path
) -> None:
    *others, cut_off = household.boxes
    majority, minority, expected = household.majority, household.minority, tmp_path / "expected"
    folder = real_folder(expected / "archive")
    before = received_bytes(cut_off)
    upload_folder(majority, folder)
    see_health(majority, "health.good")
    first_copy = received_bytes(cut_off) - before

    change_routes("add", cut_off, others)
    declare_the_others_gone(minority)
    upload_folder(minority, new_photos(expected / "garden", 2_000_000))
    upload_folder(majority, new_photos(expected / "holiday", LACKED_BYTES))
    before = received_bytes(cut_off)
    change_routes("del", cut_off, others)

    see_the_split_from_the_majority(majority)
    see_the_split_from_the_minority(minority)
    join_again(minority)
    import_set_aside_files(minority)
    open_panel(majority, "overview")
    see_heading(majority, "Something needs your attention")
    set_aside = problem(majority, f"garage-3 {SET_ASIDE}")
    expect(details_of(set_aside, timeout=SLOW_MS)).to_contain_text("that box’s own console")
    look(majority, "majority-set-aside")
    delete_set_aside_files(minority)
    for page in (minority, majority):
        see_health(page, "health.good")
        open_panel(page, "nodes")
        states = page.locator(".node-cards h2 + .tag")
        expect(states).to_have_text(["Online"] * 3, timeout=SLOW_MS)
    second_copy = received_bytes(cut_off) - before

    check_with_rclone(household, expected)
    sizes = [path.stat().st_size for path in files_in(folder)]
    log.info("The folder has %d files and %d bytes.", len(sizes), sum(sizes))
    log.info("The box received %d bytes for it, and %d to join again.", first_copy, second_copy)
    assert LACKED_BYTES < second_copy < LACKED_BYTES + first_copy / 5
