"""Connects a drive in the browser, and looks at the files and versions that drives leave."""

import socket
import urllib.request
from contextlib import closing

import pytest
from playwright.sync_api import expect

from tests.e2e.browser import (
    NARROW,
    WIDE,
    check_accessible,
    check_fits,
    more_options,
    opened,
    picture,
)
from tests.e2e.device_pages import (
    check_json_is_under_advanced,
    check_progress,
    check_qr_code,
    connect,
    shown_values,
)
from tests.e2e.files_page import from_entry_menu, toast
from tests.web.console.visitor import boto_for, new_member, with_space


def check_both_widths(page, name):
    check_accessible(page)
    for size, suffix in ((NARROW, "-narrow"), (WIDE, "")):
        page.set_viewport_size(size)
        check_fits(page)
        picture(page, f"drive-{name}{suffix}")


def log_in(monkeypatch, url, user, secret, scheme="Digest"):
    """Return a function that sends a WebDAV request, and returns the response's text."""
    # As in the browser, the box's name leads to this machine.
    resolve = socket.getaddrinfo
    monkeypatch.setattr(socket, "getaddrinfo", lambda _, *rest: resolve("127.0.0.1", *rest))
    passwords = urllib.request.HTTPPasswordMgrWithDefaultRealm()
    passwords.add_password(None, url, user, secret)
    login = getattr(urllib.request, f"HTTP{scheme}AuthHandler")(passwords)
    client = urllib.request.build_opener(urllib.request.ProxyHandler({}), login)

    def send(method, address, body=None, **headers):
        with client.open(urllib.request.Request(address, body, headers, method=method)) as answer:
            return answer.read().decode()

    return send


@pytest.mark.parametrize("scheme", ["Basic", "Digest"])
def test_a_drive_logs_in_with_what_the_page_shows(page, node, scheme, monkeypatch):
    name, dialog = scheme.lower(), page.get_by_role("dialog")
    member, bucket = with_space(node, name)
    for content in (b"old", b"new"):
        member.ask("PUT", f"/api/objects/{bucket}/content", content, key="Letters/a")
    plain = node.asked("CreateBucket", {"globalAlias": f"{name}-plain"})["id"]
    node.asked("AllowBucketAccount", {"name": name, "bucketId": plain, "access": "write"})
    page.goto(f"{node.url}/#/keys?connect=1")
    dialog.get_by_role("radio", name="Computer").check()
    dialog.get_by_label("Whose device is it?").select_option(name)
    expect(dialog.get_by_text("It can open all folders of this account.")).to_be_visible()
    expect(dialog.get_by_text("keeps no old versions")).to_be_visible()
    more_options(dialog)
    expect(dialog.get_by_label("The drive opens")).to_have_value("*/")
    dialog.get_by_label("Name").fill("<b>Laptop")
    check_both_widths(page, "connect")
    if is_one_place := scheme == "Basic":
        dialog.get_by_label("The drive opens").select_option(f"{name}-private/")
        expect(dialog).not_to_contain_text("keeps no old versions")
    dialog.get_by_role("button", name="Next").click()
    expect(page.get_by_label("File manager")).to_be_visible()
    warning = page.get_by_text(f"This applies to: {name}-plain")
    expect(warning).to_have_count(int(not is_one_place))
    page.goto(page.url.removesuffix("/computer"))
    expect(page.get_by_role("heading", level=1)).to_have_text("<b>Laptop")
    page.get_by_role("button", name="Show").click()
    expect(page.get_by_text("•")).to_have_count(0)
    expect(warning).to_have_count(int(not is_one_place))
    url, *for_apps, user, secret = page.locator(".facts code").all_inner_texts()
    labels = ["Address", *([] if is_one_place else ["Address for apps"]), "User name", "Password"]
    expect(page.locator(".facts dt")).to_have_text(labels)
    expect(page.get_by_text("use this address too")).to_have_count(int(is_one_place))
    expect(page.get_by_text("need this address")).to_have_count(int(not is_one_place))
    (app_url,) = for_apps or [url]
    assert app_url == f"{node.url}/dav/{name}-private/"
    check_both_widths(page, "key")
    page.get_by_role("link", name="Computer", exact=True).click()
    for system, start in (("gnome", "dav"), ("kde", "webdav")):
        page.get_by_label("File manager").select_option(system)
        expect(page.get_by_text(url.replace("http", start), exact=True)).to_be_visible()
    page.get_by_label("File manager").select_option(label="Explorer on Windows")
    with page.expect_download() as download:
        page.get_by_role("link", name="explorer-limits.reg").click()
    assert download.value.suggested_filename == "explorer-limits.reg"
    check_both_widths(page, "windows")

    send = log_in(monkeypatch, url, user, secret, scheme)
    assert ("/Letters/" if is_one_place else f"/{name}-plain/") in send("PROPFIND", url, Depth="1")
    space = url if is_one_place else f"{url}{name}-private/"
    send("MOVE", f"{space}Letters/", Destination=f"{space}Mail/")
    assert send("GET", f"{space}Mail/a") == "new"
    assert len(member.ask("GET", f"/api/objects/{bucket}/versions", key="Mail/a")["versions"]) == 2
    send("MKCOL", f"{app_url}Joplin/")
    send("PUT", f"{app_url}Joplin/info.json")


def open_setup(page, node, kind, owner, protocol=None):
    """Connect a new member's drive. Return the login, and a function that reads their files."""
    member, bucket = with_space(node, owner)
    key = connect(page, node, kind, owner, "Study", protocol)
    # A file from someone else is not the drive's first.
    member.ask("PUT", f"/api/objects/{bucket}/content", b"x", key="Note.txt")

    def files():
        found = member.ask("GET", f"/api/objects/{bucket}/sorted", search=".txt")["entries"]
        return sorted(each["key"] for each in found)

    return {"User name": key["accessKeyId"], "Password": key["secretAccessKey"]}, files


def named_programs(page):
    """Return the programs that the page names outside the choice of the file manager."""
    text = " ".join(page.locator("main :is(p, li, a)").all_text_contents())
    programs = (
        "Explorer",
        "Finder",
        "In Files",
        "Dolphin",
        "WebDAV",
        "S3",
        "PhotoSync",
        "Round Sync",
    )
    return [each for each in programs if each in text]


def test_a_computer_gets_the_steps_of_its_file_manager(page, node, monkeypatch):
    login, files = open_setup(page, node, "Computer", "cora")
    url, values = f"{node.url}/dav/", shown_values(page)
    assert list(values) == ["Address", "User name", "Password"] and values | login == values
    for system, program, start in (
        ("Files on Linux (GNOME)", "In Files", "dav"),
        ("Dolphin on Linux (KDE)", "Dolphin", "webdav"),
        ("Finder on macOS", "Finder", "http"),
        ("Explorer on Windows", "Explorer", "http"),
    ):
        page.get_by_label("File manager").select_option(label=system)
        expect(page.locator(".app-values code")).to_have_text(
            [url.replace("http", start), *login.values()]
        )
        assert named_programs(page) == [program]
    expect(page.locator("svg.qr")).to_have_count(0)  # A computer has no camera to scan it with.
    check_both_widths(page, "computer")

    send = log_in(monkeypatch, url, *login.values())

    def browse():
        assert "/cora-private/" in send("PROPFIND", url, Depth="1")
        send("MKCOL", f"{url}cora-private/Letters/")

    check_progress(page, browse, lambda: send("PUT", f"{url}cora-private/Letters/a.txt", b"Hi"))
    assert files() == ["Letters/a.txt", "Note.txt"]
    check_both_widths(page, "computer-arrived")
    check_json_is_under_advanced(page)


def test_a_webdav_app_gets_an_address_that_it_can_write_to(page, node, monkeypatch):
    protocol = "WebDAV, like Joplin or Home Assistant"
    login, files = open_setup(page, node, "Another app", "wendy", protocol)
    url = f"{node.url}/dav/wendy-private/"
    values = {"Address": url, **login}
    assert list(shown_values(page).items()) == list(values.items())
    check_qr_code(page, values)
    assert named_programs(page) == ["WebDAV"]
    check_both_widths(page, "webdav")

    send = log_in(monkeypatch, url, *login.values(), "Basic")
    check_progress(
        page,
        lambda: send("MKCOL", f"{url}Joplin/"),
        lambda: send("PUT", f"{url}Joplin/info.txt", b"1"),
    )
    assert files() == ["Joplin/info.txt", "Note.txt"]
    check_json_is_under_advanced(page)


def test_a_read_only_drive_offers_apps_nothing(page, node):
    reader = new_member(node, "reader")
    shelf = node.asked("CreateBucket", {"globalAlias": "shelf"})["id"]
    node.asked("AllowBucketAccount", {"name": "reader", "bucketId": shelf, "access": "read"})
    key = reader.ask("POST", "/api/drives", {"name": "TV", "place": "shelf/"})
    page.goto(f"{node.url}/#/keys/{key['accessKeyId']}")
    expect(page.locator(".facts dt")).to_have_text(["Address", "User name", "Password"])
    expect(page.locator(".facts")).not_to_contain_text("Joplin")


def test_the_address_for_apps_in_french(browser, node):
    member, _ = with_space(node, "zoe")
    key = member.ask("POST", "/api/drives", {"name": "Notes"})
    with opened(browser, locale="fr-FR") as (page, _):
        page.context.add_cookies([{"name": "gl_s", "value": node.log_in(), "url": node.url}])
        page.goto(f"{node.url}/#/keys?connect=1")
        page.get_by_role("radio", name="Autre application").check()
        page.get_by_label("L’application se connecte par").select_option(
            label="WebDAV, comme Joplin ou Home Assistant"
        )
        check_both_widths(page, "connect-fr")
        page.goto("about:blank")
        page.goto(f"{node.url}/#/keys/{key['accessKeyId']}")
        expect(page.locator(".facts dt").nth(1)).to_have_text("Adresse pour les applications")
        check_both_widths(page, "key-fr")


def test_system_files_are_hidden_and_go_with_their_folder(page, node):
    mac, bucket = with_space(node, "mac")
    keys = [".DS_Store", "Docs/._note.txt", "Docs/note.txt", "Only/Thumbs.db"]
    for key in keys:
        mac.ask("PUT", f"/api/objects/{bucket}/content", b"x", key=key)
    for hide, total in (("", 2), ("1", 1)):
        found = mac.ask("GET", "/api/search", search="note", hideSystem=hide)
        assert found["buckets"][bucket]["total"] == total

    def shows(place, *names):
        page.goto("about:blank")
        page.goto(f"{node.url}/#/buckets/{bucket}/{place}")
        rows = page.locator("main [data-key]")
        expect(rows).to_contain_text(list(names))
        expect(rows).to_have_count(len(names))

    shows("files?at=Only/")
    expect(page.get_by_text("only hidden files")).to_be_visible()
    check_both_widths(page, "only-hidden")
    shows("files?search=note", "note.txt")
    shows("files?search=._note", "._note.txt")
    shows("files", "Docs", "Only")
    page.get_by_role("checkbox", name="Select all").check()
    page.get_by_role("button", name="Delete", exact=True).click()
    expect(toast(page, "moved to the bin")).to_be_visible()
    with closing(boto_for(node, mac.ask("POST", "/api/drives", {"name": "Mac"}))) as s3:
        assert s3.list_objects_v2(Bucket="mac-private")["KeyCount"] == 1
        shows("deleted?search=Thumbs.db", "Thumbs.db")
        shows("deleted", "Docs")
        page.get_by_role("button", name="Restore", exact=True).click()
        expect(page.get_by_text("No deleted files")).to_be_visible()
        listed = s3.list_objects_v2(Bucket="mac-private")["Contents"]
        assert [each["Key"] for each in listed] == keys[:3]


TEXTS = {"x": "File deleted", "m": "File moved elsewhere", "r": "Replaced by the next version"}
HISTORIES = {
    "01": "1",
    "0": "0",
    "1020": "1020",
    "1x002": "1x2",
    "0x1": "0x1",
    "01m02": "1r2",
    "1m0": "1m0",
    "0" + "1" * 50: "1" * 50,
    "x0" + "1" * 49: "x" + "1" * 49,
    "20" + "1" * 49: "20" + "1" * 49,
}
"""What was done and what is shown, oldest first. A digit is a version's size. A page has 50."""


def test_the_history_hides_only_the_empty_start_of_a_file(page, node):
    (win, bucket), dialog = with_space(node, "win"), page.get_by_role("dialog")
    other = node.asked("CreateBucket", {"globalAlias": "elsewhere"})["id"]
    node.asked("AllowBucketAccount", {"name": "win", "bucketId": other, "access": "write"})
    path = f"/api/objects/{bucket}"
    for number, (steps, shown) in enumerate(HISTORIES.items()):
        key = f"{number}/file{number}"
        for step in steps:
            if step == "x":
                win.ask("POST", f"{path}/delete", {"keys": [key]})
            elif step == "m":
                move = {"kind": "move", "keys": [key], "bucket": other, "to": ""}
                win.ended(win.ask("POST", f"{path}/jobs", move)["job"])
            else:
                win.ask("PUT", f"{path}/content", bytes(int(step)), key=key)
        page.goto("about:blank")
        page.goto(f"{node.url}/#/buckets/{bucket}/files?at={number}/")
        from_entry_menu(page, f"file{number}", "Version history")
        lines, wanted = dialog.locator("li p"), [TEXTS.get(each, each) for each in shown[::-1]]
        expect(lines.first).to_be_visible()
        if len(steps) > 50:
            wanted = wanted[lines.count() :]
            dialog.get_by_role("button", name="Older versions").click()
            expect(dialog.get_by_text("No older").or_(lines)).to_have_count(1)
        expect(lines).to_have_count(len(wanted))
        expect(lines).to_contain_text(wanted)
