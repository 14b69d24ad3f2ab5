"""Tests that the console opens on files, and that the rest is one click further."""

import re

import pytest
from playwright.sync_api import expect

from tests.e2e.backup_pages import SLOW, read_and_confirm_the_sheet, running_box
from tests.e2e.browser import PASSWORD, check_accessible, check_fits, opened, picture
from tests.e2e.client import Client
from tests.e2e.conftest import ConsoleNode
from tests.e2e.files_page import from_header_menu, go_to, menu_items, navigation
from tests.e2e.overview_page import problem
from tests.e2e.photos import noisy
from tests.e2e.wizard_user import Person
from tests.privileged.host import SimDisk

SCREENS = {"laptop": {"width": 1280, "height": 720}, "phone": {"width": 390, "height": 664}}
FOLDER_BYTES_MAX = 100_000
"""Scripts, styles and texts, compressed, of a first page that is a grid of photos."""
NAVIGATION = {
    "laptop": ["family", "All spaces", "Links", "Bin", "Devices", "People", "Settings"],
    "phone": ["Files", "Links", "Bin"],
}
MORE = {
    "laptop": ["Overview", "Advanced", "Manual", "Log out"],
    "phone": [
        *("All spaces", "Overview", "Devices", "People", "Settings"),
        *("Advanced", "Manual", "Log out"),
    ],
}


@pytest.fixture(scope="module")
def home(browser, tmp_path_factory):
    """A box with the owner's one bucket, which has a folder of photos, and with a member."""
    with ConsoleNode(tmp_path_factory.mktemp("home")).running() as box:
        box.claim()
        client = Client(box)
        family = client.bucket("family")
        box.cli("bucket", "versioning", "--enable", "family")
        with opened(browser) as (page, _):
            photo = noisy(page, 200, 150, quality=0.5)
        for name in [*(f"Camera/IMG_{n}.jpg" for n in range(8)), "Camera/list.txt", "Tax.pdf"]:
            assert client.call("PUT", f"{family}/content", photo, key=name).status == 200
        yield box


def log_in(page, box):
    page.context.add_cookies([{"name": "gl_s", "value": box.log_in(), "url": box.url}])
    page.goto(box.url)


def look(page, name):
    expect(page.locator(".spinner")).to_have_count(0)
    check_fits(page)
    check_accessible(page)
    picture(page, f"first-{name}", full_page=False)


def follow(scope, name):
    scope.get_by_role("link", name=name, exact=True).click()


def is_above_the_fold(page, locator):
    bar, box = navigation(page).bounding_box(), locator.bounding_box()
    return box["y"] + box["height"] <= (bar["y"] or page.viewport_size["height"])


@pytest.mark.parametrize("screen", SCREENS)
def test_the_first_photo_is_two_clicks_from_the_login(browser, home, screen):
    with opened(browser, viewport=SCREENS[screen]) as (page, _):
        log_in(page, home)
        expect(page.get_by_role("heading", level=1)).to_have_text("family")
        expect(navigation(page).get_by_role("listitem")).to_have_text(NAVIGATION[screen])
        navigation(page).get_by_role("button", name="More").click()
        expect(menu_items(page)).to_have_text(MORE[screen])
        page.keyboard.press("Escape")
        expect(page.get_by_text(re.compile("^(Private|Versioned)$"))).to_have_count(0)
        assert is_above_the_fold(page, page.get_by_role("row").filter(has_text="Tax.pdf"))
        look(page, f"files-{screen}")
        page.get_by_role("link", name="Camera").click()
        tile = page.get_by_role("button", name="IMG_0.jpg", exact=True)
        expect(tile.locator("img")).to_be_visible()
        assert is_above_the_fold(page, tile) and tile.bounding_box()["y"] < 300
        look(page, f"grid-{screen}")
        tile.click()
        expect(page.locator(".pswp img").first).to_be_visible()


def test_each_kind_of_folder_remembers_its_view(browser, home):
    with opened(browser) as (page, _):
        log_in(page, home)
        page.get_by_role("link", name="Camera").click()
        expect(page.locator(".wall > li")).to_have_count(9)
        expect(page.locator("main img").first).to_be_visible()
        sizes = page.evaluate(
            "performance.getEntriesByType('resource').map(e => [e.name, e.encodedBodySize])"
        )
        total = sum(size for name, size in sizes if "/static/" in name)
        assert total <= FOLDER_BYTES_MAX, (total, sizes)
        assert all(size for name, size in sizes if name.endswith(".js")), "cached, so not counted"
        page.get_by_role("button", name="List", exact=True).click()
        page.reload()
        expect(page.get_by_role("row").filter(has_text="IMG_0.jpg")).to_be_visible()
        page.get_by_role("button", name="Grid").click()
        follow(page.get_by_role("main"), "family")
        expect(page.get_by_role("row").filter(has_text="Tax.pdf")).to_be_visible()


@pytest.mark.parametrize("screen", SCREENS)
def test_a_member_first_sees_their_own_files_and_each_shared_folder(browser, home, screen):
    name = f"zoe-{screen}"
    with opened(browser, viewport=SCREENS[screen]) as (page, _):
        log_in(page, home)
        go_to(page, "People")
        page.get_by_role("button", name="Add a person").last.click()
        page.get_by_label("Name", exact=True).fill(name)
        page.get_by_label("Your password, to confirm").fill(PASSWORD)
        page.get_by_role("button", name="Create").click()
        invitation = page.locator("dialog code").inner_text()
        page.goto(home.url)  # The member's space is not the owner's second bucket.
        page.get_by_role("link", name="Camera").click()
        expect(page.get_by_role("button", name="IMG_0.jpg", exact=True)).to_be_visible()
        page.get_by_role("button", name="Share", exact=True).click()
        dialog = page.get_by_role("dialog")
        look(page, f"share-{screen}")
        dialog.get_by_role("button", name="Collect files").click()
        expect(dialog.get_by_text("can send files")).to_be_visible()
        dialog.get_by_role("button", name="People").click()
        dialog.get_by_label("Person").select_option(label=name)
        look(page, f"share-people-{screen}")
        dialog.get_by_role("button", name="Give access").click()
        expect(dialog.get_by_role("listitem").filter(has_text=name)).to_be_visible()
    with opened(browser, viewport=SCREENS[screen]) as (page, _):
        page.goto(invitation)
        for label in ("New password", "Repeat it"):
            page.get_by_label(label).fill("four quiet rivers")
        page.keyboard.press("Enter")
        expect(page.locator(".row-link")).to_have_text(["My files", "Camera"])
        assert not re.search("bucket|private|versioned", page.inner_text("body"), re.I)
        look(page, f"member-list-{screen}")
        if screen == "laptop":
            places = ["My files", "Camera", "All spaces", "Links", "Bin", "Devices", "Settings"]
            expect(navigation(page).get_by_role("listitem")).to_have_text(places)
        follow(page.get_by_role("main"), "My files")
        expect(page.get_by_role("heading", level=1)).to_have_text("My files")
        expect(page.get_by_text("This folder is empty")).to_be_visible()
        assert not re.search("bucket|private|versioned", page.inner_text("body"), re.I)
        look(page, f"member-{screen}")
        if screen == "phone":
            go_to(page, "Files")
        follow(page, "Camera")
        expect(page.get_by_role("button", name="IMG_0.jpg", exact=True)).to_be_visible()


@pytest.mark.parametrize("screen", SCREENS)
def test_an_operator_finds_the_rest(browser, home, screen):
    with opened(browser, viewport=SCREENS[screen]) as (page, _):
        log_in(page, home)
        from_header_menu(page, "Space settings")
        expect(page.get_by_text("Versioned", exact=True)).to_be_visible()
        follow(page.get_by_role("main"), "Advanced")
        expect(page.get_by_role("heading", name="Bucket policy")).to_be_visible()
        look(page, f"policy-{screen}")
        go_to(page, "Advanced")
        expect(page.get_by_role("button", name="Invite a node")).to_be_visible()
        look(page, f"advanced-{screen}")
        for name in ("Admin tokens", "Recovery kit"):
            follow(page, name)
            expect(page.get_by_role("heading", name=name)).to_be_visible()
        page.goto(f"{home.url}/#/nodes")
        expect(page.get_by_role("heading", level=1)).to_have_text("Nodes")
        go_to(page, "All spaces")
        expect(page.get_by_role("button", name="New space")).to_be_visible()
        look(page, f"list-{screen}")
        go_to(page, "Overview")
        expect(page.locator(".health.warn h3")).to_have_text("Not yet")
        expect(
            problem(page, "Without a backup, your files are lost if the box’s disk fails.")
        ).to_be_visible()
        expect(page.get_by_text("recovery kit")).to_have_count(0)
        look(page, f"overview-{screen}")


def test_the_first_backup_is_four_clicks_from_power_on(browser, tmp_path):
    (tmp_path / "usb").mkdir()
    empty = SimDisk("sdb", size=10**12 - 10**9, model="WD Elements", contents=tmp_path / "usb")
    disks = SimDisk("sda", model="Samsung T7"), empty
    with running_box(tmp_path / "box", *disks) as (box, _), opened(browser) as (page, _):
        person = Person(page)
        page.goto(box.url)
        person.type("Setup code", box.setup_code())
        person.type("New password", PASSWORD)
        for name in ("Start", "Next", "Set up a backup"):
            person.click(name)
        expect(page.get_by_role("radio", name="WD Elements")).to_be_checked()
        person.type("Your password, to confirm", PASSWORD)
        person.click("Format and use")
        assert (person.clicks, person.typed) == (4, 3)
        read_and_confirm_the_sheet(page)
        expect(page.get_by_text("Last successful backup:")).to_be_visible(**SLOW)
        navigation(page).get_by_role("link", name=re.compile(r"^Backed up .* free$")).click()
        # The simulated disks are folders on one file system.
        expect(page.locator(".health.warn")).to_have_text("Not yet", **SLOW)
        expect(problem(page, "The backup is on the same disk as your files")).to_be_visible()
        (backup,) = box.asked("GetBackupStatus")["destinations"]
        places = {backup["destination"]: {"sharesDisk": False}}
        page.route("**/api/backup/places", lambda route: route.fulfill(json=places))
        current = box.asked("ListClusterTroubles")
        warnings = [each for each in current["fileSystemWarnings"] if each["risk"] != "only_backup"]
        current["fileSystemWarnings"] = warnings
        page.route("**/v2/ListClusterTroubles*", lambda route: route.fulfill(json=current))
        page.reload()
        expect(page.locator(".health.good")).to_have_text("Everything is working", **SLOW)
        expect(page.get_by_text("1 copy, and a backup")).to_be_visible()


def test_the_files_say_when_there_is_a_problem(browser, home):
    def with_problem(route):
        answer = Client(home).ask("GET", "/v2/ListClusterTroubles")
        route.fulfill(json=answer | {"troubles": [{"kind": "disk_failing"}]})

    with opened(browser) as (page, _):
        page.route("**/v2/ListClusterTroubles", with_problem)
        log_in(page, home)
        expect(page.get_by_text("needs your attention")).to_be_visible()
        picture(page, "first-problem")
        expect(navigation(page)).to_contain_text("No backup")
        expect(page.locator("main .notice")).to_have_count(1)
        follow(page.locator(".banner"), "Show")
        expect(page.get_by_role("heading", level=1)).to_have_text("Overview")


def test_the_files_say_that_there_is_no_backup_until_that_is_dismissed(browser, home):
    with opened(browser) as (page, _):
        log_in(page, home)
        expect(page.get_by_text("This box has no backup.")).to_be_visible()
        page.get_by_role("button", name="Dismiss").click()
        expect(page.locator(".banner")).to_have_count(0)
        page.reload(wait_until="networkidle")
        expect(page.locator(".banner")).to_have_count(0)


ONE, OTHER = "/mnt/one", "s3://elsewhere"


@pytest.mark.parametrize(
    ("made", "shares_disk", "left_out", "is_green"),
    [
        ({ONE: True}, False, [], True),
        ({ONE: False}, False, [], False),
        ({ONE: True}, True, [], False),
        ({ONE: True, OTHER: True}, True, [], True),
        ({ONE: True, OTHER: False}, True, [], False),
        ({OTHER: True}, False, [{"name": "videos"}], False),
        ({}, False, [], False),
    ],
)
def test_only_a_complete_backup_on_another_disk_is_a_second_copy(
    browser, home, made, shares_disk, left_out, is_green
):
    destinations = [
        {"destination": name, "kind": "folder" if name == ONE else "s3", "lastGood": good or None}
        for name, good in made.items()
    ]
    status = {"destinations": destinations, "inNoBackup": left_out, "lastGood": True}
    script = """async (facts) =>
      (await import("/static/panels/settings/backup/second-copy.js")).hasBackup(...facts)"""
    with opened(browser) as (page, _):
        page.goto(f"{home.url}/login")
        assert page.evaluate(script, [status, {ONE: {"sharesDisk": shares_disk}}]) is is_green
