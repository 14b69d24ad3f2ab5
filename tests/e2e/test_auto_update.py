"""Tests the wizard's question about updates, and the console's card for them."""

import json

import pytest
from playwright.sync_api import expect

from tests.cluster.processes import process_cluster
from tests.e2e.appliance import Appliance
from tests.e2e.browser import NAME, PASSWORD, check_accessible, check_fits, confirm, opened, picture
from tests.e2e.conftest import ConsoleNode
from tests.e2e.overview_page import problem
from tests.updates.programs import NEW, OLD, Member, make_program, make_update
from tests.updates.releases import NO_ALERT_DELAY, serving_releases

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


class ClusterBox(Member, ConsoleNode):
    """A node of a cluster, with its console."""


def test_the_owner_learns_which_box_is_too_old_and_can_update_without_it(
    browser, tmp_path, monkeypatch
):
    def open_settings(page):
        page.context.add_cookies([{"name": "gl_s", "value": session, "url": box.url}])
        page.goto(f"{box.url}/#/settings/system")

    monkeypatch.setattr("tests.cluster.machines.can_make_namespaces", lambda: False)
    with (
        serving_releases() as releases,
        process_cluster(tmp_path, 2, 2, kind=ClusterBox) as cluster,
    ):
        new = make_program(tmp_path / "new", NEW)
        releases.publish(new, NEW, since=OLD)
        update = make_update(new, NEW, since=OLD)
        box, older = cluster.nodes
        box.install(make_program(tmp_path / "old", OLD, {**releases.built_in(), **NO_ALERT_DELAY}))
        older.install(make_program(tmp_path / "older", "0.0.9"))
        cluster.start()
        box.apply_layout(2, older.role("zone1") | {"tags": ["attic"]})
        session, name = box.claim(), f"attic ({older.id()[:16]})"
        box.cli("auto-update", "set", "install")
        cluster.until(lambda: "update_failed" in str(box.asked("ListClusterTroubles")))

        with opened(browser, locale="fr-FR") as (page, _):
            open_settings(page)
            expect(page.get_by_text(f"mais {name} a indiqué la 0.0.9")).to_be_visible()
            look(page, "updates-old-peer-fr")
        with opened(browser) as (page, watched):
            open_settings(page)
            card = page.locator("section", has_text="Automatic updates")
            expect(card).to_contain_text(f"{name} last reported 0.0.9. Update that box")
            expect(card.get_by_role("button", name="Install now")).to_have_count(0)
            watched.tolerated += ["status of 400", "net::ERR_"]
            page.get_by_test_id("update").set_input_files(update)
            expect(page.get_by_text(f"{name} runs 0.0.9. Update that box first")).to_be_visible()
            look(page, "updates-old-peer")
            page.goto(f"{box.url}/#/overview")
            expect(problem(page, "can’t update itself")).to_contain_text(name)
            look(page, "updates-old-peer-overview")

            # Without its peer the box has no write quorum. It takes the file and passes its trial.
            older.stop()
            cluster.until(lambda: box.connections() == 0)
            page.goto(f"{box.url}/#/settings/system")
            page.get_by_test_id("update").set_input_files(update)
            confirm(page.get_by_role("dialog"), "Install")
            expect(page.get_by_text(f"Restarting with version {NEW}")).to_be_visible()
            page.goto("about:blank")
        cluster.until(lambda: box.version() == NEW)
