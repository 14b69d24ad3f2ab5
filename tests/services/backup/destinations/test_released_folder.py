"""Converts a folder of backup format 1, as version 0.1.0 wrote it, with an interruption."""

import asyncio
import errno
import shutil
import subprocess

import pytest

from garage_lite.services.backup.generations import format_utc
from garage_lite.services.backup.host import Host
from garage_lite.services.backup.location import Claimant, Location
from garage_lite.services.backup.opening.connect import claim_repository, describe
from garage_lite.services.backup.opening.format1 import convert
from garage_lite.services.backup.repository import pack
from garage_lite.services.backup.repository.backend import BackupFailed
from tests.release.answers import changed_answers
from tests.release.nodes import program
from tests.release.released_code import extract_release
from tests.release.stored_data import single
from tests.services.backup.destinations.backups import verified, writer_of
from tests.services.backup.machine import command

__all__ = ["single"]
pytestmark = pytest.mark.tier("slow")


@pytest.fixture
def release():
    return "ee5fa55e"


async def convert_two_blocks(folder):
    """Return the root of the folder, whose disk fails after two files have been removed."""
    host, location, removed = Host(), Location(str(folder)), []
    root, remove = (await describe(host, location)).root, host.files.remove

    def failing_remove(path):
        if len(removed) == 2:
            raise OSError(errno.EIO, "Input/output error", path)
        removed.append(remove(path))

    assert (await verified(host, location)).damage.count == 0
    host.files.remove = failing_remove
    with pytest.raises(BackupFailed, match="Input/output error"):
        async with (
            claim_repository(host, location, Claimant(root.owner)) as repository,
            writer_of(repository) as writer,
        ):
            await convert(repository, writer)
    found = await verified(Host(), location)
    assert (found.damage.named, found.problems) == ([], [])
    return root


def test_an_interrupted_conversion_is_resumed_and_keeps_the_old_state(
    single, release, tmp_path, monkeypatch
):
    node, manifest = single
    folder, state = tmp_path / "backup", node.config.parent
    old = [*program(extract_release(release, tmp_path)), "-c", node.config, "backup"]
    subprocess.run([*old, "create", folder], check=True, capture_output=True)
    monkeypatch.setitem(pack.TARGET_BYTES, pack.Kind.DATA, 1)
    root = asyncio.run(convert_two_blocks(folder))
    assert list(folder.glob("blocks/*/*")) and list(folder.glob("packs/*/*"))
    node.cli("backup", "create", str(folder), "--keep-last", "2")
    found = asyncio.run(verified(Host(), Location(str(folder))))
    assert found.root.generations[1:] == root.generations and not (folder / "blocks").exists()
    assert (found.damage.count, found.older_damage.count) == (0, 0)
    shutil.rmtree(state)
    shutil.rmtree(node.storage)
    made = format_utc(root.generations[0].summary.made_ms + 1000)
    command("backup", "restore", folder, "--directory", state, "--to", made, check=True)
    node.start()
    assert changed_answers(node, manifest) == []
