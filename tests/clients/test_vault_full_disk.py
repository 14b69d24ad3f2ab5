"""A vault's stolen key fills a real disk. The manual's recovery steps bring the repository back."""

from __future__ import annotations

import time
from contextlib import closing
from datetime import UTC, datetime

import pytest

from tests.clients.conftest import boto_client, content, files_of
from tests.clients.pages import ACCESS_KEY, shown
from tests.clients.vault import attack, follow, site  # noqa: F401
from tests.durability.hostile_key import MIB, HostileKey
from tests.durability.power import disk
from tests.durability.small_disk import free_bytes
from tests.support.process import NodeProcess
from tests.support.requirements import require_programs
from tests.support.waiting import until

pytestmark = [pytest.mark.clients, pytest.mark.timeout(600)]

DISK_MIB = 104
PROMISED_SECONDS = 60


@pytest.fixture(name="node")
def node_on_small_disk(tmp_path):
    with disk(tmp_path / "disk.img", tmp_path / "node", DISK_MIB):
        node = NodeProcess(tmp_path / "node")
        node.log = tmp_path / "log"
        with node.running(stop=False):
            yield node


@pytest.mark.parametrize("with_content", [True, False], ids=["parts", "markers"])
def test_recovery_after_the_key_filled_the_disk(node, site, run, tree, tmp_path, with_content):  # noqa: F811
    require_programs("restic")
    settings = {
        "RESTIC_REPOSITORY": f"s3:{site.endpoint}/backups/laptop",
        "RESTIC_PASSWORD": "correct horse",
    }
    (tree / "random").write_bytes(content(4 * MIB, 5))
    run("restic", "--no-cache", "init", **settings)
    run("restic", "--no-cache", "backup", tree, **settings)
    before = datetime.now(UTC).isoformat()

    with closing(boto_client(site)) as s3:
        attack(s3)
    with closing(HostileKey(site.endpoint, site.key, "backups")) as thief:
        thief.fill(with_content=with_content)
    assert set(thief.refusals) == {"ServiceUnavailable"}
    assert free_bytes(node.directory) < 10 * MIB
    node.kill()
    node.start()

    recipe = shown("../presets", "sh", 1).replace(ACCESS_KEY, site.key.access_key)
    key = follow(node, recipe.replace("2026-01-31 18:30", before))
    settings |= {"AWS_ACCESS_KEY_ID": key.access_key, "AWS_SECRET_ACCESS_KEY": key.secret_key}
    started = time.monotonic()
    script = shown("../presets", "sh", 2).replace("/mnt/restored", str(tmp_path / "restored"))
    assert "check --read-data" in script
    assert "no errors were found" in run("sh", "-ec", script, **settings)
    assert files_of(tmp_path / "restored" / str(tree).lstrip("/")) == files_of(tree)

    left = started + 2 * PROMISED_SECONDS - time.monotonic()
    until(lambda: free_bytes(node.directory) >= 20 * MIB, left, pause=0.5, log=node.log_tail)
    (tree / "more").write_bytes(content(8 * MIB, 6))
    run("restic", "--no-cache", "backup", tree, **settings)
    checked = run("restic", "--no-cache", "check", "--read-data", **settings)
    assert "no errors were found" in checked
