"""Tests mounting file systems for backups, on a simulated host."""

from __future__ import annotations

import pytest

from garage_lite.privileged.disks import Disks, Owner
from garage_lite.privileged.protocol import Refused, attached_volume
from garage_lite.privileged.volumes import Volumes
from tests.privileged.host import SimBox, SimDisk


@pytest.fixture
def box():
    return SimBox(
        SimDisk("mmcblk0", file_system="ext4", uuid="aaaa-0000", mounted="/"),
        SimDisk("sda", file_system="exfat", uuid="12AB-34CD", label="Photos"),
        SimDisk("sdb", file_system="ext4", uuid="bbbb-0000"),
        SimDisk("sdc", file_system="apfs", uuid="cccc-0000"),
        SimDisk("sdd", file_system="ext4", uuid="dddd\nWhere=/etc"),
    )


@pytest.fixture
def volumes(box):
    return Volumes(Disks(box, Owner(997, 996)))


def test_only_usable_file_systems_of_other_disks_are_listed(volumes):
    assert [each.name for each in volumes.all()] == ["sda1", "sdb1"]


def test_an_attached_disk_keeps_its_files_and_returns_when_plugged_in(box, volumes):
    photos = volumes.all()[0]
    folder = volumes.attach(photos.id)
    assert folder == f"/srv/backup-{photos.id}/garage-lite-backups"
    assert attached_volume(folder) == photos.id
    (unit,) = box.files.values()
    assert "uid=997,gid=996,umask=0077" in unit
    assert not {"wipefs", "mkfs.ext4"} & {words[0] for words in box.ran}
    box.plug(box.unplug("sda"))
    assert box.disks["sda"].mounted == f"/srv/backup-{photos.id}"


def test_only_the_backup_folder_changes_its_owner(box, volumes):
    folder = volumes.attach(volumes.all()[1].id)
    (chown,) = (words for words in box.ran if "chown" in words)
    assert chown[-3:] == ("--no-dereference", "997:996", folder)


def test_detaching_also_forgets_an_unplugged_disk(box, volumes):
    first, second = volumes.all()
    volumes.attach(first.id)
    volumes.attach(second.id)
    box.unplug("sda")
    volumes.detach(f"{'0' * 16},{second.id}")
    assert [second.id in path for path in box.files] == [True]
    volumes.detach("")
    assert not box.files and box.disks["sdb"].mounted is None


def test_inspecting_mounts_for_a_while_and_leaves_other_mounts_alone(box, volumes):
    first, second = volumes.all()
    assert volumes.inspect(first.id) == box.disks["sda"].mounted
    volumes.release(first.id)
    assert box.disks["sda"].mounted is None and not box.files
    box.disks["sdb"].mounted = "/media/usb"
    assert volumes.inspect(second.id) == "/media/usb"
    volumes.release(second.id)
    assert box.disks["sdb"].mounted == "/media/usb"


def test_a_missing_or_cloned_volume_is_refused(box, volumes):
    first, second = volumes.all()
    box.unplug("sda")
    with pytest.raises(Refused, match="no longer connected"):
        volumes.attach(first.id)
    box.plug(SimDisk("sde", file_system="ext4", uuid="bbbb-0000"))
    with pytest.raises(Refused, match="sde1 is a copy of sdb1"):
        volumes.attach(second.id)


def test_formatting_needs_the_name_of_a_disk_that_is_not_empty(box, volumes):
    (disk,) = (each for each in Disks(box, Owner(0, 0)).all() if each.name == "sdc")
    with pytest.raises(Refused, match="not confirmed with its name"):
        volumes.format(disk.id, "")
    assert volumes.format(disk.id, "sdc").startswith(box.disks["sdc"].mounted)
    assert box.disks["sdc"].label == "garage-backup"


@pytest.mark.parametrize(("transport", "replays"), [("sata", False), ("usb", True)])
def test_looking_for_backups_does_not_replay_an_internal_disk_s_journal(transport, replays):
    box = SimBox(SimDisk("sda", tran=transport, file_system="ext4", uuid="0123abcd-0000"))
    volumes = Volumes(Disks(box, Owner(997, 996)))
    volumes.inspect(volumes.all()[0].id)
    (mount,) = (words for words in box.ran if words[0] == "systemd-mount")
    assert ("noload" not in " ".join(mount)) is replays


def test_a_hibernated_disk_is_told_from_a_read_only_sandbox():
    box = SimBox(SimDisk("sda", file_system="ntfs", uuid="12AB34CD"))
    volumes = Volumes(Disks(box, Owner(997, 996)))
    (disk,) = volumes.all()
    mount = f"51 30 8:1 / /srv/backup-{disk.id} ro,nosuid master:7 - fuseblk /dev/sda1"
    box.files["/proc/self/mountinfo"] = f"{mount} rw,user_id=0\n"
    volumes.attach(disk.id)
    box.files["/proc/self/mountinfo"] = f"{mount} ro,user_id=0\n"
    with pytest.raises(Refused, match="hibernated"):
        volumes.attach(disk.id)
