"""Tests what the owner of a removed or retired box can do in the browser."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from botocore.exceptions import ClientError
from playwright.sync_api import Browser, Page, Route, expect

from tests.clients.conftest import Site, boto_client
from tests.cluster.agreement import settle
from tests.e2e.appliance import Appliance
from tests.e2e.browser import Watched, confirm, opened
from tests.e2e.conftest import ConsoleNode
from tests.e2e.default_boxes import (
    CONTENT,
    SLOW_MS,
    card,
    download,
    log_in,
    open_panel,
    see_health,
    upload_in_browser,
)
from tests.e2e.membership_pages import (
    REMOVED,
    UNAVAILABLE,
    agree,
    delete_set_aside_files,
    follow,
    import_set_aside_files,
    invite,
    join_again,
    look,
    open_choices,
    open_dialog,
    see_heading,
)
from tests.support.process import Key


class Home(NamedTuple):
    box: Appliance
    page: Page


@pytest.fixture
def homes(browser: Browser, tmp_path: Path) -> Iterator[list[Home]]:
    """Provide a cluster of two boxes that hold one file, and a logged-in page for each."""
    with ExitStack() as stack:
        found: list[Home] = []
        for name in ("home", "parents"):
            (tmp_path / name).mkdir()
            box = Appliance(tmp_path / name)
            box.start()
            stack.callback(box.kill)
            if found:
                invitation = found[0].box.cli("node", "invite", "-q").strip()
                box.set_up(name, cluster="join", join=invitation)
            else:
                box.set_up(name, finish=True)
            page, watched = stack.enter_context(opened(browser))
            watched.tolerated = [UNAVAILABLE, "400 (Bad Request)", "403 (Forbidden)"]
            log_in(page, box.url)
            found.append(Home(box, page))
        found[0].box.cli("bucket", "create", "files")
        upload_in_browser(found[0].page, "shared.bin")
        settle([home.box for home in found])
        yield found


def read_with_key(box: Appliance, key: Key) -> bytes:
    with closing(boto_client(Site(box.endpoint, key))) as s3:
        return s3.get_object(Bucket="files", Key="shared.bin")["Body"].read()


def remove_while_off(staying: Home, leaving: Home) -> None:
    see_health(staying.page, "health.good")
    leaving.page.goto("about:blank")
    leaving.box.stop()
    follow(staying.page, "This box is gone")
    see_heading(staying.page, "Every file is safe")
    agree(open_dialog(staying.page, "Go on without parents"), "Remove parents")
    leaving.box.start_with_node()
    log_in(leaving.page, leaving.box.url)


def go_on_alone(page: Page) -> None:
    dialog = open_dialog(page, "Go on alone")
    expect(dialog).to_contain_text("This box lists 1 file. All the content is here.")
    expect(dialog).to_contain_text("Its files and access rights are those of ")
    expect(dialog).to_contain_text("revoked since then work again")
    look(page, "alone-dialog")
    dialog.get_by_label("Password").fill("not the password")
    dialog.get_by_role("button", name="Go on alone").click()
    expect(dialog.get_by_role("alert")).to_be_visible()
    agree(dialog, "Go on alone")
    see_heading(page, "This box works alone")
    look(page, "alone")


def see_a_mistyped_invitation_refused(page: Page, invitation: str) -> None:
    dialog = open_dialog(page, "Join again")
    expect(dialog.get_by_label("Invitation")).to_have_attribute("required", "")
    dialog.get_by_label("Invitation").fill(invitation[:-4])
    confirm(dialog, "Join again")
    expect(dialog.get_by_role("alert")).to_contain_text("invitation")
    dialog.get_by_role("button", name="Cancel").click()


@pytest.mark.timeout(900)
def test_a_banned_box_goes_on_alone_and_joins_again(homes: list[Home]) -> None:
    staying, leaving = homes
    page, key = leaving.page, staying.box.create_key("laptop")
    staying.box.cli("bucket", "allow", "--read", "--key", "laptop", "files")
    remove_while_off(staying, leaving)

    see_heading(page, REMOVED)
    with pytest.raises(ClientError, match="ServiceUnavailable"):
        read_with_key(leaving.box, key)
    open_panel(page, "buckets")
    expect(page.get_by_role("alert")).to_contain_text(REMOVED)
    expect(page.get_by_role("rowheader")).to_have_count(0)
    look(page, "banned-files")
    open_panel(page, "nodes")
    expect(page.get_by_role("link", name="See your choices")).to_be_visible()
    expect(page.get_by_role("main").get_by_role("button")).to_have_count(0)
    look(page, "banned-nodes")

    open_choices(page, REMOVED, "banned")
    go_on_alone(page)
    assert download(page, "shared.bin") == read_with_key(leaving.box, key) == CONTENT
    upload_in_browser(page, "alone.bin")
    upload_in_browser(staying.page, "meanwhile.bin")

    open_panel(page, "nodes")
    expect(page.get_by_text("This box works alone")).to_be_visible()
    look(page, "alone-nodes")
    follow(page, "See your choices")
    invitation = invite(staying.page)
    see_a_mistyped_invitation_refused(page, invitation)
    join_again(page, invitation)
    import_set_aside_files(page)
    delete_set_aside_files(page)
    for home in homes:
        see_health(home.page, "health.good")
        for name in ("shared.bin", "alone.bin", "meanwhile.bin"):
            assert download(home.page, name) == CONTENT


def test_a_retired_box_joins_again(homes: list[Home]) -> None:
    staying, retired = homes
    open_panel(staying.page, "nodes")
    card(staying.page, "parents").get_by_role("button", name="Edit").click()
    open_dialog(staying.page, "Remove this node from the cluster")
    agree(open_dialog(staying.page, "Apply these changes"), "Apply")

    open_choices(retired.page, "This box has been retired", "retired")
    join_again(retired.page, invite(staying.page))
    expect(card(staying.page, "parents")).to_contain_text("Online", timeout=SLOW_MS)
    assert download(retired.page, "shared.bin") == CONTENT


# --- answers that two boxes with every file never give

OUTDATED = {
    "state": "outdated",
    "choices": ["go_on_alone", "join_again", "set_up_again"],
    "otherGroup": [],
    "hasRole": True,
    "isJoining": False,
    "error": None,
    "setAside": [],
}


def test_the_dialog_says_what_a_partial_copy_lacks(page: Page, node: ConsoleNode) -> None:
    preview = {"asOf": None, "files": 9000, "filesChecked": 2000, "filesLacking": 500}
    preview |= {"bucketsLacking": ["taxes"], "clusterFiles": 12_000}
    page.route("**/v2/GetNodeMembership", lambda route: route.fulfill(json=OUTDATED))
    page.route("**/v2/PreviewGoingOnAlone", lambda route: route.fulfill(json=preview))
    page.goto(f"{node.url}/#/nodes/membership")
    dialog = open_dialog(page, "Go on alone")
    for words in (
        "lists 9,000 files",
        "only 2,000 of them",
        "500 files will not open",
        "the space taxes are missing",
        "now have 12,000 files",
        "whose date it does not know",
    ):
        expect(dialog).to_contain_text(words)
    look(page, "partial-copy")
    expect(page.locator("[href='/maintenance/again']")).to_have_count(0)  # It is no appliance.


def test_the_page_waits_through_the_restart_and_shows_a_failure(
    watched: tuple[Page, Watched], node: ConsoleNode
) -> None:
    page, seen = watched
    seen.tolerated = [UNAVAILABLE]
    answers: list[dict[str, Any]] = [{"json": OUTDATED}]

    def restart(route: Route) -> None:
        answers.append({"status": 503})
        route.fulfill(body="null")

    page.route("**/v2/GetNodeMembership", lambda route: route.fulfill(**answers[-1]))
    page.route("**/v2/JoinClusterAgain", restart)
    page.goto(f"{node.url}/#/nodes/membership")
    with page.expect_response(lambda response: response.status == 503):
        agree(open_dialog(page, "Join again"), "Join again")
    look(page, "restarting")
    expect(page.get_by_text("The box is restarting")).to_be_visible()
    expect(page.get_by_role("alert")).to_have_count(0)

    answers.append({"json": OUTDATED | {"state": "retired", "isJoining": True}})
    see_heading(page, "This box is joining its cluster again")
    look(page, "joining")
    page.get_by_text("What else you can do").click()
    expect(page.get_by_role("button", name="Go on alone")).to_be_visible()

    answers.append({"json": OUTDATED | {"error": "The disk is full."}})
    expect(page.get_by_role("alert")).to_contain_text("not been able to join: The disk is full.")
    expect(page.get_by_role("button", name="Join again")).to_be_visible()
    look(page, "join-failed")

    rows = {"name": "rows", "path": "/set-aside/rows", "date": None}
    answers.append({"json": OUTDATED | {"state": "retired", "setAside": [rows]}})
    expect(page.get_by_text("Import them before you erase this box")).to_be_visible()
    look(page, "retired-with-set-aside-files")
