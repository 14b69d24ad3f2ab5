"""Which paths fail together, and the warning about a backup beside its files."""

from types import SimpleNamespace

import pytest

from garage_lite.core.disk.fs.mounts import MEMORY, mount_point, shares_disk, storage_of
from garage_lite.core.disk.monitor import Disk, Measurement
from garage_lite.core.health.backups import BackupRecord, BackupSchedule
from garage_lite.core.health.disks import DiskEvent, DiskRole, DiskState
from garage_lite.core.health.file_systems import Risk
from garage_lite.server.volumes import file_system_warnings
from garage_lite.web.admin.handlers.disks import _files_on_card
from garage_lite.web.admin.handlers.health_reports import _backups_beside_files
from tests.disks.machine import HandClock, SystemFiles

ON_SDA = ("/data", "/partition", "/luks", "/loop", "/bind")


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    files = SystemFiles(tmp_path_factory.mktemp("machine"))
    for name in ("sda", "sdb", "sdc"):
        files.add_device(name)
    for number in (1, 2, 3):
        files.add_device(f"sda{number}", "sda", number=f"8:{number}")
    files.add_device("dm-0", below=["sda3"])
    files.add_device("dm-1", below=["dm-0"], number="253:1")
    files.add_device("zram0", number="252:0")
    for number, image in enumerate(["/partition/image", "/memory/image", "/self/image"]):
        files.add_device(f"loop{number}", number=f"7:{number}")
        files.write(f"/sys/block/loop{number}/loop/backing_file", f"{image}\n")
    for path, number, source in [
        ("/data", "8:1", "sda1"),
        ("/bind", "8:1", "sda1"),
        ("/partition", "8:2", "sda2"),
        ("/luks", "253:1", "mapper/luks"),
        ("/loop", "7:0", "loop0"),
        ("/loop-in-memory", "7:1", "loop1"),
        ("/self", "7:2", "loop2"),
        ("/zram", "252:0", "zram0"),
        ("/usb", "8:16", "sdb"),
        ("/other", "8:32", "sdc"),
    ]:
        files.mount(path, number, "ext4", f"/dev/{source}")
    files.mount("/memory", "0:30", "tmpfs", "none")
    files.mount("/nas", "0:31", "nfs4", "nas:/backup")
    return files


def test_all_that_is_on_one_drive_shares_it(files):
    assert all(shares_disk(files, "/data", path) for path in ON_SDA)
    assert not any(shares_disk(files, "/data", p) for p in ("/usb", "/nas", "/memory", "/self"))
    assert storage_of(files, "/data/link", files.device("/nas")) == {"0:31"}
    assert (mount_point(files, "/luks/a/b"), mount_point(files, "/luksx")) == ("/luks", "/")


def test_file_systems_in_memory(files):
    assert all(MEMORY in storage_of(files, p) for p in ("/memory/a", "/zram", "/loop-in-memory"))
    assert not any(MEMORY in storage_of(files, path) for path in (*ON_SDA, "/nas"))


class Disks(list):
    """Only /proc and /sys can be read, because any other call could wake a disk or hang."""

    def __init__(self, files):
        def only_system(call):
            def checked(path, *more):
                assert path.startswith(("/proc/", "/sys/")), path
                return getattr(files, call)(path, *more)

            return checked

        self.files = SimpleNamespace(**{c: only_system(c) for c in ("open", "names", "exists")})


def warned(files, good, *, new=(), copies=1, change=bool, left_out=None):
    disks, folders = Disks(files), [each for each in (*good, *new) if each.startswith("/")]
    roles = [("/other", DiskRole.METADATA), ("/data", DiskRole.DATA)]
    for path, role in roles + [(each, DiskRole.BACKUP) for each in folders]:
        disks.append(disk := Disk(files, HandClock(), role, path, path))
        disk.space = Measurement(1, 1, device=files.device(path))
    change(disks)
    scheduled = [BackupSchedule(each, 1, 0, 1 if each in good else None) for each in (*good, *new)]
    scheduled = [e._replace(left_out=(left_out or {}).get(e.address, ())) for e in scheduled]
    layout = SimpleNamespace(copies=copies, data_copies=copies, roles=range(3))
    context = SimpleNamespace(
        layout=SimpleNamespace(history=SimpleNamespace(current=layout)),
        services=SimpleNamespace(backups=SimpleNamespace(record=BackupRecord(scheduled))),
        disks=disks,
    )
    return [path for warning in _backups_beside_files(context) for path in warning.paths]


def test_the_warning_needs_every_backup_to_be_on_one_of_the_nodes_disks(files):
    for path in (*ON_SDA, "/other"):
        assert warned(files, [path]) == warned(files, [], new=[path]) == [path]
    assert warned(files, ["/luks", "/loop"]) == ["/luks", "/loop"]
    assert warned(files, ["/luks"], new=["/usb", "s3://host/bucket"]) == ["/luks"]
    for safe in ([], ["/usb"], ["/luks", "/usb"], ["/luks", "/other"], ["/luks", "friend:bob"]):
        assert warned(files, safe) == []
    assert warned(files, ["/luks"], copies=2) == []


def test_a_backup_elsewhere_counts_only_for_the_buckets_that_it_has(files):
    both, photos = ["/luks", "friend:bob"], (b"photos",)
    assert warned(files, both, left_out={"friend:bob": photos}) == ["/luks"]
    assert warned(files, both, left_out={"/luks": photos}) == []
    assert warned(files, both, left_out=dict.fromkeys(both, photos)) == []


def test_a_disk_that_is_unplugged_or_emptied_causes_no_warning(files):
    def unplug(disks):
        disks[2].space = Measurement(device=disks[2].space.device)

    assert warned(files, ["/luks"], change=unplug) == []
    assert warned(files, ["/luks"], change=lambda d: d[1].note(DiskEvent.EMPTYING_FINISHED)) == []


@pytest.mark.parametrize(
    "change",
    [
        pytest.param({}, id="hard disk"),
        pytest.param({"queue/write_cache": "write back"}, id="with flushes"),
        pytest.param({"queue/rotational": "0"}, id="SSD"),
        pytest.param({"device/model": "Portable SSD T5"}, id="SSD that seems to rotate"),
        pytest.param({"removable": "1"}, id="card reader"),
        pytest.param({"device/vendor": "QEMU"}, id="virtual USB disk"),
        pytest.param(None, id="not on USB"),
    ],
)
def test_only_a_usb_hard_disk_without_flushes_is_named(tmp_path, change):
    files = SystemFiles(tmp_path)
    files.add_device("sda")
    files.add_device("sda1", "sda")
    files.add_device("dm-0", below=["sda1"], number="253:0")
    files.mount("/data", "253:0", "ext4", "/dev/mapper/luks")
    (device := tmp_path / "sys/devices/2-1:1.0/host0/target0:0:0/0:0:0:0").mkdir(parents=True)
    (tmp_path / "sys/block/sda/device").symlink_to(device)
    if change is not None:
        files.write("/sys/devices/2-1:1.0/bInterfaceClass", "08\n")
    facts = {"queue/write_cache": "write through", "queue/rotational": "1", "removable": "0"}
    for name, text in (facts | {"device/model": "Elements 25A3   "} | (change or {})).items():
        files.write(f"/sys/block/sda/{name}", f"{text}\n")
    warning = (("/data",), "ext4 (USB Elements 25A3, /dev/sda)", Risk.NO_FLUSH)
    assert file_system_warnings(files, ["/data"]) == [warning] * (change == {})


@pytest.mark.parametrize(
    ("sectors", "is_mounted", "is_reported"),
    [(9000, False, True), (9000, True, False), (0, False, False)],
)
def test_files_on_the_card_beside_an_unused_disk(tmp_path, sectors, is_mounted, is_reported):
    files = SystemFiles(tmp_path)
    for name, number, size in (("mmcblk0", "179:0", 100), ("sda", "8:0", sectors)):
        files.add_device(name, number=number)
        files.write(f"/sys/block/{name}/size", f"{size}\n")
    files.mount("/data", "179:0", "ext4", "/dev/mmcblk0")
    if is_mounted:
        files.mount("/usb", "8:0", "ext4", "/dev/sda")
    space = SimpleNamespace(device=files.device("/data"))
    disk = SimpleNamespace(role=DiskRole.DATA, state=DiskState.FULL, path="/data", space=space)
    disks = type("Disks", (list,), {"files": files})([disk])
    flashed_box = SimpleNamespace(disks=disks, services=SimpleNamespace(system_updates=object()))
    assert len(list(_files_on_card(flashed_box, False))) == is_reported
