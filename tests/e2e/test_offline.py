"""Tests the console of a box whose internet is down, from the outage to its end."""

from __future__ import annotations

import re

import pytest
from playwright.sync_api import Browser, expect

from garage_lite.core.store.own_copy import NOT_HERE
from tests.cluster.offline import claim, wait_for_complete_copy
from tests.cluster.processes import process_cluster
from tests.e2e.browser import check_accessible, check_fits, opened, picture
from tests.e2e.files_page import go_to, header, menu_items, open_entry_menu
from tests.e2e.photos import noisy
from tests.web.console.visitor import PASSWORD

pytestmark = pytest.mark.timeout(600)


def store_files(page, owner):
    """Return the path of a new bucket, and the id and image of its only thumbnail."""
    photo = noisy(page, 1600, 1200)
    bucket = owner.ask("POST", "/v2/CreateBucket", {"globalAlias": "family"})["id"]
    for key, content in (("beach.jpg", photo), ("notes.txt", b"Water the plants")):
        owner.ask("PUT", f"/api/objects/{bucket}/content", content, key=key)
    path = f"/api/objects/{bucket}"
    stored = owner.ask("PUT", f"{path}/content", photo, key="garden.jpg")["content"]
    image, of = noisy(page, 160, 120), {"key": "garden.jpg", "content": stored}
    made = owner.ask("PUT", f"{path}/thumbnail", image, width=1600, height=1200, **of)
    return path, made["thumbnail"]["id"], image


def check_menus_change_nothing(page):
    open_entry_menu(page, "notes.txt")
    expect(menu_items(page)).to_have_text(["Select", "Download"])
    page.keyboard.press("Escape")
    header(page).get_by_role("button", name="More options").click()
    expect(menu_items(page)).to_have_text(["Sort order", "Select all", "Download all"])
    page.keyboard.press("Escape")


def test_the_owner_allows_reading_during_an_outage(browser: Browser, tmp_path, monkeypatch) -> None:
    monkeypatch.setattr("tests.cluster.machines.can_make_namespaces", lambda: False)
    with process_cluster(tmp_path) as cluster, opened(browser) as (page, watched):
        watched.tolerated = ["503 (Service Unavailable)"]
        cluster.start()
        home, *others = cluster.nodes
        owner = claim(home)
        path, thumbnail, image = store_files(page, owner)
        wait_for_complete_copy(cluster, home)
        page.goto(f"http://127.0.0.1:{home.admin_port}/login")
        page.get_by_label("Password", exact=True).fill(PASSWORD)
        page.get_by_role("button", name="Log in").click()

        for node in others:
            node.freeze()
        banner = page.locator(".banner", has_text=re.compile("if you allow it|Read-only"))
        expect(banner).to_contain_text("if you allow it in the settings", timeout=60_000)
        banner.get_by_role("link").click()
        page.get_by_label("Let this home read its files").click()
        expect(banner).to_contain_text("Read-only", timeout=30_000)
        picture(page, "offline-settings")
        shown = owner.call("GET", f"{path}/thumbnail", key="garden.jpg", id=thumbnail)
        assert shown.body == image
        page.reload()

        watched.check()
        watched.errors, watched.tolerated, writes = [], [], []
        page.on("request", lambda sent: sent.method == "PUT" and writes.append(sent.url))
        go_to(page, "All spaces")
        expect(page.get_by_role("main").get_by_role("link", name="family")).to_be_visible()
        expect(page.get_by_role("button", name="New space")).to_have_count(0)
        page.get_by_role("main").get_by_role("link", name="family").click()
        page.get_by_text("notes.txt").click()
        dialog = page.get_by_role("dialog")
        expect(dialog).to_contain_text("Water the plants")
        with page.expect_download() as download:
            dialog.get_by_role("link", name="Download").click()
        assert download.value.path().read_bytes() == b"Water the plants"
        for name in ("Add", "Upload", "New folder", "Share", "Delete"):
            expect(page.get_by_role("button", name=name)).to_have_count(0)
        dialog.get_by_role("button", name="Close").click()
        check_menus_change_nothing(page)
        check_accessible(page)
        check_fits(page)
        picture(page, "offline-files")
        for view in ("List", "Grid"):
            header(page).get_by_role("button", name=view, exact=True).click()
        page.get_by_text("beach.jpg").click()
        page.wait_for_function("() => document.querySelector('img.pswp__img')?.naturalWidth > 0")
        expect(page.get_by_role("button", name="Share")).to_have_count(0)
        page.keyboard.press("Escape")
        watched.check()
        assert writes == []

        watched.tolerated = ["503 (Service Unavailable)", "400 (Bad Request)"]
        missing = {"code": "InvalidRequest", "message": NOT_HERE, "messageCode": NOT_HERE.code}
        page.route(
            "**/content?key=notes.txt", lambda route: route.fulfill(status=400, json=missing)
        )
        page.get_by_text("notes.txt").click()
        dialog.get_by_role("link", name="Download").click()
        dialog.get_by_role("button", name="Close").click()
        expect(page.get_by_text("does not have all of this file")).to_be_visible()

        for node in others:
            node.thaw()
        expect(page.locator(".banner", has_text="backup")).to_be_visible(timeout=90_000)
        expect(banner).to_have_count(0)
        header(page).get_by_role("button", name="Add", exact=True).click()
        expect(page.get_by_role("menuitem", name="New folder")).to_be_visible()
