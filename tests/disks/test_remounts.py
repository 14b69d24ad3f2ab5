"""The check of a file system that failed: the appliance and the privileged service's operations,
with simulated commands. test_remounts_real.py has real ones."""

import errno
import os
from types import SimpleNamespace

import pytest

from garage_lite.appliance.remounts import (
    HISTORY_NAME,
    PERIOD_SECONDS,
    SETTLE_SECONDS,
    CheckHistory,
    Remounts,
)
from garage_lite.core.disk.fs.files import JournalFile
from garage_lite.core.disk.monitor import Disks
from garage_lite.core.health.disks import DiskEvent, DiskRole, DiskState
from garage_lite.core.records import pack, unpack
from garage_lite.privileged import disks as host_disks
from garage_lite.privileged.commands import CommandResult
from garage_lite.privileged.protocol import Refused, encode_line, read_request
from garage_lite.privileged.server import operation_handlers
from tests.disks.machine import HandClock, SystemFiles
from tests.privileged.host import SimBox

FIRST, ADDED, BACKUP = "/srv/disk-0000000a", "/srv/disk-0000000b", f"/srv/backup-{'c' * 16}"
EIO = OSError(errno.EIO, "Input/output error")
EROFS = OSError(errno.EROFS, "Read-only file system")


class Machine(SimBox):
    """A box with three mounted disks. It is also the appliance, its node and its client."""

    is_working_offline, is_supervised, is_dead, e2fsck_status = False, True, False, 0

    def __init__(self, tmp_path):
        super().__init__()
        self.system_files, self.time = SystemFiles(tmp_path), HandClock()
        self.mounted, self.told, self.restarts, self.open_by_others = {}, [], 0, set()
        for path in (FIRST, ADDED, BACKUP):
            self.install(path)
            self.mount(path)
        found = host_disks.Disks(self, host_disks.Owner(1, 1))
        self.handlers, self.node = operation_handlers(found, None, None), None

    def install(self, path, file_system="ext4"):
        unit = f"{host_disks.UNITS}/{host_disks.systemd_escape(path)}.mount"
        self.files[unit] = host_disks.mount_unit(path, path[-1], file_system)

    def mount(self, path, mode="rw"):
        self.mounted[path] = mode
        self.system_files.mount(path, f"8:{ord(path[-1])}", "ext4", f"/dev/sd{path[-1]}", mode)
        self.system_files.write(f"{path}/data/marker", "")

    def is_free(self, device):
        return not any(path[-1] == device[-1] for path in self.mounted)

    def run(self, *words, given="", seconds=60):
        words, status = words[5:] if words[0] == "systemd-run" else words, 0
        self.ran.append(words)
        match words:
            case ("dd", *_):
                status = int(self.is_dead)
            case ("umount", path):
                status = int(path in self.open_by_others or bool(self.node and path != BACKUP))
                if not status:
                    del self.mounted[path]
                    self.system_files.unmount(path)
            case ("e2fsck", "-p", device):
                assert self.is_free(device)
                status, self.is_dead = self.e2fsck_status, self.e2fsck_status == 8
            case ("systemctl", "start", unit):
                self.mount(
                    f"/{unit.removesuffix('.mount')}".replace("-", "/").replace(r"\x2d", "-")
                )
            case ("mount", _, options, _, path):
                self.mount(path, options.rpartition(",")[2])
        return CommandResult(status, "", "")

    async def call(self, operation, **arguments):
        request = read_request(encode_line({"verb": operation, **arguments}))
        return self.handlers[operation](**request.arguments)

    async def tell(self, kind, path, reason, attempt, limit):
        self.told.append((kind.name, path, attempt))

    def restart_now(self):
        self.restarts += self.is_supervised
        self.is_restarting = self.is_supervised
        return self.is_supervised

    async def start_process(self):
        self.node, self.is_restarting = None, False
        self.remounts = Remounts(self.system_files, "/card", self.time, self, self, self.tell)
        await self.remounts.start_requested()
        self.obstacle_at_start = self.remounts.obstacle
        await self.resume()
        await self.remounts.tasks.wait()

    async def resume(self):
        if self.remounts.obstacle or self.mounted.get(FIRST) != "rw":
            return
        disks, self.store = Disks(self.system_files, self.time), SimpleNamespace(failed="")
        self.metadata = disks.add(DiskRole.METADATA, f"{FIRST}/data", "meta")
        self.added = disks.add(DiskRole.DATA, f"{ADDED}/data", "added")
        self.backup = disks.add(DiskRole.BACKUP, f"{BACKUP}/data", "backup")
        self.foreign = disks.add(DiskRole.DATA, "/mnt/own/data", "foreign")
        for disk in disks:
            disk.is_present = lambda: True
        config = SimpleNamespace(metadata_dir=self.metadata.path)
        metadata = SimpleNamespace(status=lambda: self.store)
        self.node = SimpleNamespace(disks=disks, config=config, metadata=metadata)

    async def wait(self, steps=4, seconds=SETTLE_SECONDS):
        for _ in range(steps):
            self.time.seconds += seconds
            await self.remounts.step()
            await self.remounts.tasks.wait()
            if self.is_restarting:
                await self.start_process()

    @property
    def checks(self):
        return sum(words[:2] == ("e2fsck", "-p") for words in self.ran)


@pytest.fixture
async def box(tmp_path):
    machine = Machine(tmp_path)
    await machine.start_process()
    return machine


async def test_the_first_disk_is_checked_once_it_answers_and_is_then_failing(box):
    box.is_dead, box.store.failed = True, "sync failed"
    box.metadata.note_error(EIO, is_write=True)
    box.metadata.note_write()  # A test write succeeds, but the store takes no more.
    await box.wait()
    assert (box.restarts, box.checks, box.told) == (0, 0, [])
    box.is_dead = False
    await box.wait(6)
    assert (box.restarts, box.checks, box.told) == (1, 1, [("disk_remounted", FIRST, 1)])
    assert "is being checked" in box.obstacle_at_start
    assert (box.metadata.state, box.added.state) == (DiskState.FAILING, DiskState.WORKING)
    box.metadata.note(DiskEvent.ACKNOWLEDGED)
    await box.wait()
    assert box.metadata.state is DiskState.WORKING


async def test_the_node_does_not_wait_for_an_added_disk_or_restart_for_a_backup_disk(box):
    box.backup.note_error(EIO, is_write=True)
    await box.wait(8)
    assert (box.restarts, box.checks, box.backup.state) == (0, 1, DiskState.FAILING)
    box.added.note_error(EROFS, is_write=True)
    await box.wait()
    assert (box.restarts, box.obstacle_at_start, box.added.state) == (1, "", DiskState.FAILING)
    assert box.told == [("disk_remounted", BACKUP, 1), ("disk_remounted", ADDED, 1)]


async def test_what_a_new_mount_would_not_help_is_left_alone(box):
    box.foreign.note_error(EIO, is_write=True)
    box.metadata.note_error(EIO, is_write=False)
    box.added.note(DiskEvent.WRITE_REFUSED, "Permission denied")
    box.backup.note_error(EIO, is_write=True)
    box.system_files.unmount(BACKUP)  # by its owner
    await box.wait()
    assert not box.ran
    box.added.note_error(EIO, is_write=True)
    await box.wait(1)
    box.added.note_write()
    await box.wait()
    assert not (box.restarts or box.checks or box.told)


async def test_a_missing_permission_is_told_from_a_read_only_file_system(box):
    box.added.note(DiskEvent.FOUND_READ_ONLY)
    await box.wait()
    assert not box.ran
    box.mount(ADDED, "ro")
    await box.wait()
    assert box.checks == 1


async def test_the_limit_survives_restarts_a_wrong_clock_and_waiting(box):
    for _ in range(5):
        box.time.offset_s += 2 * PERIOD_SECONDS
        await box.start_process()
        box.added.note_error(EROFS, is_write=True)
        await box.wait()
    await box.wait(3, PERIOD_SECONDS)
    assert [each[::2] for each in box.told] == [
        *(("disk_remounted", attempt) for attempt in (1, 2, 3)),
        ("disk_given_up", 3),
    ]
    assert (box.checks, box.restarts) == (3, 3) and box.node is not None


def test_checks_stop_counting_after_a_week_of_working():
    history = CheckHistory()
    for _ in range(3):
        history = history.after_working(86_400).with_check(has_metadata=False)
    history = unpack(CheckHistory, pack(history))
    assert not history.after_working(5 * 86_400 - 1).may_check
    assert history.after_working(5 * 86_400).may_check


async def test_a_disk_that_needs_a_person_is_mounted_for_reading(box):
    box.e2fsck_status = 4
    for _ in range(2):
        box.added.note_error(EROFS, is_write=True)
        await box.wait()
    assert (box.checks, box.mounted[ADDED], box.told) == (1, "ro", [("disk_given_up", ADDED, 1)])


async def test_a_disk_that_drops_out_during_its_check_gets_another(box):
    box.e2fsck_status = 8
    box.metadata.note_error(EROFS, is_write=True)
    await box.wait()
    assert box.node is None and box.told == [("disk_check_failed", FIRST, 1)]
    box.e2fsck_status, box.is_dead = 1, False
    await box.start_process()
    await box.wait()
    assert box.node is not None and box.told[1:] == [("disk_remounted", FIRST, 2)]


@pytest.mark.parametrize("is_supervised", [True, False])
async def test_a_disk_that_another_program_uses_stays_mounted(box, is_supervised):
    box.open_by_others, box.is_supervised = {ADDED}, is_supervised
    box.added.note_error(EROFS, is_write=True)
    await box.wait(3)
    assert box.told == [("disk_check_failed", ADDED, 1)]
    assert (box.checks, box.mounted[ADDED]) == (0, "rw") and box.node is not None


async def test_a_start_that_fails_on_the_file_system_is_repeated_after_a_check(box):
    box.node, error = None, RuntimeError("can't start")
    box.remounts.note_failed_start(error, f"{FIRST}/meta")
    await box.wait()
    assert not box.ran
    error.__context__ = EROFS
    box.remounts.note_failed_start(error, f"{FIRST}/meta")
    await box.wait()
    assert (box.restarts, box.checks) == (0, 1) and box.node is not None


async def test_no_check_is_made_that_the_card_cannot_count(box):
    box.system_files.write("/card", "not a directory")
    box.added.note_error(EROFS, is_write=True)
    await box.wait()
    assert (box.restarts, box.checks) == (0, 0)


@pytest.mark.parametrize("text", ["{", "[1]", '{"disk-0000000b": [1]}'])
async def test_a_damaged_history_does_not_stop_the_box(box, text):
    box.system_files.write(f"/card/{HISTORY_NAME}.json", text)
    await box.start_process()
    assert box.node is not None


async def test_the_service_checks_only_the_mounts_of_the_box(box):
    box.install(BACKUP, "exfat")
    codes = {"../etc": "malformed", "disk-0000000d": "foreign", BACKUP[5:]: "foreign"}
    for name, code in codes.items():
        with pytest.raises(Refused) as refused:
            await box.call("check_file_system", mount=name)
        assert refused.value.code == code
    assert not box.ran
    box.install(BACKUP, "btrfs")
    assert await box.call("check_file_system", mount=BACKUP[5:]) == "unchecked"
    assert (box.checks, box.mounted[BACKUP]) == (0, "rw")


def test_a_log_can_be_closed_while_its_write_error_is_remembered(tmp_path):
    path = tmp_path / "log"
    path.write_bytes(bytes(4096))
    file = JournalFile(os.open(path, os.O_RDONLY), direct=False)
    with pytest.raises(OSError) as remembered:
        file.write_at(0, [bytes(4096)])
    file.close()
    assert remembered.value.errno == errno.EBADF
