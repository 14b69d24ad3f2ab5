"""Tests the settings for applications on a key's page."""

from playwright.sync_api import expect

from tests.e2e.browser import NARROW, check_accessible, check_fits, picture
from tests.e2e.client import Client


def test_a_key_shows_the_settings_for_each_of_its_buckets(page, node):
    client = Client(node)
    key = client.ask("POST", "/v2/CreateKey", {"name": "laptop"})
    for name in ("first", "second"):
        bucket = client.bucket(name).rpartition("/")[2]
        allowed = {"bucketId": bucket, "accessKeyId": key["accessKeyId"]}
        client.ask("POST", "/v2/AllowBucketKey", allowed | {"permissions": {"write": True}})
    page.goto(f"{node.url}/#/keys/{key['accessKeyId']}")
    expect(page.get_by_text("QR code for a phone")).to_be_visible()
    assert key["secretAccessKey"] not in page.content()
    page.get_by_text("QR code for a phone").click()
    expect(page.locator("svg.qr")).to_be_visible()
    picture(page, "key-qr")
    for name in ("first", "second"):
        page.get_by_label("Bucket", exact=True).select_option(name)
        expect(page.locator("pre")).to_have_count(0)
        page.get_by_text("restic", exact=True).click()
        expect(page.locator("pre")).to_contain_text(f"/{name}/laptop")
    expect(page.locator("pre")).to_contain_text(key["secretAccessKey"])
    check_accessible(page)
    page.set_viewport_size(NARROW)
    check_fits(page)
    picture(page, "key-restic-narrow")

    route = "/api/endpoints/applications"
    assert client.call("GET", f"{route}?key={key['accessKeyId']}&path=a%3Bb").status == 400
    assert client.call("GET", f"{route}?key=GKnone&path=first").status == 404
