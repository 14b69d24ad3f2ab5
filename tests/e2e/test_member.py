"""A member's first day, from the administrator's invitation to a disabled account."""

import time

from playwright.sync_api import expect

from garage_lite.web.console.auth.second_factor import code_at
from tests.e2e.browser import (
    NARROW,
    PASSWORD,
    WIDE,
    check_accessible,
    check_fits,
    open_advanced,
    opened,
    picture,
)
from tests.e2e.client import Client
from tests.e2e.files_page import from_header_menu, from_more_menu, go_to, menu_items, navigation

OWN_PASSWORD = "four quiet rivers"


def look(page, name):
    page.set_viewport_size(NARROW)
    check_fits(page)
    picture(page, f"member-{name}-narrow")
    page.set_viewport_size(WIDE)
    picture(page, f"member-{name}")


def press(page, name):
    page.get_by_role("button", name=name, exact=True).last.click()


def invite(page, node):
    page.goto(f"{node.url}/#/accounts")
    press(page, "Add a person")
    page.get_by_label("Name", exact=True).fill("Zoé")
    page.get_by_label("A private space of their own").uncheck()
    page.get_by_label("Your password, to confirm").fill(PASSWORD)
    look(page, "create")
    press(page, "Create")
    link = page.locator("dialog code").inner_text()
    look(page, "link")
    press(page, "Done")
    press(page, "Give access")
    page.get_by_label("Space", exact=True).select_option(label="family")
    page.get_by_label("New subfolder").fill("zoé")
    look(page, "grant")
    press(page, "Save")
    press(page, "Set a quota")
    page.get_by_role("dialog").get_by_role("checkbox").check()
    page.get_by_label("Total size in GB").fill("1,5")
    press(page, "Save")
    expect(page.get_by_text("of 1.5")).to_be_visible()
    check_accessible(page)
    look(page, "account")
    return link


def use_files(page):
    expect(page.locator(".path").locator("a, h1")).to_have_text(["family", "zoé"])
    expect(page.get_by_role("link", name="Nodes")).to_have_count(0)
    navigation(page).get_by_role("button", name="More").click()
    expect(menu_items(page)).to_have_text(["Manual", "Log out"])
    page.keyboard.press("Escape")
    file = {"name": "index.html", "mimeType": "text/html", "buffer": b"hello"}
    page.get_by_test_id("files").set_input_files(file)
    expect(page.get_by_role("row").filter(has_text="index.html")).to_be_visible()
    look(page, "files")
    page.get_by_role("link", name="family").click()
    expect(page.get_by_role("row").filter(has_text="zoé")).to_be_visible()
    expect(page.get_by_text("parents")).to_have_count(0)
    expect(page.get_by_test_id("files")).to_have_count(0)
    go_to(page, "All spaces")
    press(page, "New space")
    page.get_by_label("Name").fill("My Site")
    press(page, "Create")
    from_header_menu(page, "Space settings")
    page.get_by_role("link", name="Website").click()
    page.get_by_role("checkbox").check()
    press(page, "Save")
    expect(page.get_by_text("Ask your administrator about")).to_be_visible()
    look(page, "website")
    page.get_by_role("navigation", name="my-site").get_by_role("link", name="Settings").click()
    expect(page.get_by_role("button", name="Delete this space")).to_be_visible()
    go_to(page, "Devices")
    press(page, "New access key")
    page.get_by_label("Name").fill("phone")
    page.get_by_label("Space", exact=True).select_option(label="family")
    press(page, "Create")
    expect(page.get_by_role("link", name="family/zoé")).to_be_visible()
    open_advanced(page)
    expect(page.get_by_text("QR code for a phone")).to_be_visible()
    expect(page.get_by_role("main").get_by_role("link", name="my-site")).to_have_count(0)
    look(page, "key")


def add_second_factor(page):
    go_to(page, "Settings")
    press(page, "Add a second factor")
    secret = page.locator("dialog code").inner_text()
    look(page, "factor")
    page.get_by_label("Code", exact=True).fill(code_at(secret, int(time.time()) // 30))
    page.get_by_label("Password", exact=True).fill(OWN_PASSWORD)
    press(page, "Save")
    codes = page.locator("dialog pre").inner_text().split()
    look(page, "recovery")
    press(page, "Done")
    look(page, "settings")
    return codes


def remove_second_factor(page, code):
    go_to(page, "Settings")
    press(page, "Remove the second factor")
    page.get_by_label("Password", exact=True).fill(OWN_PASSWORD)
    confirm = page.get_by_role("dialog").get_by_role("button", name="Remove the second factor")
    page.get_by_label("Code", exact=True).fill("12")
    confirm.click()
    expect(page.get_by_role("dialog")).to_contain_text("wrong or already used")
    page.get_by_label("Code", exact=True).fill(code)
    confirm.click()
    expect(page.get_by_role("button", name="Add a second factor")).to_be_visible()


def log_in(page):
    page.get_by_label("Name").fill("zoé")
    page.get_by_label("Password").fill(OWN_PASSWORD)
    press(page, "Log in")


def test_a_members_first_day(page, browser, node):
    client = Client(node)
    client.call("PUT", client.bucket("family") + "/content", b"x", key="parents/tax.pdf")
    client.bucket("private")
    link = invite(page, node)
    with opened(browser) as (own, seen):
        own.goto(link)
        check_accessible(own)
        look(own, "welcome")
        own.get_by_label("New password").fill(OWN_PASSWORD)
        own.get_by_label("Repeat it").fill(OWN_PASSWORD)
        press(own, "Set password")
        use_files(own)
        codes = add_second_factor(own)
        assert not seen.errors
        seen.tolerated += ["401", "403", "404"]
        from_more_menu(own, "Log out")
        log_in(own)
        own.get_by_label("Code").fill("12")
        press(own, "Log in")
        expect(own.get_by_role("alert")).to_contain_text("wrong or already used")
        look(own, "wrong-code")
        own.get_by_label("Code").fill(codes[0])
        press(own, "Log in")
        go_to(own, "All spaces")
        expect(own.get_by_role("rowheader")).to_have_count(2)
        remove_second_factor(own, codes[1])

        press(page, "Disable account")
        page.get_by_role("dialog").get_by_role("button", name="Disable account").click()
        expect(page.get_by_text("Account disabled")).to_be_visible()
        own.goto(link)
        look(own, "used-link")
        own.get_by_role("link", name="Log in").click()
        log_in(own)
        expect(own.get_by_role("alert")).to_contain_text("This account is disabled")
        look(own, "disabled")
    go_to(page, "People")
    expect(page.get_by_role("cell", name="family/zoé, my-site")).to_be_visible()
    look(page, "list")
    page.goto(f"{node.url}/#/settings/security")
    expect(page.get_by_role("listitem").filter(has_text="Added a second")).to_contain_text("Zoé")
