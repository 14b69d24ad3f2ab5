"""Follows the manual's recipe: restic backs up into a vault, and survives the theft of its key."""

from __future__ import annotations

import re
import shlex
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path

import pytest
from botocore.exceptions import ClientError

from tests.clients.conftest import Site, boto_client, content, files_of, need
from tests.clients.pages import ACCESS_KEY, shown
from tests.process import Key, NodeProcess

pytestmark = [pytest.mark.clients, pytest.mark.timeout(600)]


@pytest.fixture
def node(tmp_path):
    (tmp_path / "node").mkdir()
    node = NodeProcess(tmp_path / "node")
    node.start()
    try:
        node.lay_out()
        yield node
        node.stop()
    finally:
        node.kill()


@pytest.fixture
def site(node):
    return Site(node.endpoint, follow(node, shown("../presets", "sh", 0)))


def follow(node, script):
    """Run the manual's commands, and return the key that the last one prints."""
    for line in script.splitlines():
        output = node.cli(*shlex.split(line)[1:], timeout=300)
    return Key(*re.findall(r"^(?:Key ID|Secret key): +(\S+)$", output, re.M))


def attack(s3):
    """Overwrite and delete every object, and try to destroy what is left."""
    for entry in s3.list_objects_v2(Bucket="backups")["Contents"]:
        s3.put_object(Bucket="backups", Key=entry["Key"], Body=b"encrypted by ransomware")
        if not entry["Key"].endswith("config"):
            s3.delete_object(Bucket="backups", Key=entry["Key"])
    s3.put_object(Bucket="backups", Key="laptop/index/" + "0" * 64, Body=b"pay")
    for version in s3.list_object_versions(Bucket="backups")["Versions"]:
        with pytest.raises(ClientError, match="AccessDenied"):
            s3.delete_object(
                Bucket="backups",
                Key=version["Key"],
                VersionId=version["VersionId"],
                BypassGovernanceRetention=True,
            )


def test_restic_survives_the_theft_of_the_vault_key(node, site, run, tree: Path, tmp_path):
    need("restic")
    repository = {
        "RESTIC_REPOSITORY": f"s3:{site.endpoint}/backups/laptop",
        "RESTIC_PASSWORD": "correct horse",
    }

    def restic(*words):
        return run("restic", "--no-cache", *words, **repository)

    (tree / "random").write_bytes(content(6 * 2**20, 5))
    restic("init")
    restic("backup", tree)
    (tree / "small.txt").write_text("changed")
    restic("backup", tree)
    restic("forget", "--keep-last", "1", "--prune")
    before = datetime.now(UTC).isoformat()

    with closing(boto_client(site)) as s3:
        attack(s3)
    with pytest.raises(AssertionError, match="status 1"):
        restic("check")

    recipe = shown("../presets", "sh", 1).replace(ACCESS_KEY, site.key.access_key)
    key = follow(node, recipe.replace("2026-01-31 18:30", before))
    assert key.access_key != site.key.access_key
    credentials = {"AWS_ACCESS_KEY_ID": key.access_key, "AWS_SECRET_ACCESS_KEY": key.secret_key}
    script = shown("../presets", "sh", 2).replace("/mnt/restored", str(tmp_path / "restored"))
    assert "check --read-data" in script
    assert "no errors were found" in run("sh", "-ec", script, **repository, **credentials)
    assert files_of(tmp_path / "restored" / str(tree).lstrip("/")) == files_of(tree)
