"""Tests the settings for applications on a key's page."""

from contextlib import closing

from playwright.sync_api import expect

from tests.clients.conftest import Site, boto_client
from tests.e2e.browser import NARROW, check_accessible, check_fits, open_advanced, opened, picture
from tests.e2e.client import Client


def test_a_key_shows_the_settings_for_each_of_its_buckets(page, node):
    client = Client(node)
    key = client.ask("POST", "/v2/CreateKey", {"name": "laptop"})
    for name in ("first", "second"):
        bucket = client.bucket(name).rpartition("/")[2]
        allowed = {"bucketId": bucket, "accessKeyId": key["accessKeyId"]}
        client.ask("POST", "/v2/AllowBucketKey", allowed | {"permissions": {"write": True}})
    page.goto(f"{node.url}/#/keys/{key['accessKeyId']}")
    open_advanced(page)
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


def test_a_key_shows_its_last_use(browser, page, node):
    key = node.create_key("camera")
    address = f"{node.url}/#/keys/{key.access_key}"
    page.goto(address)
    expect(page.get_by_text("No use recorded.")).to_be_visible()
    with closing(boto_client(Site(node.endpoint, key))) as s3:
        s3.list_buckets()
    page.reload()
    expect(page.get_by_text(", from 127.0.0.1")).to_be_visible()
    check_accessible(page)
    picture(page, "key-use")

    use = {"time": "2026-01-31T17:30:00Z", "address": "2001:db8" + ":abcd" * 6, "node": "a"}
    answer = {"lastUse": use, "unansweredNodes": ["b"]}
    with opened(browser, locale="fr-FR") as (french, _):
        french.context.add_cookies(page.context.cookies())
        french.route("**/v2/GetKeyLastUse?*", lambda route: route.fulfill(json=answer))
        french.goto(address)
        expect(french.get_by_text("Une box n’a pas répondu.")).to_be_visible()
        for width, height in ((390, 844), (844, 390)):
            french.set_viewport_size({"width": width, "height": height})
            check_fits(french)
            picture(french, f"key-use-{width}")
