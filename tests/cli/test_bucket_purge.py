"""Tests for `bucket purge-writes` on real nodes, with every way in which a key can write."""

from __future__ import annotations

import json
import shlex
import time
from contextlib import closing

import boto3
import pytest
import urllib3

from garage_lite.cli import main
from tests.cluster.processes import process_cluster
from tests.support.process import REGION

BUCKET = {"Bucket": "backups"}


@pytest.fixture(params=[1, 3], ids=["one node", "three nodes, one down"])
def nodes(request, tmp_path):
    with process_cluster(tmp_path, request.param, copies=request.param) as cluster:
        cluster.start()
        yield cluster.nodes


def client(node, key):
    return closing(
        boto3.client(
            "s3",
            REGION,
            endpoint_url=node.endpoint,
            aws_access_key_id=key["accessKeyId"],
            aws_secret_access_key=key["secretAccessKey"],
        )
    )


def start_upload(s3, name):
    upload = {**BUCKET, "Key": name}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    etag = s3.upload_part(**upload, PartNumber=1, Body=b"junk")["ETag"]
    return upload, {"Parts": [{"PartNumber": 1, "ETag": etag}]}


def attack(s3):
    """Add six versions, two delete markers and an unfinished upload."""
    s3.put_object(**BUCKET, Key="a", Body=b"junk")
    s3.put_object(**BUCKET, Key="b", Body=bytes(50_000), ServerSideEncryption="AES256")
    for source in ("a", "b"):
        s3.copy_object(**BUCKET, Key="copy", CopySource=f"backups/{source}")
    form = s3.generate_presigned_post("backups", "form")
    fields = {**form["fields"], "file": ("form", b"junk")}
    with urllib3.PoolManager() as http:
        assert http.request("POST", form["url"], fields=fields).status == 204
    upload, parts = start_upload(s3, "c")
    s3.complete_multipart_upload(**upload, MultipartUpload=parts)
    start_upload(s3, "unfinished")
    s3.delete_object(**BUCKET, Key="a")
    s3.delete_objects(**BUCKET, Delete={"Objects": [{"Key": "c"}]})


def contents(s3):
    listed = s3.list_object_versions(**BUCKET)
    versions = [*listed["Versions"], *listed.get("DeleteMarkers", ())]
    uploads = s3.list_multipart_uploads(**BUCKET).get("Uploads", ())
    return {each["VersionId"] for each in versions} | {each["UploadId"] for each in uploads}


def test_a_stolen_vault_key_is_purged_as_the_preview_says(nodes, capsys):
    node = nodes[0]

    def run(*words):
        return main(["-c", str(node.config), *words]), "".join(capsys.readouterr())

    def api(operation, **fields):
        return json.loads(node.cli("json-api", operation, json.dumps(fields)))

    stolen, other = api("CreateVault", globalAlias="backups")["key"], api("CreateKey", name="other")
    node.cli("bucket", "vault", "backups", "--key", "other")
    with client(node, stolen) as thief, client(node, other) as s3:
        for name in "abc":
            thief.put_object(**BUCKET, Key=name, Body=b"good")
        time.sleep(0.01)
        after = f"@{time.time():.3f}"
        s3.put_object(**BUCKET, Key="from the other computer", Body=b"good")
        start_upload(s3, "still running")
        good = contents(s3)
        attack(thief)
        for peer in nodes[2:]:
            peer.kill()
        purge, key = ("bucket", "purge-writes", "backups", "--after", after), stolen["accessKeyId"]

        code, text = run(*purge, "--yes")
        assert code == 1 and "either --key" in text
        assert "The key can still write" in run(*purge, "--key", key)[1]
        node.cli("key", "delete", "--yes", key)
        assert [key, "(deleted)", "9"] in [line.split()[:3] for line in run(*purge)[1].split("\n")]
        assert "--before" in run(*purge, "--all-keys")[1].splitlines()[-1]
        code, text = run(*purge, "--key", key)
        assert code == 0 and len(contents(s3) - good) == 9
        printed = shlex.split(text.splitlines()[-1])[1:]

        assert run(*printed)[0] == 0 and contents(s3) == good
        assert {s3.get_object(**BUCKET, Key=name)["Body"].read() for name in "abc"} == {b"good"}
        code, text = run(*printed)
        assert code == 0 and "nothing that can be removed" in text and contents(s3) == good
