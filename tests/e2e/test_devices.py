"""Connects a member's phone in the browser, renames its folder, loses it and empties the bin."""

from playwright.sync_api import expect

from tests.e2e.browser import NARROW, WIDE, check_accessible, check_fits, opened, picture
from tests.e2e.files_page import from_entry_menu
from tests.web.console.visitor import PASSWORD, with_space


def look(page, name):
    check_accessible(page)
    for size, suffix in ((NARROW, "-narrow"), (WIDE, "")):
        page.set_viewport_size(size)
        check_fits(page)
        picture(page, f"devices-{name}{suffix}", full_page=False)


def test_a_members_phone_from_its_first_day_to_its_loss(page, node):
    (zoe, bucket), dialog = with_space(node, "zoe"), page.get_by_role("dialog")
    node.asked("CreateBucket", {"globalAlias": "plain"})
    page.goto(f"{node.url}/#/keys?connect=1")
    dialog.get_by_role("button", name="Cancel").click()
    page.get_by_role("link", name="Connect a device").click()
    expect(dialog).to_contain_text("plain/ (deleted files can’t be restored)")
    dialog.get_by_label("Whose device is it?").select_option("zoe")
    expect(dialog.get_by_role("option", name="plain/")).to_have_count(0)
    expect(dialog.get_by_label("Make its folder in")).to_have_value("zoe-private/")
    dialog.get_by_label("Name").fill("<b>Zoe's phone")
    look(page, "connect")
    dialog.get_by_role("button", name="Create").click()
    for text in ("zoe-private", "<b>Zoe's phone/"):
        expect(page.locator("code").get_by_text(text, exact=True)).to_be_visible()
    expect(page.get_by_text("Endpoint", exact=True)).to_be_visible()
    look(page, "settings")

    page.goto(f"{node.url}/#/buckets/{bucket}/files")
    for action, item in (("Rename", "Rename"), ("Delete", "Move to the bin")):
        from_entry_menu(page, "<b>Zoe's phone", item)
        if action == "Rename":
            dialog.get_by_label("Name", exact=True).fill("Photos")
            dialog.get_by_role("button", name=action).click()
        expect(dialog).to_contain_text("the folder of the device “<b>Zoe's phone”")
        look(page, action.lower())
        dialog.get_by_role("button", name="Cancel").click()

    page.goto(f"{node.url}/#/keys")
    expect(page.get_by_role("link", name="Zoe's phone")).to_be_visible()
    look(page, "list")
    page.get_by_role("link", name="Zoe's phone").click()
    page.get_by_role("button", name="Lost device").click()
    expect(dialog).to_contain_text("zoe is also logged out of every other browser")
    look(page, "lost")
    dialog.get_by_role("button", name="Delete").click()
    expect(page.get_by_role("link", name="Connect a device")).to_be_visible()
    assert (zoe.status, node.asked("ListKeys")) == (401, [])


def test_a_member_empties_their_own_bin(browser, node):
    kid, bucket = with_space(node, "kid")
    kid.ask("PUT", f"/api/objects/{bucket}/content", b"x", key="video.mp4")
    kid.ask("POST", f"/api/objects/{bucket}/delete", {"keys": ["video.mp4"]})
    with opened(browser) as (page, seen):
        seen.tolerated.append("status of 403")
        name, _, value = kid.cookie.partition("=")
        page.context.add_cookies([{"name": name, "value": value, "url": node.url}])
        page.goto(f"{node.url}/#/buckets/{bucket}/deleted")
        expect(page.get_by_text("video.mp4")).to_be_visible()
        look(page, "bin")
        page.get_by_role("button", name="Empty the bin").click()
        dialog = page.get_by_role("dialog")
        dialog.get_by_label("Only the bin").check()
        for password, answer in (("wrong", "password"), (PASSWORD, "The bin was emptied.")):
            dialog.locator("[type=password]").fill(password)
            dialog.get_by_role("button", name="Delete permanently").click()
            expect(dialog.locator(".notice, .error")).to_contain_text(answer)
            look(page, "bin-wrong" if password == "wrong" else "bin-done")
        dialog.get_by_role("button", name="Close").click()
        expect(page.get_by_text("No deleted files")).to_be_visible()
