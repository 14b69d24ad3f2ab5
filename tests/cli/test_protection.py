"""Runs the commands for Object Lock and the presets, and checks what their keys can do in S3."""

from __future__ import annotations

import json
import re

import pytest
from botocore.exceptions import ClientError

from tests.cli.node_commands import cli, client, denied
from tests.support.node_fixtures import node_of_module  # noqa: F401

__all__ = ["cli"]


def test_object_lock(cli):
    plain = cli("bucket create locked")
    for options, cause in (
        ("--days 3", "Add --enable"),
        ("--enable --mode governance", "needs a period"),
        ("--enable --days 3 --mode Compliance", "can't be undone"),
        ("--enable --days 3 --years 1", "not both"),
        ("--enable --days 1.5", "whole number"),
        ("--enable --years 101", "1 to 100 years"),
        ("--enable --days 3 --mode strict", "governance or compliance"),
        ("--enable --days 3 --no-default-retention", "can't be combined"),
    ):
        assert cause in cli(f"bucket object-lock locked {options}", 1)
    assert "Object Lock: disabled" in cli("bucket object-lock locked")
    assert "30 days, governance mode" in cli("bucket object-lock locked --enable --days 30d")
    assert "30 days, compliance mode" in cli("bucket object-lock locked --mode compliance --yes")
    assert "can't be undone" in cli("bucket object-lock locked --years 1", 1)
    assert "1 year, compliance mode" in cli("bucket object-lock locked --years 1 --yes")
    section = "\n==== OBJECT LOCK ====\nDefault retention: 1 year, compliance mode\n"
    info = cli("bucket info locked")
    rest, count = re.subn(r"\nVersioning: enabled\n old versions: .*\n", "", info)
    assert count == 1 and section in rest and rest.replace(section, "") == plain
    assert "Default retention: none" in cli("bucket object-lock locked --no-default-retention")


def test_a_new_vault_and_its_key_as_json(cli):
    made = json.loads(cli("bucket vault scripted --days 7 --json"))
    assert made["bucket"]["objectLock"]["defaultRetention"] == {"mode": "GOVERNANCE", "days": 7}
    secret = made["key"]["secretAccessKey"]
    assert secret not in cli("key info scripted-vault --json")
    variables = json.loads(cli("key export-env scripted-vault --json"))
    assert variables["AWS_SECRET_ACCESS_KEY"] == secret
    assert "can't be combined" in cli("key info scripted-vault --secret-key --json", 1)


def test_a_key_for_a_prefix(cli, node):
    cli("bucket create photos")
    at = {"Bucket": "photos"}
    with client(node, cli("key create alice")) as s3:
        cli("bucket allow photos --key alice --read --write")
        for key in ("shared/a", "bob/a", "alice2/a"):
            s3.put_object(**at, Key=key, Body=b"x")
        assert "Give --read" in cli("bucket grant-prefix photos alice --key alice", 1)
        cli("bucket grant-prefix photos alice --key alice --write")
        assert " alice shared/\n" in cli("bucket grant-prefix photos shared/ --key alice --read")
        assert "read-write photos alice/\nread photos shared/\n" in cli("key info alice")

        s3.put_object(**at, Key="alice/a", Body=b"x", ACL="private")
        s3.copy_object(**at, Key="alice/b", CopySource="photos/shared/a")
        assert s3.list_objects_v2(**at, Prefix="alice/")["KeyCount"] == 2
        for key in ("bob/a", "alice2/a"):
            denied(s3.get_object, **at, Key=key)
            denied(s3.copy_object, **at, Key="alice/c", CopySource=f"photos/{key}")
        for prefix in ({}, {"Prefix": ""}, {"Prefix": "alice"}, {"Prefix": "bob/"}):
            denied(s3.list_objects_v2, **at, **prefix)
            denied(s3.list_object_versions, **at, **prefix)
        denied(s3.list_multipart_uploads, **at)
        s3.head_bucket(**at)
        denied(s3.put_object, **at, Key="shared/b", Body=b"x")
        result = s3.delete_objects(
            **at, Delete={"Objects": [{"Key": "alice/b"}, {"Key": "shared/a"}]}
        )
        assert [each["Key"] for each in result["Errors"]] == ["shared/a"]
        assert s3.get_object(**at, Key="shared/a")["Body"].read() == b"x"

        assert "remove-preset" in cli("bucket deny photos --key alice --read")
        cli("bucket remove-preset photos --key alice --prefix shared")
        denied(s3.get_object, **at, Key="shared/a")
        s3.head_object(**at, Key="alice/a")
        assert "PRESET" not in cli("bucket remove-preset photos --key alice")
        denied(s3.get_object, **at, Key="alice/a")
        denied(s3.head_bucket, **at)


@pytest.mark.tier("medium")
@pytest.mark.parametrize("extra", ["", "--read --write"])
def test_a_vault_key_destroys_nothing(cli, node, extra):
    name = f"vault{len(extra)}"
    at = {"Bucket": name}
    cli(f"bucket create {name}")
    with client(node, cli(f"key create {name}")) as s3:
        cli(f"bucket allow {name} --key {name} --read --write --owner")
        s3.put_object(**at, Key="old", Body=b"unlocked")
        assert "can't be undone" in cli(f"bucket vault {name} --mode compliance", 1)
        assert "key info --show-secret" in cli(f"bucket vault {name} --key {name}")
        if extra:
            cli(f"bucket allow {name} --key {name} {extra}")

        new = {"Key": "new", "VersionId": s3.put_object(**at, Key="new", Body=b"x")["VersionId"]}
        assert s3.get_object_retention(**at, **new)["Retention"]["Mode"] == "GOVERNANCE"
        s3.put_object(**at, Key="old", Body=b"overwritten")
        marker = {"Key": "new", "VersionId": s3.delete_object(**at, Key="new")["VersionId"]}
        versions = [new, marker, {"Key": "old", "VersionId": "null"}]
        for version in versions:
            denied(s3.delete_object, **at, **version, BypassGovernanceRetention=True)
        assert len(s3.delete_objects(**at, Delete={"Objects": versions})["Errors"]) == 3
        with pytest.raises(ClientError, match=r"bucket policy .* s3:DeleteObjectVersion"):
            s3.delete_object(**at, **new)
        denied(s3.put_object_legal_hold, **at, **new, LegalHold={"Status": "ON"})
        denied(s3.put_object_retention, **at, **new, Retention={}, BypassGovernanceRetention=True)
        denied(s3.put_object_tagging, **at, **new, Tagging={"TagSet": []})
        forever = {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": "2100-01-01"}
        denied(s3.put_object, **at, Key="junk", Body=b"x", **forever)
        denied(s3.put_bucket_versioning, **at, VersioningConfiguration={"Status": "Suspended"})
        no_default = {"ObjectLockEnabled": "Enabled"}
        denied(s3.put_object_lock_configuration, **at, ObjectLockConfiguration=no_default)
        for call in (s3.delete_bucket_policy, s3.delete_bucket_lifecycle, s3.delete_bucket):
            denied(call, **at)
        assert len(s3.list_object_versions(**at)["Versions"]) == 3
        assert s3.get_object(**at, Key="old", VersionId="null")["Body"].read() == b"unlocked"
