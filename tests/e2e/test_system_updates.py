"""Tests what a flashed box says about its system updates, in a build without a release address."""

import json
import time
from datetime import date, timedelta

import pytest
from playwright.sync_api import expect

from tests.e2e.appliance import Appliance
from tests.e2e.browser import PASSWORD, check_accessible, check_fits, opened, picture
from tests.e2e.overview_page import details_of, problem
from tests.services.system_update.system import DEBIAN, NEW, System

pytestmark = pytest.mark.timeout(600)


def look(page, part, name):
    check_accessible(page)
    for width, height in ((390, 844), (844, 390), (1280, 800)):
        page.set_viewport_size({"width": width, "height": height})
        check_fits(page)
        part.scroll_into_view_if_needed()
        picture(page, f"{name}-{width}", full_page=False)


def end_support(system, days):
    day = (date.today() + timedelta(days)).isoformat()
    system.write("usr/share/distro-info/debian.csv", DEBIAN.replace("2030-06-30", day))


def test_the_owner_sees_the_dates_the_restart_and_the_problems(browser, tmp_path):
    box, system = Appliance(tmp_path), System(tmp_path / "system")
    box.program = system.program()
    end_support(system, 1000)
    with opened(browser, timezone_id="Asia/Tokyo") as (page, _):
        box.start()
        try:
            page.goto(f"{box.url}/setup#c={box.setup_code()}")
            expect(page.locator("#code")).not_to_be_empty()
            page.locator("#password").fill(PASSWORD)
            page.locator("#password").press("Enter")
            page.wait_for_url("**/setup/storage")
            cookie = "; ".join(f"{c['name']}={c['value']}" for c in page.context.cookies())
            box.set_up_claimed(cookie, finish=True)
            page.goto(f"{box.url}/#/settings/system")
            card = page.locator("section", has_text="System updates")
            expect(card).to_contain_text("between 2:00 and 5:00 (UTC+9)")
            expect(card).to_contain_text("Last update installed: none recorded yet")
            assert not json.loads(box.cli("json-api", "ListClusterTroubles"))["troubles"]

            dates = {"ran_at": int(time.time()), "updated_at": 1790000000, "checked_at": 1791000000}
            system.record("updates", **dates, failures=9, error="lists")
            system.write("run/garage-lite-image/installing-upgrades")
            system.install(NEW)
            system.fail(NEW)
            end_support(system, 100)
            settings = {"node": "self", "body": {"mode": "off", "utcOffsetMinutes": -210}}
            box.cli("json-api", "SetUpdateSettings", json.dumps(settings))
            page.reload()
            for text in ("21 Sep", "3 Oct 2026", "needs a restart", NEW, "Flash a new card"):
                expect(card).to_contain_text(text)
            expect(card).to_contain_text("UTC−3:30")
            look(page, card, "system-updates")
            card.get_by_role("button", name="Use my time zone").click()
            expect(card).to_contain_text("UTC+9")
            expect(card.get_by_role("button")).to_have_count(0)

            end_support(system, -5)
            shown = box.cli("auto-update", "status")
            assert all(text in shown for text in ("2026-09-21", "needs a restart", "ended on"))
            page.context.add_cookies([{"name": "gl_lang", "value": "fr", "url": box.url}])
            page.goto(f"{box.url}/#/overview")
            page.reload()
            for sentence, text in (
                ("Les mises à jour de sécurité de cette box se sont arrêtées", "ont pris fin"),
                ("n’a terminé aucune mise à jour du système", "n’ont pas pu être téléchargées"),
                ("n’a pas pu démarrer avec une mise à jour du système", f"noyau {NEW}"),
            ):
                expect(details_of(problem(page, sentence))).to_contain_text(text)
            look(page, page.locator(".problems"), "system-problems")
        finally:
            box.stop()
