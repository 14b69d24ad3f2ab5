"""A node with a vault that is set up as the manual says, and an attack with its key."""

from __future__ import annotations

import re
import shlex

import pytest
from botocore.exceptions import ClientError

from tests.clients.conftest import Site
from tests.clients.pages import shown
from tests.support.process import Key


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
