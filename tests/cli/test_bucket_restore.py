"""Tests for `bucket restore` and the times that it accepts."""

from __future__ import annotations

import shlex
import time
from contextlib import closing
from datetime import UTC, datetime

import boto3
import pytest

from garage_lite.cli import main
from garage_lite.cli.shell.times import parse_time
from tests.support.process import REGION, NodeProcess

NOW = datetime(2026, 7, 10, 22, 30, tzinfo=UTC)


@pytest.fixture
def central_europe(monkeypatch):
    monkeypatch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
    time.tzset()
    yield
    monkeypatch.undo()
    time.tzset()


@pytest.mark.parametrize(
    ("text", "utc"),
    [
        ("2026-01-31 18:30", "2026-01-31 17:30"),
        (" 2026/7/1  6:30 PM ", "2026-07-01 16:30"),
        ("2026-01-31", "2026-01-30 23:00"),
        ("2026-01-31T17:30:05.25Z", "2026-01-31 17:30:05.250"),
        ("2026-01-31 18:30:00.123 +01:00", "2026-01-31 17:30:00.123"),
        ("2026-01-31T18:30-0330", "2026-01-31 22:00"),
        ("2026-01-31 18:30 utc", "2026-01-31 18:30"),
        ("2026-07-01 18:30 CEST", "2026-07-01 16:30"),
        ("00:10", "2026-07-10 22:10"),
        ("Yesterday at 12am", "2026-07-09 22:00"),
        ("yesterday 18:30 UTC", "2026-07-09 18:30"),
        ("an hour ago", "2026-07-10 21:30"),
        ("1d 12h", "2026-07-09 10:30"),
        ("10 minutes ago", "2026-07-10 22:20"),
        ("@1769880600", "2026-01-31 17:30"),
    ],
)
def test_times_are_understood(central_europe, text, utc):
    assert parse_time(text, NOW) == datetime.fromisoformat(utc).replace(tzinfo=UTC)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        *((text, "not a valid time") for text in ("", "5", "01/02/2026", "2026-02-30", "13pm")),
        ("99999999 years ago", "not a valid time"),
        ("2026-01-31 18:30 Mars/Base", "time zone 'Mars/Base' is unknown"),
        ("2026-10-25 02:30", "clocks changed"),
        ("2026-03-29 02:30", "clocks changed"),
    ],
)
def test_unclear_times_are_refused(central_europe, text, message):
    with pytest.raises(ValueError, match=message):
        parse_time(text, NOW)


@pytest.fixture
def process(tmp_path):
    with NodeProcess(tmp_path).running() as node:
        yield node


@pytest.mark.tier("slow")
def test_a_real_node_goes_back_in_time(process, capsys):
    def run(*words):
        return main(["-c", str(process.config), *words]), "".join(capsys.readouterr())

    key = process.create_key("app")
    credentials = {"aws_access_key_id": key.access_key, "aws_secret_access_key": key.secret_key}
    with closing(boto3.client("s3", REGION, endpoint_url=process.endpoint, **credentials)) as s3:
        s3.create_bucket(Bucket="photos")
        code, text = run("bucket", "restore", "photos", "--to", "0s ago", "--yes")
        assert code == 1 and "Versioning is off" in text
        film = {"Bucket": "photos", "Key": "it's/film"}
        begun = s3.create_multipart_upload(**film, ServerSideEncryption="AES256")
        upload = {**film, "UploadId": begun["UploadId"]}
        part = s3.upload_part(**upload, PartNumber=1, Body=b"film" * 9000)
        parts = {"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]}
        s3.complete_multipart_upload(**upload, MultipartUpload=parts)
        s3.put_bucket_versioning(Bucket="photos", VersioningConfiguration={"Status": "Enabled"})
        then = f"@{time.time()}"
        assert run("bucket", "restore-status", "photos")[0] == 1
        s3.put_object(**film, Body=b"ransom")
        s3.put_object(Bucket="photos", Key="it's/\x1b[2J", Body=b"note")

        code, text = run("bucket", "restore", "photos", "--to", then, "--prefix", "it's/")
        assert code == 0 and " UTC)" in text and "it's/\\x1b[2J" in text
        assert s3.get_object(**film)["Body"].read() == b"ransom"
        rule = {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}
        lock = {"ObjectLockEnabled": "Enabled", "Rule": rule}
        s3.put_object_lock_configuration(Bucket="photos", ObjectLockConfiguration=lock)
        suggested = shlex.split(text.splitlines()[-1])[1:]
        code, text = run(*suggested)
        assert code == 0 and "1 (36.0 kB)" in text
        assert s3.get_object(**film)["Body"].read() == b"film" * 9000
        assert s3.head_object(**film)["ServerSideEncryption"] == "AES256"
        assert s3.head_object(**film)["ObjectLockMode"] == "COMPLIANCE"
        assert s3.list_objects_v2(Bucket="photos")["KeyCount"] == 1
        assert "1 (36.0 kB)" in run("bucket", "restore-status", "photos")[1]
        assert "nothing to change" in run(*suggested)[1]
        assert run("bucket", "restore-status", "photos", "--cancel")[0] == 1
