"""Tests sorting, searching, previews, moving and archives in a browser."""

import struct
import zipfile
import zlib

import pytest
from playwright.sync_api import expect

from tests.e2e.browser import NARROW, WIDE, check_accessible, check_fits, picture
from tests.e2e.client import Client


@pytest.fixture(scope="module")
def client(node):
    return Client(node)


def open_with(page, node, client, name, files):
    at = client.bucket(name)
    for key, content in files.items():
        assert client.call("PUT", f"{at}/content", content, key=key).status == 200
    page.goto(f"{node.url}/#/buckets/{at.rpartition('/')[2]}/files")
    return at


def png(shade):
    def chunk(content):
        return struct.pack(">I", len(content) - 4) + content + zlib.crc32(content).to_bytes(4)

    header = b"IHDR" + struct.pack(">2I5B", 200, 200, 8, 2, 0, 0, 0)
    pixels = b"".join(b"\0" + bytes([shade, row, 160]) * 200 for row in range(200))
    return b"\x89PNG\r\n\x1a\n" + b"".join(
        map(chunk, (header, b"IDAT" + zlib.compress(pixels), b"IEND"))
    )


def look(page, name):
    check_accessible(page)
    picture(page, name)
    page.set_viewport_size(NARROW)
    check_fits(page)
    picture(page, f"{name}-narrow")
    page.set_viewport_size(WIDE)


def test_sort_search_and_download_a_selection(page, node, client):
    hostile = '<img src=x> "a".txt'
    files = {"10.txt": b"1", "2.txt": b"333", hostile: b"22", "trip/IMG_1.jpg": b"4"}
    open_with(page, node, client, "sorted", files)
    names = page.locator(".name-cell")
    expect(names).to_have_text(["trip", "2.txt", "10.txt", hostile])
    page.get_by_role("button", name="Size").click()
    expect(names).to_have_text(["trip", "2.txt", hostile, "10.txt"])
    for name in ("trip", hostile):
        page.get_by_role("checkbox", name=name).check()
    look(page, "files-list")
    with page.expect_download() as download:
        page.get_by_role("button", name="Download", exact=True).click()
    assert download.value.suggested_filename == "sorted.zip"
    with zipfile.ZipFile(download.value.path()) as found:
        assert found.namelist() == [f"sorted/{hostile}", "sorted/trip/IMG_1.jpg"]
    page.get_by_role("searchbox").fill("mg_")
    expect(names).to_have_text(["trip/IMG_1.jpg"])
    endless = {"entries": [], "limit": 1000, "found": 0, "read": 100_000, "next": "more"}
    page.route("**/sorted?*", lambda route: route.fulfill(json=endless))
    page.get_by_role("searchbox").fill("rare")
    expect(page.get_by_text("The search stopped after 200,000 files")).to_be_visible()
    page.get_by_role("button", name="Search further").click()
    expect(page.get_by_text("The search stopped after 800,000 files")).to_be_visible()


def test_grid_and_previews(page, node, client):
    files = {
        "1.png": png(0),
        "2.csv": "café;5 €".encode("cp1252"),
        "3.txt": "Grüße".encode("utf-16"),
        "4.txt": "naïve text".encode("utf-16-be"),
        "5.bin": bytes(range(256)),
        "10.png": png(250),
        "doc.pdf": b"<script>alert(1)</script>",
    }
    at = open_with(page, node, client, "previews", files)
    page.get_by_role("button", name="Grid").click()
    expect(page.locator(".thumbnail.drawn")).to_have_count(2)
    look(page, "files-grid")
    page.get_by_role("button", name="1.png").click()
    dialog = page.get_by_role("dialog")
    expect(dialog.get_by_role("img", name="1.png")).to_be_visible()
    look(page, "files-preview")
    for text in ("café;5 €", "Grüße", "naïve text"):
        page.keyboard.press("ArrowRight")
        expect(dialog.locator("pre")).to_have_text(text)
    dialog.get_by_role("button", name="Next").click()
    expect(dialog).to_contain_text("no preview", ignore_case=True)
    page.keyboard.press("ArrowLeft")
    expect(dialog.locator("pre")).to_have_text("naïve text")
    headers = client.call("GET", f"{at}/content", key="doc.pdf", view="pdf").headers
    assert (headers["content-type"], headers["x-content-type-options"]) == (
        "application/pdf",
        "nosniff",
    )


def test_rename_move_and_copy(page, node, client):
    other = client.bucket("elsewhere")
    client.call("PUT", f"{other}/content", b"theirs", key="in/b.txt")
    files = {"a.txt": b"a", "b.txt": b"b", "old/1": b"1", "old/deep/2": b"2"}
    at = open_with(page, node, client, "moving", files)
    dialog, names = page.get_by_role("dialog"), page.locator(".name-cell")

    def choose(name, action):
        page.get_by_role("row").filter(has_text=name).get_by_role("button", name="Actions").click()
        dialog.get_by_role("button", name=action).click()

    def confirm(action):
        dialog.get_by_role("button", name=action, exact=True).click()

    choose("a.txt", "Rename")
    expect(dialog.get_by_label("Name", exact=True)).to_have_value("a.txt")
    dialog.get_by_label("Name", exact=True).fill("b.txt")
    confirm("Rename")
    expect(dialog).to_contain_text("already exists")
    confirm("Cancel")
    choose("old", "Rename")
    dialog.get_by_label("Name", exact=True).fill(" new ")
    confirm("Rename")
    expect(names).to_have_text(["new", "a.txt", "b.txt"])
    choose("new", "Copy")
    confirm("new")
    expect(dialog).to_contain_text("Destination folder: /new/")
    confirm("Copy")
    expect(dialog).to_contain_text("into itself")
    look(page, "files-copy")
    confirm("Cancel")
    page.get_by_role("checkbox", name="Select all").check()
    page.get_by_role("button", name="Move").click()
    dialog.get_by_label("Destination bucket").select_option(label="elsewhere")
    confirm("in")
    expect(dialog).to_contain_text("Destination folder: /in/")
    confirm("Move")
    expect(dialog).to_contain_text("1 file was not moved")
    expect(dialog).to_contain_text("3 files moved")
    look(page, "files-moved")
    confirm("Close")
    expect(names).to_have_text(["b.txt"])
    for key, content in {"in/a.txt": b"a", "in/b.txt": b"theirs", "in/new/deep/2": b"2"}.items():
        assert client.call("GET", f"{other}/content", key=key).body == content
    assert client.call("GET", f"{at}/content", key="b.txt").body == b"b"
