"""Tests the commands for versioning, emptying and the public switch against a real node."""

from __future__ import annotations

import json
from contextlib import closing

from garage_lite.cli import main
from tests.clients.conftest import Site, boto_client
from tests.support.process import NodeProcess


def test_a_versioned_bucket_is_inspected_emptied_and_deleted(tmp_path, capsys):
    node = NodeProcess(tmp_path)

    def bucket(*words, code=0):
        assert main(["-c", str(node.config), "bucket", *words]) == code
        return " ".join("".join(capsys.readouterr()).split())

    def as_json(*words, code=0):
        assert main(["-c", str(node.config), "bucket", *words, "--json"]) == code
        return json.loads(capsys.readouterr().out)

    with node.running():
        with closing(boto_client(Site(node.endpoint, node.create_key("app")))) as s3:
            s3.create_bucket(Bucket="photos")
            assert bucket("versioning", "photos", "--suspend") == "Versioning: off"
            assert bucket("versioning", "photos", "--enable") == "Versioning: enabled"
            s3.put_object(Bucket="photos", Key="a", Body=b"12345")
            s3.delete_object(Bucket="photos", Key="a")
            s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
            s3.put_object(Bucket="locked", Key="a\nb", Body=b"1", ObjectLockLegalHoldStatus="ON")
        assert "Old versions: 1 (5 B) Delete markers: 1" in bucket("versioning", "photos")
        assert as_json("versioning", "photos")["usage"]["oldBytes"] == 5
        assert "Public access: bucket policy" in bucket("public", "photos", "--enable")
        info = bucket("info", "photos")
        assert "Versioning: enabled" in info and "Public access: bucket policy" in info
        assert bucket("public", "photos", "--disable") == "Public access: none"
        assert "garage-lite bucket empty" in bucket("delete", "photos", "--yes", code=1)
        assert "Nothing was deleted" in bucket("empty", "photos", code=1)
        assert "Deleted versions: 1 (5 B)" in bucket("empty", "photos", "--yes")
        bucket("delete", "photos", "--yes")
        kept = bucket("empty", "locked", "--yes", code=1)
        assert "legal hold" in kept and "a b" not in kept
        result = as_json("empty", "locked", "--yes", code=1)
        assert [each["key"] for each in result["keptExamples"]] == ["a\nb"] and not result["empty"]
