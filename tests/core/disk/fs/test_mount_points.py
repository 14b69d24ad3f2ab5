"""Tests for recognizing a mount point whose disk is not mounted."""

import pytest

from garage_lite.config.volume import prepare_volume
from garage_lite.core.disk.fs import mount_points
from garage_lite.core.disk.fs.atomic import write_and_rename
from garage_lite.core.disk.fs.lock import locked
from garage_lite.core.disk.fs.mount_points import FSTAB, UNITS, unmounted_point
from garage_lite.core.errors import DataDirError
from tests.core.blocks_on_disk import MemoryState, open_blocks
from tests.sim.harness.files import SimFiles

UNIT = f"{UNITS}/x-unit.mount"
MACHINE = {
    FSTAB: "# UUID=0 /x/comment ext4\nUUID=1 / ext4\nUUID=2 none swap\nUUID=3 /x/on ext4\n"
    "UUID=4\t/x/off/ ext4 nofail\nUUID=5 /x/my\\040disk ext4\nUUID=6 /x/on/inner ext4\nodd\n",
    UNIT: "[Mount]\nWhat=/dev/sdb\nWhere=/x/unit\n",
    "/proc/self/mountinfo": "1 0 8:1 / / rw - ext4 a rw\n2 1 8:2 / /x/on rw - ext4 b rw\n"
    "3 1 8:3 / /x/off/other rw - ext4 c rw\n",
}


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("/x/off", ("/x/off/", FSTAB)),
        ("/x/off/node/meta", ("/x/off/", FSTAB)),
        ("/x/my disk/meta", ("/x/my disk", FSTAB)),
        ("/x/on/inner/meta", ("/x/on/inner", FSTAB)),
        ("/x/unit/meta", ("/x/unit", UNIT)),
        *((f"/x/{name}/meta", None) for name in ("on", "offer", "comment", "off/other")),
    ],
)
def test_only_a_declared_point_without_a_mount_counts(path, expected):
    files = SimFiles()
    for name, text in MACHINE.items():
        files.make_directory(name.rpartition("/")[0])
        write_and_rename(files, name, text.encode())
    assert unmounted_point(files, path) == expected
    files.remove("/proc/self/mountinfo")
    assert unmounted_point(files, path) is None


async def test_no_node_is_created_in_an_empty_mount_point(tmp_path, monkeypatch):
    (point := tmp_path / "disk").mkdir()
    (tmp_path / "link").symlink_to(point)
    (tmp_path / "fstab").write_text(f"UUID=1 {point} ext4 nofail 0 2\n")
    monkeypatch.setattr(mount_points, "FSTAB", str(tmp_path / "fstab"))
    refused, state = f"no disk is mounted at {point}", MemoryState()
    with pytest.raises(DataDirError, match=refused), locked(f"{tmp_path}/link/meta"):
        pass
    with pytest.raises(DataDirError, match=refused):
        prepare_volume(f"{point}/volume")
    with pytest.raises(DataDirError, match=refused):
        await open_blocks(point, state)
    assert not list(point.iterdir()) and not state.values
    (point / "meta/metalog").mkdir(parents=True)
    with locked(f"{point}/meta"):
        assert (point / "meta/lock").exists(), "a node that is already there still starts"
