"""Tests undoing what ransomware did on a mounted drive, from the alert alone."""

import random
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
ADDED = {f"2020/new {n}.txt": b"new %d" % n for n in range(10)}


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
        self.owner = visitor.Visitor(self.first)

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
        self.owner.log_in("", PASSWORD)

    def alerts(self):
        return self.owner.ask("GET", "/api/mass-changes")


def attack(home, folder):
    added, chance = list(ADDED.items()), random.Random(1)
    for n, name in enumerate(ORIGINALS):
        path, scrambled = folder / name, chance.randbytes(5000)
        renamed = path.with_name(f"{path.name}.locked" if n & 4 else chance.randbytes(8).hex())
        if n & 1:
            path.unlink()
        elif n & 2:
            path.write_bytes(scrambled)
            path.rename(renamed)
        else:
            path.rename(renamed)
            renamed.write_bytes(scrambled)
        if n % 30 == 0:
            key, content = added.pop()
            home.owner.ask("PUT", home.content, content, key=f"Papers/{key}")


def open_console(page, box, name, password):
    user = visitor.Visitor(box)
    user.log_in(name, password)
    page.context.add_cookies([{"name": "gl_s", "value": user.cookie[5:], "url": box.url}])
    page.goto(box.url)


@pytest.mark.timeout(1500)
@pytest.mark.parametrize("days", [1, 45])
@pytest.mark.parametrize("boxes", [1, 3])
def test_every_original_comes_back(browser, tmp_path, record_property, boxes, days):
    with ExitStack() as stack:
        home = Home(stack, tmp_path, boxes)
        for name, content in ORIGINALS.items():
            home.drive.store(f"Papers/{name}", content)
        home.go_to_day(2)
        assert home.alerts() == []
        with davfs2(home.drive, "delay_upload 0") as mounted:
            began = time.monotonic()
            attack(home, mounted.path / "Papers")
        ended = time.monotonic()
        until(home.alerts, 900, pause=1)
        record_property("attack_seconds", round(ended - began))
        record_property("alert_seconds", round(time.monotonic() - began))
        # After a gap of more than a week, lifecycle rules would pause.
        for day in (*range(7, days, 7), days):
            home.go_to_day(2 + day)
        usage = home.first.asked(f"GetBucketVersionUsage?bucketId={home.bucket}")
        assert (usage["oldVersions"] == 0) == (days == 45)

        page, _ = stack.enter_context(opened(browser))
        page.clock.set_system_time(time.time() + home.clock.ahead_seconds)
        member = home.drive.bucket.removesuffix("-private"), visitor.PASSWORD
        name, password = member if days == 1 else ("", PASSWORD)
        open_console(page, home.boxes[-1], name, password)
        banner = page.locator(".banner", has_text="Many files")
        limit = "bring them back until" if days == 1 else "may need a backup now"
        for text in ("-private/Papers”", "150 deleted, 150 replaced", "Laptop", limit):
            expect(banner).to_contain_text(text)
        look(page, f"accident-alert-{days}")
        picture(page, f"accident-alert-{days}-wide")
        press(page, "Undo")
        press(page, "Disconnect the device")
        if (boxes, days) == (3, 45):
            expect(page.get_by_text("Backups run on another box: home.")).to_be_visible(**SLOW)
            open_console(page, home.first, name, password)
            press(page, "Undo")
        dialog = page.get_by_role("dialog")
        dialog.locator("[name=password]").fill(password, **SLOW)
        picture(page, f"accident-preview-{days}-wide")
        expect(dialog).to_contain_text("Source: The bin" if days == 1 else "Source: Backup")
        expect(dialog).to_contain_text("Files that come back: 300 (")
        assert len(home.alerts()) == 1
        press(page, "Restore now")
        expect(dialog).to_contain_text("The restore is complete.", timeout=300_000)
        for key, content in (ORIGINALS | ADDED).items():
            assert home.owner.call("GET", home.content, key=f"Papers/{key}").body == content, key
        expect(dialog).to_contain_text("The alert is closed.")
        expect(banner).to_have_count(0)
        until(lambda: home.alerts() == [])
        assert home.drive.user not in [key["id"] for key in home.first.asked("ListKeys")]
