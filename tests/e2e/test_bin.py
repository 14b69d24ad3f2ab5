"""Tests the bin, selections in large folders and members' searches in a browser."""

import zipfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from playwright.sync_api import expect

from tests.clients.conftest import Site, boto_client
from tests.e2e.browser import PASSWORD as OWNER_PASSWORD
from tests.e2e.browser import WIDE, check_accessible, check_fits, opened, picture, prefer_lists
from tests.e2e.client import Client
from tests.e2e.files_page import entry_names, from_header_menu, sort_by
from tests.e2e.overview_page import details_of, problem
from tests.web.console.old_uploads import BackdatingNode
from tests.web.console.visitor import PASSWORD, boto_for, new_member, with_space

PHONE = ({"width": 390, "height": 844}, {"width": 844, "height": 390})


@pytest.fixture(scope="module")
def client(node):
    return Client(node)


def filled(node, client, name, keys):
    """Create a versioned bucket. Return the path of its API and the address of its page."""
    at = client.bucket(name)
    bucket = at.rpartition("/")[2]
    client.ask("POST", "/v2/SetBucketVersioning", {"bucketId": bucket, "enabled": True})

    def put(key):
        return client.call("PUT", f"{at}/content", b"old", key=key).status

    with ThreadPoolExecutor(8) as pool:
        assert set(pool.map(put, keys)) <= {200}
    return at, f"{node.url}/#/buckets/{bucket}"


def look(page, name):
    check_accessible(page)
    for size in (*PHONE, WIDE):
        page.set_viewport_size(size)
        check_fits(page)
        picture(page, f"{name}-{size['width']}", full_page=False)


def press(within, name):
    within.get_by_role("button", name=name, exact=True).click()


def box(page, name):
    return page.get_by_role("checkbox", name=f"Select {name}", exact=True)


def delete_selection(page):
    """Delete more files than go to the bin without a question."""
    press(page.locator(".chosen"), "Delete")
    press(page.get_by_role("dialog"), "Delete")
    expect(page.get_by_role("dialog")).to_have_count(0)


def current(client, at):
    return [each["key"] for each in client.ask("GET", f"{at}/sorted", search="jpg")["entries"]]


def select_ranges(page, status):
    box(page, "2.jpg").click()
    box(page, "5.jpg").click(modifiers=["Shift"])
    expect(status).to_have_text("4 selected")
    for key, count in (("Shift+ArrowDown", 5), ("Shift+ArrowUp", 4), ("Shift+ArrowUp", 3)):
        page.keyboard.press(key)
        expect(status).to_have_text(f"{count} selected")
    box(page, "7.jpg").press("Shift+Space")
    expect(status).to_have_text("6 selected")
    box(page, "10.jpg").click()
    look(page, "selection")
    press(page, "Select the range")
    expect(status).to_have_text("9 selected")
    press(page, "Clear selection")


def test_a_large_folder_is_selected_deleted_and_restored(page, node, client):
    keys = [f"Trip/{n}.jpg" for n in range(1, 261)]
    at, url = filled(node, client, "large", keys)
    prefer_lists(page)
    page.goto(f"{url}/files?at=Trip/")
    status, names = page.locator(".chosen [role=status]"), page.locator(".versions strong")
    select_ranges(page, status)
    box(page, "1.jpg").click()
    press(page.locator(".chosen"), "Delete")

    expect(box(page, "1.jpg")).to_have_count(0)
    box(page, "all").check()
    expect(status).to_have_text("200 selected")
    press(page, "Select all 259")
    box(page, "2.jpg").click()
    expect(status).to_have_text("258 selected")
    with page.expect_download() as download:
        press(page, "Download")
    with zipfile.ZipFile(download.value.path()) as archive:
        assert archive.namelist() == sorted(keys[2:])
    delete_selection(page)
    assert current(client, at) == ["Trip/2.jpg"]

    page.goto(f"{url}/deleted")
    expect(names).to_have_text(["Trip", "Trip/1.jpg"])
    rows = page.locator(".versions > li")
    expect(rows.first).to_contain_text("258 files · 774")
    look(page, "bin")
    rows.first.get_by_role("link").click()
    expect(page.get_by_text("200 of 258 shown")).to_be_visible()
    box(page, "3.jpg").click()
    look(page, "bin-inside")
    press(page, "Select all 258")
    box(page, "4.jpg").click()
    box(page, "5.jpg").click()
    press(page, "Restore the selection")
    expect(names).to_have_text(["4.jpg", "5.jpg"])
    page.go_back()
    expect(names).to_have_text(["Trip", "Trip/1.jpg"])
    press(rows.first, "Restore")
    expect(names).to_have_text(["Trip/1.jpg"])
    assert current(client, at) == keys[1:]

    page.goto(f"{url}/files?at=Trip/")
    sort_by(page, "Z to A")
    expect(page.locator(".name-cell").first).to_have_text("260.jpg")
    press(page, "Grid")
    page.reload()
    expect(page.locator(".wall > li").first).to_contain_text("260.jpg")
    box(page, "259.jpg").click()
    box(page, "257.jpg").click(modifiers=["Shift"])
    page.keyboard.press("Shift+ArrowRight")
    expect(status).to_have_text("4 selected")

    page.goto(f"{url}/files")
    page.get_by_role("searchbox").fill("jpg")
    box(page, "Trip/260.jpg").click()
    press(page, "Select all 259")
    box(page, "Trip/259.jpg").click()
    delete_selection(page)
    assert current(client, at) == ["Trip/259.jpg"]


def test_a_folder_that_spans_requests_is_one_row_once_it_is_counted(page, node, client):
    def stretch(first, path, **more):
        row = {"key": f"other-{first}-{first} {path}", "name": "a/", "cause": "other", "size": 1}
        row |= {
            "first": first,
            "last": first,
            "files": 700,
            "pauseMax": 10,
            "rank": f"{99 - first}",
        }
        return {"entries": [], "limit": 500, "found": 0, "parts": [row], "read": 700, **more}

    _, url = filled(node, client, "spanning", [])
    held = []
    answers = [stretch(n, f"a/b/{n}/", unfinished="a/", next=n) for n in (1, 21, 50)]
    page.route("**/bin?*", lambda r: r.fulfill(json=answers.pop(0)) if answers else held.append(r))
    with page.expect_request("**/bin?*from=50"):
        page.goto(f"{url}/deleted")
    expect(page.get_by_text("Searching… 2,100 files checked")).to_be_visible()
    expect(page.get_by_text("Counting its files: 700 so far")).to_have_count(3)
    expect(page.get_by_role("button", name="Restore", exact=True)).to_have_count(0)
    held[0].fulfill(json=stretch(11, "a/b/c/", unfinished=None, next=None))
    expect(page.locator(".versions strong")).to_have_text(["a/b/50", "a/b"])
    expect(page.locator(".versions > li").last).to_contain_text("2,100 files")
    expect(page.get_by_role("button", name="Restore", exact=True)).to_have_count(2)


def test_a_member_searches_everything_and_restores_without_quota(page, node, client):
    keys = ["Ann/E\u0301te\u0301.jpg", "Ann/b.jpg", "Bob/été.jpg", "Family/2024/été 2.jpg"]
    at, url = filled(node, client, "family", keys)
    other, _ = filled(node, client, "club", ["Été/a.jpg"])
    new_member(node, "ann")
    for path, folder, access in (
        (at, "Ann", "write"),
        (at, "Family/2024", "read"),
        (other, "", "read"),
    ):
        grant = {"bucketId": path.rpartition("/")[2], "folder": folder, "access": access}
        node.asked("AllowBucketAccount", {"name": "ann", "permanentDelete": False, **grant})
    page.context.clear_cookies()
    page.goto(f"{node.url}/login")
    page.locator("[name=name]").fill("ann")
    page.locator("[name=password]").fill(PASSWORD)
    page.keyboard.press("Enter")
    page.get_by_label("Search all files").fill("ete")
    expect(page.locator(".found a")).to_have_text(["Été", keys[0], keys[3]])
    look(page, "search-all")
    page.get_by_role("link", name=keys[3]).click()
    expect(entry_names(page)).to_have_text(["été 2.jpg"])
    page.go_back()
    expect(page.locator(".found a")).to_have_count(3)

    client.ask("POST", f"{at}/delete", {"keys": [keys[0], *keys[2:]]})
    quotas = {"quotas": {"maxSize": 1, "maxObjects": 1}}
    client.ask("POST", "/v2/UpdateBucket", quotas, id=at.rpartition("/")[2])
    page.goto(f"{url}/files")
    from_header_menu(page, "Deleted from this folder")
    expect(page.locator(".versions > li")).to_have_count(2)
    press(page.locator(".versions > li", has_text="Ann/"), "Version history")
    expect(page.get_by_role("dialog").get_by_role("button")).to_have_text(["Restore", "Close"])
    press(page.get_by_role("dialog"), "Close")
    press(page, "Restore")
    expect(page.locator(".versions strong")).to_have_text([keys[3]])
    assert keys[0] in current(client, at)


def leave_uploads(box):
    """Leave old uploads in a bucket without versioning, and in a member's space that has a bin."""
    with closing(boto_client(Site(box.endpoint, box.create_key("app")))) as s3:
        s3.create_bucket(Bucket="nextcloud")
        s3.put_object(Bucket="nextcloud", Key="file", Body=bytes(1000))
        box.leave_upload(s3, "nextcloud", "cancelled", 200_000)
        box.leave_upload(s3, "nextcloud", "file", 100_000)
        box.leave_upload(s3, "nextcloud", "running", 50_000, is_old=False)
    kid, space = with_space(box, "kid", quota=100_000)
    kid.ask("PUT", f"/api/objects/{space}/content", bytes(2000), key="deleted")
    kid.ask("POST", f"/api/objects/{space}/delete", {"keys": ["deleted"]})
    with closing(boto_for(box, kid.ask("POST", "/v2/CreateKey", {}))) as s3:
        box.leave_upload(s3, "kid-private", "video", 90_000)
    assert kid.call("PUT", f"/api/objects/{space}/content", bytes(50_000), key="a").status == 403
    return kid, space


def test_free_space_deletes_old_uploads_and_offers_only_what_exists(browser, tmp_path):
    with BackdatingNode(tmp_path).running() as node, opened(browser) as (page, _):
        page.context.add_cookies([{"name": "gl_s", "value": node.claim(), "url": node.url}])
        kid, space = leave_uploads(node)
        page.goto(f"{node.url}/#/overview")
        full = problem(page, "kid has no room left, so an upload was refused.")
        expect(details_of(full, timeout=90_000)).to_contain_text("1 (90 kB) has received nothing")
        look(page, "old-uploads-problem")

        page.goto(f"{node.url}/#/buckets/space")
        row, dialog = (
            page.locator("main li", has_text="nextcloud"),
            page.locator("dialog"),
        )
        expect(row).to_contain_text("take 350 kB. Of these, 2 (300 kB) have received nothing")
        look(page, "old-uploads-space")
        press(row, "Free space…")
        expect(dialog.get_by_role("radio")).to_have_count(1)
        expect(dialog.get_by_role("radio")).not_to_be_checked()
        expect(dialog).not_to_contain_text("bin")
        dialog.get_by_label("2 uploads (300 kB)").check()
        look(page, "old-uploads-dialog")
        dialog.locator("[type=password]").fill(OWNER_PASSWORD)
        press(dialog, "Delete permanently")
        expect(dialog).to_contain_text("2 incomplete uploads (300 kB) were deleted.")
        expect(page.locator("dialog:modal")).to_be_visible()
        look(page, "old-uploads-report")
        dialog.locator(".actions").get_by_role("button", name="Close").click()
        expect(row.get_by_role("button")).to_have_count(0)
        left = node.asked("GetBucketInfo?globalAlias=nextcloud")
        assert (left["objects"], left["unfinishedMultipartUploads"]) == (1, 1)

        cookies = {"gl_s": kid.cookie.removeprefix("gl_s="), "gl_lang": "fr"}
        page.context.add_cookies(
            [{"name": n, "value": v, "url": node.url} for n, v in cookies.items()]
        )
        page.reload()
        expect(page.locator("main")).to_contain_text("n’a rien reçu depuis sept jours")
        look(page, "old-uploads-space-fr")
        press(page, "Libérer de l’espace…")
        expect(dialog.get_by_role("radio")).to_have_count(2)
        dialog.get_by_label("Les anciens envois incomplets").check()
        look(page, "old-uploads-dialog-fr")
        dialog.locator("[type=password]").fill(PASSWORD)
        press(dialog, "Supprimer définitivement")
        expect(dialog).to_contain_text("a été supprimé")
        look(page, "old-uploads-report-fr")
        assert kid.ask("GET", "/v2/GetBucketVersionUsage", bucketId=space)["deletedFiles"] == 1
