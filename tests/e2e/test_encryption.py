"""Tests default encryption in the console and the wizard, and the console's readers."""

import io
import zipfile

from playwright.sync_api import expect

from tests.e2e.browser import check_accessible, opened, picture
from tests.e2e.client import Client
from tests.e2e.wizard_pages import ICON, box, finish, log_in, open_options  # noqa: F401


def test_uploads_are_encrypted_once_the_bucket_card_says_so(page, node):
    client = Client(node)
    at = client.bucket("private")
    bucket = at.rpartition("/")[2]
    page.goto(f"{node.url}/#/buckets/{bucket}/settings")
    page.get_by_role("checkbox", name="Encrypt new files").check()
    expect(page.get_by_text("lost if the cluster key is lost")).to_be_visible()
    picture(page, "bucket-encryption")

    content = bytes(range(256)) * 40
    assert client.call("PUT", f"{at}/content", content, key="a/b").status == 200
    shown = client.ask("GET", "/v2/InspectObject", bucketId=bucket, key="a/b")
    assert shown["versions"][0]["encrypted"]
    assert client.call("GET", f"{at}/content", range="bytes=5-9", key="a/b").body == content[5:10]
    archive = zipfile.ZipFile(io.BytesIO(client.call("GET", f"{at}/zip", prefix="a/").body))
    assert [archive.read(name) for name in archive.namelist()] == [content]

    page.get_by_role("checkbox", name="Encrypt new files").uncheck()
    expect(page.get_by_text("lost if the cluster key is lost")).to_have_count(0)
    assert "encryption" not in client.ask("GET", "/v2/GetBucketInfo", id=bucket)


def test_the_wizard_switch_holds_until_it_is_turned_off(browser, box):  # noqa: F811
    box.set_up()
    with opened(browser) as (page, watched):
        watched.tolerated = [ICON]
        log_in(page, box)
        open_options(page)
        page.get_by_role("checkbox", name="Encrypt new spaces").check()
        check_accessible(page)
        picture(page, "setup-encryption")
        page.get_by_role("button", name="Create space").click()
        finish(page)
        assert box.asked("ListKeys") == []
        assert "SSE-S3" in box.cli("bucket", "info", "files")
        assert "SSE-S3" in box.cli("bucket", "create", "second")

        page.goto(f"{box.url}/#/settings/security")
        switch = page.get_by_role("checkbox", name="Encrypt new spaces")
        expect(switch).to_be_checked()
        with page.expect_response("**/v2/SetNewBucketEncryption"):
            switch.uncheck()
        assert "SSE-S3" not in box.cli("bucket", "create", "third")
