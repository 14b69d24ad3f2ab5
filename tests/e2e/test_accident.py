"""Tests undoing what ransomware did on a mounted drive, from the alert alone.

The damage takes ten days, and only the last one raises the alert. Meanwhile a second person works
in the same folder. The owner deletes the scrambled copies before pressing Undo.
"""

import random
import re
import time
from contextlib import ExitStack, closing
from datetime import UTC, datetime, timedelta

import pytest
from playwright.sync_api import expect

from tests.clients.drives import Drive, davfs2
from tests.cluster.agreement import settle
from tests.cluster.shared_clock import SharedClock
from tests.e2e.backup_pages import SLOW, look, press, running_box
from tests.e2e.browser import PASSWORD, opened, picture
from tests.support.waiting import until
from tests.web.console import visitor

ORIGINALS = {f"{2020 + n % 3}/{n}.doc": random.Random(n).randbytes(50 * n + 9) for n in range(300)}
FIRST_DAY, LAST_DAY = 2, 11
FILES_A_DAY = 10
REWRITTEN = "2020/0.doc"
"""The second person writes this file anew after it was scrambled."""


class Home:
    def __init__(self, stack, directory, count):
        self.boxes = [stack.enter_context(running_box(directory / n))[0] for n in "abc"[:count]]
        self.clock, self.first = SharedClock(directory), self.boxes[0]
        self.first.set_up(finish=True)
        for box in self.boxes[1:]:
            invitation = self.first.cli("node", "invite", "-q").strip()
            box.set_up(box.directory.name, cluster="join", join=invitation)
        for box in self.boxes:
            box.program = (*self.clock.prefix, *box.program)
        settle(self.boxes)
        self.first.asked("SetBackupSchedule", {"destination": str(directory / "backup")})
        self.drive = stack.enter_context(closing(Drive(self.first, directory)))
        self.bucket = self.first.asked(f"GetBucketInfo?globalAlias={self.drive.bucket}")["id"]
        self.content = f"/api/objects/{self.bucket}/content"
        self.name = self.drive.bucket.removesuffix("-private")
        self.owner, self.sam = visitor.Visitor(self.first), visitor.new_member(self.first, "sam")
        grant = {"bucketId": self.bucket, "name": "sam", "folder": "Papers/", "access": "write"}
        self.first.asked("AllowBucketAccount", grant)
        self.sams_files = {}

    def go_to_day(self, day):
        """Wait for that day's lifecycle rules and scheduled backup."""
        for box in self.boxes:
            box.stop()
        self.clock.move_to(day)
        for box in self.boxes:
            box.start_with_node()
        date = f"{datetime.now(UTC) + timedelta(day):%F}"

        def is_done():
            backup = self.first.asked("GetBackupStatus")["lastGood"]
            rules = (box.cli("worker", "get", "lifecycle-last-completed") for box in self.boxes)
            return backup and date in backup["madeAt"] and all(date in each for each in rules)

        self.first.asked("StartBackup", {})
        until(is_done, 200, pause=2, log=self.first.log_tail)
        self.owner.log_in(self.name)
        self.sam.log_in("sam")

    def alerts(self):
        return self.owner.ask("GET", "/api/mass-changes")

    def write_as_sam(self, name, content):
        self.sam.ask("PUT", self.content, content, key=f"Papers/{name}")
        self.sams_files[name] = content

    def delete(self, user, names):
        request = {"kind": "delete", "keys": [f"Papers/{name}" for name in names]}
        job = user.ended(user.ask("POST", f"/api/objects/{self.bucket}/jobs", request)["job"])
        assert job["state"] == "finished", job

    def read(self, name):
        answer = self.owner.call("GET", self.content, key=f"Papers/{name}")
        return answer.body if answer.status == 200 else None


def attack(folder, names):
    """Damage the files in four ways, and return the names of the scrambled copies."""
    copies = []
    for n, name in enumerate(names):
        chance = random.Random(name)
        path, scrambled = folder / name, chance.randbytes(5000)
        renamed = path.with_name(f"{path.name}.locked" if n % 2 else chance.randbytes(8).hex())
        if n % 5 == 0:
            path.write_bytes(scrambled)
            copies.append(path)
        elif n % 5 == 1:
            path.write_bytes(scrambled)
            copies.append(path.rename(renamed))
        elif n % 5 == 2:
            copies.append(path.rename(renamed))
            renamed.write_bytes(scrambled)
        else:
            path.unlink()
    return [str(path.relative_to(folder)) for path in copies]


def live_through_the_damage(home):
    """Return the names of the files that people have deleted."""
    intact, copies = list(ORIGINALS), []
    home.write_as_sam("Old.pdf", b"no longer needed")
    for day in range(FIRST_DAY, LAST_DAY + 1):
        home.go_to_day(day)
        assert home.alerts() == []
        count = len(intact) if day == LAST_DAY else FILES_A_DAY
        with davfs2(home.drive, "delay_upload 0") as mounted:
            copies += attack(mounted.path / "Papers", intact[:count])
        del intact[:count]
        home.write_as_sam("Budget.ods", b"the budget on day %d" % day)
        home.write_as_sam(f"2020/new {day}.txt", b"new on day %d" % day)
    until(home.alerts, 120, pause=1)
    home.write_as_sam(REWRITTEN, b"typed again from memory")
    copies.remove(REWRITTEN)
    home.delete(home.sam, ["Old.pdf"])
    del home.sams_files["Old.pdf"]
    home.delete(home.owner, copies)
    return ["Old.pdf", *copies]


def check_files(home, deleted):
    expected = ORIGINALS | home.sams_files | {"2020/0 (2).doc": ORIGINALS[REWRITTEN]}
    assert [name for name in expected if home.read(name) != expected[name]] == []
    assert [name for name in deleted if name not in expected and home.read(name)] == []


def open_console(page, box, name, password):
    user = visitor.Visitor(box)
    user.log_in(name, password)
    page.context.add_cookies([{"name": "gl_s", "value": user.cookie[5:], "url": box.url}])
    page.goto(box.url)


@pytest.mark.timeout(1500)
@pytest.mark.parametrize("days", [1, 45])
@pytest.mark.parametrize("boxes", [1, 3])
def test_every_original_comes_back(browser, tmp_path, boxes, days):
    with ExitStack() as stack:
        home = Home(stack, tmp_path, boxes)
        for name, content in ORIGINALS.items():
            home.drive.store(f"Papers/{name}", content)
        deleted = live_through_the_damage(home)
        # After a gap of more than a week, lifecycle rules would pause.
        for day in (*range(7, days, 7), days):
            home.go_to_day(LAST_DAY + day)
        usage = home.first.asked(f"GetBucketVersionUsage?bucketId={home.bucket}")
        assert (usage["oldVersions"] == 0) == (days == 45)

        page, _ = stack.enter_context(opened(browser))
        page.clock.set_system_time(time.time() + home.clock.ahead_seconds)
        member = home.name, visitor.PASSWORD
        name, password = member if days == 1 else ("", PASSWORD)
        open_console(page, home.boxes[-1], name, password)
        banner = page.locator(".banner", has_text="Many files")
        limit = "bring them back until" if days == 1 else "may need a backup now"
        for text in ("-private/Papers”", "Laptop", limit):
            expect(banner).to_contain_text(text)
        expect(page.get_by_role("heading", level=1)).to_be_visible()  # The alert may load first.
        look(page, f"accident-alert-{days}")
        picture(page, f"accident-alert-{days}-wide")
        press(page, "Undo")
        press(page, "Disconnect the device")
        if (boxes, days) == (3, 45):
            expect(page.get_by_text("Backups run on another box: home.")).to_be_visible(**SLOW)
            open_console(page, home.first, name, password)
            press(page, "Undo")
        dialog = page.get_by_role("dialog")
        expect(dialog).to_contain_text("Earlier changes that are not included", **SLOW)
        press(page, "Show the days")
        slow_days = dialog.get_by_role("radio", name=re.compile("[^0-9]4 deleted, 6 replaced"))
        expect(slow_days).to_have_count(LAST_DAY - FIRST_DAY)
        expect(dialog).to_contain_text("84 deleted, 126 replaced")
        slow_days.last.check()
        expect(dialog).to_contain_text("Files that come back: 300 (", **SLOW)
        dialog.locator("[name=password]").fill(password, **SLOW)
        picture(page, f"accident-preview-{days}-wide")
        expect(dialog).to_contain_text("Source: The bin" if days == 1 else "Source: Backup")
        expect(dialog).to_contain_text("other content keeps theirs: 1")
        home.owner.log_in(home.name)  # Disconnecting the device has ended that login.
        assert len(home.alerts()) == 1
        press(page, "Restore now")
        expect(dialog).to_contain_text("The restore is complete.", timeout=300_000)
        check_files(home, deleted)
        expect(dialog).to_contain_text("The alert is closed.")
        expect(banner).to_have_count(0)
        until(lambda: home.alerts() == [])
        assert home.drive.user not in [key["id"] for key in home.first.asked("ListKeys")]
