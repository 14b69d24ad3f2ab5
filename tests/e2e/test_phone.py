"""Tests the console on a phone: remembered logins, the home screen and background tabs."""

import json
import shutil
import time
from contextlib import closing
from urllib.parse import urlsplit

import pytest
from playwright.sync_api import expect

from tests.e2e.browser import check_accessible, check_fits, opened, picture
from tests.e2e.files_page import navigation
from tests.support.waiting import until
from tests.web.console.visitor import PASSWORD, new_member

pytestmark = pytest.mark.timeout(600)

SIZES = {"desktop": (1280, 800), "upright": (390, 844), "sideways": (844, 390)}
IPHONE = (
    "Mozilla/5.0 (iPhone; CPU iPhone OS 18_1 like Mac OS X) AppleWebKit/605.1.15"
    " (KHTML, like Gecko) CriOS/131.0.6778.73 Mobile/15E148 Safari/604.1"
)


def check_sizes(page, name):
    check_accessible(page)
    for label, (width, height) in SIZES.items():
        page.set_viewport_size({"width": width, "height": height})
        check_fits(page)
        picture(page, f"{name}-{label}")


def log_in(page, node, name):
    page.goto(f"{node.url}/login#/settings")
    page.get_by_label("Name").fill(name)
    page.get_by_label("Password").fill(PASSWORD)
    page.get_by_label("Remember this device").check()


def test_a_phone_is_remembered_and_logs_out_the_others(browser, node):
    laptop = new_member(node, "ida")
    with opened(browser, user_agent=IPHONE) as (page, _):
        log_in(page, node, "ida")
        check_sizes(page, "remember")
        page.get_by_role("button", name="Log in").click()
        rows = page.locator("section", has_text="Logins").get_by_role("listitem")
        expect(rows).to_have_count(2)
        expect(rows.filter(has_text="This device")).to_contain_text("Chrome on iPhone")
        expect(rows.filter(has_text="This device")).to_contain_text("Remembered")
        assert page.context.cookies()[0]["expires"] > time.time() + 360 * 86_400
        check_sizes(page, "logins")
        page.get_by_role("button", name="Log out all other devices").click()
        page.get_by_role("dialog").get_by_role("button", name="Log out").click()
        expect(rows).to_have_count(1)
        assert laptop.status == 401


def test_an_administrator_logs_out_a_member(page, node):
    phone = new_member(node, "joe")
    page.goto(f"{node.url}/#/accounts/joe")
    page.get_by_role("button", name="Log out everywhere").click()
    check_sizes(page, "log-out-everywhere")
    page.get_by_role("dialog").get_by_role("button", name="Log out everywhere").click()
    expect(page.get_by_text("Logged out", exact=True)).to_be_visible()
    assert phone.status == 401
    page.goto(f"{node.url}/#/settings/security")
    expect(page.get_by_text("Ended all logins of joe")).to_be_visible()


def test_chromium_can_install_the_console_before_and_after_the_login(browser, node, tmp_path):
    """A private window can install nothing, so this needs a profile."""
    url = f"http://127.0.0.1:{node.admin_port}"
    options = {"executable_path": shutil.which("chromium"), "args": ["--no-sandbox"]}
    with closing(browser.browser_type.launch_persistent_context(tmp_path, **options)) as context:
        page = context.new_page()
        devtools = context.new_cdp_session(page)
        for path in ("/login", "/"):
            page.goto(url + path)
            assert page.url == url + path
            manifest = devtools.send("Page.getAppManifest")
            assert not manifest["errors"]
            assert json.loads(manifest["data"])["display"] == "standalone"
            assert not devtools.send("Page.getInstallabilityErrors")["installabilityErrors"]
            icon = page.locator("[rel=apple-touch-icon]").get_attribute("href")
            assert page.request.get(url + icon).headers["content-type"] == "image/png"
            context.add_cookies([{"name": "gl_s", "value": node.log_in(), "url": url}])


def test_the_navigation_keeps_clear_of_a_phones_edges(page, node):
    page.set_viewport_size({"width": 800, "height": 390})
    insets = {"left": 50, "right": 50, "bottom": 30}
    page.context.new_cdp_session(page).send(
        "Emulation.setSafeAreaInsetsOverride", {"insets": insets}
    )
    page.goto(f"{node.url}/#/buckets")
    items = navigation(page).get_by_role("link").or_(navigation(page).get_by_role("button"))
    expect(items.last).to_have_accessible_name("More")
    for part in (*items.all(), page.get_by_role("heading", level=1)):
        box = part.bounding_box()
        assert box["x"] >= 50 and box["x"] + box["width"] <= 750 and box["y"] + box["height"] <= 360
    check_fits(page)


def test_a_page_in_a_background_tab_loads_when_it_is_shown(page, node):
    key = node.create_key("shown-later").access_key
    page.add_init_script(
        "window.away = true; Object.defineProperty(document, 'hidden', {get: () => window.away})"
    )
    page.goto(f"{node.url}/#/keys")
    expect(page.get_by_role("heading", level=1)).to_be_visible()
    page.wait_for_load_state("networkidle")
    page.evaluate("window.away = false; document.dispatchEvent(new Event('visibilitychange'))")
    expect(page.get_by_text(key)).to_be_visible()


def test_a_member_is_told_what_was_left_out_and_whose_quota_is_full(browser, page, node, tmp_path):
    own = new_member(node, "kim", createBucket=True, quota=100_000)
    bucket = own.ask("POST", "/v2/CreateBucket", {"globalAlias": "kims"})["id"]
    for name in ("IMG.JPG", "._IMG.JPG", "a/THUMBS.DB", "__MACOSX/x", ".profile", "a._b"):
        (tmp_path / "trip" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "trip" / name).write_bytes(b"x")
    with opened(browser) as (member, watched):
        watched.tolerated = ["403 (Forbidden)"]
        log_in(member, node, "kim")
        member.get_by_role("button", name="Log in").click()
        member.get_by_role("heading", name="Settings").wait_for()
        member.goto(f"{node.url}/#/buckets/{bucket}/files")
        member.get_by_test_id("folder").set_input_files(tmp_path / "trip")
        expect(member.get_by_text("3 system files were left out")).to_be_visible()
        until(lambda: len(keys(own, bucket)) >= 3)
        assert keys(own, bucket) == ["trip/.profile", "trip/IMG.JPG", "trip/a._b"]
        large = {"name": "large", "mimeType": "text/plain", "buffer": bytes(100_001)}
        member.get_by_test_id("files").set_input_files(large)
        expect(member.get_by_text("The account that owns this space has reached")).to_be_visible()
        check_sizes(member, "account-quota")
    page.goto(f"{node.url}/#/buckets")
    expect(page.get_by_role("row", name="kims")).to_contain_text("100 kB for all spaces of kim")
    expect(page.get_by_role("row", name="kims")).not_to_contain_text("No quota")
    picture(page, "account-quota-list")


def keys(visitor, bucket):
    found = visitor.ask("GET", f"/api/objects/{bucket}/sorted", search=".")["entries"]
    return sorted(each["key"] for each in found)


def test_an_upload_link_leaves_out_dropped_system_files_and_folders(page, node, tmp_path):
    own = new_member(node, "lea", createBucket=True, quota=100_000)
    bucket = own.ask("POST", "/v2/CreateBucket", {"globalAlias": "leas"})["id"]
    options = {"seconds": 900, "kind": "upload", "limitBytes": 9000}
    link = own.ask("POST", f"/api/objects/{bucket}/links", options)
    for name in ("IMG.JPG", "._IMG.JPG", "Thumbs.db", "b.txt", "a/c.txt"):
        (tmp_path / "trip" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "trip" / name).write_bytes(b"x")
    page.goto(f"http://127.0.0.1:{node.s3_port}{urlsplit(link['url']).path}")
    devtools = page.context.new_cdp_session(page)
    data = {
        "items": [],
        "files": [*map(str, (tmp_path / "trip").iterdir())],
        "dragOperationsMask": 1,
    }
    for step in ("dragEnter", "dragOver", "drop"):
        devtools.send("Input.dispatchDragEvent", {"type": step, "x": 50, "y": 50, "data": data})
    expect(page.get_by_role("status")).to_have_text("Files sent: 2 / 2")
    expect(page.get_by_text("System files that were left out: 2")).to_be_visible()
    expect(page.get_by_text("A folder was not sent")).to_be_visible()
    assert [key.partition("-")[0] for key in keys(own, bucket)] == ["IMG", "b"]
    picture(page, "link-left-out")
