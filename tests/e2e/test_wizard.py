"""Tests that a user without a shell can take a fresh appliance to its first bucket."""

from __future__ import annotations

import re

from playwright.sync_api import Browser, expect

from tests.e2e.appliance import Appliance
from tests.e2e.browser import PASSWORD, SECONDS_MAX, more_options, opened
from tests.e2e.wizard_user import Person, box
from tests.support.waiting import until

__all__ = ["box"]

CLICKS_MAX = 4
TYPED_MAX = 2


def test_from_power_on_to_the_first_bucket(browser: Browser, box: Appliance) -> None:
    with opened(browser) as (page, _):
        person = Person(page, "wide")
        page.goto(f"{box.url}/#c={box.setup_code()}")
        person.see("Welcome to your new box")
        person.type("New password", PASSWORD)
        person.click("Start")
        person.see("Where should your data be stored?")
        page.get_by_role("radio", name="Another folder").check()
        person.type("Folder", str(box.storage))
        person.clicks += 1
        person.click("Next")
        person.see("Start using your storage")
        expect(page.get_by_text("Step 3 of 3")).to_be_visible()
        expect(page.get_by_text("per second")).to_be_visible()
        expect(page.get_by_role("main")).not_to_contain_text("bucket")
        expect(page.locator("button.primary")).to_have_text("Open your files")
        person.click("Open your files")
        assert person.clicks <= CLICKS_MAX and person.typed <= TYPED_MAX
        person.see("files")
        assert box.asked("ListKeys") == []
        (bucket,) = box.asked("ListBucketsInfo")
        assert (bucket["globalAliases"], bucket["versioning"]) == (["files"], "Enabled")
        (rule,) = bucket["lifecycleRules"]
        assert rule["NoncurrentVersionExpiration"] == {"NoncurrentDays": 30}
        assert [role["zone"] for role in box.asked("GetClusterLayout")["roles"]] == ["Home"]
        limits = box.command("-c", str(box.config), "node", "limit")
        assert re.search(r"^\w{16} +[\d.]+ [MGT]B ", limits, re.MULTILINE), limits
        page.goto(f"{box.url}/setup/done")
        person.see("Your box is ready")
        page.get_by_role("link", name="Set up a backup").click()
        more_options(page)
        expect(page.get_by_role("dialog").get_by_label("Encrypt the backup")).to_be_checked()
    until(lambda: not box.code_file.exists(), SECONDS_MAX)
