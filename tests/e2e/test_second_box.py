"""Tests that a second appliance joins by invitation, or replaces a lost one by its recovery kit."""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.cluster.agreement import settle
from tests.e2e.appliance import Appliance
from tests.e2e.browser import PASSWORD, check_accessible, opened, picture
from tests.support.process import NodeProcess, without_secret
from tests.support.waiting import until


@pytest.fixture
def boxes(tmp_path: Path) -> Iterator[list[Appliance]]:
    """Provide two appliances. The first is set up, and the second is unclaimed."""
    with ExitStack() as stop:
        found = []
        for name in ("first", "second"):
            (tmp_path / name).mkdir()
            box = Appliance(tmp_path / name)
            box.start()
            stop.callback(box.kill)
            found.append(box)
        found[0].set_up()
        yield found


def to_the_cluster_page(page: Page, box: Appliance) -> None:
    page.goto(f"{box.url}/#c={box.setup_code()}")
    page.get_by_label("New password", exact=True).fill(PASSWORD)
    page.get_by_role("button", name="Start").click()
    page.get_by_role("radio", name="Another folder").check()
    page.get_by_label("Folder", exact=True).fill(str(box.storage))
    page.get_by_label("Join other boxes or recover a lost one").check()
    page.get_by_role("button", name="Next").click()


def roles(box: Appliance) -> list[str]:
    layout = box.asked("GetClusterLayout")
    return sorted(role["zone"] for role in layout["roles"])


def test_by_an_invitation(browser: Browser, boxes: list[Appliance]) -> None:
    first, second = boxes
    with opened(browser) as (page, watched):
        watched.tolerated = ["400 (Bad Request)"]
        to_the_cluster_page(page, second)
        page.get_by_role("radio", name="Join an existing cluster").check()
        invitation = first.cli("node", "invite", "-q").strip()
        page.get_by_label("Invitation", exact=True).fill(invitation[:-2] + "00")
        page.get_by_role("button", name="Next").click()
        expect(page.get_by_role("alert")).to_contain_text("has a typo")
        expect(page.get_by_text("sees all access keys")).to_be_visible()
        picture(page, "join-wrong")
        page.get_by_label("Invitation", exact=True).fill(invitation)
        page.get_by_role("button", name="Next").click()
        expect(page.get_by_text("Locations in this cluster: home.")).to_be_visible()
        expect(page.get_by_text("has only local addresses")).to_be_visible()
        page.get_by_label("Location", exact=True).fill("parents")
        page.get_by_label("Let this home read its files").check()
        picture(page, "join-place")
        form = page.locator("form.card")
        form.dispatch_event("submit")  # shows the form's state while it waits for the response
        expect(page.get_by_role("button", name="Starting the box")).to_be_disabled()
        form.evaluate("form => form.submit()")
        title = page.get_by_role("heading", level=1)
        expect(title).to_have_text("Your box is ready", timeout=60_000)
        expect(page.get_by_text("Add boxes only if")).to_have_count(0)
        limit_the_line(page, second)
    settle(boxes)
    assert roles(first) == roles(second) == ["home", "parents"]
    assert [box.cli("worker", "get", "offline-reading").split()[-1] for box in boxes] == ["0", "1"]
    layout = json.loads(second.cli("json-api", "GetClusterStatus"))
    assert layout["layoutVersion"] == 2


def limit_the_line(page: Page, box: Appliance) -> None:
    """Set and remove an evening bandwidth limit, as for a home uplink that has other uses."""
    page.goto(f"{box.url}/#/settings/network")
    own = page.locator("section", has=page.get_by_role("heading", name="Bandwidth limit"))
    expect(own.get_by_text("No limit is set.")).to_be_visible()
    own.get_by_role("button", name="Set a limit").click()
    page.get_by_label("Mbit/s").fill("7.5")
    page.get_by_label("From").fill("18:00")
    page.get_by_label("To", exact=True).fill("23:30")
    check_accessible(page)
    picture(page, "settings-line")
    page.get_by_role("button", name="Save").click()
    expect(own.get_by_text("Limited to 7.5 Mbit/s from 18:00 to 23:30.")).to_be_visible()
    assert "937500 18:00-23:30" in box.cli("worker", "get", "peer-bandwidth")
    own.get_by_role("button", name="Set a limit").click()
    expect(page.get_by_label("From")).to_have_value("18:00")
    page.get_by_label("Mbit/s").fill("")
    page.get_by_role("button", name="Save").click()
    expect(own.get_by_text("No limit is set.")).to_be_visible()


def test_the_secret_alone_opens_nothing(boxes: list[Appliance], tmp_path: Path) -> None:
    """A removed appliance still knows the cluster secret, and can generate a new node key."""
    first, second = boxes
    second.set_up(zone="parents", cluster="join", join=first.cli("node", "invite", "-q").strip())
    first.cli("node", "remove", "--yes", second.cli("node", "id", "-q").strip().split("@")[0])
    (tmp_path / "again" / "meta").mkdir(parents=True)
    again = NodeProcess(tmp_path / "again")
    without_secret(again)
    shutil.copy(second.storage / "meta" / "joined.toml", tmp_path / "again" / "meta")
    with again.running(lay_out=False, stop=False):
        name = again.cli("node", "id", "-q")[:16]
        until(lambda: f"node {name} is not admitted" in again.log_tail(), log=again.log_tail)
        assert json.loads(again.cli("json-api", "GetClusterHealth"))["connectedNodes"] == 1


def test_with_new_settings_on_the_old_disk(boxes: list[Appliance]) -> None:
    """The memory card has failed, but the data disk is intact."""
    first, second = boxes
    invitation = first.cli("node", "invite", "-q").strip()
    second.set_up(zone="parents", cluster="join", join=invitation)
    settle(boxes)
    second.kill()
    shutil.rmtree(second.directory / "state")
    second.code_file.unlink(missing_ok=True)  # this file was on the card too
    second.start()
    second.set_up(zone="parents")
    settle(boxes)
    assert roles(first) == roles(second) == ["home", "parents"]


def test_a_joining_box_reuses_the_spelling_of_a_place(boxes: list[Appliance]) -> None:
    first, second = boxes
    second.set_up(
        zone=" H\u00d4ME ", cluster="join", join=first.cli("node", "invite", "-q").strip()
    )
    assert roles(second) == ["home", "home"]


def test_a_joining_box_gets_its_storage_limit(boxes: list[Appliance]) -> None:
    first, second = boxes
    second.set_up(zone="parents", cluster="join", join=first.cli("node", "invite", "-q").strip())
    joined = second.cli("node", "id", "-q")[:64]
    nodes = json.loads(second.cli("json-api", "GetClusterStatus"))["nodes"]
    (own,) = (node for node in nodes if node["id"] == joined)
    assert own["storageLimit"]["limit"] == own["role"]["capacity"] > 0


def test_by_a_recovery_kit(browser: Browser, boxes: list[Appliance]) -> None:
    first, second = boxes
    made = json.loads(first.cli("json-api", "CreateRecoveryKit"))
    kit = first.directory / "kit.txt"
    kit.write_text(made["kit"])
    name = first.cli("node", "id", "-q")
    first.kill()
    shutil.rmtree(first.storage)
    with opened(browser) as (page, watched):
        watched.tolerated = ["400 (Bad Request)"]
        to_the_cluster_page(page, second)
        page.get_by_role("radio", name="Recover a lost box").check()
        page.get_by_label("Recovery kit file").set_input_files(kit)
        page.get_by_label("Recovery phrase (six words)", exact=True).fill(
            "not the right words at all"
        )
        page.get_by_role("button", name="Next").click()
        expect(page.get_by_role("alert")).to_be_visible(timeout=60_000)
        page.get_by_label("Recovery kit file").set_input_files(kit)
        page.get_by_label("Recovery phrase (six words)", exact=True).fill(made["phrase"])
        page.get_by_role("button", name="Next").click()
        title = page.get_by_role("heading", level=1)
        expect(title).to_have_text("Your box was recovered without its files", timeout=60_000)
        expect(page.get_by_text("No data was found.")).to_be_visible()
    assert second.cli("node", "id", "-q") == name
