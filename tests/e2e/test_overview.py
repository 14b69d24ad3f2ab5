"""Tests that Overview shows each problem once, plainly, and that Advanced has the rest."""

import re

from playwright.sync_api import expect

from tests.e2e.browser import check_accessible, check_fits, picture
from tests.e2e.overview_page import answer, details_of, problem

NO_ALERTS = "No alerts are set up"


def trouble(kind, actions, **detail):
    remedies = [{"name": name, "page": page, "calls": []} for name, page in actions.items()]
    fields = {"kind": kind, "topic": kind, "since": "2027-01-01T10:00:00Z", "actions": remedies}
    return fields | {"detail": {"name": "garage", **detail}}


def report(page, node, *troubles):
    """Open Overview, with these troubles added to those that the node reports."""
    own = node.asked("GetClusterStatus")["nodes"][0]["id"]
    found = node.asked("ListClusterTroubles")
    found["troubles"] += [each | {"node": own} for each in troubles]
    page.route("**/v2/ListClusterTroubles*", lambda route: route.fulfill(json=found))
    page.goto(f"{node.url}/#/overview")


def test_a_new_box_says_once_that_it_has_no_backup_and_no_alerts(page, node):
    page.goto(f"{node.url}/#/overview")
    expect(page.get_by_role("heading", level=2)).to_have_text(
        ["Are my files safe?", "How much room is left?", "Are my devices still sending?"]
    )
    expect(answer(page)).to_have_text("Not yet")
    expect(page.locator(".problem").first).to_contain_text("Without a backup")
    expect(problem(page, "backup").get_by_role("link")).to_have_text(["Set up a backup"])
    expect(page.locator(".protection dd")).to_have_text(["None", "1 copy"])
    expect(page.locator(".plot")).to_have_count(0)
    check_accessible(page)

    problem(page, NO_ALERTS).get_by_role("link", name="Set up alerts").click()
    page.get_by_role("button", name="Add a webhook").click()
    page.locator("dialog [name=url]").fill(f"{node.url}/unused")
    page.get_by_role("button", name="Save").click()
    expect(page.get_by_role("button", name="Send a test alert")).to_be_visible()
    with page.expect_response("**/v2/GetAlertSettings*"):
        page.goto(f"{node.url}/#/overview")
    expect(problem(page, "backup")).to_be_visible()
    expect(problem(page, NO_ALERTS)).to_have_count(0)
    node.asked("UpdateAlertSettings", {"webhook": {"remove": True}})


def test_a_backup_that_is_late_because_it_fails_is_one_problem(page, node):
    remedy = {"check_backup": "settings"}
    failed = trouble("backup_failed", remedy, path="/mnt/usb", reason="Errno 5")
    overdue = trouble("backup_overdue", remedy, path="/mnt/usb")
    report(page, node, failed, overdue, trouble("backup_overdue", remedy, path="/mnt/other"))
    expect(problem(page, "backup of this box").locator(":scope > p")).to_have_text(
        ["The last backup of this box failed.", "The backup of this box is overdue."]
    )
    expect(details_of(problem(page, "overdue"))).to_contain_text("/mnt/other")


def test_a_backup_whose_last_run_failed_is_not_counted_as_a_copy(page, node):
    good = {"ageSeconds": 7200, "madeAt": "2027-01-01T10:00:00Z"}
    server = {"destination": "https://s3.example.org/b", "kind": "s3", "state": "idle"}
    status = {"lastGood": good, "inNoBackup": [], "destinations": [server | {"lastGood": good}]}
    page.route("**/v2/GetBackupStatus*", lambda route: route.fulfill(json=status))
    page.goto(f"{node.url}/#/overview")
    copies = page.locator(".protection dd").last
    expect(copies).to_have_text("1 copy, and a backup")
    status["destinations"][0]["lastError"] = {"message": "The backup is gone"}
    expect(copies).to_have_text("1 copy")


def test_a_problem_has_one_button_and_folds_its_details_away(page, node):
    actions = {"check_cable": None, "replace_disk": "settings/disks"}
    report(page, node, trouble("disk_failed", actions, path="/srv/disk-1", reason="<b>Errno 5</b>"))
    found = problem(page, "disk of this box has failed")
    assert found.inner_text().split("\n\n") == [
        "A disk of this box has failed.",
        "What to do\nDetails",
    ]
    expect(answer(page)).to_have_text("Something needs your attention")
    found.get_by_role("button", name="What to do").click()
    for text in ("/srv/disk-1 (<b>Errno 5</b>)", "Check the disk’s cable and power supply"):
        expect(found.get_by_text(text)).to_be_visible()
    expect(found.get_by_role("link", name="Show the disks")).to_be_visible()
    check_accessible(page)
    for width in (390, 1280):
        page.set_viewport_size({"width": width, "height": 800})
        check_fits(page)
        picture(page, f"problem-{width}")


def test_the_charts_and_events_are_under_advanced(page, node):
    page.goto(f"{node.url}/#/advanced")
    page.get_by_role("link", name="Activity").click()
    expect(page.locator(".plot")).to_have_count(3)
    expect(page.get_by_text(re.compile(r"Objects: 0 .* Buckets: 0\."))).to_be_visible()
    expect(page.get_by_role("heading", name="Recent events")).to_be_visible()
    picture(page, "activity")
