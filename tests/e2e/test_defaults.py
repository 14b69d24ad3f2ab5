"""Tests an owner who reads nothing, and presses every main button with its defaults.

The owner meets a full disk, a full quota and a second box. Each box has a blank USB disk, of which
the first is a small file system that really fills up.
"""

import random
import re
from contextlib import ExitStack, suppress
from datetime import UTC, datetime, timedelta
from functools import partial

import pytest
from playwright.sync_api import TimeoutError as NoDialog
from playwright.sync_api import expect

from tests.cluster.agreement import settle
from tests.cluster.shared_clock import SharedClock
from tests.durability.small_disk import fill_up, small_disk
from tests.e2e.backup_pages import SLOW, press, running_box
from tests.e2e.browser import PASSWORD, check_accessible, check_fits, confirm, opened, picture
from tests.e2e.files_page import from_header_menu
from tests.e2e.overview_page import details_of, problem
from tests.privileged.host import SimDisk
from tests.support.waiting import until
from tests.web.console.visitor import Visitor, with_space


def look(page, name):
    check_accessible(page)
    for width in (360, 1280):
        page.set_viewport_size({"width": width, "height": 800})
        check_fits(page)
        picture(page, f"defaults-{name}-{width}", full_page=False)


def wait(page):
    page.wait_for_timeout(300)
    expect(page.locator(".spinner, dialog .primary:disabled")).to_have_count(0)


def agree(page):
    """Give the password and press the main button for as long as that leads on, and then leave."""
    dialog = page.locator("dialog[open]")
    with suppress(NoDialog):
        dialog.wait_for(timeout=3000)
    for _ in range(3):
        wait(page)
        if not dialog.locator(".primary").count():
            break
        for field in dialog.locator("[name=password]").all():
            field.fill(PASSWORD)
        dialog.locator(".primary").click()
    wait(page)
    page.keyboard.press("Escape")


def press_everything(page, url):
    """Press each button of a page, and agree to what it opens. Return the buttons' texts."""
    page.goto(url)
    page.reload(wait_until="networkidle")
    texts = page.locator("main button.button:visible:enabled").all_inner_texts()
    for text in filter(None, texts):
        if (button := page.get_by_role("button", name=text.strip(), exact=True)).count():
            button.first.click()
            agree(page)
    return texts


class Household:
    def __init__(self, page, box):
        self.page, self.box, self.files, self.random = page, box, {}, random.Random(1)
        page.goto(f"{box.url}/#c={box.setup_code()}")
        page.get_by_label("New password", exact=True).fill(PASSWORD)
        for _ in range(3):
            with page.expect_navigation(**SLOW):
                page.locator("main .button.primary").click()
        self.owner = Visitor(box)
        self.owner.log_in("", PASSWORD)
        page.goto(f"{box.url}/#/buckets")
        press(page, "New space")
        page.get_by_label("Name").fill("Photos")
        look(page, "new-bucket")
        agree(page)
        assert box.asked("ListKeys") == []

    def id_of(self, name):
        return self.box.asked(f"GetBucketInfo?globalAlias={name}")["id"]

    def upload(self, bucket, key, size=100_000, user=None):
        content, path = self.random.randbytes(size), f"/api/objects/{self.id_of(bucket)}/content"
        status = (user or self.owner).call("PUT", path, content, key=key).status
        if status == 200:
            self.files[bucket, key] = content
        return status

    def delete(self, bucket, key):
        self.page.goto(f"{self.box.url}/#/buckets/{self.id_of(bucket)}/files")
        self.page.get_by_label(f"Select {key}").check()
        press(self.page, "Delete")
        agree(self.page)
        expect(self.page.get_by_label(f"Select {key}")).to_have_count(0)
        del self.files[bucket, key]

    def usage(self, bucket):
        return self.box.asked(f"GetBucketVersionUsage?bucketId={self.id_of(bucket)}")

    def follow_remedies(self, name, sentence, usage, route):
        """Follow every link of a problem, whose own button must lead to `route`."""
        page, url = self.page, self.box.url
        page.goto(f"{url}/#/overview")
        found = problem(page, sentence)
        expect(found).to_be_visible(**SLOW)
        look(page, name)
        expect(details_of(found)).to_contain_text(usage, **SLOW)
        look(page, f"{name}-details")
        links = found.locator("a").evaluate_all("links => links.map(link => link.href)")
        assert route in links[0] and any("#/buckets/space" in link for link in links)
        for link in dict.fromkeys(links):
            page.goto(link)
            page.reload(wait_until="networkidle")
            wait(page)
            for button in page.locator("main button.primary, main button:text('Free space')").all():
                button.click()
                agree(page)


def fill_the_disk(home, disk):
    page = home.page
    for bucket in ("files", "photos"):
        for key in ("a.bin", "Trip/b.bin", "unwanted.bin"):
            assert home.upload(bucket, key) == 200
        for _ in range(40):
            assert home.upload(bucket, "draft.bin", 5_000_000) == 200
    home.delete("files", "unwanted.bin")
    fill_up(disk / "other")
    late = {"name": "late.bin", "mimeType": "text/plain", "buffer": home.random.randbytes(10**6)}
    other = page.context.new_page()
    other.goto(page.url)
    other.get_by_test_id("files").set_input_files(late)
    expect(other.get_by_text("The disk is full. All spaces > Space used").first).to_be_visible(
        **SLOW
    )
    other.close()
    usage = "Files take 10.5 MB, the bin 100 kB, and old versions 390 MB."
    home.follow_remedies("full-disk", "A disk of this box is full.", usage, "#/buckets/space")
    assert home.usage("files")["oldVersions"] == 40, "nothing was chosen, so nothing is gone"
    page.goto(f"{home.box.url}/#/buckets/space")
    expect(page.get_by_role("heading", level=1)).to_have_text("Space used")
    wait(page)
    look(page, "space")
    page.get_by_role("button", name="Free space").first.click()
    page.get_by_label("Deleted files: 1. Old versions: 78.").check()
    look(page, "free-space")
    confirm(page, "Delete permanently")
    expect(page.get_by_text("The bin was emptied.")).to_be_visible()
    until(lambda: home.upload("photos", "late.bin", 5_000_000) == 200, 180, pause=3)
    assert [home.usage(each)["oldVersions"] for each in ("files", "photos")] == [0, 0]
    (disk / "other").unlink()


def fill_a_quota(home, browser):
    page, box, zoe = home.page, home.box, Visitor(home.box)
    page.goto(f"{box.url}/#/accounts")
    press(page, "Add a person")
    page.get_by_label("Name", exact=True).fill("zoe")
    page.get_by_label("Your password, to confirm").fill(PASSWORD)
    look(page, "person")
    press(page, "Create")
    invitation = page.locator("dialog code").inner_text().removeprefix(box.url)
    assert zoe.call("POST", invitation, form={"password": PASSWORD}).status == 303
    assert box.asked("GetAccountInfo?name=zoe")["quota"] is None
    box.asked("UpdateAccount", {"name": "zoe", "quota": 250_000})
    assert [home.upload("zoe-private", key, user=zoe) for key in "aab"] == [200, 200, 403]
    with opened(browser) as (hers, _):
        hers.context.add_cookies([{"name": "gl_s", "value": zoe.cookie[5:], "url": box.url}])
        hers.goto(box.url)
        expect(hers.get_by_text("Your quota has refused an upload")).to_be_visible()
        hers.get_by_role("link", name="Show").click()
        assert press_everything(hers, hers.url) == ["Free space…"]
        assert not re.search("bucket", hers.inner_text("body"), re.I)
        look(hers, "member-space")
    usage = "Files take 100 kB, the bin 0 bytes, and old versions 100 kB."
    sentence = "zoe has no room left, so an upload was refused."
    home.follow_remedies("full-quota", sentence, usage, "#/accounts/zoe")
    assert box.asked("GetAccountInfo?name=zoe")["grants"][1:] == [], "she was given no other files"


def add_a_box(home, second):
    """Boxes on loopback don't announce themselves, so only that list is made up."""
    page, found = home.page, {"name": "garage-2", "isNew": True, "hosts": ["127.0.0.1"]}
    page.route("**/api/nearby", lambda r: r.fulfill(json=[found | {"port": second.console_port}]))
    page.goto(f"{home.box.url}/#/nodes")
    press(page, "Add this box")
    page.get_by_label("Setup code of the box").fill(second.setup_code())
    page.get_by_label("Location").fill("attic")
    look(page, "pairing")
    page.locator("dialog .primary").click()
    expect(page.get_by_text("has joined this cluster")).to_be_visible(**SLOW)
    settle([home.box, second])


def try_the_settings(home):
    page, url = home.page, f"{home.box.url}/#/buckets/{home.id_of('files')}"
    page.goto(f"{url}/files")
    file = {"name": "a.bin", "mimeType": "text/plain", "buffer": bytes(100_000)}
    page.get_by_test_id("files").set_input_files(file)
    page.get_by_role("dialog").wait_for()
    agree(page)
    expect(page.get_by_text("1 file uploaded")).to_be_visible()
    home.files["files", "a (2).bin"] = file["buffer"]
    from_header_menu(page, "Go back in time")
    agree(page)
    pressed = press_everything(page, f"{url}/deleted")
    for name in ("general", "protection", "advanced"):
        pressed += press_everything(page, f"{url}/settings?page={name}")
    assert {"Empty the bin", "Empty this space", "Save", "Add a rule"} <= set(pressed)


def try_undo_without_an_alert(home):
    """No default may take back a person's ordinary work."""
    name = "editor"
    editor, _ = with_space(home.box, name)
    for _ in range(2):
        assert home.upload(f"{name}-private", "letter", user=editor) == 200
    home.page.goto(f"{home.box.url}/#/accounts/{name}")
    press(home.page, "Undo changes…")
    expect(home.page.get_by_text("0 deleted, 1 replaced")).to_be_visible()
    agree(home.page)


def have_applied_rules(boxes, day):
    date = f"{datetime.now(UTC) + timedelta(day):%F}"
    return all(date in box.cli("worker", "get", "lifecycle-last-completed") for box in boxes)


def wait_70_days(boxes, clock):
    """The boxes run once a week. After a longer gap, lifecycle rules would pause."""
    for box in boxes:
        box.program = (*clock.prefix, *box.program)
    for day in range(7, 71, 7):
        for box in boxes:
            box.stop()
        clock.move_to(day)
        for box in boxes:
            box.start_with_node()
        until(partial(have_applied_rules, boxes, day), 150, pause=2)


def holds(directory, content):
    return any(content[:64] in each.read_bytes() for each in directory.rglob("*") if each.is_file())


@pytest.mark.timeout(1200)
def test_an_owner_who_reads_nothing_keeps_every_file(browser, tmp_path):
    with ExitStack() as stack:
        small = stack.enter_context(small_disk(tmp_path / "usb", 2048))
        disks = {"first": SimDisk("sda", contents=small), "second": SimDisk("sda")}
        boxes = [stack.enter_context(running_box(tmp_path / n, d))[0] for n, d in disks.items()]
        with opened(browser) as (page, watched):
            watched.tolerated = ["400 (Bad", "503 (Service"]
            home = Household(page, boxes[0])
            fill_the_disk(home, small)
            fill_a_quota(home, browser)
            add_a_box(home, boxes[1])
            try_the_settings(home)
            try_undo_without_an_alert(home)
            home.delete("photos", "unwanted.bin")
        assert home.usage("photos")["deletedFiles"] == 1
        wait_70_days(boxes, SharedClock(tmp_path))
        assert home.usage("photos")["deletedFiles"] == 0
        home.owner.log_in("", PASSWORD)
        settle(boxes)
        assert len(home.files) == 10
        for (bucket, key), content in home.files.items():
            path = f"/api/objects/{home.id_of(bucket)}/content"
            assert home.owner.call("GET", path, key=key).body == content, (bucket, key)
        for box in boxes:
            box.stop()
        for content in filter(any, home.files.values()):
            assert holds(small, content) and holds(tmp_path / "second/srv", content)
            assert not any(holds(box.config.parent, content) for box in boxes)
        for box in boxes:
            box.start()
