"""Tests a vault and the maximum retention through the commands and tokens of a real node."""

from __future__ import annotations

import json
import re
import urllib.error
import urllib.request

import pytest
from blake3 import blake3

from tests.cli.node_commands import cli, client, denied
from tests.core.blocks_on_disk import noise
from tests.support.node_fixtures import node_of_module  # noqa: F401

__all__ = ["cli"]


def post(node, token, operation, body):
    url = f"http://127.0.0.1:{node.admin_port}/v2/{operation}"
    request = urllib.request.Request(url, json.dumps(body).encode())
    request.add_header("Authorization", f"Bearer {token}")
    try:
        with urllib.request.urlopen(request) as response:
            return response.status
    except urllib.error.HTTPError as error:
        with error:
            return error.code


def test_the_maximum_retention(cli, tmp_path):
    cli("bucket create limited")
    for options, cause in (
        ("--days 0", "at least 1"),
        ("--years 101", "between 1 day and 100 years"),
        ("--days 1 --remove", "can't be combined"),
    ):
        assert cause in cli(f"bucket max-retention limited {options}", 1)
    for _ in range(2):
        assert "Maximum retention: 90 days" in cli("bucket max-retention limited --days 90d")
    assert "maximum retention" in cli("bucket vault limited --days 91", 1)
    assert "Maximum retention: 90 days" in cli("bucket vault limited --days 9")
    cli(f"export limited {tmp_path / 'out'}")
    text = "".join(path.read_text() for path in (tmp_path / "out").rglob("*.json*"))
    assert re.search(r'"maxRetentionDays": ?90', text) and re.search(r'"vault": ?true', text)
    for _ in range(2):
        assert "that of the vault" in cli("bucket max-retention limited --remove")


def test_an_administrator_cannot_destroy_a_file_from_before_the_vault(cli, node):
    at, content = {"Bucket": "safe", "Key": "old"}, noise(1, 50_000)
    cli("bucket create safe")
    with client(node, cli("key create thief")) as s3:
        cli("bucket allow safe --key thief --read --write --owner")
        s3.put_object(**at, Body=content)
        cli("bucket vault safe --days 9 --mode compliance --yes")
        cli("bucket vault safe --days 1 --mode governance")
        s3.delete_bucket_policy(Bucket="safe")
        s3.delete_bucket_lifecycle(Bucket="safe")
        shown = cli("bucket object-lock safe --no-default-retention")
        assert "Former vault setting: 9 days, compliance mode, in force until" in shown
        assert s3.head_object(**at)["ObjectLockMode"] == "COMPLIANCE"
        denied(s3.delete_object, **at, VersionId="null", BypassGovernanceRetention=True)
        assert "locked object" in cli(f"block purge --yes {blake3(content).hexdigest()}", 1)
        assert "compliance mode" in cli("bucket empty safe --yes", 1)
        cli("bucket delete safe --yes", 1)
        assert s3.get_object(**at, VersionId="null")["Body"].read() == content


def test_a_token_for_create_vault_changes_no_vault(cli, node):
    request = json.dumps({"name": "setup", "neverExpires": True, "scope": ["CreateVault"]})
    token = json.loads(cli(f"json-api CreateAdminToken '{request}'"))["secretToken"]
    for days, status in ((9, 200), (9, 200), (1, 403)):
        assert post(node, token, "CreateVault", {"globalAlias": "scoped", "days": days}) == status


@pytest.mark.parametrize("preset", ["vault {0} --key {0}", "grant-prefix {0} a --key {0} --write"])
def test_a_preset_key_reads_attributes_and_sets_no_lock(cli, node, preset):
    name = preset.split()[0]
    at = {"Bucket": name, "Key": "a/x"}
    cli(f"bucket create {name}")
    cli(f"bucket object-lock {name} --enable")
    with client(node, cli(f"key create {name}")) as s3:
        cli(f"bucket {preset.format(name)}")
        version = {"VersionId": s3.put_object(**at, Body=b"x")["VersionId"]}
        for which in ({}, version):
            found = s3.get_object_attributes(**at, **which, ObjectAttributes=["ObjectSize"])
            assert found["ObjectSize"] == 1
        denied(
            s3.put_object, **at, ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate="2100-01-01"
        )
        denied(s3.put_object, **at, ObjectLockLegalHoldStatus="ON")


def test_info_lists_what_a_policy_gives_a_key(cli, node):
    cli("bucket create open")
    with client(node, output := cli("key create named")) as s3:
        cli("bucket allow open --key named --owner")
        principal = {"AWS": re.findall(r"Key ID: (\S+)", output)}
        allow = {"Effect": "Allow", "Principal": principal, "Action": "s3:PutObject"}
        policy = {"Statement": allow | {"Resource": "arn:aws:s3:::open/*"}}
        s3.put_bucket_policy(Bucket="open", Policy=json.dumps(policy))
    assert f"write {principal['AWS'][0]} named" in cli("bucket info open")
    assert "write open" in cli("key info named")
