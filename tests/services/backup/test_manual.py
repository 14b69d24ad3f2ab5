"""Runs the commands of the manual's backup and restore pages against real processes."""

import contextlib
import json
import os
import random
import re
import shutil
from urllib.parse import urlencode

import pytest

from garage_lite.web.admin.openapi import document
from tests.cluster.processes import process_cluster
from tests.durability.load import ValidStates, Writer, settle
from tests.services.backup.machine import BUCKET, SECONDS_MAX, Machine, command, examples
from tests.support.stored_blocks import file_contents
from tests.support.waiting import until
from tests.web.admin.schema_check import Checker

COPY_BY_HAND = "A snapshot and a copy of the data directory"


class RecordingWriter(Writer):
    """A writer that also collects every state that its keys have while it runs."""

    def __init__(self, machine):
        owed = {f"busy{number}": ValidStates() for number in range(8)}
        super().__init__("writer", machine.client(), BUCKET, owed)
        self.ever = {key: ValidStates() for key in owed}

    def _change(self, key, state, act):
        self.ever[key].states.add(state)
        super()._change(key, state, act)


@contextlib.contextmanager
def overwrites_and_deletes(machine):
    """Yield a function that checks a restored node against what was written."""
    quiet = {f"quiet{size}": random.Random(size).randbytes(size) for size in (10, 9000, 2_500_000)}
    for key, body in quiet.items():
        machine.call("PUT", key, body)
    writer = RecordingWriter(machine)

    def check():
        assert {key: machine.call("GET", key) for key in quiet} == quiet
        with contextlib.closing(machine.client()) as client:
            allowed = {key: ValidStates(set(owed.states)) for key, owed in writer.ever.items()}
            assert settle(client, BUCKET, allowed) == []
        machine.call("PUT", "afterwards", bytes(5000))

    writer.start()
    try:
        until(lambda: writer.acknowledged > 20)
        before = writer.acknowledged
        yield check
        assert writer.acknowledged > before
    finally:
        writer.stopping.set()
        writer.join()
    assert writer.refused is None


def test_a_backup_made_under_load_restores_on_an_empty_machine(machine):
    identity, settings = machine.cli("node", "id", "-q"), machine.config.read_text()
    with overwrites_and_deletes(machine) as check:
        for _ in range(2):
            machine.follow(*examples("backup.md", "Back up"))
            assert "Last good backup:  20" in machine.follow(
                *examples("backup.md", "Scheduled backups")
            )
            assert "intact" in machine.follow(*examples("backup.md", "Verify"))
    _packaged, in_place, elsewhere = examples("backup.md", "Restore a whole node")
    machine.wipe()
    assert "intact" in machine.follow(*examples("backup.md", "Verify"))
    for lines in (in_place, elsewhere):
        machine.wipe()
        machine.follow(lines)
        check()
        assert machine.cli("node", "id", "-q") == identity
        assert (machine.config.read_text() == settings) == (lines is not elsewhere)
    machine.stop()
    assert "Sound" in machine.cli("doctor", "--blocks")


def test_each_time_in_the_list_restores_its_generation(machine):
    for body in (b"first", b"second"):
        machine.call("PUT", "note", body)
        listed = machine.follow(
            *examples("backup.md", "History"), env=os.environ | {"TZ": "IST-5:30"}
        )
    assert "the last 3, 14 daily, 4 weekly, 12 monthly" in listed
    _, older = re.findall(r"^(20\S+ \S+ \+05:30) .* complete$", listed, re.M)
    machine.wipe()
    command("backup", "restore", machine.usb / "garage-backup", "--to", older, check=True)
    machine.start()
    assert machine.call("GET", "note") == b"first"


def passphrase_in(output):
    (passphrase,) = re.findall(r"^    ((?:[a-z]{4} ){7}[a-z]{4})$", output, re.M)
    return passphrase


def test_an_encrypted_folder_and_an_s3_server_hide_everything_and_restore(machine, tmp_path):
    machine.call("PUT", "secret-name", b"secret-content" * 1000)
    create, show = examples("backup.md", "Encryption")[0]
    typed = passphrase_in(machine.follow([create])).upper().replace(" ", "-")
    listed = machine.follow([show], os.environ | {"GARAGE_BACKUP_PASSPHRASE": typed})
    assert "The backup is encrypted" in listed
    (tmp_path / "server").mkdir()
    with Machine(tmp_path / "server") as server:
        server.set_up()
        address = f"{server.endpoint}/backups/home"
        schedule, confirm, run = (
            line.replace("https://s3.example.com", server.endpoint)
            for line in examples("backup.md", "Several destinations")[0]
        )
        key = server.key
        environment = os.environ | {
            "BACKUP_ACCESS_KEY_ID": key.access_key,
            "BACKUP_SECRET_ACCESS_KEY": key.secret_key,
        }
        machine.asked("SetBackupSchedule", {"folder": f"{machine.usb}/a", "intervalSeconds": 600})
        passphrase = passphrase_in(machine.follow([schedule], environment))
        assert "not yet confirmed" in command("-c", machine.config, "troubles").stdout
        environment["GARAGE_BACKUP_PASSPHRASE"] = passphrase
        status = machine.follow([confirm, run], environment)
        assert status.count("Schedule:") == 2 and f"in {address} (1 object" in status
        checker, query = Checker(document()), urlencode({"destination": address})
        for operation, schema in (
            ("GetBackupStatus", "BackupStatus"),
            (f"ListBackupGenerations?{query}", "BackupGenerations"),
        ):
            found = machine.asked(operation)
            assert checker.faults(found, {"$ref": f"#/components/schemas/{schema}"}, schema) == []
            status += json.dumps(found)
        status += machine.log.read_text()
        assert passphrase not in status and key.secret_key not in status
        assert (machine.directory / "meta/backup-secrets.json").stat().st_mode & 0o777 == 0o600
        for directory in (server.directory, machine.usb / "private-backup"):
            assert not any(b"secret-" in data for data in files_of(directory).values())
        machine.wipe()
        command("backup", "restore", address, env=environment, check=True)
        shutil.rmtree(machine.usb / "a")
        machine.start()
        assert machine.call("GET", "secret-name") == b"secret-content" * 1000
        assert f"in {address} (1 object" in machine.follow([run])


def test_a_cluster_with_a_node_down_is_backed_up_and_restored_onto_one_node(tmp_path):
    folder, objects = tmp_path / "backup", {"small": b"x", "large": os.urandom(2_500_000)}
    with process_cluster(tmp_path) as cluster:
        cluster.start()
        first, second, third = cluster.nodes

        def client_of(node):
            return node.s3_client(cluster.key)

        first.stop()
        with client_of(second) as client:
            client.make_bucket(BUCKET)
            for key, body in objects.items():
                client.put(BUCKET, key, body)
        first.start()
        third.kill()
        cluster.until(first.connections)
        first.cli("backup", "schedule", str(folder))
        assert "(2 objects" in first.cli("backup", "run", timeout=SECONDS_MAX)
        assert "2 objects" in second.cli("backup", "create", str(folder), timeout=SECONDS_MAX)
        assert "(3 nodes)" in command("backup", "list", folder, check=True).stdout
        cluster.stop()
        restored = command("backup", "restore", folder, "--into", tmp_path / "new", check=True)
        assert "new cluster" in restored.stdout
        second.config = tmp_path / "new/garage.toml"
        second.start()
        with client_of(second) as client:
            assert {key: client.call("GET", BUCKET, key).body for key in objects} == objects
            client.put(BUCKET, "afterwards", bytes(5000))


def files_of(directory):
    return {path.relative_to(directory): data for path, data in file_contents(directory).items()}


def failing(program, directory):
    """Return an environment in which `program` does its work and then reports a failure."""
    directory.mkdir()
    (directory / program).write_text(f'#!/bin/sh\n{shutil.which(program)} "$@"\nexit 1\n')
    (directory / program).chmod(0o755)
    return {**os.environ, "PATH": f"{directory}:{os.environ['PATH']}"}


def test_a_second_snapshot_and_copy_restore_and_leave_the_first_whole(machine, tmp_path):
    settings = machine.config.read_text()
    lines, restore = examples("backup.md", COPY_BY_HAND)
    machine.call("PUT", "quiet9000", bytes(8000))
    machine.follow(lines)
    first = files_of(machine.usb / "copy")
    for program in ("cp", "find", "sync"):
        with pytest.raises(AssertionError, match="meta snapshot"):
            machine.follow(lines, failing(program, tmp_path / program))
        assert files_of(machine.usb / "copy") == first
    with overwrites_and_deletes(machine) as check:
        machine.follow(lines)
    assert files_of(machine.usb / "copy.~1~") == first
    assert sorted(path.name for path in machine.usb.iterdir()) == ["copy", "copy.~1~"]
    assert "Snapshot block hold" in machine.cli("worker", "list")
    machine.wipe()
    machine.config.write_text(settings)
    machine.follow(restore)
    check()
