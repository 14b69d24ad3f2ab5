"""Tests what people expect of a file manager: menus, keys, dragging and Undo."""

import itertools
import re

import pytest
from playwright.sync_api import expect

from tests.e2e.browser import check_accessible, confirm, opened
from tests.e2e.client import Client
from tests.e2e.files_page import (
    choose,
    entry,
    entry_names,
    from_add_menu,
    from_entry_menu,
    header,
    long_press,
    menu_items,
    select,
    toast,
)
from tests.e2e.photos import noisy
from tests.web.console.visitor import new_member

PHONE = {"viewport": {"width": 390, "height": 844}, "is_mobile": True, "has_touch": True}
FILES = ["Taxes/Old/x.txt", "Taxes/a.txt", "Taxes/b.txt", "Taxes/c.txt"]
NAMES = ["Old", "a.txt", "b.txt", "c.txt"]
_NUMBERS = itertools.count()


class Folder:
    """A new bucket, with its folder Taxes open in the page."""

    def __init__(self, page, node, keys=FILES, content=b"text", with_bin=True):
        self.client = Client(node)
        self.name = f"habits-{next(_NUMBERS)}"
        self.id = node.asked("CreateBucket", {"globalAlias": self.name, "withBin": with_bin})["id"]
        self.at = f"/api/objects/{self.id}"
        for key in keys:
            assert self.client.call("PUT", f"{self.at}/content", content, key=key).status == 200
        self.url = f"{node.url}/#/buckets/{self.id}/files?at=Taxes/"
        page.context.add_cookies([{"name": "gl_s", "value": node.log_in(), "url": node.url}])
        page.goto(self.url)
        expect(entry_names(page).first).to_be_attached()

    def stored(self, folder="", after=""):
        page = self.client.ask("GET", self.at, prefix=folder, after=after)
        below = [key for each in page["folders"] for key in self.stored(each)]
        if page["next"]:
            below += self.stored(folder, page["next"])
        files = [each["key"] for each in page["objects"] if not each["key"].endswith("/")]
        return sorted(files + below)


def press(page, *keys):
    for key in keys:
        page.keyboard.press(key)


def expect_focus(page, name):
    expect(entry(page, name).locator(":focus")).to_have_count(1)


def expect_selected(page, names):
    expect(page.locator("[data-selected] .entry-name")).to_have_text(names)


def test_the_menu_opens_at_the_pointer_and_stays_in_the_window(page, node):
    Folder(page, node)
    row = entry(page, "a.txt").bounding_box()
    page.mouse.click(700, row["y"] + 20, button="right")
    actions = ["Share", "Download", "Rename", "Move", "Copy", "Version history", "Move to the bin"]
    expect(menu_items(page)).to_have_text(["Select", *actions])
    box = page.locator("dialog.menu").bounding_box()
    assert (box["x"], box["y"]) == pytest.approx((700, row["y"] + 20), abs=1)
    check_accessible(page)

    page.mouse.click(500, entry(page, "c.txt").bounding_box()["y"] + 20, button="right")
    expect(page.get_by_role("menu", name="c.txt")).to_be_visible()
    page.mouse.click(400, row["y"] + 20)
    expect(page.get_by_role("dialog")).to_have_count(0)

    page.set_viewport_size({"width": 1280, "height": 500})
    entry(page, "c.txt").get_by_role("button", name="Actions").click()
    box = page.locator("dialog.menu").bounding_box()
    assert box["x"] + box["width"] <= 1280 and 0 <= box["y"] <= 500 - box["height"]
    press(page, "Escape")

    select(page, "a.txt", "b.txt")
    entry(page, "b.txt").click(button="right")
    expect(page.get_by_role("menu", name="2 selected")).to_be_visible()
    press(page, "Escape")
    expect_selected(page, ["a.txt", "b.txt"])


def test_a_click_opens_unless_it_selects(page, node):
    Folder(page, node, [*FILES, "Taxes/Old/Older/y.txt"])
    entry(page, "a.txt").click(modifiers=["Control"])
    entry(page, "c.txt").click(modifiers=["Shift"])
    expect_selected(page, ["a.txt", "b.txt", "c.txt"])
    page.get_by_role("button", name="b.txt").click()
    expect_selected(page, ["a.txt", "c.txt"])
    expect(page.get_by_role("dialog")).to_have_count(0)
    press(page, "Escape")
    entry(page, "Old").dblclick(delay=150)
    expect(entry_names(page)).to_have_text(["Older", "x.txt"])
    expect(page.get_by_role("heading", level=1)).to_have_text("Old")
    entry(page, "x.txt").click()
    expect(page.get_by_role("dialog", name="x.txt")).to_contain_text("text")


def test_every_task_works_without_a_mouse(page, node):
    folder = Folder(page, node)
    press(page, "ArrowDown", "ArrowDown")
    expect_focus(page, "a.txt")
    press(page, "Shift+ArrowDown", "Shift+ArrowDown", "Shift+ArrowUp")
    expect_selected(page, ["a.txt", "b.txt"])
    press(page, "Escape")
    expect_selected(page, [])
    press(page, "Control+a")
    expect_selected(page, NAMES)
    press(page, "Space")
    expect_selected(page, ["Old", "a.txt", "c.txt"])
    press(page, "Escape", "F2")
    expect(page.get_by_label("Name", exact=True)).to_be_focused()
    page.keyboard.type("bill\n")
    expect(toast(page, "Renamed to “bill.txt”")).to_be_visible()
    expect_focus(page, "bill.txt")

    press(page, "Delete")
    expect(entry_names(page)).to_have_text(["Old", "a.txt", "c.txt"])
    expect_focus(page, "c.txt")
    press(page, "Control+z")
    expect(entry_names(page)).to_have_text(["Old", "a.txt", "bill.txt", "c.txt"])

    press(page, "Shift+F10")
    expect(menu_items(page).first).to_be_focused()
    press(page, "ArrowUp")
    expect(page.get_by_role("menuitem", name="Move to the bin")).to_be_focused()
    press(page, "m", "Enter")
    page.get_by_role("dialog").get_by_role("button", name="Old", exact=True).press("Enter")
    page.get_by_label("Name", exact=True).press("Enter")
    expect(toast(page, "“c.txt” moved to “Old”")).to_be_visible()
    expect_focus(page, "bill.txt")
    press(page, "Home", "Enter")
    expect(entry_names(page)).to_have_text(["c.txt", "x.txt"])
    assert folder.stored() == [
        "Taxes/Old/c.txt",
        "Taxes/Old/x.txt",
        "Taxes/a.txt",
        "Taxes/bill.txt",
    ]


def test_the_keys_keep_their_meaning_in_a_text_field_and_a_held_key_deletes_once(page, node):
    folder = Folder(page, node)
    page.get_by_role("searchbox").fill("txt")
    expect(entry_names(page)).to_have_count(4)
    select(page, "a.txt")
    press(page, "F2")
    expect(page.get_by_label("Name", exact=True)).to_be_focused()
    press(page, "Control+a", "Delete", "Escape")
    expect(page.get_by_role("dialog")).to_have_count(0)
    expect_selected(page, ["a.txt"])
    press(page, "Escape")
    page.get_by_role("searchbox").focus()
    press(page, "Control+a", "Delete")
    expect(entry_names(page)).to_have_text(NAMES)
    assert folder.stored() == FILES

    press(page, "ArrowDown", "ArrowDown")
    page.keyboard.down("Delete")
    expect_focus(page, "b.txt")
    page.keyboard.down("Delete")
    page.keyboard.up("Delete")
    page.wait_for_timeout(1500)
    assert folder.stored() == ["Taxes/Old/x.txt", "Taxes/b.txt", "Taxes/c.txt"]


@pytest.mark.parametrize("key", ["Delete", "Shift+Delete", "Meta+Backspace"])
def test_no_key_deletes_permanently_without_the_password(page, node, key):
    folder = Folder(page, node, with_bin=False)
    select(page, "a.txt")
    press(page, key)
    dialog = page.get_by_role("dialog")
    expect(dialog).to_contain_text("This can’t be undone.")
    expect(dialog.get_by_role("button", name="Delete")).to_be_enabled()
    press(page, "Enter")
    assert folder.stored() == FILES
    confirm(dialog, "Delete")
    expect(toast(page, "1 file deleted")).to_be_visible()
    expect(page.get_by_role("button", name="Undo")).to_have_count(0)


def test_a_page_that_has_missed_the_end_of_the_bin_deletes_nothing(watched, node):
    page, seen = watched
    seen.tolerated = ["400 (Bad Request)"]
    folder = Folder(page, node)
    select(page, "a.txt")
    node.asked("SetBucketVersioning", {"bucketId": folder.id, "enabled": False})
    press(page, "Delete")
    expect(toast(page, "Nothing was deleted")).to_be_visible()
    assert folder.stored() == FILES


@pytest.mark.parametrize("reason", ["many", "shared"])
def test_a_large_or_shared_folder_goes_to_the_bin_only_after_a_question(page, node, reason):
    more = [f"Taxes/Old/{n}" for n in range(100 if reason == "many" else 1)]
    folder = Folder(page, node, FILES + more)
    if reason == "shared":
        link = {"seconds": 600, "kind": "folder"}
        folder.client.ask("POST", f"{folder.at}/links", link, key="Taxes/Old/")
    from_entry_menu(page, "Old", "Move to the bin")
    dialog = page.get_by_role("dialog")
    expect(dialog).to_contain_text("101 files" if reason == "many" else "does not end this access")
    assert folder.stored() == sorted(FILES + more)
    dialog.get_by_role("button", name="Delete").click()
    expect(entry_names(page)).to_have_text(NAMES[1:])
    toast(page, "“Old” moved to the bin").get_by_role("button", name="Undo").click()
    expect(toast(page, "Restored from the bin")).to_be_visible()
    assert folder.stored() == sorted(FILES + more)


def test_undo_says_so_if_the_name_has_been_used_again(page, node):
    folder = Folder(page, node)
    from_entry_menu(page, "a.txt", "Move to the bin")
    toast(page, "“a.txt” moved to the bin").hover()
    folder.client.call("PUT", f"{folder.at}/content", b"newer", key="Taxes/a.txt")
    page.get_by_role("button", name="Undo").click()
    expect(page.locator(".toast")).to_have_text([re.compile("newer file has its name")])
    assert folder.client.call("GET", f"{folder.at}/content", key="Taxes/a.txt").body == b"newer"


@pytest.mark.parametrize(
    ("change", "warning"),
    [
        ("Old/new.txt", "All 2 files would move back"),
        ("Old/x.txt", "1 file would move back"),
        ("Taxes/Old/new.txt", "The two folders will be merged"),
        ("link", "These gain access: a link to Taxes/"),
    ],
)
def test_undo_asks_before_it_moves_other_files_or_lets_someone_in(page, node, change, warning):
    folder = Folder(page, node)
    entry(page, "Old").drag_to(header(page).get_by_role("link", name=folder.name))
    toast(page, "“Old” moved").hover()
    if change == "link":
        link = {"seconds": 600, "kind": "folder"}
        folder.client.ask("POST", f"{folder.at}/links", link, key="Taxes/")
    else:
        folder.client.call("PUT", f"{folder.at}/content", b"", key=change)
    keys = folder.stored()
    page.get_by_role("button", name="Undo").click()
    dialog = page.get_by_role("dialog", name="Undo the move?")
    expect(dialog).to_contain_text(warning)
    check_accessible(page)
    assert folder.stored() == keys
    dialog.get_by_role("button", name="Move back").click()
    expect(toast(page, "The change was undone")).to_be_visible()
    expect(dialog).to_have_count(0)
    assert "Taxes/Old/x.txt" in folder.stored()


def test_undo_ends_when_the_user_begins_something_else(page, node):
    folder = Folder(page, node)
    from_entry_menu(page, "a.txt", "Move to the bin")
    toast(page, "moved to the bin").hover()
    header(page).get_by_role("button", name="Share").press("Enter")
    expect(page.get_by_role("dialog")).to_be_visible()
    assert page.locator(".toast-undo").count() == 0
    press(page, "Escape")

    from_entry_menu(page, "b.txt", "Move to the bin")
    toast(page, "“b.txt”").hover()
    waiting = []
    page.route("**/jobs/preview", lambda route: waiting.append(route))
    page.get_by_role("button", name="c.txt").press("Delete")
    press(page, "Control+z")
    page.wait_for_timeout(1000)
    waiting.pop().continue_()
    expect(toast(page, "“c.txt”")).to_be_visible()
    assert folder.stored() == ["Taxes/Old/x.txt"]


def test_undo_is_offered_again_if_the_box_could_not_be_reached(watched, node):
    page, seen = watched
    seen.tolerated = ["net::ERR_FAILED"]
    folder = Folder(page, node)
    from_entry_menu(page, "a.txt", "Move to the bin")
    toast(page, "moved to the bin").hover()
    page.route("**/jobs", lambda route: route.abort(), times=1)
    page.get_by_role("button", name="Undo").click()
    expect(toast(page, "can’t be reached")).to_be_visible()
    page.get_by_role("button", name="Undo").click()
    expect(entry_names(page)).to_have_text(NAMES)
    assert folder.stored() == FILES


def test_dragging_moves_into_a_folder_or_up_the_path(page, node):
    folder = Folder(page, node)
    entry(page, "a.txt").drag_to(entry(page, "b.txt"))
    entry(page, "Old").drag_to(entry(page, "Old"), target_position={"x": 300, "y": 20})
    entry(page, "a.txt").drag_to(entry(page, "Old"))
    expect(toast(page, "“a.txt” moved to “Old”")).to_be_visible()
    assert folder.stored() == ["Taxes/Old/a.txt", "Taxes/Old/x.txt", "Taxes/b.txt", "Taxes/c.txt"]
    page.get_by_role("button", name="Undo").click()
    expect(entry_names(page)).to_have_text(NAMES)

    select(page, "Old", "c.txt")
    entry(page, "c.txt").hover()
    page.mouse.down()
    page.mouse.move(600, 120, steps=5)
    top = header(page).get_by_role("link", name=folder.name)
    for _ in range(2):  # A browser sends dragover only for the second movement.
        top.hover()
    page.mouse.up()
    expect(toast(page, "2 files moved")).to_be_visible()
    assert folder.stored() == ["Old/x.txt", "Taxes/a.txt", "Taxes/b.txt", "c.txt"]
    expect(page.get_by_role("heading", level=1)).to_have_text("Taxes")
    press(page, "Control+z")
    expect(entry_names(page)).to_have_text(NAMES)
    assert folder.stored() == FILES


@pytest.mark.parametrize("reason", ["taken", "shared"])
def test_a_drop_asks_before_it_meets_a_file_or_lets_someone_in(page, node, reason):
    keys = sorted([*FILES, "Taxes/Old/a.txt"]) if reason == "taken" else FILES
    folder = Folder(page, node, keys)
    if reason == "shared":
        new_member(node, "anna")
        grant = {"name": "anna", "bucketId": folder.id, "folder": "Taxes/Old/", "access": "read"}
        node.asked("AllowBucketAccount", grant)
    entry(page, "a.txt").drag_to(entry(page, "Old"))
    dialog = page.get_by_role("dialog")
    expect(dialog).to_contain_text("already exists" if reason == "taken" else "gain access: anna")
    assert folder.stored() == keys
    dialog.locator(".button.primary").click()
    expect(entry_names(page)).to_have_text(["Old", "b.txt", "c.txt"])
    page.get_by_role("button", name="Undo").click()
    expect(entry_names(page)).to_have_text(NAMES)
    assert folder.stored() == keys


def test_all_of_a_long_folder_moves_and_comes_back(page, node):
    keys = sorted(["Taxes/Old/x.txt", *(f"Taxes/{n}.txt" for n in range(205))])
    folder = Folder(page, node, keys)
    press(page, "Control+a")
    page.get_by_label("Select Old").uncheck()
    expect(header(page)).to_contain_text("205 selected")
    entry(page, "1.txt").drag_to(entry(page, "Old"))
    toast(page, "205 files moved to “Old”").get_by_role("button", name="Undo").click()
    expect(toast(page, "The change was undone")).to_be_visible()
    assert folder.stored() == keys


def test_a_reader_s_keys_and_drags_change_nothing(page, node):
    folder = Folder(page, node)
    reader = new_member(node, "reader")
    grant = {"name": "reader", "bucketId": folder.id, "folder": "Taxes/", "access": "read"}
    node.asked("AllowBucketAccount", grant)
    page.goto("about:blank")
    cookie = reader.cookie.removeprefix("gl_s=")
    page.context.add_cookies([{"name": "gl_s", "value": cookie, "url": node.url}])
    page.goto(folder.url)
    entry(page, "a.txt").drag_to(entry(page, "Old"))
    select(page, "a.txt")
    press(page, "Delete", "F2", "Escape")
    page.wait_for_timeout(1000)
    expect(page.locator("dialog, .toast, .tool.add")).to_have_count(0)
    assert folder.stored() == FILES


def test_the_arrows_follow_the_lines_of_a_grid_and_the_viewer_deletes_with_undo(page, node):
    photos = [f"Taxes/{n:02}.jpg" for n in range(12)]
    folder = Folder(page, node, photos, noisy(page, 80, 60))
    tops = [tile.bounding_box()["y"] for tile in page.locator(".wall > li").all()]
    in_line = tops.count(tops[0])
    assert 1 < in_line < 12
    press(page, "ArrowRight", "ArrowRight", "ArrowDown")
    expect_focus(page, f"{1 + in_line:02}.jpg")
    press(page, "ArrowUp", "Enter")
    shown = page.locator(".viewer-name > span")
    expect(shown).to_have_text("01.jpg")
    for deleted, following in (("01.jpg", "02.jpg"), ("02.jpg", "03.jpg")):
        page.locator(".pswp").get_by_role("button", name="Actions").click()
        press(page, "ArrowRight")
        choose(page, "Move to the bin")
        expect(toast(page, f"“{deleted}” moved to the bin")).to_be_visible()
        expect(shown).to_have_text(following)
    press(page, "Delete")
    expect(shown).to_have_text("04.jpg")
    toast(page, "“03.jpg”").get_by_role("button", name="Undo").click()
    expect(toast(page, "Restored from the bin")).to_be_visible()
    assert folder.stored() == [photos[0], *photos[3:]]


def test_a_finger_sorts_photos_into_a_new_folder(browser, node):
    with opened(browser, **PHONE) as (page, _):
        folder = Folder(page, node, [f"Taxes/{n}.jpg" for n in range(4)], noisy(page, 80, 60))
        from_add_menu(page, "New folder")
        page.get_by_label("Name", exact=True).fill("Best")
        press(page, "Enter")
        expect(entry(page, "Best")).to_be_visible()
        long_press(page, entry(page, "1.jpg"))
        page.wait_for_timeout(500)  # Lifting the finger chooses nothing.
        expect(page.get_by_role("menu", name="1.jpg")).to_be_visible()
        expect(page.locator(".pswp")).to_have_count(0)
        check_accessible(page)
        page.get_by_role("menuitem", name="Select").tap()
        entry(page, "3.jpg").tap()
        header(page).get_by_role("button", name="Move").tap()
        dialog = page.get_by_role("dialog")
        dialog.get_by_role("button", name="Best").tap()
        dialog.get_by_role("button", name="Move").tap()
        expect(toast(page, "2 files moved to “Best”")).to_be_visible()
        moved = ["Taxes/Best/1.jpg", "Taxes/Best/3.jpg"]
        assert folder.stored() == ["Taxes/0.jpg", "Taxes/2.jpg", *moved]
        # The corner of a tile, where a mouse finds the check box, opens the photo too.
        entry(page, "0.jpg").tap(position={"x": 15, "y": 15})
        expect(page.locator(".viewer-name > span")).to_have_text("0.jpg")
