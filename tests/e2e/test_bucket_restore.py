"""Tests the console's card that restores a bucket to an earlier time."""

from __future__ import annotations

import time
from contextlib import closing

import boto3
from playwright.sync_api import expect

from tests.e2e.browser import check_accessible, picture
from tests.e2e.client import Client
from tests.process import REGION

_LOCAL_TIME = "ms => new Date(ms).toLocaleString('sv').replace(' ', 'T').replace(/:00$/, '')"


def test_a_preview_and_a_restore(page, node):
    key = node.create_key("app")
    credentials = {"aws_access_key_id": key.access_key, "aws_secret_access_key": key.secret_key}
    with closing(boto3.client("s3", REGION, endpoint_url=node.endpoint, **credentials)) as s3:
        s3.create_bucket(Bucket="papers")
        s3.put_bucket_versioning(Bucket="papers", VersioningConfiguration={"Status": "Enabled"})
        s3.put_object(Bucket="papers", Key="thesis", Body=b"draft")
        then = int(time.time()) + 1
        while time.time() < then + 0.01:
            time.sleep(0.02)
        s3.put_object(Bucket="papers", Key="thesis", Body=b"ransom")
        s3.put_object(Bucket="papers", Key="<b>note</b>", Body=b"pay")
        bucket = Client(node).ask("GET", "/v2/GetBucketInfo", globalAlias="papers")["id"]

        page.goto(f"{node.url}/#/buckets/{bucket}/settings")
        page.get_by_label("Date and time").fill(page.evaluate(_LOCAL_TIME, then * 1000))
        page.get_by_role("button", name="Preview").click()
        expect(page.get_by_role("button", name="Restore now")).to_be_visible()
        expect(page.get_by_text("<b>note</b>")).to_be_visible()
        assert s3.get_object(Bucket="papers", Key="thesis")["Body"].read() == b"ransom"
        picture(page, "bucket-restore")
        check_accessible(page)
        page.get_by_role("button", name="Restore now").click()
        expect(page.get_by_text("The restore is complete.")).to_be_visible()
        assert s3.get_object(Bucket="papers", Key="thesis")["Body"].read() == b"draft"
        page.reload()
        expect(page.get_by_text("Marked as deleted: 1")).to_be_visible()
