"""Tests the console's screens for versions, deleted files, emptying and public access."""

from __future__ import annotations

import json
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from urllib.parse import quote

import pytest
from playwright.sync_api import expect

from tests.clients.conftest import Site, boto_client
from tests.e2e.browser import check_accessible, check_fits, confirm, picture
from tests.e2e.client import Client
from tests.e2e.files_page import from_entry_menu, from_header_menu

NAME = 'docs/<img src=x> "a" & b.txt'


@pytest.fixture(scope="module")
def s3(node):
    with closing(boto_client(Site(node.endpoint, node.create_key("versions")))) as client:
        yield client


def create(node, s3, name, **options):
    """Create a bucket, and return the address of its page."""
    s3.create_bucket(Bucket=name, **options)
    found = Client(node).ask("GET", "/v2/GetBucketInfo", globalAlias=name)
    return f"{node.url}/#/buckets/{found['id']}"


def look(page, name):
    check_accessible(page)
    for width in (360, 1280):
        page.set_viewport_size({"width": width, "height": 800})
        check_fits(page)
        picture(page, f"{name}-{width}")


def press(within, name):
    within.get_by_role("button", name=name, exact=True).click()


def test_a_file_is_restored_and_its_versions_are_managed(page, node, s3):
    def content():
        return s3.get_object(Bucket="papers", Key=NAME)["Body"].read()

    url = create(node, s3, "papers")
    page.goto(f"{url}/settings?page=protection")
    page.get_by_label("Keep deleted and replaced files").fill("")
    press(page, "Save")
    expect(page.get_by_text("Saved")).to_be_visible()
    for body in (b"draft", b"the final"):
        s3.put_object(Bucket="papers", Key=NAME, Body=body)
    for _ in range(2):
        s3.delete_object(Bucket="papers", Key=NAME)

    page.goto(f"{url}/files")
    expect(page.get_by_role("heading", name="This folder is empty")).to_be_visible()
    from_header_menu(page, "Deleted from this folder")
    expect(page.get_by_text(NAME)).to_be_visible()
    expect(page.get_by_text("Kept until the bin is emptied")).to_be_visible()
    look(page, "deleted-files")
    press(page, "Restore")
    expect(page.get_by_text("1 file restored")).to_be_visible()
    assert content() == b"the final"
    page.goto(f"{url}/files?at={quote(NAME[: NAME.rfind('/') + 1])}")
    from_entry_menu(page, NAME.removeprefix("docs/"), "Version history")
    expect(page.get_by_role("dialog").get_by_role("listitem")).to_have_count(2)
    page.goto(f"{url}/deleted")

    s3.delete_object(Bucket="papers", Key=NAME)
    page.reload()
    press(page, "Version history")
    dialog = page.get_by_role("dialog")
    rows = dialog.get_by_role("listitem")
    expect(rows).to_have_count(3)
    look(page, "version-history")
    with page.expect_download() as download:
        rows.last.get_by_role("link", name="Download").click()
    assert Path(download.value.path()).read_bytes() == b"draft"
    press(rows.last, "Restore")
    expect(rows).to_have_count(4)
    assert content() == b"draft"
    press(dialog, "Close")
    page.goto(f"{url}/files?at=docs/")
    press(page, NAME.removeprefix("docs/"))
    press(dialog, "Version history")
    expect(rows).to_have_count(4)
    press(rows.last, "Delete")
    look(page, "delete-version")
    confirm(dialog, "Delete permanently")
    expect(rows).to_have_count(3)
    press(dialog, "Close")
    limit_the_bin(page, s3, url)


def limit_the_bin(page, s3, url):
    foreign = {
        "ID": "app",
        "Status": "Enabled",
        "Filter": {"And": {"Prefix": "log", "Tags": [{"Key": "<b>", "Value": "x"}]}},
        "Expiration": {"Days": 9},
    }
    page.goto(f"{url}/settings?page=protection")
    expect(page.get_by_text("and old versions 9")).to_be_visible()
    rules = {"Rules": [foreign]}
    s3.put_bucket_lifecycle_configuration(Bucket="papers", LifecycleConfiguration=rules)
    page.get_by_label("Keep deleted and replaced files").fill("30")
    expect(page.get_by_text("old versions that this affects: 1.")).to_be_visible()
    look(page, "shorter-bin")
    confirm(page, "Save")
    expect(page.get_by_text("begins with “log”. Only for files tagged “<b>=x”.")).to_be_visible()
    kept, added = s3.get_bucket_lifecycle_configuration(Bucket="papers")["Rules"]
    assert kept == foreign and added["NoncurrentVersionExpiration"] == {"NoncurrentDays": 30}
    look(page, "versioning")


def test_the_period_of_the_bin_leaves_other_rules_and_actions(page, node, s3):
    def old(days, **more):
        return {"NoncurrentVersionExpiration": {"NoncurrentDays": days, **more}}

    url, every = create(node, s3, "period"), {"Status": "Enabled", "Filter": {"Prefix": ""}}
    own = every | {"ID": "own", "AbortIncompleteMultipartUpload": {"DaysAfterInitiation": 2}}
    others = [
        every | {"ID": "logs", "Filter": {"Prefix": "logs/"}} | old(1),
        every | {"ID": "newest"} | old(2, NewerNoncurrentVersions=5),
        every | {"ID": "off", "Status": "Disabled"} | old(3),
    ]
    rules = {"Rules": [own | old(10), *others]}
    s3.put_bucket_lifecycle_configuration(Bucket="period", LifecycleConfiguration=rules)
    page.goto(f"{url}/settings?page=protection")
    for shown, typed, expected in (("10", "90", own | old(90)), ("90", "", own)):
        expect(page.get_by_role("textbox")).to_have_value(shown)
        expect(page.get_by_text("also applies")).to_have_count(2)
        page.get_by_role("textbox").fill(typed)
        press(page, "Save")
        expect(page.get_by_text("Saved")).to_be_visible()
        found = s3.get_bucket_lifecycle_configuration(Bucket="period")["Rules"]
        assert found == [expected, *others]
        page.reload()
    assert s3.get_bucket_versioning(Bucket="period")["Status"] == "Enabled"


def test_deleting_for_good_counts_the_files_and_needs_the_right_password(watched, node, s3):
    def refused_with_a_wrong_password(button):
        dialog.locator("[name=password]").fill("wrong")
        press(dialog, button)
        expect(dialog.get_by_role("alert")).to_contain_text("password")

    (page, seen), url = watched, create(node, s3, "expiring")
    seen.tolerated, dialog = ["403"], page.get_by_role("dialog")
    for key in ("logs/a", "logs/b", "logo.png"):
        s3.put_object(Bucket="expiring", Key=key, Body=b"1")
    page.goto(f"{url}/files")
    expect(page.get_by_text("No bin")).to_be_visible()
    page.get_by_label("Select logo.png").check()
    press(page, "Delete")
    refused_with_a_wrong_password("Delete")
    look(page, "delete-for-good")
    assert s3.list_objects_v2(Bucket="expiring")["KeyCount"] == 3

    page.goto(f"{url}/settings?page=advanced")
    press(page, "Add a rule")
    expect(dialog.get_by_role("textbox", name="Number of days")).to_have_value("")
    expect(dialog.locator(":checked")).to_have_count(0)
    for label in ("Old files", "One folder"):
        dialog.get_by_label(label).check()
    dialog.get_by_label("Name prefix").fill("logs/")
    dialog.get_by_role("textbox", name="Number of days").fill("5")
    look(page, "rule")
    press(dialog, "Add")
    expect(dialog).to_contain_text("this rule will delete: 2.")
    refused_with_a_wrong_password("Add")
    look(page, "rule-count")
    assert not node.asked("GetBucketInfo?globalAlias=expiring").get("lifecycleRules")
    confirm(dialog, "Add")
    expect(dialog).to_have_count(0)
    (rule,) = s3.get_bucket_lifecycle_configuration(Bucket="expiring")["Rules"]
    assert (rule["Filter"], rule["Expiration"]) == ({"Prefix": "logs/"}, {"Days": 5})


def test_emptying_says_what_stayed(page, node, s3):
    url = create(node, s3, "locked", ObjectLockEnabledForBucket=True)
    s3.put_object(Bucket="locked", Key=NAME, Body=b"1", ObjectLockLegalHoldStatus="ON")
    s3.put_object(Bucket="locked", Key="free", Body=b"2")
    page.goto(f"{url}/settings")
    press(page, "Empty this space")
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("to confirm").fill("other")
    expect(dialog).to_contain_text("All files (2)")
    look(page, "emptying-form")
    confirm(dialog, "Delete everything")
    expect(dialog.get_by_role("alert")).to_be_visible()
    assert s3.list_objects_v2(Bucket="locked")["KeyCount"] == 2
    dialog.get_by_label("to confirm").fill("Locked ")
    press(dialog, "Delete everything")
    expect(dialog).to_contain_text("not empty: 1 version (1 byte) was kept")
    expect(dialog).to_contain_text(NAME)
    look(page, "emptying")
    assert s3.list_objects_v2(Bucket="locked")["KeyCount"] == 1


def test_a_bucket_is_made_public_and_private(page, node, s3):
    def anonymous_status():
        with closing(HTTPConnection(node.endpoint.removeprefix("http://"))) as connection:
            connection.request("GET", "/open/a")
            return connection.getresponse().status

    url = create(node, s3, "open")
    s3.put_object(Bucket="open", Key="a", Body=b"1")
    deny = {"Effect": "Deny", "Principal": "*", "Action": "*", "Resource": "arn:aws:s3:::open/x"}
    s3.put_bucket_policy(Bucket="open", Policy=json.dumps({"Statement": [deny]}))
    page.goto(f"{url}/access")
    press(page, "Make public")
    press(page.get_by_role("dialog"), "Make public")
    expect(page.get_by_text("Anyone can read all files.")).to_be_visible()
    assert anonymous_status() == 200
    look(page, "public-bucket")
    page.goto(f"{node.url}/#/buckets")
    expect(page.get_by_role("rowheader", name="open Public")).to_be_visible()
    look(page, "bucket-states")
    page.goto(f"{url}/access")
    press(page, "Make private")
    press(page.get_by_role("dialog"), "Make private")
    expect(page.get_by_text("This space is private.")).to_be_visible()
    assert anonymous_status() == 403
    assert json.loads(s3.get_bucket_policy(Bucket="open")["Policy"]) == {"Statement": [deny]}
