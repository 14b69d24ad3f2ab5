"""Tests the preview of a move, and the list of jobs, in a browser."""

from playwright.sync_api import expect

from tests.e2e.browser import WIDE, check_accessible, check_fits, confirm, picture
from tests.e2e.client import Client
from tests.e2e.files_page import from_entry_menu, from_header_menu, select

SIZES = {"upright": {"width": 390, "height": 844}, "sideways": {"width": 844, "height": 390}}


def look(page, name):
    expect(page.locator("h1:visible")).to_be_visible()
    check_accessible(page)
    for suffix, size in (SIZES | {"wide": WIDE}).items():
        page.set_viewport_size(size)
        check_fits(page)
        picture(page, f"{name}-{suffix}")


def test_a_merge_asks_about_access_and_a_later_visit_shows_the_jobs(page, node):
    client, dialog = Client(node), page.get_by_role("dialog")
    at = client.bucket("family")
    bucket = at.rpartition("/")[2]
    for key in ("Scans/drawing.jpg", "Scans/same.txt", "Papers/tax.pdf", "Papers/same.txt"):
        client.call("PUT", f"{at}/content", b"x", key=key)
    for name, folder in (("ann", "Scans/"), ("bob", "Papers/")):
        node.asked("CreateAccount", {"name": name})
        grant = {"name": name, "bucketId": bucket, "folder": folder, "access": "read"}
        node.asked("AllowBucketAccount", grant)
    page.goto(f"{node.url}/#/buckets/{bucket}/files")

    from_entry_menu(page, "Scans", "Rename")
    dialog.get_by_label("Name", exact=True).fill("Papers")
    dialog.get_by_role("button", name="Rename").click()
    dialog.get_by_role("button", name="Skip existing files").click()
    expect(dialog).to_contain_text("These gain access: bob.")
    expect(dialog).to_contain_text("which these can’t open now: ann.")
    look(page, "jobs-preview")
    dialog.get_by_label("Give them the existing files too").check()
    dialog.get_by_role("button", name="Move the other files").click()
    expect(dialog).to_contain_text("these have access to both: ann.")
    look(page, "jobs-report")
    dialog.get_by_role("button", name="Close").click()
    from_entry_menu(page, "Papers", "Delete")
    expect(dialog).to_contain_text("In all: 3 files")
    expect(dialog).to_contain_text("Deleting does not end this access: ann, bob.")
    look(page, "jobs-delete")

    copy = {"kind": "copy", "keys": ["Papers/"], "to": "", "name": "Scans"}
    job = client.ask("POST", f"{at}/jobs", copy)["job"]
    counts = {"files": 1200, "totalFiles": 3000, "bytes": 12 * 10**8, "totalBytes": 3 * 10**9}
    running = job | counts | {"state": "running", "phase": "working"}
    page.route("**/api/jobs", lambda route: route.fulfill(json=[running]))
    page.reload()
    jobs = page.get_by_role("region", name="Operations on files")
    expect(jobs).to_contain_text("1,200 of 3,000 files")
    look(page, "jobs-running")
    page.unroute("**/api/jobs")
    expect(jobs).to_contain_text("1 file was not copied")
    jobs.get_by_role("button", name="Close").click()
    expect(jobs).to_have_count(0)
    assert client.ask("GET", "/api/jobs") == []


def test_the_report_of_a_stopped_move_continues_it(page, node):
    client = Client(node)
    at = client.bucket("stopped")
    client.call("PUT", f"{at}/content", b"x", key="Scans/left.txt")
    copy = {"kind": "copy", "keys": ["Other/"], "to": "", "name": "None"}
    job = client.ask("POST", f"{at}/jobs", copy)["job"]
    rest = {"kind": "move", "keys": ["Scans/"], "to": "", "name": "Papers"}
    stopped = job | {"kind": "move", "state": "canceled", "stop": "canceled", "rest": rest}
    page.route("**/api/jobs", lambda route: route.fulfill(json=[stopped | {"name": "Scans/"}]))
    page.goto(f"{node.url}/#/buckets/{at.rpartition('/')[2]}/files")
    page.reload()
    button = page.get_by_role("button", name="Move the rest")
    expect(button).to_be_visible()
    look(page, "jobs-stopped")
    page.unroute("**/api/jobs")
    button.click()
    expect(button).to_have_count(0)
    page.reload()
    expect(page.get_by_role("row").filter(has_text="Papers")).to_be_visible()


def test_a_copy_that_replaces_a_file_without_a_bin_needs_the_password(page, node):
    client, dialog = Client(node), page.get_by_role("dialog")
    at = client.bucket("no-bin")
    for key in ("a.txt", "b.txt"):
        client.call("PUT", f"{at}/content", key.encode(), key=key)
    page.goto(f"{node.url}/#/buckets/{at.rpartition('/')[2]}/files")
    select(page, "a.txt")
    from_header_menu(page, "Copy")
    dialog.get_by_label("Name", exact=True).fill("b.txt")
    dialog.locator("[name=replace]").check()
    dialog.get_by_role("button", name="Copy").click()
    expect(dialog).to_contain_text("Files to replace: 1. There is no bin")
    look(page, "jobs-replace")
    assert client.call("GET", f"{at}/content", key="b.txt").body == b"b.txt"
    confirm(dialog, "Copy")
    expect(dialog).to_have_count(0)
    assert client.call("GET", f"{at}/content", key="b.txt").body == b"a.txt"
