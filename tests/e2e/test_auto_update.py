"""Tests the wizard's question about updates, and the console's card for them."""

import json

import pytest
from playwright.sync_api import expect

from tests.e2e.appliance import Appliance
from tests.e2e.browser import NAME, PASSWORD, check_accessible, check_fits, opened, picture
from tests.e2e.overview_page import problem
from tests.updates.programs import NEW, OLD, make_program
from tests.updates.releases import serving_releases

pytestmark = pytest.mark.timeout(600)
NO_NIGHT = {"services/auto_update/rules.py": [("range(2, 5)", "range(0)")]}


def look(page, name):
    check_accessible(page)
    for width in (375, 1280):
        page.set_viewport_size({"width": width, "height": 800})
        check_fits(page)
        picture(page, f"{name}-{width}")


def as_if_from_github(url):
    def answer(route):
        text = route.fetch(url=route.request.url.replace(NAME, "127.0.0.1")).text()
        on_github = "https://github.example/ada/store/releases/latest/download/"
        route.fulfill(body=text.replace(url, on_github), content_type="application/json")

    return answer


def test_the_owner_agrees_and_hears_of_a_release_and_of_its_failure(browser, tmp_path):
    box, broken = Appliance(tmp_path), tmp_path / "broken"
    broken.write_text("#!/bin/sh\necho a library is missing\n")
    with serving_releases() as releases, opened(browser, timezone_id="Asia/Tokyo") as (page, _):
        releases.publish(broken, NEW)
        box.program = (
            str(make_program(tmp_path / "old", OLD, {**releases.built_in(), **NO_NIGHT})),
        )
        box.start()
        try:
            page.goto(f"{box.url}/setup#c={box.setup_code()}")
            expect(page.locator("#code")).not_to_be_empty()
            page.locator("#password").fill(PASSWORD)
            page.get_by_label("Install new versions at night").check()
            look(page, "updates-wizard")
            page.locator("#password").press("Enter")
            page.wait_for_url("**/setup/storage")
            saved = json.loads((tmp_path / "state/updates.json").read_text())
            assert (saved["mode"], saved["utc_offset_minutes"]) == ("install", 540)
            cookie = "; ".join(f"{c['name']}={c['value']}" for c in page.context.cookies())
            box.set_up_claimed(cookie, finish=True)

            page.goto(f"{box.url}/#/settings/system")
            card = page.locator("section", has_text="Automatic updates")
            expect(card).to_contain_text("It will be installed at night")
            page.goto(f"{box.url}/#/overview")
            expect(page.get_by_role("heading", name="Overview")).to_be_visible()
            expect(problem(page, f"{NEW} is available")).to_be_visible()
            look(page, "updates-overview")
            page.goto(f"{box.url}/#/settings/system")
            changes = card.get_by_role("link", name="What is new")
            expect(changes).to_have_attribute("href", f"{releases.url}index.html")
            expect(page.get_by_role("link", name="Changelog")).to_be_visible()
            look(page, "updates-offer")
            card.get_by_role("button", name="Install now").click()
            dialog = page.get_by_role("dialog")
            dialog.locator("[type=password]").fill(PASSWORD)
            dialog.get_by_role("button", name="Install", exact=True).click()
            expect(card).to_contain_text("a library is missing")
            look(page, "updates-failed")
            assert "update_failed" in box.cli("json-api", "ListClusterTroubles")
            page.route("**/GetUpdateStatus*", as_if_from_github(releases.url))
            tag = f"https://github.example/ada/store/releases/tag/v{NEW}"
            expect(changes).to_have_attribute("href", tag)
            page.unroute_all(behavior="wait")
            releases.publish(broken, OLD, date="2020-01-01")
            card.get_by_role("button", name="Check for updates").click()
            expect(card).to_contain_text("The server sent an old list of releases")
            expect(card).not_to_contain_text("No newer version")
            look(page, "updates-old-list")
            with page.expect_response("**/SetUpdateSettings*"):
                card.get_by_label("Don’t look for new versions").click()
            assert "update_failed" not in box.cli("json-api", "ListClusterTroubles")
        finally:
            box.stop()
