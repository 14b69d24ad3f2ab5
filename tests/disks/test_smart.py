"""SMART: what a report means, how smartctl is asked, and when."""

import asyncio
import json
import os
import sys
import threading

import pytest

from garage_lite.core.disk.fs.mounts import drives_holding
from garage_lite.core.disk.monitor import Disks
from garage_lite.core.health.disks import DiskEvent, DiskRole, DiskState
from garage_lite.core.health.smart import (
    DAY_SECONDS,
    RETRY_SECONDS,
    STALE_SECONDS,
    Reading,
    Verdict,
    reading_of,
    warning_of,
)
from garage_lite.core.text.message import code_of
from garage_lite.privileged.client import PrivilegedClient
from garage_lite.privileged.commands import CommandResult, LocalSystem
from garage_lite.privileged.protocol import Refused
from garage_lite.privileged.smart import read_smart
from garage_lite.server.smart import SmartWatcher, ask_drive
from garage_lite.web.server_messages import translate_message
from tests.disks.machine import HandClock, SystemFiles
from tests.privileged.host import SimBox, SimDisk, SimPrivilegedService
from tests.support.waiting import until_async

GOOD = {"model_name": "WD20EZRZ", "smart_status": {"passed": True}}
PASSED, ASLEEP = Reading(Verdict.PASSED), Reading(Verdict.ASLEEP)


def ata(id, name, value, **more):
    row = {"id": id, "name": name, "raw": {"value": value}} | more
    return GOOD | {"ata_smart_attributes": {"table": [row]}}


def nvme(**log):
    passed = {"smart_status": {"passed": not log.get("critical_warning")}}
    return passed | {"nvme_smart_health_information_log": log}


def warned(text):
    return Reading(Verdict.WARNING, text)


def said(text):
    return {"smartctl": {"messages": [{"string": text}]}}


@pytest.mark.parametrize(
    ("report", "warning"),
    [
        (GOOD, ""),
        (ata(9, "Power_On_Hours", 70_000), ""),
        (ata(198, "Host_Reads_GiB", 900), ""),
        (ata(190, "Airflow_Temperature_Cel", 40, when_failed="past"), ""),
        (ata(5, "Reallocated_Sector_Ct", 0, raw={"value": 2 << 32, "string": "0 (2 0)"}), ""),
        (nvme(percentage_used=99, media_errors=0), ""),
        ({"smart_status": {"passed": False}}, "failed self-assessment"),
        (ata(3, "Spin", 0, when_failed="now", flags={"prefailure": 1}), "failed self-assessment"),
        (ata(5, "Reallocated_Sector_Ct", 16), "16 reallocated sectors"),
        (ata(197, "Current_Pending_Sector", 1), "1 pending sector"),
        (ata(198, "Offline_Uncorrectable", 2), "2 uncorrectable sectors"),
        (GOOD | {"scsi_grown_defect_list": 3}, "3 reallocated sectors"),
        (nvme(critical_warning=5), "degraded reliability, spare blocks running out"),
        (nvme(critical_warning=0x20), "failed self-assessment"),
        (nvme(percentage_used=104, media_errors=7), "7 media errors, write endurance used up"),
    ],
)
def test_what_deserves_a_warning(report, warning):
    reading = reading_of(report)
    assert reading[:2] == (Verdict.WARNING if warning else Verdict.PASSED, warning)
    if warning:
        assert warning_of([reading], "") == f"SMART: {warning}"
        french = translate_message("fr", warning_of([reading], ""))
        assert not any(each in french for each in warning.split(", "))


def test_a_warning_changes_only_for_the_worse():
    known = "SMART: 8 pending sectors, 1 reallocated sector"
    for same in ("8 pending sectors, 1 reallocated sector", "1 pending sector"):
        assert warning_of([warned(same), PASSED], known) == known
    for worse in ("9 pending sectors", "2 reallocated sectors", "failed self-assessment"):
        assert warning_of([warned(worse)], known) == f"SMART: {worse}"
    assert warning_of([warned("5 pending sectors")] * 2, known) == "SMART: 10 pending sectors"
    assert warning_of([PASSED, ASLEEP], known) == ""


class Smartctl(SimBox):
    """Answers each run of smartctl with the next of `answers`, an exit status and a report."""

    def __init__(self, *answers):
        super().__init__(SimDisk("sda"))
        self.answers = list(answers)

    def run(self, *words, given="", seconds=60):
        self.ran.append(words[5:-1])
        status, report = self.answers.pop(0)
        return CommandResult(status, json.dumps(report), "")


GENTLY = ("--nocheck=standby,3,5",)
STANDBY = (3, said("Device is in STANDBY mode, exit(3)"))
CANNOT_TELL = (5, said("CHECK POWER MODE not implemented, exit(5)"))
OLD_VERSION = (1, said("=======> INVALID ARGUMENT TO -n: standby,3,5"))
BRIDGE = (1, said("/dev/sda: Unknown USB bridge [0x1234:0x5678 (0x100)]"))


@pytest.mark.parametrize(
    ("answers", "is_active", "verdict", "options"),
    [
        ([(0, GOOD)], False, Verdict.PASSED, [GENTLY]),
        ([STANDBY], True, Verdict.ASLEEP, [GENTLY]),
        ([CANNOT_TELL], False, Verdict.ASLEEP, [GENTLY]),
        ([OLD_VERSION], False, Verdict.ASLEEP, [GENTLY]),
        ([CANNOT_TELL, (4, GOOD)], True, Verdict.PASSED, [GENTLY, ()]),
        ([BRIDGE, (0, GOOD)], False, Verdict.PASSED, [GENTLY, ("--device=sat", *GENTLY)]),
        ([(2, said("open device: Permission denied"))], True, Verdict.UNKNOWN, [GENTLY]),
        ([(0, {})], True, Verdict.UNKNOWN, [GENTLY]),
        ([(0, ["no report"])], True, Verdict.FAILED, [GENTLY]),
    ],
)
def test_smartctl_wakes_no_drive_and_unknown_is_not_passed(answers, is_active, verdict, options):
    box = Smartctl(*answers)
    assert (read_smart(box, "sda", is_active).verdict, box.ran) == (verdict, options)


@pytest.mark.parametrize(
    ("drive", "model", "answers", "code"),
    [
        ("sda", "", [STANDBY], "asleep"),
        ("sda", "", [(2, said("Read Device Identity failed: scsi error"))], "silent"),
        ("sda", "", [(4, {"smart_support": {"available": False, "enabled": False}})], "silent"),
        ("sda", "", [(0, {"smart_support": {"available": True, "enabled": False}})], "off"),
        ("sda", "", [(2, said("Smartctl open device: /dev/sda: Permission denied"))], "denied"),
        ("sda", "", [(2, said("Smartctl open device: /dev/sda: No such device"))], "closed"),
        ("sda", "QEMU HARDDISK", [(0, GOOD)], "virtual"),
        ("vda", "", [(1, said("/dev/vda: Unable to detect device type"))], "virtual"),
        ("mmcblk0", "", [], "card"),
    ],
)
async def test_the_service_says_why_there_is_no_result(drive, model, answers, code, tmp_path):
    box = Smartctl(*answers)
    box.plug(SimDisk(drive))
    box.files[f"/sys/block/{drive}/device/model"] = model
    service = SimPrivilegedService(tmp_path / "sock", box, {os.getuid()}, idle=300)
    reading = await ask_drive(PrivilegedClient(service.path), None, drive, False)
    await asyncio.to_thread(service.end)
    assert not reading.is_conclusive and code_of(reading.detail) == f"smart.{code}"
    assert translate_message("fr", reading.detail) != reading.detail


def test_only_a_whole_disk_is_read():
    box = SimBox(SimDisk("sda"))
    assert read_smart(box, "null", True).verdict is Verdict.FAILED and not box.ran


async def test_a_node_without_the_service_uses_smartctl_if_it_has_one(tmp_path):
    box, absent = SimBox(SimDisk("sda", smart=GOOD)), PrivilegedClient(str(tmp_path / "none"))
    assert await ask_drive(absent, box, "sda", False) == (Verdict.PASSED, "", "WD20EZRZ")
    box.missing = {"smartctl"}
    reading = await ask_drive(None, box, "sda", False)
    assert reading[:2] == (Verdict.UNKNOWN, "smartctl is not installed")


async def test_a_hung_smartctl_does_not_block_the_service(tmp_path):
    answers, begun = threading.Event(), threading.Event()

    class Hanging(SimBox):
        def run(self, *words, **options):
            if words[-1] == "/dev/sda":
                begun.set()
                answers.wait()
            return super().run(*words, **options)

    box = Hanging(SimDisk("sda", smart=GOOD), SimDisk("sdb", smart=GOOD))
    service = SimPrivilegedService(tmp_path / "sock", box, {os.getuid()}, idle=300)
    client = PrivilegedClient(service.path)
    hung = asyncio.create_task(ask_drive(client, None, "sda", False))
    await until_async(begun.is_set)
    assert (await ask_drive(client, None, "sda", False)).verdict is Verdict.FAILED
    assert (await ask_drive(client, None, "sdb", False)).verdict is Verdict.PASSED
    assert await client.call("ask_wifi") == {"interface": "wlan0"}
    answers.set()
    assert (await hung).verdict is Verdict.PASSED
    await asyncio.to_thread(service.end)


def test_a_command_that_outlives_its_kill_is_left_behind_once(monkeypatch):
    system, words = LocalSystem(), (sys.executable, "-Sc", "import time; time.sleep(60)")
    with monkeypatch.context() as patch:
        patch.setattr("subprocess.Popen.kill", lambda _: None)
        patch.setattr("garage_lite.privileged.commands._KILL_SECONDS", 0)
        with pytest.raises(Refused, match="took longer"):
            system.run(*words, seconds=0.01)
        with pytest.raises(Refused, match="does not respond"):
            system.run(*words)
    assert system.has_stuck_process()
    (process,) = system._stuck.values()
    process.kill()
    process.wait()
    assert not system.has_stuck_process()


def test_directories_are_traced_to_whole_disks(tmp_path):
    files = SystemFiles(tmp_path)
    for name in ("sda", "sdb", "sdc", "nvme0n1"):
        files.add_device(name)
        files.add_device(f"{name}p1", parent=name)
    files.add_device("md0", below=["sdap1", "sdbp1"])
    files.add_device("dm-0", below=["md0"])
    files.add_device("dm-1", below=["dm-0"], number="253:1")
    files.add_device("dm-2", below=["sdc"], mapper="vault")
    files.add_device("nvme0n1p2", parent="nvme0n1", number="259:2")
    for member in ("dm-2", "nvme0n1p1"):
        files.write(f"/sys/fs/btrfs/1234/devices/{member}", "")
    files.mount("/plain", "259:2", "ext4", "/dev/root")
    files.mount("/stack", "253:1", "xfs", "/dev/mapper/vg-data")
    files.mount("/pool", "0:40", "btrfs", "/dev/mapper/vault")
    files.mount("/net", "0:50", "nfs4", "nas:/sda")
    found = {path: drives_holding(files, path) for path in ("/plain", "/stack", "/pool", "/net")}
    assert list(found.values()) == [["nvme0n1"], ["sda", "sdb"], ["nvme0n1", "sdc"], []]


class World:
    """A watcher whose directories are named after their drives, such as /sda+sdb."""

    def __init__(self, tmp_path, **readings):
        self.files, self.clock, self.readings = SystemFiles(tmp_path), HandClock(), readings
        self.disks, self.asked = Disks(self.files, self.clock), []
        self.watcher = SmartWatcher(self.disks, self._ask, lambda disk: disk.path[1:].split("+"))

    def add(self, drives, role=DiskRole.DATA):
        return self.disks.add(role, f"/{drives}", f"{role}{drives}")

    async def _ask(self, name, is_active):
        self.asked.append((name, is_active))
        return self.readings[name]

    async def after(self, seconds):
        """Return the drives that a step asks after this time."""
        self.clock.seconds += seconds
        self.asked.clear()
        await self.watcher.step()
        await self.watcher.tasks.wait()
        return sorted(name for name, _ in self.asked)


async def test_each_drive_is_read_at_the_start_daily_when_added_and_after_errors(tmp_path):
    world = World(tmp_path, sda=PASSED, sdb=warned("2 pending sectors"))
    data, metadata = world.add("sda"), world.add("sda", DiskRole.METADATA)
    assert await world.after(15) == ["sda"]
    assert data.smart == metadata.smart == (("sda", PASSED, world.clock.now_ms()),)
    backup = world.add("sdb", DiskRole.BACKUP)
    assert await world.after(15) == ["sdb"] and world.asked == [("sdb", False)]
    assert (data.state, backup.state) == (DiskState.WORKING, DiskState.FAILING)
    world.clock.offset_s = -10 * DAY_SECONDS
    assert await world.after(DAY_SECONDS - 60) == []
    assert await world.after(60) == ["sda", "sdb"]
    for wait, asked in ((15, ["sda"]), (15, []), (RETRY_SECONDS, ["sda"])):
        data.error_count += 1
        assert await world.after(wait) == asked


async def test_a_sleeping_drive_is_read_once_it_has_been_used(tmp_path):
    world = World(tmp_path, sdb=ASLEEP)
    backup = world.add("sdb", DiskRole.BACKUP)
    assert await world.after(15) == ["sdb"]
    assert await world.after(8 * 3600) == []
    world.files.write("/sys/block/sdb/stat", "1 0 8 0 5 0 4000 0 0 0 0")
    world.readings["sdb"] = warned("failed self-assessment")
    assert await world.after(15) == ["sdb"] and world.asked == [("sdb", True)]
    assert backup.health.failure_signs == "SMART: failed self-assessment"


@pytest.mark.parametrize("verdict", [Verdict.ASLEEP, Verdict.FAILED])
async def test_an_old_result_gives_way_to_the_reason_why_there_is_no_new_one(tmp_path, verdict):
    world = World(tmp_path, sda=PASSED)
    disk = world.add("sda")
    for seconds, reading, shown in (
        (15, PASSED, Verdict.PASSED),
        (STALE_SECONDS - DAY_SECONDS, Reading(verdict), Verdict.PASSED),
        (DAY_SECONDS, Reading(verdict), verdict),
        (DAY_SECONDS, PASSED, Verdict.PASSED),
        (DAY_SECONDS, Reading(Verdict.UNKNOWN), Verdict.UNKNOWN),
        (STALE_SECONDS, ASLEEP, Verdict.UNKNOWN),
    ):
        world.readings["sda"] = reading
        await world.after(seconds)
        assert (disk.smart[0].reading.verdict, disk.state) == (shown, DiskState.WORKING)


async def test_a_warning_ends_only_when_every_drive_has_passed(tmp_path):
    world = World(tmp_path, sda=PASSED, sdb=ASLEEP)
    disk = world.add("sda+sdb")
    disk.note(DiskEvent.SMART_WARNED, "SMART: 8 pending sectors")  # from before a restart
    for verdict in (Verdict.ASLEEP, Verdict.UNKNOWN, Verdict.FAILED):
        world.readings["sdb"] = Reading(verdict)
        await world.after(DAY_SECONDS)
        assert disk.state is DiskState.FAILING
    world.readings["sdb"] = PASSED
    assert await world.after(RETRY_SECONDS) == ["sdb"]
    assert disk.state is DiskState.WORKING


async def test_an_acknowledged_disk_is_reported_again_only_if_it_gets_worse(tmp_path):
    world = World(tmp_path, sda=warned("8 pending sectors"))
    disk = world.add("sda")
    await world.after(15)
    disk.note(DiskEvent.ACKNOWLEDGED)
    for count, state in ((8, DiskState.WORKING), (3, DiskState.WORKING), (9, DiskState.FAILING)):
        world.readings["sda"] = warned(f"{count} pending sectors")
        await world.after(DAY_SECONDS)
        assert disk.state is state


async def test_another_drive_under_the_same_name_inherits_nothing(tmp_path):
    world = World(tmp_path, sdb=warned("8 pending sectors"))
    old = world.add("sdb", DiskRole.BACKUP)
    await world.after(15)
    world.disks.remove(old)
    world.files.mount("/other", "8:17", "ext4", "/dev/sdb1")
    world.readings["sdb"], new = PASSED, world.add("sdb", DiskRole.BACKUP)
    assert await world.after(15) == ["sdb"]
    assert new.state is DiskState.WORKING
