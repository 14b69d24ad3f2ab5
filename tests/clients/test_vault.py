"""Follows the manual's recipe: restic backs up into a vault, and survives the theft of its key."""

from __future__ import annotations

from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path

import pytest

from tests.clients.conftest import boto_client, content, files_of
from tests.clients.pages import ACCESS_KEY, shown
from tests.clients.vault import attack, follow, site
from tests.support.node_fixtures import running_node  # noqa: F401
from tests.support.requirements import require_programs

__all__ = ["site"]

pytestmark = [pytest.mark.clients, pytest.mark.timeout(600)]


def test_restic_survives_the_theft_of_the_vault_key(node, site, run, tree: Path, tmp_path):
    require_programs("restic")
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
