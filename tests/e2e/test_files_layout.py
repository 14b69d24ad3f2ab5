"""Tests what the file browser shows: its header, its rows and tiles, and how much it loads."""

from datetime import UTC, datetime

import pytest
from playwright.sync_api import expect

from tests.e2e.browser import check_accessible, check_fits, opened, picture
from tests.e2e.client import Client
from tests.e2e.family import ALBUM, family_files
from tests.e2e.files_page import (
    entry,
    entry_names,
    from_entry_menu,
    go_to,
    header,
    select,
    sort_by,
    toast,
)
from tests.e2e.photos import Traffic, noisy
from tests.web.console.visitor import new_member

LAPTOP = {"viewport": {"width": 1280, "height": 720}}
PHONE = {"viewport": {"width": 390, "height": 664}, "is_mobile": True, "has_touch": True}
LONG = "The summer that we spent with the grandparents in the mountains, and all its papers"
DEEP = f"{LONG}/{LONG}/Third/{LONG}/"
ON_THE_SAME_DISK = {"lastGood": True, "kind": "folder", "destination": "/mnt/a"}
DISKS = {"/mnt/a": {"sharesDisk": True}}
CONTROLS = "a, button, input, select"


@pytest.fixture(scope="module")
def family(browser, node):
    """Return the id of a bucket with a family's files, a link, and a folder for Anna."""
    client = Client(node)
    bucket = node.asked("CreateBucket", {"globalAlias": "family", "withBin": True})["id"]
    at = f"/api/objects/{bucket}"
    with opened(browser) as (page, _):
        files = family_files(page) | {f"{DEEP}{LONG}.pdf": b"%PDF", "Empty/": b""}
    for key, content in files.items():
        assert client.call("PUT", f"{at}/content", content, key=key).status == 200
    client.ask("POST", f"{at}/links", {"seconds": 600_000, "kind": "folder"}, key="Photos/")
    new_member(node, "anna")
    grant = {"name": "anna", "bucketId": bucket, "folder": "Documents/", "access": "read"}
    node.asked("AllowBucketAccount", grant)
    return bucket


def visit(page, node, bucket, folder="", view="files"):
    page.context.add_cookies([{"name": "gl_s", "value": node.log_in(), "url": node.url}])
    page.goto(f"{node.url}/#/buckets/{bucket}/{view}?at={folder}")
    expect(page.locator("main [data-key], main .empty").first).to_be_visible()


def with_dates(page, node, dates):
    """Show these dates for some files. The node dates every upload by its own clock."""

    def listing(route):
        path = route.request.url.removeprefix(node.url)
        found = Client(node).ask("GET", path)
        for each in found["entries"]:
            if when := dates.get(each["key"].rpartition("/")[2]):
                each["modified"] = 1000 * datetime.fromisoformat(when).timestamp()
        route.fulfill(json=found)

    page.route("**/sorted?*", listing)


@pytest.mark.parametrize("screen", [LAPTOP, PHONE], ids=["laptop", "phone"])
@pytest.mark.parametrize(("locale", "colours"), [("en-GB", "light"), ("fr-FR", "dark")])
def test_one_header_stays_in_its_place(browser, node, family, screen, locale, colours):
    with opened(browser, locale=locale, color_scheme=colours, **screen) as (page, _):

        def look(name):
            check_fits(page)
            check_accessible(page)
            assert header(page).evaluate("head => head.scrollWidth <= head.clientWidth")
            picture(page, f"layout-{name}-{locale}-{page.viewport_size['width']}", full_page=False)

        visit(page, node, family)
        expect(page.locator("main .notice")).to_have_count(1)  # There is no backup.
        controls = header(page).locator(CONTROLS).locator("visible=true")
        expect(controls).to_have_count(5 if screen is LAPTOP else 4)
        rows = page.locator("tbody tr")
        places = [row.bounding_box() for row in rows.all()]
        if screen is PHONE:
            assert places[0]["y"] <= screen["viewport"]["height"] / 5
            expect(page.locator(".side").locator(CONTROLS).locator("visible=true")).to_have_count(4)
        look("list")
        rows.first.get_by_role("checkbox").check()
        expect(page.locator(".chosen")).to_be_visible()
        assert [row.bounding_box() for row in rows.all()] == places
        look("selection")
        for name, folder, view in (
            ("long", DEEP, "files"),
            ("photos", ALBUM, "files"),
            ("empty", "Empty/", "files"),
            ("bin", "", "deleted"),
        ):
            page.goto("about:blank")
            visit(page, node, family, folder, view)
            look(name)


def test_the_title_is_the_path(page, node, family):
    visit(page, node, family, DEEP)
    expect(page).to_have_title(f"{LONG} · Garage Lite")
    expect(header(page).get_by_role("link")).to_have_text(["family", "Third"])
    header(page).get_by_role("button", name="Folders above").click()
    page.get_by_role("menuitem").first.click()
    expect(entry_names(page)).to_have_text([LONG])
    expect(header(page).get_by_role("link")).to_have_text(["family"])


def test_a_row_shows_its_type_a_short_date_and_who_shares_it(browser, node, family):
    dates = {
        "Budget 2027.xlsx": "2027-03-29T00:10+02:00",
        "Christmas menu.pdf": "2027-03-28T00:10+01:00",  # That day had 23 hours.
        "Recipes.txt": "2027-01-01T00:10+01:00",
        "School project.pptx": "2026-12-31T23:50+01:00",
    }
    with opened(browser, timezone_id="Europe/Paris") as (page, _):
        page.clock.set_fixed_time(datetime(2027, 3, 29, 12, tzinfo=UTC))
        with_dates(page, node, dates)
        visit(page, node, family)
        shown = [entry(page, name).locator(".date-cell").inner_text() for name in dates]
        assert shown == ["Today, 00:10", "Yesterday", "1 Jan", "31 Dec 2026"]
        icons = [entry(page, name).locator(".kind") for name in dates]
        assert len({icon.evaluate("icon => getComputedStyle(icon).color") for icon in icons}) == 4

        marked = page.locator("tr:has(.mark) .entry-name")
        expect(marked).to_have_text(["Documents", "Photos"])
        expect(entry(page, "Documents")).to_contain_text("Shared with anna")
        from_entry_menu(page, "Recipes.txt", "Share")
        for name in ("Create link", "Done"):
            page.get_by_role("button", name=name).click()
        expect(entry(page, "Recipes.txt")).to_contain_text("Link until")
        # A link to a file ends when the file changes.
        Client(node).call("PUT", f"/api/objects/{family}/content", b"new", key="Recipes.txt")
        page.reload()
        expect(marked).to_have_text(["Documents", "Photos"])
        visit(page, node, family, ALBUM)
        expect(header(page)).to_contain_text("Link until")

        page.set_viewport_size(PHONE["viewport"])
        visit(page, node, family)
        row = entry(page, "Recipes.txt")
        name = row.locator(".entry-name").bounding_box()
        for cell in (".date-cell", ".size-cell"):
            assert row.locator(cell).bounding_box()["y"] > name["y"] + name["height"] / 2


def test_a_long_name_keeps_its_end_and_an_empty_folder_is_no_file(browser, node):
    client = Client(node)
    at = client.bucket("taxes")
    for key, content in ((f"{LONG} 2025.pdf", b"%PDF"), ("Empty/", b"")):
        client.call("PUT", f"{at}/content", content, key=key)
    with opened(browser, **PHONE) as (page, _):
        visit(page, node, at.rpartition("/")[2])
        end = page.get_by_role("link", name=f"{LONG} 2025.pdf", exact=True).get_by_text("2025.pdf")
        expect(end).to_be_in_viewport(ratio=0.99)
        assert end.evaluate("end => end.scrollWidth <= end.clientWidth")
        expect(page.locator(".bucket-summary")).to_contain_text("1 file, 4 bytes")


def test_tiles_are_bare_until_they_are_used_and_grouped_by_day(page, node, family):
    days = {f"IMG_{4100 + n}.jpg": f"2020-07-{14 + n // 10}T12:00+00:00" for n in range(18)}
    with_dates(page, node, days)
    visit(page, node, family, ALBUM)
    tile = entry(page, "IMG_4101.jpg")
    expect(tile.locator("img")).to_be_visible()

    def expect_shown(is_shown):
        for part in (".entry-name", ".entry-box", ".entry-actions"):
            expect(tile.locator(part)).to_have_css("opacity", "1" if is_shown else "0")

    expect_shown(False)
    tile.hover()
    expect_shown(True)
    page.mouse.move(0, 0)
    expect_shown(False)
    tile.locator("a").focus()
    expect_shown(True)
    select(page, "IMG_4101.jpg")
    page.mouse.click(0, 0)
    expect_shown(True)
    page.keyboard.press("Escape")

    expect(page.locator(".day")).to_have_count(0)
    sort_by(page, "Newest first")
    headings = ["Wednesday, 15 July 2020", "Tuesday, 14 July 2020"]
    expect(page.locator(".day")).to_have_text(headings)
    assert [wall.locator("li").count() for wall in page.locator(".wall").all()] == [8, 10]


def test_a_pdf_opens_with_one_click(watched, node, family):
    page, seen = watched
    # The new tab may get as far as Chromium's own viewer, and as asking for an icon.
    seen.tolerated += ["node: chrome-extension://", "node: chrome://", "/favicon.ico"]
    visit(page, node, family)
    with page.context.expect_event("response", lambda each: "view=pdf" in each.url) as response:
        entry(page, "Christmas menu.pdf").click()
    assert response.value.headers["content-type"] == "application/pdf"
    expect(page.get_by_role("dialog")).to_have_count(0)


@pytest.mark.parametrize(("screen", "advice"), [(LAPTOP, "Drag files"), (PHONE, "Tap +")])
def test_an_empty_folder_or_search_says_what_to_do(browser, node, family, screen, advice):
    with opened(browser, **screen) as (page, _):
        visit(page, node, family, "Empty/")
        expect(page.locator(".empty p")).to_contain_text(advice)
        with page.expect_file_chooser():
            page.get_by_role("button", name="Upload files").click()
        page.get_by_role("searchbox").fill("budget")
        page.get_by_role("link", name="Search all files").click()
        expect(page.locator(".found")).to_contain_text("Budget 2027.xlsx")


def test_a_long_list_reads_one_page_and_the_thumbnails_in_view(page, node):
    client = Client(node)
    at = client.bucket("many")
    photo = noisy(page, 80, 60)
    for number in range(450):
        assert client.call("PUT", f"{at}/content", photo, key=f"{number:03}.jpg").status == 200
    page.add_init_script("if (location.host) localStorage['photos view'] = 'list'")
    traffic = Traffic(page)
    visit(page, node, at.rpartition("/")[2])
    expect(page.locator("tbody img").nth(5)).to_be_visible()
    page.wait_for_load_state("networkidle")
    tops = page.locator("tbody .kind").evaluate_all(
        "icons => icons.map(icon => icon.getBoundingClientRect().top)"
    )
    assert len(tops) == 200
    assert len(traffic.sizes("/content?")) <= sum(
        top <= page.viewport_size["height"] for top in tops
    )
    assert len(traffic.sizes("/sorted?")) == 1
    page.keyboard.press("End")
    expect(entry_names(page)).to_have_count(400)


def test_each_space_has_its_bin(page, node, family):
    client = Client(node)
    other = node.asked("CreateBucket", {"globalAlias": "work", "withBin": True})["id"]
    client.call("PUT", f"/api/objects/{other}/content", b"x", key="draft.txt")
    visit(page, node, other)
    from_entry_menu(page, "draft.txt", "Move to the bin")
    expect(toast(page, "moved to the bin")).to_be_visible()
    go_to(page, "Links")
    go_to(page, "Bin")
    expect(page.locator(".bin")).to_contain_text("draft.txt")
    page.get_by_text("draft.txt", exact=True).click(button="right")
    expect(page.get_by_role("menuitem")).to_have_text(["Restore", "Version history"])
    page.keyboard.press("Escape")
    bins = page.get_by_role("navigation", name="Bins")
    expect(bins.locator("[aria-current]")).to_have_text("work")
    bins.get_by_role("link", name="family").click()
    expect(page.get_by_text("No deleted files")).to_be_visible()


@pytest.mark.parametrize(
    ("status", "text", "is_good"),
    [
        ({}, "Backed up 2 hours ago", True),
        ({"lastGood": None}, "No backup", False),
        ({"inNoBackup": [{"name": "films"}]}, "Partly backed up 2 hours ago", False),
        ({"destinations": []}, "Backed up 2 hours ago", False),
        ({"destinations": [{"lastGood": True, "isOverdue": True}]}, "Backed up 2 hours ago", False),
        ({"destinations": [{"lastGood": True, "lastError": {}}]}, "Backed up 2 hours ago", False),
        ({"destinations": [ON_THE_SAME_DISK]}, "Backed up 2 hours ago", False),
    ],
)
def test_the_card_is_green_only_for_a_backup_that_is_kept_up(page, node, status, text, is_good):
    good = {
        "lastGood": {"ageSeconds": 7200},
        "destinations": [{"lastGood": True}],
        "inNoBackup": [],
    }
    page.route("**/v2/GetBackupStatus", lambda route: route.fulfill(json=good | status))
    page.route("**/api/backup/places", lambda route: route.fulfill(json=DISKS))
    page.goto(f"{node.url}/#/buckets", wait_until="networkidle")
    expect(page.locator(".storage-card > strong")).to_have_text(text)
    expect(page.locator(".storage-card > strong")).to_have_class("good" if is_good else "warn")
