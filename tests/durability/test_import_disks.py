"""Imports real file systems on loop devices. `mount` stands in for systemd, and exFAT uses FUSE."""

import asyncio
import contextlib
import os
import subprocess
import threading
import time

import pytest

from garage_lite.privileged.commands import CommandResult, LocalSystem
from garage_lite.services.transfer.importing.record import FolderAccess
from garage_lite.services.transfer.importing.service import Imports
from tests.durability.small_disk import small_disk
from tests.privileged.host import SimBox, SimDisk, SimPrivilegedService
from tests.services.transfer.importing.folders import (
    before_reading,
    failures,
    importing_node,  # noqa: F401
    write_files,
)
from tests.support.requirements import require_programs, require_root

KINDS = {
    "ext4": (["mkfs.ext4", "-q"], "ext4"),
    "ntfs": (["mkntfs", "-qFf"], "ntfs-3g"),
    "exfat": (["mkfs.exfat"], "exfat-fuse"),
    "xfs": (["mkfs.xfs", "-q"], "xfs"),
    "btrfs": (["mkfs.btrfs", "-q"], "btrfs"),
}
FILES = {f"Été/{number}.jpg": os.urandom(70_000) for number in range(8)}


def system(*words):
    return subprocess.run(words, check=True, capture_output=True, text=True).stdout.strip()


class LoopBox(SimBox):
    def __init__(self, kind, device):
        super().__init__(SimDisk("sda", file_system=kind, uuid="12AB-34CD"))
        self.device, self.mount = device, ("mount", "-t", KINDS[kind][1], device)

    def run(self, *words, **options):
        if words[0] == "blockdev":
            system(*words[:2], self.device)
        elif words[0] == "systemd-mount":
            os.makedirs(words[-1], exist_ok=True)
            try:
                system(*self.mount, words[-3], words[-1])
            except subprocess.CalledProcessError as error:
                return CommandResult(1, "", error.stderr)
        elif words[:2] == ("systemctl", "stop"):
            system("umount", "--lazy", self.disks["sda"].mounted)
        return super().run(*words, **options)

    def read_start(self, device, length):
        return LocalSystem().read_start(self.device, length)


@contextlib.asynccontextmanager
async def plugged_in(site, kind, *, ejected=True):
    require_root("mount a disk")
    require_programs("mkntfs", "mkfs.exfat", "mount.exfat-fuse", KINDS[kind][0][0])
    image, top = site.folder.with_name("image"), site.folder
    system("truncate", "--size", {"xfs": "300M", "btrfs": "128M"}.get(kind, "32M"), image)
    system(*KINDS[kind][0], image)
    with contextlib.ExitStack() as stack:
        box = LoopBox(kind, system("losetup", "-f", "--show", image))
        stack.callback(system, "losetup", "-d", box.device)
        stack.callback(system, "blockdev", "--setrw", box.device)
        system(*box.mount, top)
        if kind == "btrfs":
            system("btrfs", "subvolume", "create", top / "Été")
        write_files(top, FILES)
        (top / "empty").mkdir()
        os.utime(top / "Été/0.jpg", (1, 1_234_567_890))
        if not ejected:
            system("mount", "-o", "remount,ro", top)
            system("mount", "-o", "remount,rw", top)
            with (top / "orphan").open("wb"):
                (top / "orphan").unlink()
                system("sync", "-f", top)
                (top / "Été/1.jpg").touch()
                system("sync", top / "Été/1.jpg")
                system("cp", image, pulled := image.with_name("pulled"))
        system("umount", top)
        if not ejected:
            system("dd", f"if={pulled}", f"of={box.device}", "bs=1M")
        system("sync", box.device)
        service = SimPrivilegedService(site.socket, box, {0}, mounts=str(top), idle=300)
        stack.callback(service.end)
        (volume,) = await site.context.privileged.call("list_import_volumes")
        yield image, box, FolderAccess(volume["id"], volume=volume["id"])
        assert not any(map(os.path.ismount, top.iterdir()))
        assert system("blockdev", "--getro", box.device) == "0"


@pytest.mark.parametrize(
    ("kind", "ejected"),
    [*((kind, True) for kind in KINDS), *((kind, False) for kind in ("ext4", "xfs", "btrfs"))],
)
async def test_a_disk_is_copied_and_no_byte_of_it_changes(site, kind, ejected):
    async with plugged_in(site, kind, ejected=ejected) as (image, _, access):
        before = system("b2sum", image)
        for copied in (len(FILES) + 1, 0):
            await site.start(access)
            record = await site.ended()
            assert record.is_complete and record.report.sum().copied == copied, record
        assert bool(record.buckets[0].notes) != ejected
    assert system("b2sum", image) == before
    assert {key: (await site.read(key)).body for key in FILES} == FILES
    assert float((await site.read("Été/0.jpg")).headers["x-amz-meta-mtime"]) == 1_234_567_890


@pytest.mark.parametrize("kind", KINDS)
async def test_an_unplugged_disk_is_not_complete(site, kind, monkeypatch):
    async with plugged_in(site, kind) as (image, box, access):

        def unplug(*_):
            os.truncate(image, 0)
            system("losetup", "--set-capacity", box.device)

        before_reading(monkeypatch, unplug)
        await site.start(access)
        record = await site.ended()
        if kind == "btrfs":  # Its device number names no disk, so each file fails by itself.
            assert not record.is_complete and failures(record)
        else:
            assert record.error.code == "import.unplugged"


async def test_the_disk_is_mounted_again_after_a_reboot(site, monkeypatch):
    async with plugged_in(site, "ext4") as (_, _, access):
        has_begun, goes_on = threading.Event(), threading.Event()
        before_reading(monkeypatch, lambda *_: has_begun.set() or goes_on.wait())
        await site.start(access)
        await asyncio.to_thread(has_begun.wait)
        await site.imports.stop()
        goes_on.set()
        await site.context.privileged.call("close_import", volume=access.volume)
        site.imports = await Imports.load(site.context)
        record = await site.ended()
        assert record.is_complete and record.report.sum().done == len(FILES) + 1


async def test_a_cancellation_during_the_mount_unmounts_the_disk(site, monkeypatch):
    async with plugged_in(site, "ext4") as (_, box, access):
        has_begun, mount = threading.Event(), box._mount
        monkeypatch.setattr(box, "_mount", lambda *at: (has_begun.set(), time.sleep(1), mount(*at)))
        await site.start(access)
        await asyncio.to_thread(has_begun.wait)
        assert (await site.imports.cancel(site.imports.records[0].id)).state == "canceled"


async def test_an_empty_mount_point_is_not_complete(site):
    async with plugged_in(site, "ext4") as (_, box, access):
        box.mount = ("sh", "-c", 'mount -t tmpfs none "$1"')
        await site.start(access)
        assert "shows no files" in (await site.ended()).error


async def test_a_mount_inside_the_folder_is_left_out(site):
    with small_disk(site.folder / "other", 1) as other:
        write_files(other, {"file": b"x"})
        assert failures(await site.run())["other/"].code == "import.mount"
