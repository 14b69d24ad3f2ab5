"""`export --from-backup`, on a machine that has only the backup."""

import asyncio
import json
import os
import subprocess

import pytest

from garage_lite.services.backup.generations import format_utc
from garage_lite.services.backup.location import Location
from tests.services.backup.machine import command
from tests.services.backup.packs import damage
from tests.services.backup.varied_data import FILES, SECRET, VERSIONS, write_varied
from tests.services.backup.world import FOLDER, SimHost
from tests.sim.harness.loop import run
from tests.support.objects import put


def saved(host, directory):
    for path, data in host.contents("/usb").items():
        target = directory / path.removeprefix("/usb/")
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_bytes(data)


@pytest.fixture(scope="module")
def usb(tmp_path_factory):
    """A folder with the backups `backup`, of two generations, `secret` and `damaged/backup`."""
    host, directory = SimHost(), tmp_path_factory.mktemp("usb")

    async def write():
        async with host.running() as running:
            await write_varied(running.node)
            first = await running.back_up()
            await asyncio.sleep(5)
            await put(running.node, "files", "tiny", b"later")
            await running.back_up()
            await running.back_up(path=Location("/usb/secret", "open sesame", encrypt=True))
        return first.generation.summary.made_ms

    (directory / "first").write_text(format_utc(run(write()) + 1000))
    (directory / "key").write_bytes(SECRET)
    saved(host, directory)
    damage(host, FILES["blocks"], FOLDER)
    saved(host, directory / "damaged")
    return directory


def export(bucket, target, *words, **variables):
    environ = {**os.environ, "HOME": str(target), "XDG_DATA_HOME": "", **variables}
    return command(
        "export", bucket, target, "--from-backup", *words, env=environ, stdin=subprocess.DEVNULL
    )


def files_in(folder):
    return {path.name: path.read_bytes() for path in folder.iterdir() if path.is_file()}


def test_a_generation_is_chosen_by_time_and_needs_no_node(usb, tmp_path):
    time = (usb / "first").read_text()
    done = export("files", tmp_path, usb / "backup", "--to", time, "--sse-c-key-file", usb / "key")
    assert done.returncode == 0, done.stdout + done.stderr
    assert files_in(tmp_path) == FILES
    first = (tmp_path / ".garage-lite-export/manifest.jsonl").read_text().splitlines()[0]
    assert json.loads(first)["source"] == "backup"


def test_an_encrypted_backup_needs_its_passphrase(usb, tmp_path):
    words = ("history", tmp_path / "out", usb / "secret", "--all-versions")
    refused = export(*words, GARAGE_BACKUP_PASSPHRASE="wrong")
    assert refused.returncode == 1 and "passphrase" in refused.stderr
    assert not (tmp_path / "out").exists()
    assert export(*words, GARAGE_BACKUP_PASSPHRASE="open sesame").returncode == 0
    assert sorted(files_in(tmp_path / "out").values()) == sorted(VERSIONS)


def test_damage_costs_only_the_objects_that_it_affects(usb, tmp_path):
    done = export("files", tmp_path, usb / "damaged/backup", "--sse-c-key-file", usb / "key")
    assert done.returncode == 1 and "Not exported: blocks: packs/" in done.stdout
    intact = {key: data for key, data in FILES.items() if data != FILES["blocks"]}
    assert files_in(tmp_path) == {**intact, "tiny": b"later"}


def test_bad_input_is_explained(usb, tmp_path):
    for bucket, target, words, message in (
        ("nothing", tmp_path / "out", (), "no bucket nothing was found in this backup"),
        ("files", tmp_path / "out", ("--offline",), "cannot be combined"),
        ("files", usb / "backup/out", (), "is inside the backup"),
        ("files", tmp_path / "out", ("--bandwidth", "1K"), "at least 10K"),
    ):
        done = export(bucket, target, usb / "backup", *words)
        assert done.returncode == 1 and message in done.stderr
        assert not target.exists()
