"""Tests in the browser that two friends pair, and that the sheet restores a wiped backup."""

import asyncio
import contextlib
import random
import re
from concurrent.futures import ThreadPoolExecutor

from playwright.sync_api import expect

from tests.clients.conftest import Site, boto_client
from tests.e2e.appliance import Appliance
from tests.e2e.backup_pages import SLOW, log_in, press
from tests.e2e.browser import PASSWORD, check_accessible, check_fits, opened, picture
from tests.services.friends.boxes import wipe

CONTENT = random.Random(1).randbytes(200_000)


@contextlib.contextmanager
def running_box(directory):
    directory.mkdir()
    box = Appliance(directory)
    box.start()
    try:
        yield box
    finally:
        box.kill()


def submit(page, **fields):
    for name, value in {**fields, "password": PASSWORD}.items():
        page.locator(f"dialog [name={name}]").fill(value)
    page.locator("dialog .button.primary").click()


def look(page, name):
    check_accessible(page)
    page.set_viewport_size({"width": 360, "height": 740})
    check_fits(page)
    picture(page, name)
    page.set_viewport_size({"width": 1280, "height": 900})


def accept(page, box, code):
    """Return the recovery code and the passphrase on the sheet."""
    log_in(page, box, PASSWORD)
    page.get_by_role("link", name="Settings", exact=True).click()
    press(page, "Enter a friend’s code")
    submit(page, code=code[:-2], name="Ben")
    expect(page.locator("dialog").get_by_role("alert")).to_contain_text("typo")
    submit(page, code=f"Ben wrote:\n> {code[:60]}\n> {code[60:]}", space="0.5")
    sheet = page.locator(".sheet")
    expect(sheet).to_contain_text("Recovery code", **SLOW)
    look(page, "friend-sheet")
    found = sheet.locator(".mono").inner_text(), sheet.locator(".passphrase").inner_text()
    press(page, "I have my copy")
    page.get_by_label("Passphrase", exact=True).fill(found[1])
    press(page, "Confirm")
    expect(page.get_by_text("Last successful backup:")).to_be_visible(**SLOW)
    expect(page.get_by_role("article", name="ben", exact=True)).to_contain_text("Online")
    look(page, "friends")
    return found


def restore(page, box, code, passphrase):
    page.goto(f"{box.url}/setup")
    page.locator("[name=code]").fill(box.setup_code())
    page.locator("[name=password]").fill(PASSWORD)
    page.locator("main form .button.primary").click()
    page.get_by_role("link", name="Restore from a backup").click()
    page.get_by_role("radio", name="A friend’s box").check()
    page.get_by_label("Recovery code").fill(code[:-3])
    press(page, "Next")
    expect(page.get_by_role("alert")).to_contain_text("typo")
    page.get_by_label("Recovery code").fill(code.lower())
    press(page, "Next")
    page.get_by_label("Passphrase", exact=True).fill(passphrase)
    press(page, "Next")
    expect(page.get_by_text("kept from before that")).to_be_visible(**SLOW)
    page.get_by_role("radio", name="Another folder").check()
    page.locator("[name=folder]").fill(str(box.storage))
    press(page, "Restore")
    expect(page.get_by_role("heading", name="Your node has been restored")).to_be_visible(**SLOW)


def test_a_box_is_restored_from_a_friend_after_a_wipe(browser, node, watched, tmp_path):
    host = watched[0]
    host.goto(node.url)
    host.get_by_role("link", name="Settings", exact=True).click()
    press(host, "Invite a friend")
    submit(host, name="Anna", space="1")
    expect(host.locator("dialog")).to_contain_text("only local addresses")
    look(host, "friend-code")
    invitation = host.locator("dialog code").inner_text()
    press(host, "Done")

    with opened(browser) as (page, seen):
        seen.tolerated = ["400 (Bad Request)"]
        with running_box(tmp_path / "old") as old:
            old.set_up(finish=True)
            key = old.create_key("app")
            with contextlib.closing(boto_client(Site(old.endpoint, key))) as s3:
                s3.create_bucket(Bucket="photos")
                s3.put_object(Bucket="photos", Key="cat", Body=CONTENT)
            code, passphrase = accept(page, old, invitation)
            page.goto("about:blank")
            press(host, "Back up there")
            submit(host)
            expect(host.locator(".sheet")).to_contain_text("GLR1-", **SLOW)
            host.keyboard.press("Escape")
        with ThreadPoolExecutor() as pool:  # Playwright runs an event loop in this thread.
            pool.submit(asyncio.run, wipe(code)).result()
        with running_box(tmp_path / "new") as new:
            restore(page, new, code, passphrase)
            with contextlib.closing(boto_client(Site(new.endpoint, key))) as s3:
                assert s3.get_object(Bucket="photos", Key="cat")["Body"].read() == CONTENT

    anna = host.get_by_role("article", name="anna", exact=True)
    expect(anna).to_contain_text(re.compile(r"of 1\sGB"))
    anna.get_by_role("button", name="Remove").click()
    host.get_by_label("Also delete their backup").check()
    submit(host)
    expect(anna).to_have_count(0)
