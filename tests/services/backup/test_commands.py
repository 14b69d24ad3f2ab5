"""The backup commands against a real node: secrets, the lease, locks and alerts."""

import asyncio
import json
import os
import re
import signal
import stat
import subprocess
import sys
from pathlib import Path

import pytest

from garage_lite.services.backup.api import remote
from garage_lite.services.backup.repository.backend import BackupFailed
from garage_lite.web.admin.openapi import document
from tests.release.nodes import ROOT, TreeNode, request
from tests.release.released_code import released_tree  # noqa: F401
from tests.services.backup.machine import BUCKET, command
from tests.services.backup.round_trip import first_block, simulated
from tests.services.backup.world import SimHost, content
from tests.support.process import PROGRAM
from tests.support.waiting import until
from tests.web.admin.schema_check import Checker
from tests.web.certificates import make_certificate

TOKEN = {"Authorization": "Bearer admin-token-of-a-test"}


def admin(machine, method, name, body=None):
    data = None if body is None else json.dumps(body)
    reply = request(machine.admin_port, method, f"/v2/{name}", TOKEN, data)
    return reply.status, json.loads(reply.body)


def stalled_run(machine, folder):
    """Start a run that takes minutes, and return once it copies."""
    running = subprocess.Popen(
        [*PROGRAM, "-c", machine.config, "backup", "create", folder, "--bandwidth", "10K"],
        stderr=subprocess.PIPE,
        text=True,
    )
    assert any("Copying" in line for line in running.stderr)
    return running


def snapshots(machine):
    return list(machine.directory.glob("meta/backup-snapshot*"))


def test_a_killed_command_ends_the_run(machine):
    folder = machine.usb / "backup"
    machine.cli("backup", "create", str(folder))
    assert stat.S_IMODE(folder.stat().st_mode) == 0o700
    machine.call("PUT", "new", os.urandom(2_000_000))
    refused = command("-c", machine.config, "backup", "create", machine.config)
    assert refused.returncode == 1 and "Not a directory" in refused.stderr
    with stalled_run(machine, folder) as running:
        try:
            assert snapshots(machine)
            assert command("backup", "verify", folder).returncode == 0
            refused = command("-c", machine.config, "backup", "create", folder)
            assert refused.returncode == 1 and "in use by another backup" in refused.stderr
        finally:
            running.kill()
    until(lambda: not admin(machine, "GET", "GetBackupStatus")[1]["isRunning"])
    assert not snapshots(machine)
    assert "0 objects" in command("backup", "verify", folder, check=True).stdout


def test_a_killed_node_fails_the_command_and_removes_its_snapshot(machine):
    folder = machine.usb / "backup"
    machine.call("PUT", "new", os.urandom(50_000))
    with stalled_run(machine, folder) as running:
        try:
            running.send_signal(signal.SIGSTOP)
            machine.kill()
            machine.start()
            running.send_signal(signal.SIGCONT)
            assert running.wait(60) == 1
        finally:
            running.kill()
    until(lambda: not snapshots(machine))


def test_a_node_imports_no_backup_engine_until_it_is_used():
    code = "import sys, garage_lite.server.listeners; print(*sys.modules)"
    modules = subprocess.check_output([sys.executable, "-c", code], text=True).split()
    assert "sqlite3" not in modules
    loaded = {name.rpartition(".")[2] for name in modules if ".services.backup." in name}
    assert loaded <= {
        *("host", "location", "operations", "passphrase", "secret_file", "service", "snapshot"),
        *("file_operations", "space_operations", "conditions"),
        *("caches", "destinations", "dispatcher", "due", "priorities", "retention"),
        *("api", "schedule", "sources"),  # their packages
        *("errors", "repository", "backend"),  # the error classes
    }


def test_a_terminal_is_asked_for_the_passphrase_of_an_encrypted_backup_only(machine):
    def typing(text, *words):
        terminal, device = os.openpty()
        with subprocess.Popen(
            [*PROGRAM, "-c", machine.config, "backup", *words],
            stdin=device,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            start_new_session=True,
        ) as process:
            assert process.stderr.read(10) == b"Passphrase"
            os.write(terminal, text.encode() + b"\n")
            output = b"".join(process.communicate(timeout=60)).decode()
        os.close(terminal)
        os.close(device)
        return process.returncode, output

    chosen = os.environ | {"GARAGE_BACKUP_PASSPHRASE": "My own "}
    words = ("-c", machine.config, "backup", "create", machine.usb, "--encrypt")
    assert "My own" not in command(*words, env=chosen, check=True).stdout
    refused = command("backup", "list", machine.usb, stdin=subprocess.DEVNULL)
    assert refused.returncode == 1 and "Set GARAGE_BACKUP_PASSPHRASE" in refused.stderr
    code, output = typing("My own", "list", machine.usb)
    assert code == 1 and "passphrase" in output
    assert typing("My own ", "schedule", machine.usb)[0] == 0
    (scheduled,) = machine.asked("GetBackupStatus")["destinations"]
    assert scheduled["isEncrypted"] and scheduled["isPassphraseConfirmed"]


@simulated
async def test_a_lease_that_is_not_renewed_ends_the_hold_and_fails_the_run():
    host = SimHost()
    async with host.running() as node:
        server = remote.SourceServer(node.service, host.entropy)
        leases = node.node.storage.blocks.store.leases
        await node.put(a=content(1))
        block = first_block(content(1))
        session, *_ = await server.handle([None, "open", remote.PROTOCOL])
        await server.handle([session, "begin", "/usb/backup", "/usb"])
        for _ in range(20):
            await server.handle([session, "renew"])
        assert await leases.is_held_by_backup(block)
        await server.handle([None, "open", remote.PROTOCOL])
        with pytest.raises(BackupFailed, match="Another backup"):
            await server.handle([None, "open", remote.PROTOCOL])
        await asyncio.sleep(remote.LEASE_SECONDS)
        assert not await leases.is_held_by_backup(block)
        with pytest.raises(BackupFailed, match="no longer holds the blocks"):
            await server.handle([session, "blocks", [bytes(32)]])


def test_a_failed_schedule_is_reported_until_a_run_succeeds(machine):
    folder, checker = machine.usb / "backup", Checker(document())

    def call(method, name, body=None):
        status, found = admin(machine, method, name, body)
        assert status == 200, found
        assert checker.faults(found, {"$ref": "#/components/schemas/BackupStatus"}, name) == []
        return found

    def metric(name):
        text = request(machine.admin_port, "GET", "/metrics").body.decode()
        return float(text.partition(f"\ngarage_lite_backup_{name} ")[2].split()[0])

    def has_sqlite():
        return "sqlite3" in Path(f"/proc/{machine.process.pid}/maps").read_text()

    assert admin(machine, "POST", remote.OPERATION, [None, "open"])[0] == 404
    assert admin(machine, "POST", "StartBackup")[0] == 400
    assert call("GET", "GetBackupStatus") and metric("failing") == 0 and not has_sqlite()
    for body in ({}, {"folder": str(folder)}, {"folder": "/proc/x", "intervalSeconds": 60}):
        assert admin(machine, "POST", "SetBackupSchedule", body)[0] == 400
    call("POST", "SetBackupSchedule", {"folder": str(folder), "intervalSeconds": 3600})
    until(lambda: (found := call("GET", "GetBackupStatus"))["lastGood"] and not found["isRunning"])
    assert metric("last_success_timestamp_seconds") > 0 == metric("failing") and has_sqlite()
    folder.rename(machine.usb / "unplugged")
    failed = command("-c", machine.config, "backup", "run")
    assert failed.returncode == 1 and "missing or empty" in failed.stdout
    assert "scheduled backup of" in command("-c", machine.config, "troubles").stdout
    assert metric("failing") == 1 and not folder.exists()
    (machine.usb / "unplugged").rename(folder)
    assert call("POST", "StartBackup")["isRunning"]
    until(lambda: call("GET", "GetBackupStatus")["lastError"] is None)
    assert call("POST", "SetBackupSchedule", {"remove": True})["schedule"] is None


def test_a_long_run_can_be_watched_read_beside_and_paused(machine):
    folder, checker = str(machine.usb / "backup"), Checker(document())

    def shown():
        found = admin(machine, "GET", "GetBackupStatus")[1]
        assert checker.faults(found, {"$ref": "#/components/schemas/BackupStatus"}, "") == []
        return found["destinations"][0]

    def backup(*arguments):
        return command("-c", machine.config, "backup", *arguments)

    machine.call("PUT", "old", b"kept")
    machine.cli("backup", "schedule", folder)
    machine.cli("backup", "run")
    machine.cli("backup", "schedule", folder, "--bandwidth", "10K")
    machine.call("PUT", "new", os.urandom(3_000_000))
    machine.call("DELETE", "old")
    admin(machine, "POST", "StartBackup")
    until(lambda: shown()["state"] == "running" and snapshots(machine))
    assert "old" in backup("browse", folder, BUCKET).stdout
    assert backup("verify", folder).returncode == 0
    assert backup("restore-files", folder, BUCKET, "--key", "old").returncode == 0
    assert machine.call("GET", "old") == b"kept"
    until(lambda: shown()["state"] == "running")

    assert "are paused" in backup("pause").stdout
    until(lambda: not snapshots(machine))
    machine.stop()
    machine.start()
    assert "Paused:" in backup("status").stdout
    refused = backup("run", folder)
    assert refused.returncode == 1 and "backup resume" in refused.stderr
    machine.cli("backup", "schedule", folder, "--bandwidth", "0")
    assert shown()["state"] == "paused" and shown()["isRunRequested"]
    machine.cli("backup", "resume", folder)
    until(lambda: not shown()["isRunRequested"])
    assert (shown()["lastGood"]["objects"], shown()["lastError"]) == (2, None)


def test_secrets_from_files_and_the_environment_come_back(machine, monkeypatch):
    machine.stop()
    secrets = machine.directory / "secrets"
    secrets.mkdir()
    (secrets / "token").write_text("admin-token-of-a-test\n")
    (secrets / "token").chmod(0o600)
    text = machine.config.read_text()
    secret = re.search(r'rpc_secret = "(.*)"\n', text)
    text = text.replace(secret[0], "").replace('"admin-token-of-a-test"', f'"{secrets}/token"')
    certificate, key = make_certificate(secrets, "console")
    console = f'[console]\ntls_certificate = "{certificate}"\ntls_key = "{key}"\n'
    machine.config.write_text(text.replace("admin_token", "admin_token_file") + console)
    tls = [path.read_bytes() for path in (certificate, key)]
    with monkeypatch.context() as environment:
        environment.setenv("GARAGE_RPC_SECRET", secret[1])
        environment.setenv("GARAGE_METRICS_TOKEN", "for-metrics")
        machine.start()
        machine.cli("backup", "create", str(machine.usb))
    refused = command("-c", machine.config, "backup", "restore", machine.usb)
    assert refused.returncode == 1 and "A node is running" in refused.stderr
    machine.wipe()
    assert (
        f"-c {machine.config} server"
        in command("backup", "restore", machine.usb, check=True).stdout
    )
    machine.start()
    assert [path.read_bytes() for path in (certificate, key)] == tls
    assert admin(machine, "GET", "ListBuckets")[0] == 200
    assert request(machine.admin_port, "GET", "/metrics").status == 403
    assert "photos" in machine.cli("bucket", "list")


def test_a_schedule_survives_an_update_and_its_rollback(released_tree, tmp_path):  # noqa: F811
    node, old, new = TreeNode(tmp_path / "node", copies=1), tmp_path / "old", tmp_path / "new"

    def restart_with(tree):
        node.stop()
        node.tree = tree
        node.start()
        return node.asked("GetBackupStatus")

    def has_backed_up():
        return (found := node.asked("GetBackupStatus"))["lastGood"] and not found["isRunning"]

    node.tree = released_tree
    with node.running(stop=False):
        node.asked("SetBackupSchedule", {"folder": str(old), "intervalSeconds": 3600})
        until(has_backed_up)
        before = node.asked("GetBackupStatus")["schedule"]
        status = restart_with(ROOT)
        assert status["schedule"] == before
        further = {"destination": str(new), "add": True, "encrypt": True, "passphrase": "mine"}
        node.asked("SetBackupSchedule", further)
        assert node.cli("backup", "run").count("Keeps:") == 2
        for tree in (released_tree, ROOT):
            kept, added = restart_with(tree)["destinations"]
            assert (kept["destination"], kept["isEncrypted"]) == (str(old), False)
            assert (added["destination"], added["isEncrypted"]) == (str(new), True)
            assert kept["lastGood"] and added["lastGood"]
