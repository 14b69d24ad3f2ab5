"""Tests how "Go back in time" and Undo choose their source, and what their previews say.

The alerts are made up, and the restores are real. test_undo.py has real alerts.
"""

import random
from datetime import UTC, datetime
from itertools import count

import pytest
from playwright.sync_api import expect

from tests.e2e.backup_pages import look, press
from tests.e2e.browser import PASSWORD, confirm, more_options, picture
from tests.support.waiting import until
from tests.web.console.folder_jobs import run_job
from tests.web.console.visitor import Visitor, with_space

NUMBERS = count()
GOOD = random.Random(1).randbytes(500_000)


def now():
    return datetime.now(UTC).isoformat(timespec="milliseconds")


class Accident:
    """The file docs/a is overwritten, after a backup if a folder for one is given."""

    def __init__(self, page, node, backup=None, *, has_bin=True, bucket=None):
        self.page, self.node, self.owner, self.answers = page, node, Visitor(node), []
        self.owner.log_in("", PASSWORD)
        self.name = f"papers{next(NUMBERS)}"
        new = {"globalAlias": self.name, "withBin": has_bin}
        self.id = bucket or node.asked("CreateBucket", new)["id"]
        self.content = f"/api/objects/{self.id}/content"
        self.owner.ask("PUT", self.content, GOOD, key="docs/a")
        node.asked("SetBackupSchedule", {"remove": True})
        if backup:
            node.asked("SetBackupSchedule", {"destination": str(backup)})
            until(lambda: node.asked("GetBackupStatus")["destinations"][0]["lastGood"])
        self.alert = {"id": "1", "bucketId": self.id, "bucket": self.name, "before": now()}
        page.route("**/api/mass-changes", self._list)
        page.route("**/api/mass-changes/answer", self._answer)
        self.owner.ask("PUT", self.content, b"bad", key="docs/a", password=PASSWORD)
        self.alert |= {"folder": "docs/", "deleted": 0, "replaced": 1, "until": None}
        self.alert |= {"firstAt": now(), "lastAt": now(), "accessKeyId": None, "device": None}
        self.alert |= {"by": "/", "hasVersions": has_bin, "isBack": False}

    def _list(self, route):
        route.fulfill(json=[] if self.answers else [self.alert])

    def _answer(self, route):
        self.answers.append(route.request.post_data_json)
        route.fulfill(json={})

    def undo(self, **alert):
        self.alert |= alert
        self.page.goto(self.node.url)
        press(self.page, "Undo")

    def is_back(self, key="docs/a"):
        return self.owner.call("GET", self.content, key=key).body == GOOD

    def empty_bin(self):
        body = {"password": PASSWORD, "history": True}
        self.owner.ask("POST", f"/api/objects/{self.id}/bin/empty", body)


def see(page, *texts):
    for text in texts:
        expect(page.locator("dialog").last).to_contain_text(text)


def shoot(page, name):
    look(page, f"back-{name}")
    picture(page, f"back-{name}-wide")


def test_only_the_user_answers_an_alert_that_the_node_leaves_open(page, node):
    accident, key = Accident(page, node), node.create_key("Laptop").access_key
    accident.undo(accessKeyId=key, device="Laptop")
    see(page, "Disconnect the device")
    shoot(page, "device")
    press(page, "Leave it connected")
    see(page, "Source: The bin", "Files that come back: 1 ", "Changed files among them: 1")
    shoot(page, "preview")
    confirm(page, "Restore now")
    see(page, "The restore is complete.", "The alert is still open.")
    assert accident.is_back()
    assert key in [each["id"] for each in node.asked("ListKeys")]
    press(page, "Close the alert")
    see(page, "lost for good")
    assert not accident.answers
    press(page.locator("dialog dialog"), "Close the alert")
    see(page, "The alert is closed.")
    assert accident.answers == [{"id": "1", "stopWatching": False}]


@pytest.mark.parametrize("has_backup", [False, True])
def test_the_files_of_a_renamed_folder_are_found(page, node, tmp_path, has_backup):
    accident = Accident(page, node, has_backup and tmp_path / "usb")
    run_job(accident.owner, f"/api/objects/{accident.id}", "move", "docs/", "locked/")
    accident.undo()
    see(page, "Source: The bin", "docs/a")
    confirm(page, "Restore now")
    see(page, "The restore is complete.")
    assert accident.is_back("docs/a")


@pytest.mark.parametrize("has_versions", [False, True])
def test_a_time_after_the_damage_gets_a_warning(page, node, has_versions):
    accident = Accident(page, node)
    accident.undo(hasVersions=has_versions)
    page.wait_for_timeout(1100)
    if has_versions:
        more_options(page)
    page.get_by_label("Date and time").fill(now()[:19].removesuffix(":00"))
    press(page, "Preview")
    see(page, "damage may remain" if has_versions else "damaged content comes back too")


def change_previews(page, accident, fields):
    """Show the node's previews with `fields`, which the test can change later."""

    def listed(route):
        jobs = accident.node.asked(f"ListBucketRestores?bucketId={accident.id}")
        route.fulfill(json=[job | fields if job["preview"] else job for job in jobs])

    page.route("**/ListBucketRestores?*", listed)


def test_a_folder_can_be_confirmed_while_the_bucket_is_searched(page, node):
    accident, button = Accident(page, node), page.get_by_role("button", name="Restore now")
    fields = {"state": "running", "phase": "folder", "scanned": 250, "expected": 1000}
    change_previews(page, accident, fields)
    accident.undo(hasVersions=False)
    see(page, "Files that come back: 1 ", "25%")
    expect(button).to_have_count(0)
    fields["phase"] = "bucket"
    more_options(page)
    page.get_by_label("Move newer files to the bin").check()
    press(page, "Preview")
    see(page, "Files that come back: 1 ", "Searching all folders")
    expect(button).to_have_count(0)
    page.get_by_label("Move newer files to the bin").uncheck()
    press(page, "Preview")
    page.locator("[name=password]").fill(PASSWORD)
    shoot(page, "early")
    fields["state"] = "finished"
    see(page, "This is a preview.")
    expect(page.locator("[name=password]")).to_have_value(PASSWORD)
    fields["state"] = "running"
    press(page, "Preview")
    see(page, "The folder has been checked")
    with page.expect_request("**/CancelBucketRestore"):
        confirm(page, "Restore now")
    see(page, "The restore is complete.")
    assert accident.is_back()


def test_the_preview_explains_each_exception(page, node):
    accident, tally = Accident(page, node), {"objects": 1, "bytes": 9, "examples": ["docs/b"]}
    change_previews(page, accident, dict.fromkeys(("unattributed", "elsewhere", "gone"), tally))
    accident.undo()
    see(page, "who changed them: 1", "All such changes in “docs/”", "where they were then")
    see(page, "has no version: 1", "Only a copy elsewhere")
    shoot(page, "exceptions")


def test_an_emptied_bin_leads_to_the_backup_and_its_disk(page, node, tmp_path):
    accident = Accident(page, node, tmp_path / "usb")
    accident.empty_bin()
    (tmp_path / "usb").rename(tmp_path / "away")
    accident.undo()
    see(page, "usb) is not connected")
    expect(page.get_by_role("button", name="Close the alert")).to_have_count(0)
    shoot(page, "disk")
    (tmp_path / "away").rename(tmp_path / "usb")
    press(page, "Preview")
    see(page, "a backup from before the damage")
    shoot(page, "older-backup")
    press(page, "Go back in time")
    confirm(page, "Restore now")
    see(page, "The restore is complete.", "Source: Backup")
    assert accident.is_back()


def test_a_bucket_without_versions_gets_a_new_folder(page, node, tmp_path):
    accident = Accident(page, node, tmp_path / "usb", has_bin=False)
    accident.undo(until=accident.alert["firstAt"])
    expect(page.get_by_text("only a backup can bring them back")).to_be_visible()
    confirm(page, "Restore now")
    see(page, "The restore is complete.", "“docs/Restored 20")
    shoot(page, "folder")
    page.get_by_role("link", name="Open the folder").click()
    folder = page.get_by_role("heading", level=1, name="Restored").inner_text()
    assert accident.is_back(f"docs/{folder}/a") and not accident.is_back()
    shoot(page, "files")


def test_a_deleted_bucket_goes_into_a_new_one(page, node, tmp_path):
    accident = Accident(page, node, tmp_path / "usb")
    node.asked("EmptyBucket", {"bucketId": accident.id})
    node.asked(f"DeleteBucket?id={accident.id}", {})
    page.goto(f"{node.url}/#/settings/backup?destination={tmp_path}/usb")
    press(page, f"Restore {accident.name}")
    press(page, "Create")
    confirm(page, "Restore now")
    see(page, "The restore is complete.")
    new = node.asked(f"GetBucketInfo?globalAlias={accident.name}")["id"]
    accident.content = f"/api/objects/{new}/content"
    assert accident.is_back()


def test_a_damaged_file_is_repaired_in_place(page, node, tmp_path):
    accident, data = Accident(page, node, tmp_path / "usb", has_bin=False), node.directory / "data"
    accident.owner.ask("PUT", accident.content, GOOD, key="docs/a", password=PASSWORD)
    blocks = [path for path in data.rglob("*") if path.is_file() and GOOD[:64] in path.read_bytes()]
    assert blocks
    for path in blocks:
        path.unlink()
    page.goto(f"{node.url}/#/settings/backup?destination={tmp_path}/usb")
    press(page, f"Restore {accident.name}")
    confirm(page, "Restore now")
    see(page, "The restore is complete.")
    assert accident.is_back()


def test_a_member_is_told_whom_to_ask(page, node):
    zoe, space = with_space(node, "zoe")
    page.context.add_cookies([{"name": "gl_s", "value": zoe.cookie[5:], "url": node.url}])
    accident = Accident(page, node, bucket=space)
    accident.empty_bin()
    accident.undo(accessKeyId=node.create_key("Laptop").access_key, device="Laptop")
    see(page, "administrator to disconnect it", "who may have them in a backup")


def test_an_abandoned_preview_is_canceled(page, node):
    accident = Accident(page, node)
    change_previews(page, accident, {"state": "running"})
    accident.undo()
    see(page, "Files that come back: 1 ")
    with page.expect_request("**/CancelBucketRestore"):
        press(page, "Close")


def test_removing_versions_warns_until_the_alert_is_answered(page, node):
    accident, warning = Accident(page, node), page.get_by_text("nobody has answered that alert")
    page.goto(f"{node.url}/#/buckets/{accident.id}/settings?page=protection")
    page.locator("input.days").fill("2")
    expect(warning).to_be_visible()
    page.goto(f"{node.url}/#/buckets/space?bucketId={accident.id}")
    press(page, "Free space…")
    expect(warning).to_be_visible()
    shoot(page, "warning")
    press(page, "Cancel")
    press(page, "That was intended")
    shoot(page, "intended")
    press(page, "Close the alert")
    expect(page.get_by_text("Many files")).to_have_count(0)
