"""Tests what the wizard's purposes protect, with the requests of applications and visitors."""

import http.client
import json
from contextlib import closing

import pytest
from botocore.exceptions import ClientError
from playwright.sync_api import expect

from tests.clients.conftest import Site, boto_client
from tests.e2e.backup_pages import SLOW, log_in, press
from tests.e2e.browser import PASSWORD, opened, picture
from tests.e2e.wizard_pages import ICON, box, open_options
from tests.support.process import Key
from tests.web.console.visitor import Visitor

__all__ = ["box"]


def client_after_wizard(browser, box, purpose, name):
    box.set_up()
    with opened(browser) as (page, watched):
        watched.tolerated = [ICON]
        log_in(page, box, PASSWORD)
        open_options(page)
        page.get_by_text("For a server application").click()
        page.locator(f"[name=purpose][value={purpose}]").check()
        page.locator("[name=bucket]").fill(name)
        picture(page, "purposes")
        page.locator("main form .button.primary").click()
        press(page, "Test the connection")
        expect(page.get_by_text("It works")).to_be_visible(**SLOW)
    key = json.loads(box.cli("json-api", "GetKeyInfo", '{"search": "GK", "showSecretKey": true}'))
    return closing(boto_client(Site(box.endpoint, Key(key["accessKeyId"], key["secretAccessKey"]))))


def test_a_deleted_file_is_kept_for_30_days(browser, box):
    bucket = {"Bucket": "zoes-family-photos"}
    with client_after_wizard(browser, box, "backups", "Zoé’s Family Photos") as s3:
        s3.put_object(**bucket, Key="cat", Body=b"meow")
        s3.delete_object(**bucket, Key="cat")
        assert [each["Key"] for each in s3.list_object_versions(**bucket)["Versions"]] == ["cat"]
        version = s3.list_object_versions(**bucket)["Versions"][0]["VersionId"]
        with pytest.raises(ClientError, match="AccessDenied"):
            s3.delete_object(**bucket, Key="cat", VersionId=version)
        for name in map(str, range(25)):  # The program prunes.
            s3.put_object(**bucket, Key=name, Body=name.encode())
            s3.delete_object(**bucket, Key=name)
    admin = Visitor(box)
    admin.log_in("admin", PASSWORD)
    assert admin.ask("GET", "/api/mass-changes") == []
    owner = box.create_key("owner")
    box.cli("bucket", "allow", "--owner", bucket["Bucket"], "--key", owner.access_key)
    with closing(boto_client(Site(box.endpoint, owner))) as s3:
        (rule,) = s3.get_bucket_lifecycle_configuration(**bucket)["Rules"]
    assert rule["NoncurrentVersionExpiration"] == {"NoncurrentDays": 30}
    assert rule["Expiration"] == {"ExpiredObjectDeleteMarker": True}
    assert rule["AbortIncompleteMultipartUpload"] == {"DaysAfterInitiation": 7}


def visit(port, host, path):
    with closing(http.client.HTTPConnection("127.0.0.1", port)) as visitor:
        visitor.request("GET", path, headers={"Host": host, "Origin": "http://a"})
        with visitor.getresponse() as response:
            return response


@pytest.mark.parametrize("purpose", ["mastodon", "peertube"])
def test_private_media_are_not_served(browser, box, purpose):
    domain = "videos.example.org"
    website, s3_api = (box.web_port, domain, "/"), (box.s3_port, "garage.local", f"/{domain}/")
    port, host, root = website if purpose == "mastodon" else s3_api
    with client_after_wizard(browser, box, purpose, "https://Videos.example.org/") as s3:
        for acl, status in {"private": 403, "public-read": 200}.items():
            s3.put_object(Bucket=domain, Key=acl, Body=b"video", ACL=acl)
            response = visit(port, host, root + acl)
            assert response.status == status
        assert "Content-Range" in response.headers["Access-Control-Expose-Headers"]
        assert visit(*s3_api).status == 403
        if purpose == "peertube":
            assert visit(box.web_port, domain, "/public-read").status == 404
        s3.put_object_acl(Bucket=domain, Key="public-read", ACL="private")
        assert visit(port, host, f"{root}public-read").status == 403
