"""Tests share links against a real node, and the screens that create and revoke them."""

import http.client
import json
import os
import re
import zipfile
from contextlib import closing
from urllib.parse import urlsplit

import pytest
from playwright.sync_api import expect

from tests.e2e.browser import check_accessible, check_fits, picture
from tests.e2e.client import Client
from tests.e2e.files_page import from_more_menu
from tests.release.nodes import request

NAME = 'a b/<i>"é"\r\n.html'
CONTENT = b"<script>alert(1)</script>" * 50_000


@pytest.fixture(scope="module")
def client(node):
    return Client(node)


def fetch(node, url, method="GET", **headers):
    with closing(http.client.HTTPConnection("127.0.0.1", node.s3_port, timeout=60)) as connection:
        connection.request(method, urlsplit(url).path, headers=headers)
        response = connection.getresponse()
        return response.status, response.read(), response.headers


def test_a_link_delivers_only_the_shared_content(node, client):
    at = client.bucket("linked")
    bucket = at.rpartition("/")[2]
    client.call("PUT", f"{at}/content", CONTENT, key=NAME)
    link, other = (client.ask("POST", f"{at}/links", {"seconds": 3600}, key=NAME) for _ in "12")
    url = link["url"]
    status, body, headers = fetch(node, url)
    assert (status, body, headers["Content-Type"]) == (200, CONTENT, "application/octet-stream")
    assert headers["Content-Disposition"] == (
        "attachment; filename*=UTF-8''%3Ci%3E%22%C3%A9%22%0D%0A.html"
    )
    assert "sandbox" in headers["Content-Security-Policy"]
    assert fetch(node, f"{url}.", Range="bytes=1-6")[:2] == (206, b"script")
    assert fetch(node, url, Range="bytes=99999999-")[0] == 416
    assert fetch(node, url, "HEAD")[2]["Content-Length"] == str(len(CONTENT))
    assert fetch(node, url, "DELETE")[0] == 405
    assert [fetch(node, wrong)[0] for wrong in (url[:-1], "/_s/", "/_s/%C3%A9")] == [404] * 3

    deny = {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject"}
    deny |= {"Resource": "arn:aws:s3:::linked/*"}
    deny |= {"Condition": {"Bool": {"aws:SecureTransport": "false"}}}
    policy = json.dumps({"Version": "2012-10-17", "Statement": [deny]})
    client.ask("POST", "/v2/SetBucketPolicy", {"bucketId": bucket, "policy": policy})
    assert fetch(node, url)[0] == 403
    client.ask("POST", "/v2/DeleteBucketPolicy", {"bucketId": bucket})

    client.ask("DELETE", f"/api/links/{other['id']}")
    assert (fetch(node, other["url"])[0], fetch(node, url)[0]) == (404, 200)
    client.call("PUT", f"{at}/content", b"private", key=NAME)
    status, body, _ = fetch(node, url, **{"Accept-Language": "fr"})
    assert status == 404 and "modifié" in body.decode()
    assert client.ask("GET", "/api/links", bucket=bucket) == [{**link, "hasFile": False}]
    assert url[-26:] not in json.dumps(client.ask("GET", "/api/audit"))


@pytest.mark.parametrize("size", [(1280, 800), (360, 640)])
def test_a_link_is_created_listed_and_revoked(page, node, client, size):
    at, name = client.bucket(f"shared-{size[0]}"), "<b>letter" + " to my aunt" * 6 + ".txt"
    client.call("PUT", f"{at}/content", b"for you", key=name)
    page.set_viewport_size({"width": size[0], "height": size[1]})
    page.goto(f"{node.url}/#/buckets/{at.rpartition('/')[2]}/files")
    page.get_by_role("button", name=name, exact=True).click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_role("button", name="Share").click()
    page.get_by_label("Expires after").select_option(label="1 year")
    page.get_by_role("button", name="Create link").click()
    expect(dialog.locator("code")).to_have_text(
        re.compile(rf"http://garage\.local:{node.s3_port}/_s/\w{{26}}$")
    )
    url = dialog.locator("code").inner_text()
    expect(dialog.get_by_role("img", name="QR code")).to_be_visible()
    expect(dialog.locator(".notice")).to_contain_text("can’t open this link")
    expect(dialog.get_by_role("button", name="Done")).to_be_in_viewport(ratio=1)
    picture(page, f"share-{size[0]}")
    assert fetch(node, url)[:2] == (200, b"for you")
    page.get_by_role("link", name="Manage links").click()
    row = page.locator(".share-links > li").filter(has_text=url[-6:])
    expect(row.locator("strong")).to_have_text(name)
    check_accessible(page)
    check_fits(page)
    picture(page, f"share-links-{size[0]}")
    row.get_by_role("button", name="Revoke").click()
    dialog.get_by_role("button", name="Revoke").click()
    expect(row).to_have_count(0)
    assert fetch(node, url)[0] == 404


def test_a_new_key_gets_a_bucket_and_the_navigation_logs_out(page, node, client):
    bucket = client.bucket("granted").rpartition("/")[2]
    page.goto(f"{node.url}/#/keys")
    page.get_by_role("button", name="New access key").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Name").fill("viewer")
    dialog.get_by_label("Space").select_option(label="granted")
    dialog.get_by_label("Permissions").select_option(label="Read only")
    picture(page, "key-with-bucket")
    dialog.get_by_role("button", name="Create").click()
    expect(dialog.locator("code", has_text="granted")).to_be_visible()
    (key,) = client.ask("GET", "/v2/GetBucketInfo", id=bucket)["keys"]
    assert key["permissions"] == {"read": True, "write": False, "owner": False}
    dialog.get_by_role("button", name="Done").click()
    from_more_menu(page, "Log out")
    expect(page).to_have_url(re.compile("/login"))


def look(page, name):
    check_fits(page)
    picture(page, f"link-{name}-{page.viewport_size['width']}")


def create(node, dialog):
    dialog.get_by_label("Password").fill("l’été 26")
    dialog.get_by_role("button", name="Create link").click()
    url = dialog.locator("code").inner_text()
    dialog.get_by_role("button", name="Done").click()
    return local(node, url)


def enter(page, password):
    page.get_by_label("Password").fill(password)
    page.get_by_role("button", name="Open").click()


def local(node, url):
    return f"http://127.0.0.1:{node.s3_port}{urlsplit(url).path}"


@pytest.mark.parametrize("width", [1280, 360])
def test_a_visitor_sends_files_and_another_downloads_the_folder(
    page, node, client, width, tmp_path
):
    at, size = client.bucket(f"party-{width}"), {"width": width, "height": 720}
    bucket_url = f"{node.url}/#/buckets/{at.rpartition('/')[2]}"
    client.call("PUT", f"{at}/content", b"menu", key="Party/Day 1/<b>menu+.txt")
    page.set_viewport_size(size)
    page.goto(f"{bucket_url}/files?at=Party/")
    dialog = page.get_by_role("dialog")
    page.get_by_role("button", name="Share", exact=True).click()
    dialog.get_by_role("button", name="Collect files").click()
    dialog.get_by_label("Total size limit").fill("0,002")
    check_accessible(page)
    look(page, "dialog")
    upload_url = create(node, dialog)
    page.get_by_role("button", name="Share", exact=True).click()
    folder_url = create(node, dialog)

    photo = tmp_path / "a+b é.jpg"
    photo.write_bytes(CONTENT)
    os.utime(photo, (1e9, 1e9))
    with page.context.browser.new_context(viewport=size, is_mobile=width < 400) as context:
        guest = context.new_page()
        guest.goto(upload_url)
        enter(guest, "wrong")
        expect(guest.get_by_role("alert")).to_contain_text("Wrong password")
        look(guest, "password")
        enter(guest, "l'été 26 ")
        guest.wait_for_url(re.compile("access="))
        guest.get_by_label("Choose files").set_input_files([photo, photo])
        expect(guest.get_by_role("alert")).to_contain_text("Space left: 750")
        expect(guest.get_by_role("status")).to_have_text("Files sent: 1 / 2")
        assert guest.evaluate("origin") == "null"
        look(guest, "upload")
        guest.goto(folder_url)
        enter(guest, "l’été 26")
        with guest.expect_download() as download:
            guest.get_by_role("link", name="Download all").click()
        with zipfile.ZipFile(download.value.path()) as archive:
            sent = archive.infolist()[1]
            assert re.fullmatch(r"Party/a\+b é-\w{8}\.jpg", sent.filename)
            assert (archive.read(sent), sent.date_time[0]) == (CONTENT, 2001)
        look(guest, "folder")
        guest.get_by_role("link", name="Day 1").click()
        with guest.expect_download() as download:
            guest.get_by_role("link", name="<b>menu+.txt").click()
        assert download.value.path().read_bytes() == b"menu"
        options = {"seconds": 3600, "password": "1234"}
        single = client.ask("POST", f"{at}/links", options, key="Party/Day 1/<b>menu+.txt")
        guest.goto(local(node, single["url"]))
        enter(guest, "1234")
        with guest.expect_download() as download:
            guest.get_by_role("link", name="Download").click()
        assert download.value.path().read_bytes() == b"menu"
        look(guest, "file")
        guest.goto(folder_url[:-1])
        expect(guest.get_by_text("This link has expired")).to_be_visible()
        look(guest, "dead")
    page.goto(f"{bucket_url}/access")
    expect(page.locator(".share-links")).to_contain_text(re.compile(r"Received: 1\.\d+.MB of 2.MB"))
    look(page, "list")


def test_bad_options_create_no_link(client):
    at = client.bucket("unlinked")
    for fields in (
        {"kind": ["folder"]},
        {"kind": "upload"},
        {"kind": "upload", "limitBytes": 1.5},
        {"limitBytes": 5},
        {"password": "  "},
        {"password": 1234},
        {"seconds": 10**12},
    ):
        body = {"seconds": 60, "kind": "folder", **fields}
        assert client.call("POST", f"{at}/links", json.dumps(body).encode(), key="a/").status == 400
    assert client.ask("GET", "/api/links", bucket=at.rpartition("/")[2]) == []


def test_an_upload_link_keeps_to_the_bucket_s_quota(node, client):
    at = client.bucket("small")
    bucket = at.rpartition("/")[2]
    client.ask("POST", "/v2/UpdateBucket", {"quotas": {"maxObjects": 1}}, id=bucket)
    link = client.ask("POST", f"{at}/links", {"seconds": 60, "kind": "upload", "limitBytes": 9})
    target = f"{urlsplit(link['url']).path}?name=f"
    first, second = (request(node.s3_port, "PUT", target, body=b"123") for _ in "12")
    assert first.status == 200 and b"has no space" in second.body
    assert client.ask("GET", "/api/links", bucket=bucket)[0]["receivedBytes"] == 3
