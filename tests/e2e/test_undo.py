"""Tests the Undo of a device's or a person's changes, with real alerts and restores."""

import time
from base64 import b64encode
from contextlib import closing
from http.client import HTTPConnection

import pytest
from playwright.sync_api import expect

from tests.cluster.shared_clock import SharedClock
from tests.e2e.backup_pages import press
from tests.e2e.browser import (
    PASSWORD,
    check_accessible,
    check_fits,
    confirm,
    more_options,
    opened,
    picture,
)
from tests.e2e.conftest import ConsoleNode
from tests.support.waiting import until
from tests.web.console import visitor
from tests.web.console.restores import back_up

FILES = [f"Papers/{n}.doc" for n in range(40)]


class NodeWithClock(ConsoleNode):
    def __init__(self, directory):
        super().__init__(directory)
        self.clock = SharedClock(directory)

    def _command(self):
        return [*self.clock.prefix, *super()._command()]


class Family:
    """A bucket of FILES, which a laptop and Zoe may change. Each file's content is its name."""

    def __init__(self, node, page):
        self.node, self.page, self.clock = node, page, node.clock
        self.owner = visitor.Visitor(node)
        self.owner.log_in("", PASSWORD)
        self.id = node.asked("CreateBucket", {"globalAlias": "family", "withBin": True})["id"]
        self.content = f"/api/objects/{self.id}/content"
        for name in FILES:
            self.owner.ask("PUT", self.content, name.encode(), key=name)
        self.zoe = visitor.new_member(node, "zoe")
        grant = {"bucketId": self.id, "name": "zoe", "folder": "Papers/", "access": "write"}
        node.asked("AllowBucketAccount", grant)
        self.key = self.zoe.ask("POST", "/api/drives", {"name": "Laptop"})

    def go_to_day(self, day):
        self.node.stop()
        self.clock.move_to(day)
        self.node.start()
        self.page.clock.set_system_time(time.time() + self.clock.ahead_seconds)
        self.owner.log_in("", PASSWORD)

    def scramble(self, names):
        """Write through WebDAV, whose login does not depend on the clock."""
        login = f"{self.key['accessKeyId']}:{self.key['secretAccessKey']}"
        headers = {"Authorization": f"Basic {b64encode(login.encode()).decode()}"}
        with closing(HTTPConnection("127.0.0.1", self.node.admin_port)) as link:
            for name in names:
                link.request("PUT", f"/dav/family/{name}", f"scrambled {name}", headers)
                response = link.getresponse()
                response.read()
                assert response.status in (201, 204)

    def delete_as_zoe(self, *names):
        request = {"kind": "delete", "keys": names}
        self.zoe.ended(self.zoe.ask("POST", f"/api/objects/{self.id}/jobs", request)["job"])

    def read(self, name):
        answer = self.owner.call("GET", self.content, key=name)
        return answer.body.decode() if answer.status == 200 else None

    def damaged(self):
        return [name for name in FILES if self.read(name) != name]

    def alerts(self):
        return self.owner.ask("GET", "/api/mass-changes")

    def open(self, route="buckets", user=None, language="en"):
        cookies = {"gl_s": (user or self.owner).cookie[5:], "gl_lang": language}
        for name, value in cookies.items():
            self.page.context.add_cookies([{"name": name, "value": value, "url": self.node.url}])
        self.page.goto("about:blank")
        self.page.goto(f"{self.node.url}/#/{route}")

    def undo_alert(self):
        until(self.alerts)
        self.open()
        press(self.page, "Undo")
        press(self.page, "Leave it connected")


@pytest.fixture
def page(browser):
    with opened(browser, timezone_id="America/Los_Angeles") as (page, _):
        yield page


@pytest.fixture
def family(page, tmp_path):
    with NodeWithClock(tmp_path).running() as node:
        node.claim()
        yield Family(node, page)
        page.goto("about:blank")


def see(page, *texts):
    for text in texts:
        expect(page.locator("dialog").last).to_contain_text(text)


def look(page, name):
    check_accessible(page)
    for width in (390, 1280):
        page.set_viewport_size({"width": width, "height": 1200})
        check_fits(page)
        picture(page, f"undo-{name}-{width}")


def test_the_alert_stays_until_the_earlier_days_are_decided(page, family):
    for day, names in ((1, FILES[:2]), (3, FILES[2:7]), (5, FILES[7:])):
        family.go_to_day(day)
        family.scramble(names)
    family.undo_alert()
    see(page, "Files that come back: 33 ", "not included: 7.")
    look(page, "alert")
    press(page, "Show the days")
    expect(page.get_by_role("radio", name="0 deleted, 5 replaced")).to_be_visible()
    look(page, "days")
    confirm(page, "Restore now")
    see(page, "The alert is still open, because “Laptop”")
    assert family.damaged() == FILES[:7]
    look(page, "earlier")
    page.get_by_role("radio", name="Earlier changes: 5").check()
    see(page, "Files that come back: 5 ")
    confirm(page, "Restore now")
    see(page, "The restore is complete.", "The alert is still open")
    assert family.damaged() == FILES[:2]

    family.open(language="fr")
    expect(page.get_by_role("status").filter(has_text="sont revenus")).to_be_visible()
    look(page, "back-fr")
    family.undo_alert()
    press(page, "Those were intended")
    press(page, "Close the alert")
    see(page, "The alert is closed.")
    assert family.damaged() == FILES[:2] and family.alerts() == []


def test_earlier_days_that_have_left_the_bin_come_from_a_backup(page, family, tmp_path_factory):
    disk = str(tmp_path_factory.mktemp("disk") / "backup")
    family.go_to_day(1)
    family.scramble(FILES[:2])
    family.node.asked("SetBackupSchedule", {"destination": disk})
    back_up(family.node, disk)
    emptying = {"history": True, "password": PASSWORD}
    family.owner.ask("POST", f"/api/objects/{family.id}/bin/empty", emptying)
    family.go_to_day(3)
    family.scramble(FILES[2:])
    family.undo_alert()
    see(page, "Files that come back: 38 ", "which have left the bin")
    confirm(page, "Restore now")
    see(page, "The alert is still open")
    look(page, "expired")
    press(page, "Include those days")
    see(page, "Files that come back: 2 ", "Source: Backup")
    confirm(page, "Restore now")
    until(lambda: not family.damaged())


def test_other_peoples_work_stays_and_added_files_can_go(page, family):
    family.scramble([*FILES, "Papers/pay.txt"])
    family.zoe.ask("PUT", family.content, b"written again", key=FILES[0])
    family.undo_alert()
    see(page, "Files that come back: 40 ", "other content keeps theirs: 1", "Papers/0 (2).doc")
    expect(page.get_by_text("Files that go to the bin")).to_have_count(0)
    more_options(page)
    page.get_by_role("radio", name="40 replaced").check()
    page.get_by_label("Move the files that “Laptop” added").check()
    see(page, "Files that go to the bin: 1 ", "This is a preview.")
    look(page, "options")
    confirm(page, "Restore now")
    see(page, "The alert is closed.")
    assert family.damaged() == FILES[:1] and family.read(FILES[0]) == "written again"
    assert family.read("Papers/0 (2).doc") == FILES[0] and family.read("Papers/pay.txt") is None


def test_a_member_undoes_a_disconnected_device_without_an_alert(page, family):
    family.scramble(FILES[:3])
    family.node.asked(f"DeleteKey?id={family.node.create_key('Not hers').access_key}", {})
    family.open(f"keys/{family.key['accessKeyId']}", family.zoe)
    press(page, "Undo changes…")
    see(page, "0 deleted, 3 replaced", "Choose a day")
    expect(page.locator("dialog input:checked, dialog .primary")).to_have_count(0)
    look(page, "no-day")
    press(page, "Close")
    press(page, "Lost device")
    press(page, "End its access")
    page.get_by_text("Disconnected devices", exact=True).click()
    expect(page.get_by_text("Not hers")).to_have_count(0)
    look(page, "disconnected")
    press(page, "Undo changes…")
    page.get_by_role("radio").check()
    page.locator("[name=password]").fill(visitor.PASSWORD)
    press(page, "Restore now")
    see(page, "The restore is complete.")
    assert family.damaged() == []


def test_a_persons_undo_leaves_out_suspect_content_unless_asked(page, family):
    family.scramble(FILES[1:])
    until(family.alerts)
    family.delete_as_zoe(*FILES[:2])
    family.open("accounts/zoe", language="fr")
    press(page, "Annuler des changements…")
    page.get_by_role("radio").check()
    see(page, "Récupérer aussi")
    look(page, "suspect-fr")
    family.open("accounts/zoe")
    expect(page.get_by_text("After an accident")).to_be_visible()
    look(page, "person")
    press(page, "Undo changes…")
    page.get_by_role("radio", name="deleted").check()
    confirm(page, "Restore now")
    see(page, "some files could not be restored", "they may be damaged: 1")
    assert family.read(FILES[0]) == FILES[0] and family.read(FILES[1]) is None
    page.get_by_label("Also bring back").click()
    confirm(page, "Restore now")
    see(page, "The restore is complete.")
    assert family.read(FILES[1]) == f"scrambled {FILES[1]}"


def test_choosing_the_day_of_a_persons_alert_closes_it(page, family):
    family.delete_as_zoe(*FILES)
    until(family.alerts)
    family.open()
    expect(page.get_by_text("Person: zoe.")).to_be_visible()
    press(page, "Undo")
    more_options(page)
    page.get_by_role("radio", name="40 deleted").check()
    confirm(page, "Restore now")
    see(page, "The alert is closed.")
    assert family.damaged() == []


def test_a_key_is_unwatched_and_watched_again(page, family):
    family.scramble(FILES)
    until(family.alerts)
    family.open()
    press(page, "That was intended")
    expect(page.get_by_label("Stop watching “Laptop”")).not_to_be_checked()
    look(page, "intended")
    page.get_by_label("Stop watching “Laptop”").check()
    press(page, "Close the alert")
    expect(page.get_by_text("Many files")).to_have_count(0)
    family.open(f"keys/{family.key['accessKeyId']}")
    expect(page.get_by_text("It is not watched there")).to_be_visible()
    look(page, "key")
    page.get_by_label("Raise an alert").check()
    expect(page.get_by_text("It is not watched there")).to_have_count(0)
    page.reload()
    expect(page.get_by_label("Raise an alert")).to_be_checked()
