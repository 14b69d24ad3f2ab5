"""Tests which disks may be formatted, which never may, and the state after a failure."""

from __future__ import annotations

import pytest

from garage_lite.privileged.disks import Disks, Owner, parse_smart_report, systemd_escape
from garage_lite.privileged.protocol import Refused
from tests.privileged.host import SimBox, SimDisk

OTHER = "0123abcd-0000-4000-8000-000000000002"
WRITING = {"wipefs", "mkfs.ext4", "systemctl"}
SYSTEM = SimDisk("mmcblk0", tran="mmc", file_system="ext4", mounted="/")
NEW = SimDisk("sda", model="Samsung T7", serial="S1")


def disks(*found: SimDisk) -> tuple[SimBox, Disks]:
    box = SimBox(*found)
    return box, Disks(box, Owner(997, 996))


def id_of(disks: Disks, name: str) -> str:
    return next(disk.id for disk in disks.all() if disk.name == name)


def refused(disks: Disks, id: str, confirmation: str = "") -> str:
    with pytest.raises(Refused) as found:
        disks.format(id, confirmation)
    return found.value.code


def wrote(box: SimBox) -> list[tuple[str, ...]]:
    return [words for words in box.ran if words[0] in WRITING and "--no-act" not in words]


def test_what_is_told_of_each_disk() -> None:
    healthy = {"smart_status": {"passed": True}, "temperature": {"current": 31}}
    _, found = disks(
        SYSTEM,
        SimDisk("sda", model="Samsung T7 ", serial="S1", smart=healthy),
        SimDisk("sdb", file_system="ntfs", label="Photos"),
        SimDisk("sdc", busy=True, tran="sata"),
        SimDisk("sdd", bytes=b"\0" * 5000 + b"a secret volume"),
        SimDisk("sde", broken=True),
        SimDisk("zram0"), SimDisk("fd0"), SimDisk("sr0"), SimDisk("sdf", size=0),
    )  # fmt: skip
    told = {disk.name: disk for disk in found.all()}
    assert {name: disk.state for name, disk in told.items()} == {
        "mmcblk0": "in_use", "sda": "empty", "sdb": "full", "sdc": "in_use", "sdd": "full",
        "sde": "full",
    }  # fmt: skip
    assert told["sda"][2:] == ("Samsung T7", 10**12, "usb", "empty", "", "good", 31, 0)
    assert (told["sdb"].holds, told["sdb"].health) == ('ntfs "Photos"', "")
    assert (told["mmcblk0"].kind, told["sdc"].kind) == ("sd", "disk")


def test_unused_disks_are_found_without_touching_any() -> None:
    box, found = disks(
        SYSTEM,
        SimDisk("sda"),
        SimDisk("sdb", file_system="exfat", uuid="12AB-34CD"),
        SimDisk("sdc", file_system="btrfs", uuid="pool", mounted="/mnt/pool"),
        SimDisk("sdd", file_system="btrfs", uuid="pool"),
        SimDisk("sde", file_system="zfs_member"),
        SimDisk("sdf", file_system="ext4", label="garage-lite", uuid=OTHER),
        SimDisk("sdg", file_system="vfat", tran="sata"),
        SimDisk("sdh", read_only=True),
        SimDisk("mmcblk1", tran="mmc"),
    )
    box.is_free = box.read_start = None  # a call to either one fails the test
    assert [disk.name for disk in found.unused()] == ["sda", "sdb"]
    assert [words[0] for words in box.ran] == ["lsblk"]


def test_an_empty_disk_is_formatted_and_mounted_for_good() -> None:
    box, found = disks(SYSTEM, SimDisk("sda", serial="S1"))
    path = found.format(id_of(found, "sda"), "")
    assert path == "/srv/disk-5b1e0c44" and box.disks["sda"].mounted == path
    (unit,) = box.files.values()
    assert "Before=garage-lite.service" in unit and "nodev" in unit
    (made,) = (words for words in box.ran if words[0] == "mkfs.ext4")
    after = list(box.ran[box.ran.index(made) + 1])
    assert after[-4:] == ["udevadm", "trigger", "--action=change", made[-1]]
    assert "nodiscard,root_owner=997:996" in made
    assert refused(found, id_of(found, "sda"), "sda") == "in_use"


def test_what_is_on_a_disk_goes_only_when_it_is_named() -> None:
    box, found = disks(SimDisk("sda", file_system="ntfs"), SimDisk("sdb", bytes=b"\1"))
    for name, other in (("sda", "sdb"), ("sdb", "sda")):
        for wrong in ("", other, "SDA", "yes"):
            assert refused(found, id_of(found, name), wrong) == "unconfirmed"
    assert not wrote(box)
    assert found.format(id_of(found, "sda"), "sda")
    assert box.disks["sda"].file_system == "ext4" and box.disks["sdb"].bytes


@pytest.mark.parametrize(
    "disk",
    [
        SimDisk("sda", file_system="ext4", mounted="/"),
        SimDisk("sda", file_system="ext4", mounted="/mnt/photos"),
        SimDisk("sda", file_system="ext4", in_partition=False, mounted="/mnt/photos"),
        SimDisk("sda", file_system="swap", mounted="[SWAP]"),
        SimDisk("sda", file_system="linux_raid_member", busy=True),
    ],
)
def test_a_disk_in_use_is_never_touched(disk: SimDisk) -> None:
    box, found = disks(disk)
    assert refused(found, id_of(found, "sda"), "sda") == "in_use"
    assert not wrote(box)


def test_a_disk_that_took_another_s_name_is_not_formatted() -> None:
    box, found = disks(SimDisk("sda", serial="S1"))
    shown = id_of(found, "sda")
    box.disks["sda"] = SimDisk("sda", serial="S2")
    assert refused(found, shown, "sda") == "changed"
    assert refused(found, "sdz-0000000000000000") == "changed"
    box.disks["sda"] = SimDisk("sda", serial="S1", read_only=True)
    assert refused(found, shown) == "read_only"
    assert not wrote(box)


def test_a_disk_whose_content_changed_since_it_was_shown_is_not_formatted() -> None:
    """Two identical USB sticks without serial numbers are distinguished by their content."""
    box, found = disks(SimDisk("sda", file_system="ntfs", label="Old films"))
    shown = id_of(found, "sda")
    box.disks["sda"] = SimDisk("sda", file_system="ntfs", label="Photos")
    assert refused(found, shown, "sda") == "changed"
    assert not wrote(box)


def test_a_copy_of_a_mounted_disk_stays_out() -> None:
    uuid = "0badcafe-0000-4000-8000-000000000001"
    first, second = (
        SimDisk(name, file_system="ext4", label="garage-lite", uuid=uuid, in_partition=False)
        for name in ("sda", "sdb")
    )
    first.mounted = "/srv/disk-0badcafe"
    box, found = disks(first, second)
    with pytest.raises(Refused, match="a copy of sda"):
        found.mount(id_of(found, "sdb"))
    assert not wrote(box) and first.mounted


def test_a_disk_of_another_box_is_mounted_as_it_is() -> None:
    uuid = "0badcafe-0000-4000-8000-000000000001"
    made = SimDisk("sda", file_system="ext4", label="garage-lite", uuid=uuid, owner=33)
    made.in_partition = False
    box, found = disks(made, SimDisk("sdb", file_system="ext4", label="photos", uuid=OTHER))
    assert [disk.state for disk in found.all()] == ["ours", "full"]
    assert refused(found, id_of(found, "sda"), "") == "unconfirmed"
    assert found.mount(id_of(found, "sda")) == "/srv/disk-0badcafe" == made.mounted
    assert made.owner == 997 and not any(words[0] == "mkfs.ext4" for words in box.ran)
    with pytest.raises(Refused, match="not formatted by"):
        found.mount(id_of(found, "sdb"))


def test_a_released_disk_is_no_longer_mounted() -> None:
    box, found = disks(SimDisk("sda"))
    mount = found.format(id_of(found, "sda"), "").rpartition("-")[2]
    found.release(mount)
    found.release(mount)
    box.plug(box.unplug("sda"))
    assert not box.files and [disk.state for disk in found.all()] == ["ours"]


def test_a_data_disk_is_mounted_again_when_it_is_plugged_in_again() -> None:
    box, found = disks(SimDisk("sda"))
    path = found.format(id_of(found, "sda"), "")
    disk = box.unplug("sda")
    assert disk.mounted is None
    box.plug(disk)
    assert disk.mounted == path


def test_a_released_mount_unit_is_updated_unless_it_was_edited() -> None:
    released = (
        "# Made by Garage Lite for a disk that was chosen in its setup.\n[Unit]\n"
        "Description=Data disk of Garage Lite\nJobTimeoutSec=60\nWants={check}\nAfter={check}\n"
        f"Before=garage-lite.service\n\n[Mount]\nWhat=/dev/disk/by-uuid/{OTHER}\n"
        "Where=/srv/disk-0123abcd\nType=ext4\nOptions=noatime,nosuid,nodev,noexec\n\n"
        "[Install]\nWantedBy=multi-user.target\n"
    ).format(check=f"systemd-fsck@{systemd_escape(f'/dev/disk/by-uuid/{OTHER}')}.service")
    unit = "/etc/systemd/system/srv-disk\\x2d0123abcd.mount"
    box, found = disks()
    box.files[unit] = edited = released.replace("noatime", "relatime")
    found.update_units()
    assert box.files[unit] == edited and not box.ran
    box.files[unit] = released
    found.update_units()
    found.update_units()
    assert box.ran == [("systemctl", "reenable", "srv-disk\\x2d0123abcd.mount")]
    disk = SimDisk("sda", file_system="ext4", uuid=OTHER)
    box.plug(disk)
    assert disk.mounted == "/srv/disk-0123abcd"


def test_a_linux_disk_is_untouched_until_it_is_reused_or_erased() -> None:
    box, found = disks(
        SimDisk("sda", tran="sata", file_system="xfs", uuid=OTHER),
        SimDisk("sdb", file_system="ntfs", uuid="0123ABCD"),
    )
    assert [(d.state, d.reusable_bytes) for d in found.all()] == [("full", 10**12), ("full", 0)]
    with pytest.raises(Refused, match="has no ext4"):
        found.reuse(id_of(found, "sdb"))
    assert not wrote(box)
    assert found.reuse(id_of(found, "sda")) == "/srv/disk-0123abcd" == box.disks["sda"].mounted
    assert box.disks["sda"].file_system == "xfs" and "Type=xfs" in next(iter(box.files.values()))
    changed = {words[-1] for words in box.ran if words[0] == "systemd-run"}
    assert changed == {"/srv/disk-0123abcd/garage-lite"}


@pytest.mark.parametrize(
    ("name", "health"), [("Host_Reads_GiB", "good"), ("Offline_Uncorrectable", "worn")]
)
def test_attribute_198_counts_only_if_it_is_about_bad_sectors(name: str, health: str) -> None:
    table = [{"id": 198, "name": name, "raw": {"value": 12}}]
    report = {"smart_status": {"passed": True}, "ata_smart_attributes": {"table": table}}
    assert parse_smart_report(report) == (health, None)


def test_a_disk_that_can_t_be_mounted_leaves_no_unit() -> None:
    box, found = disks(SimDisk("sda"))
    box.failing = {"mkfs.ext4"}
    assert refused(found, id_of(found, "sda")) == "failed" and not box.files
    box.failing = {"systemctl"}
    assert refused(found, id_of(found, "sda")) == "failed" and not box.files


@pytest.mark.parametrize(
    ("told", "health"),
    [
        ({}, ("", None)),
        ({"smart_status": {"passed": True}, "temperature": {"current": 40}}, ("good", 40)),
        ({"smart_status": {"passed": False}}, ("failing", None)),
        (
            {
                "smart_status": {"passed": True},
                "ata_smart_attributes": {"table": [{"id": 197, "raw": {"value": 8}}]},
            },
            ("worn", None),
        ),
        (
            {
                "smart_status": {"passed": True},
                "nvme_smart_health_information_log": {"percentage_used": 104},
            },
            ("worn", None),
        ),
    ],
)
def test_health_in_a_word(told: dict[str, object], health: tuple[str, int | None]) -> None:
    assert parse_smart_report(told) == health


def test_without_smartctl_disks_are_listed_all_the_same() -> None:
    box, found = disks(NEW)
    box.missing = {"smartctl"}
    (disk,) = found.all()
    assert (disk.state, disk.health) == ("empty", "")


def test_names_of_units() -> None:
    """The names match the output of `systemd-escape --path`."""
    assert systemd_escape("/srv/disk-5b1e0c44") == r"srv-disk\x2d5b1e0c44"
    assert systemd_escape("/dev/disk/by-uuid/a-b") == r"dev-disk-by\x2duuid-a\x2db"
