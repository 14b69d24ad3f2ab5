"""Tests which disks can be imported, on a simulated host."""

import pytest

from garage_lite.privileged.disks import Disks, Owner, mount_unit
from garage_lite.privileged.import_disks import ImportDisks
from garage_lite.privileged.protocol import Refused
from garage_lite.privileged.volumes import Volumes, _id
from tests.privileged.host import SimBox, SimDisk

UNIT = {"/etc/systemd/system/srv-disk.mount": mount_unit("/srv/disk", "aaaa-0000")}


@pytest.mark.parametrize(
    ("fields", "files"),
    [
        *(({"mounted": at}, {}) for at in ("/", "/srv/disk-aaaa0000", "/mnt/own")),
        *(({"label": label}, {}) for label in ("garage-lite", "garage-backup")),
        ({"tran": "sata"}, {}),
        ({"busy": True}, {}),
        ({}, UNIT),
        ({}, {"/etc/fstab": "UUID=aaaa-0000 /var/old ext4 noauto"}),
    ],
)
def test_a_disk_of_the_machine_is_refused(fields, files):
    own = SimDisk("sda", file_system="ext4", uuid="aaaa-0000", **fields)
    box = SimBox(own, SimDisk("sdb", file_system="ntfs", uuid="12AB34CD"))
    box.files.update(files)
    disks = Disks(box, Owner(997, 996))
    imports = ImportDisks(disks, Volumes(disks))
    assert [each.name for each in imports.all()] == ["sdb1"]
    with pytest.raises(Refused):
        imports.open(_id(own.uuid))
    assert {words[0] for words in box.ran} == {"lsblk"}


@pytest.mark.parametrize("kind", ["vfat", "xfs", "btrfs", "f2fs"])
def test_every_file_system_that_can_be_mounted_is_offered(kind):
    box = SimBox(SimDisk("sda", file_system=kind, uuid="12AB-34CD"))
    volumes = Volumes(disks := Disks(box, Owner(997, 996)))
    (volume,) = ImportDisks(disks, volumes).all()
    volumes.mount_read_only(volume, "/srv/import", may_replay=False)
    assert (",utf8" in box.ran[-1][-3]) == (kind == "vfat")
