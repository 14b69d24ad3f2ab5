"""Tests that nobody shares what a phone sends without being told, in whichever order it happens."""

from playwright.sync_api import expect

from tests.e2e.client import Client
from tests.e2e.files_page import from_entry_menu, header

SHARES_PHONE = "This includes everything that these devices send, now and later: Phone."
UNDER_LINK = "its visitors will also see everything that the device sends"


def new_space(client, name):
    return client.ask("POST", "/v2/CreateBucket", {"globalAlias": name, "withBin": True})["id"]


def test_sharing_a_space_names_the_devices_in_it(page, node):
    client, dialog = Client(node), page.get_by_role("dialog")
    space = new_space(client, "family")
    client.ask("POST", "/api/devices", {"name": "Phone", "place": "family/"})
    client.ask("POST", "/api/drives", {"name": "Laptop", "place": "family/"})
    client.call("PUT", f"/api/objects/{space}/content", b"x", key="Recipes/a.txt")
    page.goto(f"{node.url}/#/buckets/{space}/files")
    header(page).get_by_role("button", name="Share").click()
    expect(dialog.get_by_text(SHARES_PHONE)).to_be_visible()
    dialog.get_by_role("button", name="Collect files").click()
    expect(dialog.get_by_text(SHARES_PHONE)).to_have_count(0)
    page.keyboard.press("Escape")
    for folder in ("Recipes", "Phone"):
        with page.expect_response("**/links/devices*") as answered:
            from_entry_menu(page, folder, "Share")
        assert answered.value.json() == []
        page.keyboard.press("Escape")


def test_connecting_a_phone_below_a_link_says_so(page, node):
    client, dialog = Client(node), page.get_by_role("dialog")
    link = {"seconds": 600, "kind": "folder"}
    client.ask("POST", f"/api/objects/{new_space(client, 'shared')}/links", link, key="")
    client.ask("POST", f"/api/objects/{new_space(client, 'partly')}/links", link, key="Trip/")
    page.goto(f"{node.url}/#/keys?connect=1")
    dialog.get_by_role("radio", name="iPhone").check()
    dialog.get_by_text("More options").click()
    dialog.get_by_label("Make its folder in").select_option("shared/")
    expect(dialog.get_by_text(UNDER_LINK)).to_be_visible()
    dialog.get_by_label("Make its folder in").select_option("partly/")
    expect(dialog.get_by_text(UNDER_LINK)).to_have_count(0)
