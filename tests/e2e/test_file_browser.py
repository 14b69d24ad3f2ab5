"""Tests sorting, searching, previews, moving and archives in a browser."""

import io
import os
import re
import struct
import zipfile
import zlib

import pytest
from playwright.sync_api import expect

from tests.e2e.browser import (
    NARROW,
    WIDE,
    check_accessible,
    check_fits,
    opened,
    picture,
    prefer_lists,
)
from tests.e2e.client import Client
from tests.e2e.files_page import from_entry_menu, from_header_menu, header, menu_items
from tests.support.waiting import until
from tests.web.console.folder_jobs import run_job

JULY = 1_752_494_400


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
        renamed = "sorted/_img src=x_ _a_~0bc6157cd1b5143a.txt"  # so that Windows accepts it
        assert found.namelist() == [renamed, "sorted/trip/IMG_1.jpg"]
    page.keyboard.press("Escape")  # The selection's header has no search.
    page.get_by_role("searchbox").fill("mg_")
    expect(names).to_have_text(["trip/IMG_1.jpg"])


def test_a_search_shows_its_results_as_it_goes_and_does_not_give_up(page, node, client):
    def stretch(name, following, **more):
        entry = {
            "key": name,
            "size": 1,
            "modified": 0,
            "rank": name,
            "content": "",
            "thumbnail": None,
        }
        return {
            "entries": [entry],
            "limit": 200,
            "found": 1,
            "read": 400_000,
            "next": following,
            **more,
        }

    open_with(page, node, client, "searched", {"a": b""})
    names, held = page.locator(".name-cell"), []
    expect(names).to_have_text(["a"])
    answers = [stretch("gone", "1"), stretch("m", "2", restarted=True), stretch("c", "3")]
    page.route(
        "**/sorted?*", lambda r: r.fulfill(json=answers.pop(0)) if answers else held.append(r)
    )
    with page.expect_request("**/sorted?*from=3"):
        page.get_by_role("searchbox").fill("rare")
    expect(page.get_by_text("Searching… 800,000 files checked")).to_be_visible()
    expect(names).to_have_text(["c", "m"])
    held[0].fulfill(json=stretch("z", None))
    expect(names).to_have_text(["c", "m", "z"])


def test_grid_and_previews(page, node, client):
    files = {
        "1.png": png(0),
        "2.csv": "café;5 €".encode("cp1252"),
        "3.txt": "Grüße".encode("utf-16"),
        "4.txt": "\ufeffnaïve text".encode("utf-16-be"),
        "4b.txt": ("a" + "é" * 40_000).encode(),
        "5.bin": bytes(range(256)),
        "10.png": png(250),
        "doc.pdf": b"<script>alert(1)</script>",
    }
    at = open_with(page, node, client, "previews", files)
    page.get_by_role("button", name="Grid").click()
    expect(page.locator(".wall .picture.drawn")).to_have_count(2)
    look(page, "files-grid")
    page.get_by_role("button", name="1.png").click()
    dialog = page.get_by_role("dialog")
    expect(dialog.get_by_role("img", name="1.png")).to_be_visible()
    look(page, "files-preview")
    page.keyboard.press("Escape")
    page.get_by_role("button", name="2.csv").click()
    expect(dialog.locator("pre")).to_have_text("caf\ufffd;5 \ufffd")
    expect(dialog).to_contain_text("was not saved as UTF-8")
    look(page, "files-preview-not-utf8")
    cut = "a" + "é" * 32_767
    for text in ("Grüße", "naïve text", cut):
        page.keyboard.press("ArrowRight")
        expect(dialog.locator("pre")).to_have_text(text)
        expect(dialog).not_to_contain_text("UTF-8")
    dialog.get_by_role("button", name="Next").click()
    expect(dialog).to_contain_text("no preview", ignore_case=True)
    look(page, "files-preview-none")
    page.keyboard.press("ArrowLeft")
    expect(dialog.locator("pre")).to_have_text(cut)
    headers = client.call("GET", f"{at}/content", key="doc.pdf", view="pdf").headers
    assert re.match(r"inline;.*doc\.pdf", headers["content-disposition"])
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

    def confirm(action):
        dialog.get_by_role("button", name=action, exact=True).click()

    from_entry_menu(page, "a.txt", "Rename")
    expect(dialog.get_by_label("Name", exact=True)).to_have_value("a.txt")
    dialog.get_by_label("Name", exact=True).fill("b.txt")
    confirm("Rename")
    expect(dialog).to_contain_text("already exists")
    confirm("Cancel")
    from_entry_menu(page, "old", "Rename")
    dialog.get_by_label("Name", exact=True).fill(" new ")
    confirm("Rename")
    expect(names).to_have_text(["new", "a.txt", "b.txt"])
    from_entry_menu(page, "new", "Copy")
    confirm("new")
    expect(dialog).to_contain_text("Destination folder: /new/")
    confirm("Copy")
    expect(dialog).to_contain_text("into itself")
    look(page, "files-copy")
    confirm("Cancel")
    page.get_by_role("checkbox", name="Select all").check()
    page.get_by_role("button", name="Move").click()
    dialog.get_by_label("Destination space").select_option(label="elsewhere")
    confirm("in")
    expect(dialog).to_contain_text("Destination folder: /in/")
    confirm("Move")
    confirm("Skip existing files")
    expect(dialog).to_contain_text("1 file can’t be moved")
    assert client.call("GET", f"{other}/content", key="in/a.txt").status == 404
    confirm("Move the other files")
    expect(dialog).to_contain_text("1 file was not moved")
    expect(dialog).to_contain_text("3 files moved")
    look(page, "files-moved")
    confirm("Close")
    expect(names).to_have_text(["b.txt"])
    for key, content in {"in/a.txt": b"a", "in/b.txt": b"theirs", "in/new/deep/2": b"2"}.items():
        assert client.call("GET", f"{other}/content", key=key).body == content
    assert client.call("GET", f"{at}/content", key="b.txt").body == b"b"


@pytest.mark.parametrize("action", ["Move", "Copy"])
def test_the_main_button_of_a_move_or_copy_keeps_both(page, node, client, action):
    there = {"to/a.txt": b"1", "to/v1.0/b": b"2"}
    chosen = {"a.txt": b"3", "a (2).txt": b"4", "v1.0/b": b"5"}
    at = open_with(page, node, client, f"both-{action.lower()}", there | chosen)
    page.get_by_role("checkbox", name="Select all").check()
    page.get_by_role("checkbox", name="Select to").uncheck()
    from_header_menu(page, action)
    page.get_by_role("button", name="to", exact=True).click()
    expect(page.get_by_text("Destination folder: /to/")).to_be_visible()
    main = page.locator("dialog .primary")
    page.set_viewport_size(NARROW)
    main.click()
    expect(main).to_have_text("Keep both")
    expect(main).to_be_in_viewport()
    look(page, "files-keep-both")
    main.click()
    expect(page.get_by_role("dialog")).to_have_count(0)
    expected = there | {"to/a (3).txt": b"3", "to/a (2).txt": b"4", "to/v1.0 (2)/b": b"5"}
    assert {key: client.call("GET", f"{at}/content", key=key).body for key in expected} == expected


def test_a_folder_keeps_its_dates_and_a_move_is_no_deletion(page, node, client, tmp_path):
    (folder := tmp_path / "july").mkdir()
    for name, size in {"IMG_2.txt": 5, "IMG_10.txt": 9_000_000, ".DS_Store": 1}.items():
        (folder / name).write_bytes(bytes(size))
        os.utime(folder / name, (JULY, JULY))
    at = open_with(page, node, client, "dated", {})
    bucket = at.rpartition("/")[2]
    client.ask("POST", "/v2/SetBucketVersioning", {"bucketId": bucket, "enabled": True})
    page.get_by_test_id("folder").set_input_files(folder)
    until(lambda: len(client.ask("GET", at, prefix="july/IMG")["objects"]) == 2)
    run_job(client, at, "move", "july/", "summer/")
    listed = client.ask("GET", f"{at}/sorted", folder="summer/")["entries"]
    assert [each["modified"] for each in listed] == [JULY * 1000] * 2
    with zipfile.ZipFile(io.BytesIO(client.call("GET", f"{at}/zip").body)) as archive:
        assert {each.date_time[:3] for each in archive.infolist()} == {(2025, 7, 14)}
    headers = client.call("GET", f"{at}/content", key="summer/IMG_2.txt").headers
    assert headers["x-amz-meta-mtime"] == f"{JULY}.000"
    page.reload()
    expect(page.locator(".bucket-summary")).to_contain_text("2 files, 9 MB")
    expect(page.locator(".bucket-summary")).not_to_contain_text("of old")
    expect(page.locator(".folder-size span")).to_have_text(["2 files · 9 MB"])

    client.ask("POST", f"{at}/delete", {"folder": "summer/"})
    page.goto(f"{node.url}/#/buckets/{bucket}/deleted")
    names = page.locator(".versions strong")
    expect(names).to_have_text(["summer"])
    page.get_by_role("searchbox").fill("img_2")
    page.keyboard.press("Enter")
    expect(names).to_have_text(["summer/IMG_2.txt"])
    look(page, "deleted-search")


def test_every_file_of_a_large_upload_is_checked_and_both_can_be_kept(page, node, client):
    at = open_with(page, node, client, "conflicts", {"cat.jpg": b"old", "cat (2).jpg": b"older"})

    def choose(*names):
        files = [{"name": name, "mimeType": "image/jpeg", "buffer": b"new"} for name in names]
        page.get_by_test_id("files").set_input_files(files)
        expect(page.get_by_role("dialog", name="1 name is already taken")).to_be_visible()

    choose(*map(str, range(1000)), "cat.jpg")
    expect(page.get_by_text("Existing: 3")).to_be_visible()
    expect(page.get_by_text("New: 3")).to_be_visible()
    expect(page.get_by_text("Their contents differ.")).to_be_visible()
    look(page, "files-conflict")
    page.get_by_role("button", name="Cancel").click()
    expect(page.get_by_role("dialog")).to_have_count(0)
    choose("cat.jpg", "cat (3).jpg")
    page.get_by_role("button", name="Keep both").click()
    expect(page.locator(".wall > li")).to_have_count(4)
    names = ("cat.jpg", "cat (2).jpg", "cat (4).jpg")
    found = [client.call("GET", f"{at}/content", key=name).body for name in names]
    assert found == [b"old", b"older", b"new"]


def test_ticked_files_are_restored_with_one_audit_entry(page, node, client):
    at = open_with(page, node, client, "ticked", dict.fromkeys("abcde", b"old"))
    bucket = at.rpartition("/")[2]
    client.ask("POST", "/v2/SetBucketVersioning", {"bucketId": bucket, "enabled": True})
    client.ask("POST", f"{at}/delete", {"keys": list("abcde")})
    page.goto(f"{node.url}/#/buckets/{bucket}/deleted")
    for name in "abcd":
        page.get_by_role("checkbox", name=f"Select {name}", exact=True).check()
    look(page, "deleted-ticked")
    client.ask("POST", f"{at}/versions/delete", client.ask("GET", f"{at}/deleted")["objects"][0])
    client.call("PUT", f"{at}/content", b"newer", key="b")
    page.get_by_role("button", name="Restore the selection").click()
    expect(page.locator(".toast.bad")).to_contain_text("2 files were no longer among the deleted")
    expect(page.locator(".versions strong")).to_have_text(["e"])
    sizes = {each["key"]: each["size"] for each in client.ask("GET", at)["objects"]}
    assert sizes == {"b": 5, "c": 3, "d": 3}
    entries = client.ask("GET", "/api/audit")
    assert sum(each["details"].get("variant") == "restore" for each in entries) == 1


def test_folders_the_bin_and_old_versions_have_their_sizes(page, node, client):
    files = {f"wide/{n}/file": bytes(1000) for n in range(25)} | {"small/": b"", "small/a/b": b"1"}
    at = open_with(page, node, client, "counted", files)
    expect(page.locator(".folder-size")).to_contain_text(["1 file · ", "25 files · 25 kB"])
    node.asked("SetBucketVersioning", {"bucketId": at.rpartition("/")[2], "enabled": True})
    assert client.call("PUT", f"{at}/content", bytes(4000), key="wide/0/file").status == 200
    client.ask("POST", f"{at}/delete", {"keys": ["wide/1/file", "wide/2/file"]})
    page.reload()
    wide, besides = (
        page.locator(".folder-size").last,
        "2 kB of deleted files and 1 kB of old versions",
    )
    expect(wide.locator("> *")).to_have_text(["23 files · 26 kB", "+ 3 kB deleted or old"])
    expect(wide).to_have_attribute("title", re.compile(besides.replace(" ", r"\s")))
    expect(page.locator(".bucket-summary")).to_contain_text(f"26 kB (plus {besides})")
    look(page, "folder-sizes")
    for expected in (["wide", "small"], ["small", "wide"]):
        page.get_by_role("button", name="Size").click()
        expect(page.locator(".name-cell")).to_have_text(expected)


def test_a_folder_is_not_called_empty_during_an_upload(page, node, client):
    open_with(page, node, client, "arriving", {})
    expect(page.locator(".empty")).to_contain_text("This folder is empty")
    held = []
    page.route("**/content?*", lambda route: held.append(route))
    page.get_by_test_id("files").set_input_files({"name": "a", "mimeType": "a/b", "buffer": b"1"})
    expect(page.locator(".empty")).to_contain_text("once they are uploaded")
    until(lambda: held, sleep=lambda seconds: page.wait_for_timeout(1000 * seconds))
    held[0].continue_()
    expect(page.locator(".name-cell")).to_have_text(["a"])


def test_files_and_previews_get_most_of_a_phone_screen(browser, node, client):
    files = {f"Noël/{n}.png": png(n) for n in range(8)} | {"Noël/9.HEIC": b"\0\0\0\x0cftypheic"}
    with opened(browser, viewport=NARROW, locale="fr-FR") as (page, _):
        page.context.add_cookies([{"name": "gl_s", "value": node.log_in(), "url": node.url}])
        prefer_lists(page)
        bucket = open_with(page, node, client, "famille", files).rpartition("/")[2]
        client.ask("POST", "/v2/SetBucketVersioning", {"bucketId": bucket, "enabled": True})
        page.reload()
        page.get_by_role("link", name="Noël").click()
        names, dialog = page.locator(".name-cell"), page.get_by_role("dialog")
        expect(names).to_have_count(9)
        picture(page, "phone-files", full_page=False)
        assert page.locator(".files").bounding_box()["y"] < 0.4 * NARROW["height"]
        header(page).get_by_role("button", name="Ajouter").click()
        expect(menu_items(page).filter(has_text="Nouveau dossier")).to_be_visible()
        check_fits(page)
        picture(page, "phone-tools", full_page=False)
        page.keyboard.press("Escape")

        page.get_by_role("button", name="1.png").click()
        dialog.get_by_role("button", name="Suivant").click()
        shown = dialog.get_by_role("img", name="2.png").bounding_box()
        picture(page, "phone-preview", full_page=False)
        assert shown["width"] == shown["height"] == NARROW["width"]
        assert dialog.bounding_box()["height"] == NARROW["height"]
        check_accessible(page)
        page.evaluate("history.back()")
        expect(dialog).to_have_count(0)
        expect(names).to_have_count(9)

        page.get_by_role("button", name="9.HEIC").click()
        expect(dialog).to_contain_text("fichier HEIC")
        picture(page, "phone-heic", full_page=False)
        dialog.get_by_role("button", name="Fermer").click()
        expect(dialog).to_have_count(0)
        page.evaluate("history.back()")
        expect(names).to_have_text(["Noël"])
