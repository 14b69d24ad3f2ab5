"""Tests the console's restore of a bucket to an earlier time, and its purge of later writes."""

from __future__ import annotations

import time
from contextlib import closing

import boto3
from playwright.sync_api import expect

from tests.e2e.browser import PASSWORD, check_accessible, confirm, more_options, picture
from tests.e2e.client import Client
from tests.e2e.files_page import from_header_menu
from tests.support.process import REGION
from tests.support.waiting import until

_LOCAL_TIME = "ms => new Date(ms).toLocaleString('sv').replace(' ', 'T').replace(/:00$/, '')"


def test_a_preview_and_a_restore(page, node):
    key = node.create_key("app")
    credentials = {"aws_access_key_id": key.access_key, "aws_secret_access_key": key.secret_key}
    with closing(boto3.client("s3", REGION, endpoint_url=node.endpoint, **credentials)) as s3:
        s3.create_bucket(Bucket="papers")
        s3.put_bucket_versioning(Bucket="papers", VersioningConfiguration={"Status": "Enabled"})
        s3.put_object(Bucket="papers", Key="thesis", Body=b"draft")
        then = int(time.time()) + 1
        until(lambda: time.time() >= then + 0.01)
        s3.put_object(Bucket="papers", Key="thesis", Body=b"ransom")
        s3.put_object(Bucket="papers", Key="<b>note</b>", Body=b"pay")
        bucket = Client(node).ask("GET", "/v2/GetBucketInfo", globalAlias="papers")["id"]

        page.goto(f"{node.url}/#/buckets/{bucket}/files")
        from_header_menu(page, "Go back in time")
        page.get_by_label("Date and time").fill(page.evaluate(_LOCAL_TIME, then * 1000))
        more_options(page)
        page.get_by_label("Move newer files to the bin").check()
        page.get_by_role("button", name="Preview").click()
        expect(page.get_by_role("button", name="Restore now")).to_be_visible()
        expect(page.locator("dialog").get_by_text("<b>note</b>")).to_be_visible()
        assert s3.get_object(Bucket="papers", Key="thesis")["Body"].read() == b"ransom"
        picture(page, "bucket-restore")
        check_accessible(page)
        confirm(page, "Restore now")
        expect(page.get_by_text("The restore is complete.")).to_be_visible()
        assert s3.get_object(Bucket="papers", Key="thesis")["Body"].read() == b"draft"
        page.reload()
        from_header_menu(page, "Go back in time")
        expect(page.get_by_text("Moved to the bin: 1")).to_be_visible()


def test_a_purge_removes_the_writes_of_the_chosen_key(page, node):
    def client(key):
        secrets = {"aws_access_key_id": key.access_key, "aws_secret_access_key": key.secret_key}
        return closing(boto3.client("s3", REGION, endpoint_url=node.endpoint, **secrets))

    laptop, stolen = node.create_key("laptop"), node.create_key("stolen")
    with client(laptop) as s3, client(stolen) as thief:
        s3.create_bucket(Bucket="archive")
        s3.put_bucket_versioning(Bucket="archive", VersioningConfiguration={"Status": "Enabled"})
        node.cli("bucket", "allow", "archive", "--write", "--key", stolen.access_key)
        then = int(time.time()) - 5
        s3.put_object(Bucket="archive", Key="thesis", Body=b"draft")
        thief.put_object(Bucket="archive", Key="thesis", Body=b"ransom")
        thief.put_object(Bucket="archive", Key="<b>note</b>", Body=b"pay")
        bucket = Client(node).ask("GET", "/v2/GetBucketInfo", globalAlias="archive")["id"]

        page.goto(f"{node.url}/#/buckets/{bucket}/settings?page=advanced")
        page.get_by_label("Written after").fill(page.evaluate(_LOCAL_TIME, then * 1000))
        page.get_by_role("button", name="Show these writes").click()
        expect(page.get_by_text("Versions: 3 (")).to_be_visible()
        expect(page.get_by_role("button", name="Remove these writes")).to_have_count(0)
        page.get_by_label("Written by").select_option(stolen.access_key)
        expect(page.get_by_text("Versions: 2 (")).to_be_visible()
        expect(page.get_by_text("This key can still write")).to_be_visible()
        expect(page.get_by_text("<b>note</b>")).to_be_visible()
        picture(page, "bucket-purge")
        check_accessible(page)
        page.get_by_role("button", name="Remove these writes").click()
        page.get_by_role("dialog").get_by_label("password").fill(PASSWORD)
        page.get_by_role("button", name="Remove permanently").click()
        expect(page.get_by_text("These writes were removed.")).to_be_visible()
        assert s3.get_object(Bucket="archive", Key="thesis")["Body"].read() == b"draft"
        assert len(s3.list_object_versions(Bucket="archive")["Versions"]) == 1
