"""Imports a key and a bucket from a second node, and mirrors a bucket to it, in the browser."""

from __future__ import annotations

from contextlib import closing
from types import SimpleNamespace

import pytest
from playwright.sync_api import expect

from tests.clients.conftest import Site, boto_client
from tests.e2e.browser import NARROW, check_accessible, check_fits, in_french, picture
from tests.e2e.client import Client
from tests.e2e.files_page import from_header_menu
from tests.support.process import Key, NodeProcess

MARKUP = "<b>bold</b>"


@pytest.fixture(scope="module")
def other(tmp_path_factory):
    with NodeProcess(tmp_path_factory.mktemp("other")).running(stop=False) as node:
        key = node.create_key("application")
        with closing(boto_client(Site(node.endpoint, key))) as s3:
            yield SimpleNamespace(node=node, key=key, s3=s3)


def fill_server(dialog, other, secret=None):
    dialog.get_by_label("S3 server address").fill(other.node.endpoint)
    dialog.get_by_label("Access key ID").fill(other.key.access_key)
    dialog.get_by_label("Secret access key").fill(secret or other.key.secret_key)


def press(scope, name):
    scope.get_by_role("button", name=name, exact=True).click()


def test_a_short_key_is_imported_with_a_warning(page, node):
    page.goto(f"{node.url}/#/keys")
    press(page, "Import a key")
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Name").fill("from MinIO")
    dialog.get_by_label("Access key ID").fill("admin")
    dialog.get_by_label("Secret access key").fill("pass wörd")
    press(dialog, "Import")
    expect(page.get_by_text("The key admin was imported, but")).to_be_visible()
    with closing(boto_client(Site(node.endpoint, Key("admin", "pass wörd")))) as s3:
        assert s3.list_buckets()["Buckets"] == []


def test_an_import(watched, node, other):
    page, seen = watched
    seen.tolerated = ["400 (Bad Request)"]
    for name in ("site", "unwanted"):
        other.s3.create_bucket(Bucket=name)
        other.s3.put_object(Bucket=name, Key="index.html", Body=b"hello")
    other.node.cli("bucket", "website", "--allow", "site")
    page.goto(f"{node.url}/#/buckets")
    page.get_by_role("link", name="Import and mirror").click()
    press(page, "New import")
    dialog = page.get_by_role("dialog")
    fill_server(dialog, other, secret="not the secret")
    dialog.get_by_label("The source is Garage").check()
    dialog.get_by_label("Admin API address").fill(f"127.0.0.1:{other.node.admin_port}")
    dialog.get_by_label("Admin token").fill("admin-token-of-a-test")
    press(dialog, "Next")
    expect(dialog.get_by_role("alert")).to_contain_text("does not accept the access key")
    picture(page, "import-source")
    fill_server(dialog, other)
    press(dialog, "Next")
    dialog.get_by_label("unwanted").uncheck()
    dialog.get_by_label("Copy objects that do not match their ETag").check()
    picture(page, "import-buckets")
    with page.expect_request("**/v2/StartImport") as started:
        press(dialog, "Start the import")
    assert started.value.post_data_json["ignoreEtags"] is True
    expect(page.get_by_text("Anyone may read it as a website")).to_be_visible()
    expect(page.get_by_text("Copied: 1 (5").first).to_be_visible()
    check_accessible(page)
    picture(page, "import-report")
    with closing(boto_client(Site(node.endpoint, other.key))) as s3:
        assert [each["Name"] for each in s3.list_buckets()["Buckets"]] == ["site"]
        assert s3.get_object(Bucket="site", Key="index.html")["Body"].read() == b"hello"


def test_the_compatibility_settings(page, node):
    node.cli("bucket", "create", "moved")
    page.goto(f"{node.url}/#/buckets")
    page.get_by_role("main").get_by_role("link", name="moved").click()
    from_header_menu(page, "Space settings")
    page.get_by_role("main").get_by_role("link", name="Applications").click()
    for label in ("Ignore leading slashes", "Apply the policy only"):
        with page.expect_response("**/v2/UpdateBucket*"):
            page.get_by_label(label).check()
    page.get_by_label("as MinIO does").check()
    with page.expect_response("**/v2/UpdateBucket*"):
        press(page, "Save")
    assert node.cli("bucket", "compatibility", "moved").split().count("on") == 3
    page.reload()
    for label in ("Ignore leading slashes", "Apply the policy only", "as MinIO does"):
        expect(page.get_by_label(label)).to_be_checked()
    picture(page, "compatibility")
    page.set_viewport_size(NARROW)
    check_fits(page)
    picture(page, "compatibility-narrow")


def test_progress_and_cancel_in_french(page, node):
    """The node's answers are replaced, because a real import could end at any moment."""
    counts = dict.fromkeys(("copied", "copiedBytes", "unchanged", "failed", "conflicts"), 0)
    counts |= {"done": 1, "doneBytes": 10**9, "total": 4, "totalBytes": 4 * 10**9}
    job = {"id": "1", "url": "http://source", "state": "running", "counts": counts}
    job |= {"startedAt": "2026-01-01T00:00:00Z", "secondsLeft": 290, "retrying": MARKUP}
    job |= {"bytesPerSecond": 10**7, "buckets": [], "keys": [], "notes": []}
    conflict = "A different object was written here or came from another source. It was kept."
    hint = "To replace it, import again with --overwrite."
    job["failures"] = [{"bucket": "site", "key": "a", "message": f"{conflict} {hint}"}]

    def cancel(route):
        job["state"] = "canceled" if route.request.post_data_json == {"id": "1"} else "failed"
        route.fulfill(json=in_french(job))

    page.route("**/v2/ListImports", lambda route: route.fulfill(json=in_french([job])))
    page.route("**/v2/GetImport?*", lambda route: route.fulfill(json=in_french(job)))
    page.route("**/v2/CancelImport", cancel)
    page.context.add_cookies([{"name": "gl_lang", "value": "fr", "url": node.url}])
    page.set_viewport_size(NARROW)
    page.goto(f"{node.url}/#/buckets/transfer")
    expect(page.get_by_text("encore 5 minutes environ")).to_be_visible()
    expect(page.get_by_text(MARKUP)).to_be_visible()
    check_fits(page)
    picture(page, "import-progress")
    press(page, "Afficher le rapport")
    expect(
        page.get_by_text("avec l\u2019option « Remplacer les objets écrits ici ».")
    ).to_be_visible()
    press(page, "Arrêter l\u2019import")
    press(page.get_by_role("dialog"), "Arrêter l\u2019import")
    expect(page.get_by_text("Annulé", exact=True)).to_be_visible()


def test_a_mirror(page, node, other):
    client = Client(node)
    objects = client.bucket("photos")
    client.call("PUT", f"{objects}/content", b"one", key="one")
    page.goto(f"{node.url}/#/buckets/transfer")
    press(page, "New mirror")
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Space to mirror").select_option(label="photos")
    fill_server(dialog, other)
    dialog.get_by_label("Destination bucket").fill("off-site/box")
    dialog.get_by_label("Bandwidth limit").fill("8")
    picture(page, "mirror-new")
    press(dialog, "Save")
    expect(page.get_by_text("Last complete copy")).to_be_visible()
    assert other.s3.get_object(Bucket="off-site", Key="box/one")["Body"].read() == b"one"

    press(page, "Edit")
    expect(dialog.get_by_label("Bandwidth limit")).to_have_value("8")
    dialog.get_by_label("Interval between runs").select_option(label="6 hours")
    press(dialog, "Save")
    expect(page.get_by_text("Interval: 6 hours")).to_be_visible()

    other.node.cli(
        "bucket", "deny", "--read", "--write", "--owner", "off-site", "--key", "application"
    )
    press(page, "Run now")
    expect(page.get_by_text("The last run failed")).to_contain_text("denies access")
    check_accessible(page)
    picture(page, "mirror-failed")

    press(page, "Remove")
    press(dialog, "Remove")
    expect(page.get_by_text("Last complete copy")).to_have_count(0)
    assert client.ask("GET", "/v2/ListMirrors")["mirrors"] == []
