"""Removing a data disk of a real node, as its owner would."""

import contextlib
import os
import re
import shutil
from pathlib import Path

import pytest

from garage_lite.appliance.disk_room import check_room
from garage_lite.core.disk.pack.compaction import RESERVE_MIB
from garage_lite.core.limits import MIB
from garage_lite.services.backup.host import Host
from garage_lite.web.console.state.disk_job import DiskPlan, DoubtfulTarget
from tests.cluster.load import BUCKET as CLUSTER_BUCKET
from tests.cluster.load import ask, client_of
from tests.cluster.processes import process_cluster
from tests.services.backup.machine import BUCKET, Machine, command
from tests.support.stored_blocks import file_contents, pack_bytes, pack_files, stored_blocks
from tests.support.waiting import until
from tests.web.admin.checked_calls import CHECKER

VERSIONING = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"


def restart_with(node, *names, read_only=None):
    entries = [f'{{path = "{node.directory}/{name}", capacity = "1T"}}' for name in names]
    if read_only:
        entries.append(f'{{path = "{node.directory}/{read_only}", read_only = true}}')
    if node.process is not None:
        node.stop()
    text = node.config.read_text()
    node.config.write_text(re.sub("(?m)^data_dir = .*", f"data_dir = [{','.join(entries)}]", text))
    node.start()


def corrupt(directory, content):
    (path,) = [each for each in pack_files(directory) if content[:64] in each.read_bytes()]
    with path.open("r+b") as file:
        file.seek(path.read_bytes().index(content[:64]))
        file.write(bytes(64))


def job_of(node):
    (answer,) = node.asked("GetDiskJobs?node=self")["success"].values()
    (job,) = answer["jobs"]
    assert CHECKER.faults(job, {"$ref": "#/components/schemas/DiskJob"}, "job") == []
    return job


@pytest.fixture
def machine(tmp_path):
    machine = Machine(tmp_path)
    try:
        machine.set_up()
        yield machine
    finally:
        machine.kill()


@pytest.mark.tier("slow")
def test_versions_and_encrypted_objects_survive_the_removal(machine):
    old, versions = machine.directory / "data", {}
    with contextlib.closing(machine.client()) as client:
        assert client.call("PUT", BUCKET, "", "versioning=", VERSIONING).status == 200
        for headers in ({}, {"x-amz-server-side-encryption": "AES256"}, {}):
            body = os.urandom(2_500_000)
            reply = client.call("PUT", BUCKET, "film", "", body, headers)
            versions[reply.headers["x-amz-version-id"]] = body
        reply = client.call("PUT", BUCKET, "gone", "", os.urandom(3_000_000))
        client.call("DELETE", BUCKET, "gone", f"versionId={reply.headers['x-amz-version-id']}")
    refused = command("-c", machine.config, "disk", "remove", old)
    assert refused.returncode == 1 and "no other disk" in refused.stderr
    restart_with(machine, "data", "new")
    before = file_contents(old / "packs")
    for _ in range(2):
        said = machine.cli("disk", "remove", f"{old}/", "--to", str(machine.directory / "new"))
        assert f"no longer uses {old}" in said and "it also holds the metadata" in said
    assert not job_of(machine)["canUnplug"] and file_contents(old / "packs") == before
    until(lambda: f"has moved its files out of {old}" in machine.cli("events"), 90)
    shutil.rmtree(old)
    for names in (("data", "new"), ("new",)):
        restart_with(machine, *names)
        with contextlib.closing(machine.client()) as client:
            for version, body in versions.items():
                assert client.call("GET", BUCKET, "film", f"versionId={version}").body == body
    machine.stop()
    machine.cli("doctor")


@pytest.mark.tier("slow")
def test_holes_are_kept_by_the_recipe_of_garage(machine):
    old, kept = machine.directory / "data", os.urandom(100_000)
    machine.call("PUT", "kept", kept)
    machine.stop()
    (pack,) = pack_files(old)
    os.truncate(pack, 50_000_000)
    restart_with(machine, "new", read_only="data")
    machine.cli("repair", "--yes", "rebalance")
    until(lambda: re.search(r"Done +Block rebalance", machine.cli("worker", "list")))
    assert pack_bytes(machine.directory / "new") < 1_000_000
    machine.stop()
    shutil.rmtree(old)
    restart_with(machine, "new")
    assert machine.call("GET", "kept") == kept


@pytest.mark.tier("slow")
def test_a_backup_heals_what_it_has_and_the_rest_is_named(machine):
    old, folder = machine.directory / "data", machine.usb / "backup"
    saved, unsaved = os.urandom(100_000), os.urandom(100_000)
    machine.call("PUT", "saved.jpeg", saved)
    machine.asked("SetBackupSchedule", {"folder": str(folder), "intervalSeconds": 86_400})
    until(lambda: (now := machine.asked("GetBackupStatus"))["lastGood"] and not now["isRunning"])
    machine.call("PUT", "unsaved.jpeg", unsaved)
    machine.stop()
    corrupt(old, saved)
    corrupt(old, unsaved)
    folder.rename(machine.usb / "away")
    restart_with(machine, "data", "new")
    machine.cli("disk", "remove", str(old), "--no-wait")
    waiting = f"restoring 0 of 2 unreadable blocks. Waiting: The backup in {folder} can't be read"
    until(lambda: waiting in machine.cli("disk", "status"))
    machine.cli("disk", "cancel", str(old))
    assert job_of(machine)["state"] == "canceled"
    machine.cli("disk", "remove", str(old), "--no-wait")
    machine.stop()
    (machine.usb / "away").rename(folder)
    machine.start()
    done = command("-c", machine.config, "disk", "remove", old)
    assert done.returncode == 1 and f"\n  {BUCKET}/unsaved.jpeg\n" in done.stdout
    job = job_of(machine)
    assert (job["unreadableBlocks"], job["healedBlocks"], job["lostFileCount"]) == (2, 1, 1)
    assert machine.call("GET", "saved.jpeg") == saved
    until(lambda: f"{BUCKET}/unsaved.jpeg" in machine.cli("loss", "list"))


@pytest.mark.tier("cluster")
@pytest.mark.parametrize("fault", ["corrupt", "gone"])
def test_peers_heal_once_they_are_back(tmp_path, fault):
    with process_cluster(tmp_path, 2, 2) as cluster:
        cluster.start()
        node, peer = cluster.nodes
        old, content = node.directory / "data", os.urandom(100_000)
        assert ask(node, cluster.key, "PUT").status == 200
        with contextlib.closing(client_of(node, cluster.key)) as client:
            assert client.call("PUT", CLUSTER_BUCKET, "photo", body=content).status == 200
        cluster.settle()
        peer.stop()
        restart_with(node, "data", "new")
        node.stop()
        corrupt(old, content) if fault == "corrupt" else shutil.rmtree(old)
        node.start()
        node.cli("disk", "remove", str(old), "--no-wait", *["--gone", "--yes"] * (fault == "gone"))
        until(lambda: "not connected" in (job_of(node)["error"] or ""))
        peer.start()
        until(lambda: job_of(node)["state"] == "finished", 90)
        job = job_of(node)
        assert (job["unreadableBlocks"], job["healedBlocks"], job["lostFiles"]) == (1, 1, [])
        assert stored_blocks(node.directory / "new").keys() == peer.stored_blocks()


@pytest.mark.tier("slow")
def test_a_backup_beside_the_files_is_a_warning_even_while_it_is_paused(machine):
    def warning():
        done = command("-c", machine.config, "troubles")
        return not done.returncode and f"The backup in {folder} is on the same disk" in done.stderr

    folder = machine.usb / "backup"
    assert not warning()
    machine.asked("SetBackupSchedule", {"folder": str(folder), "intervalSeconds": 86_400})
    until(warning)
    machine.cli("backup", "pause")
    machine.stop()
    machine.start()
    until(warning)
    machine.asked("SetBackupSchedule", {"destination": str(folder), "remove": True})
    assert not warning()


@pytest.mark.tier("slow")
def test_a_lost_disk_needs_room_for_what_can_come_back(machine):
    def check(free_mib, text, force=False):
        host = Host()
        host.files.free_bytes, host.files.total_bytes = lambda _: free_mib * MIB, lambda _: 0
        plan = DiskPlan(str(old), str(old), f"{machine.served}/data", is_missing=True)
        check_room(host, text, plan, [plan.target], force=force)

    old, text = machine.directory / "data", machine.config.read_text()
    machine.call("PUT", "saved", os.urandom(3 * MIB))
    check(RESERVE_MIB, text)  # Without a backup, nothing comes back.
    machine.asked("SetBackupSchedule", {"folder": str(machine.usb), "intervalSeconds": 86_400})
    until(lambda: (now := machine.asked("GetBackupStatus"))["lastGood"] and not now["isRunning"])
    machine.call("PUT", "unsaved", os.urandom(3 * MIB))
    in_cluster = text.replace("replication_factor = 1", "replication_factor = 3")
    for then in (machine.stop, bool):
        for config, needed_mib in ((text, 3), (in_cluster, 6)):
            check(RESERVE_MIB + needed_mib + 1, config)
            with pytest.raises(DoubtfulTarget, match="too little free space"):
                check(RESERVE_MIB + needed_mib - 1, config)
            check(RESERVE_MIB, config, force=True)
        then()


@pytest.mark.tier("slow")
def test_a_running_backup_lets_go_of_the_old_disk_and_finishes(machine):
    def held():
        found = []
        for link in Path(f"/proc/{machine.process.pid}/fd").iterdir():
            with contextlib.suppress(FileNotFoundError):
                found.append(link.readlink())
        return [path for path in found if path.is_relative_to(old)]

    def backed_up():
        status = machine.asked("GetBackupStatus")
        return not status["isRunning"] and status["lastGood"]

    old, schedule = machine.directory / "data", {"destination": str(machine.usb), "add": True}
    machine.asked("SetBackupSchedule", {**schedule, "bandwidth": "4M"})
    until(backed_up)  # Its cache is now on the old disk.
    restart_with(machine, "data", "new")
    machine.call("PUT", "film", os.urandom(40 * MIB))
    machine.asked("StartBackup", {})
    until(held)
    machine.asked("RemoveDisk?node=self", {"disk": str(old)})
    until(lambda: job_of(machine)["state"] == "finished", 90)
    assert held() == [] and machine.asked("GetBackupStatus")["isRunning"]
    assert until(backed_up, 90)["objects"] == 1
    assert machine.asked("GetBackupStatus")["lastError"] is None
