"""Tests the file browser on a phone held both ways, and what it offers to a member."""

import pytest
from playwright.sync_api import expect

from tests.e2e.browser import PASSWORD, check_accessible, check_fits, opened, picture
from tests.e2e.client import Client
from tests.e2e.files_page import choose, from_header_menu, header, menu_items, open_entry_menu
from tests.web.console.folder_jobs import run_job
from tests.web.console.visitor import PASSWORD as MEMBER_PASSWORD
from tests.web.console.visitor import new_member

UPRIGHT, SIDEWAYS = {"width": 390, "height": 844}, {"width": 844, "height": 390}
PHONE = {"viewport": SIDEWAYS, "is_mobile": True, "has_touch": True}
FILES = 205
"""More than a selection names one by one."""
LABELS = {"en": ("Move", "More options", "Grid"), "fr": ("Déplacer", "Plus d’options", "Grille")}


@pytest.fixture(scope="module")
def client(node):
    return Client(node)


def family(node, client, name, count=3):
    """Create a bucket with a bin and a link, and a member with two folders. Both have `name`."""
    at = client.bucket(name)
    bucket = at.rpartition("/")[2]
    client.ask("POST", "/v2/SetBucketVersioning", {"bucketId": bucket, "enabled": True})
    for key in (*(f"Album/{n}.txt" for n in range(count)), "Album/x", "Album/y", "Other/Read/a"):
        assert client.call("PUT", f"{at}/content", b"x", key=key).status == 200
    client.ask("POST", f"{at}/delete", {"keys": ["Album/x", "Album/y"]})
    client.ask("POST", f"{at}/links", {"seconds": 600, "kind": "folder"}, key="Album/")
    new_member(node, name)
    for folder, access in (("Album/", "write"), ("Other/Read/", "read")):
        grant = {"name": name, "bucketId": bucket, "folder": folder, "access": access}
        node.asked("AllowBucketAccount", grant)
    return at, f"{node.url}/#/buckets/{bucket}"


def log_in(page, node, name):
    page.goto(f"{node.url}/login")
    page.locator("[name=name]").fill(name)
    page.locator("[name=password]").fill(MEMBER_PASSWORD if name else PASSWORD)
    page.keyboard.press("Enter")
    expect(page.locator(".side")).to_be_visible()


def check_search_has_room(page):
    """The search is an icon until it is used."""
    search = page.get_by_role("searchbox")
    search.tap()
    assert search.bounding_box()["width"] >= 180
    check_fits(page)
    search.press("Escape")


@pytest.mark.parametrize(("locale", "is_member"), [("fr", False), ("en", True)])
def test_a_phone_shows_files_without_scrolling(browser, node, client, locale, is_member):
    name = f"family-{locale}"
    _, url = family(node, client, name, 8)
    move, more, grid = LABELS[locale]
    with opened(browser, locale=locale, **PHONE) as (page, _):

        def look(entries, view, *, has_search=True):
            for way, size in (("upright", UPRIGHT), ("sideways", SIDEWAYS)):
                page.set_viewport_size(size)
                page.evaluate("scrollTo(0, 0)")
                expect(page.locator(entries).first).to_be_in_viewport(ratio=0.99)
                expect(page.locator(entries).nth(1)).to_be_in_viewport()
                picture(page, f"small-{locale}-{view}-{way}", full_page=False)
                check_fits(page)
                if has_search:
                    check_search_has_room(page)

        log_in(page, node, name if is_member else "")
        page.goto(f"{url}/files?at=Album/")
        look("tbody tr", "list")
        for index in (0, 2):
            page.locator("[data-entry-box]").nth(index).check()
        look("tbody tr", "selection", has_search=False)
        check_accessible(page)
        header(page).get_by_role("button", name=move).click()
        picture(page, f"small-{locale}-move", full_page=False)
        page.locator("dialog .actions > button").first.click()
        header(page).get_by_role("button").first.click()  # This ends the selection.
        page.set_viewport_size(UPRIGHT)
        header(page).get_by_role("button", name=more).click()
        expect(menu_items(page).first).to_have_text(grid)
        expect(page.locator("[role=menu] [href$=settings]")).to_have_count(0 if is_member else 1)
        picture(page, f"small-{locale}-tools", full_page=False)
        choose(page, grid)
        look(".wall > li", "grid")
        page.locator("[data-entry-box]").first.press("Space")
        look(".wall > li", "grid-selection", has_search=False)
        page.goto(f"{url}/deleted?at=Album/")
        look(".bin li", "bin")
        page.locator(".bin [data-entry-box]").first.check()
        look(".bin li", "bin-selection", has_search=False)
        page.goto(f"{url}/files?at=Other/Read/")
        page.set_viewport_size(UPRIGHT)
        expect(page.get_by_role("heading", level=1)).to_have_text("Read")
        check_search_has_room(page)
        header(page).get_by_role("button", name=more).click()
        picture(page, f"small-{locale}-reader", full_page=False)


def test_a_large_selection_moves_into_a_new_subfolder(page, node, client):
    _, url = family(node, client, "large", FILES)
    page.goto(f"{url}/files?at=Album/")
    page.get_by_label("Select all", exact=True).check()
    page.get_by_role("button", name=f"Select all {FILES}").click()
    page.get_by_role("button", name="Move").click()
    page.get_by_label("New subfolder").fill("Été")
    page.get_by_role("dialog").get_by_role("button", name="Move").click()
    expect(page.locator(".name-cell")).to_have_text(["Été"])
    expect(page.locator(".folder-size")).to_contain_text(f"{FILES} files")


def test_a_member_is_offered_what_works_and_led_to_her_folders(browser, node, client):
    at, url = family(node, client, "zoe")
    with opened(browser, **PHONE | {"viewport": UPRIGHT}) as (page, watched):
        menu = menu_items(page)
        log_in(page, node, "zoe")
        page.goto(f"{url}/files")
        open_entry_menu(page, "Album")
        expect(menu).to_have_text(
            ["Select", "Share", "Download", "Move", "Copy", "Go back in time", "Move to the bin"]
        )
        expect(page.get_by_text("Only someone who can write to the folder above")).to_be_visible()
        picture(page, "member-menu")
        choose(page, "Copy")
        expect(page.get_by_text("add files to this folder")).to_be_visible()
        page.get_by_role("button", name="Cancel").click()
        open_entry_menu(page, "Other")
        expect(menu).to_have_text(["Select", "Download"])
        with page.expect_download():
            choose(page, "Download")
        expect(page.get_by_role("button", name="Share", exact=True)).to_have_count(0)
        with page.expect_download():
            from_header_menu(page, "Download all")
        page.goto(f"{url}/files?at=Other/Read/")
        page.get_by_role("button", name="Share", exact=True).click()
        expect(page.get_by_role("button", name="Create link")).to_be_visible()
        expect(page.get_by_role("dialog").get_by_role("group")).to_have_count(0)
        page.get_by_role("button", name="Create link").click()
        page.get_by_role("link", name="Manage links").click()
        expect(page.get_by_role("button", name="Revoke")).to_be_visible()

        watched.tolerated = ["403 (Forbidden)", "404 (Not Found)"]
        run_job(client, at, "move", "Album/", "Trips/")
        for view in ("deleted", "files"):
            page.goto(f"{url}/{view}?at=Album/")
            expect(page.locator(".notice a")).to_have_text(["All spaces"])
            expect(page.get_by_role("button", name="Try again")).to_have_count(0)
        check_accessible(page)
        picture(page, "member-stale")
        page.locator(".notice a").click()
        expect(page.locator(".row-link")).to_have_text(["Read", "Trips"])
        page.get_by_role("main").get_by_role("link", name="Trips").click()
        expect(page.locator(".name-cell")).to_have_count(3)
        node.asked("DenyBucketAccount", {"name": "zoe", "bucketId": at.rpartition("/")[2]})
        page.reload()
        expect(page.get_by_text("You have no access to this space")).to_be_visible()
        page.get_by_role("main").get_by_role("link", name="All spaces").click()
        expect(page).to_have_url(f"{node.url}/#/buckets")
