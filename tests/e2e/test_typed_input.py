"""Tests the console's fields with names and numbers as people type them."""

from playwright.sync_api import expect

from tests.e2e.browser import picture
from tests.e2e.client import Client


def test_a_capitalized_bucket_name_and_a_decimal_comma(page, node):
    page.goto(f"{node.url}/#/buckets")
    page.get_by_role("button", name="New space").first.click()
    dialog = page.get_by_role("dialog")
    dialog.locator("[name=name]").fill("Typéd Documents\u00a0")
    with page.expect_response("**/v2/CreateBucket") as created:
        dialog.locator("button.primary").click()
    bucket = created.value.json()
    assert bucket["globalAliases"] == ["typed-documents"]
    page.wait_for_url(f"**/{bucket['id']}/files")

    page.goto(f"{node.url}/#/buckets/{bucket['id']}/settings")
    size = page.locator("#field-size")
    size.fill("1,500")
    expect(page.locator("#field-size:invalid")).to_be_visible()
    assert "ambiguous" in size.evaluate("input => input.validationMessage")
    size.fill("1,5")
    page.locator("#field-objects").fill("10\u202f000")
    picture(page, "bucket-quotas-typed")
    with page.expect_response("**/v2/UpdateBucket*"):
        size.press("Enter")
    quotas = Client(node).ask("GET", "/v2/GetBucketInfo", id=bucket["id"])["quotas"]
    assert quotas == {"maxSize": 1_500_000_000, "maxObjects": 10_000}

    page.locator("[name=alias]").fill("https://www.Chorale.example/")
    with page.expect_response("**/v2/AddBucketAlias") as added:
        page.locator("[name=alias]").press("Enter")
    assert "www.chorale.example" in added.value.json()["globalAliases"]
