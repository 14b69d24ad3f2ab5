"""Tests share links against a real node, and the screens that create and revoke them."""

import http.client
import json
import re
from contextlib import closing
from urllib.parse import urlsplit

import pytest
from playwright.sync_api import expect

from tests.e2e.browser import check_accessible, check_fits, picture
from tests.e2e.client import Client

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
    page.get_by_role("radio", name="7 days").check()
    page.get_by_role("button", name="Create link").click()
    expect(dialog.locator("code")).to_have_text(
        re.compile(rf"http://garage\.local:{node.s3_port}/_s/\w{{26}}$")
    )
    url = dialog.locator("code").inner_text()
    expect(dialog.get_by_role("img", name="QR code")).to_be_visible()
    expect(dialog.locator(".notice")).to_contain_text("garage.local")
    expect(dialog.get_by_role("button", name="Done")).to_be_in_viewport(ratio=1)
    picture(page, f"share-{size[0]}")
    assert fetch(node, url)[:2] == (200, b"for you")
    page.get_by_role("link", name="Manage links").click()
    expect(page.locator(".share-links strong")).to_have_text(name)
    check_accessible(page)
    check_fits(page)
    picture(page, f"share-links-{size[0]}")
    page.get_by_role("button", name="Revoke").click()
    dialog.get_by_role("button", name="Revoke").click()
    expect(page.get_by_text("No share links.")).to_be_visible()
    assert fetch(node, url)[0] == 404


def test_the_dialog_falls_back_to_a_presigned_url(page, node, client):
    at = client.bucket("mixed")
    client.call("PUT", f"{at}/content", b"for you", key="letter.txt")
    page.route("**/links?key=*", lambda route: route.fulfill(body="null"))
    page.goto(f"{node.url}/#/buckets/{at.rpartition('/')[2]}/files")
    page.get_by_role("button", name="letter.txt", exact=True).click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_role("button", name="Share").click()
    page.get_by_role("button", name="Create link").click()
    expect(dialog.locator("code")).to_contain_text("/mixed/letter.txt?X-Amz-Algorithm")
    expect(dialog.get_by_text("this link is not listed")).to_be_visible()


def test_a_new_key_gets_a_bucket_and_the_navigation_logs_out(page, node, client):
    bucket = client.bucket("granted").rpartition("/")[2]
    page.goto(f"{node.url}/#/keys")
    page.get_by_role("button", name="New access key").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Name").fill("viewer")
    dialog.get_by_label("Bucket").select_option(label="granted")
    dialog.get_by_label("Permissions").select_option(label="Read only")
    picture(page, "key-with-bucket")
    dialog.get_by_role("button", name="Create").click()
    expect(dialog.locator("code", has_text="granted")).to_be_visible()
    (key,) = client.ask("GET", "/v2/GetBucketInfo", id=bucket)["keys"]
    assert key["permissions"] == {"read": True, "write": False, "owner": False}
    dialog.get_by_role("button", name="Done").click()
    page.get_by_role("navigation").get_by_role("button", name="Log out").click()
    expect(page).to_have_url(re.compile("/login"))
