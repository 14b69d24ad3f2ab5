"""The `Files` of the block store, which keeps every caller away from a disk that is not in use.

A data directory is closed while its disk is missing or emptied. Whatever is at its path then, it
appears to be empty and refuses changes, and no call reaches it. `BlockDirectory.check_mounted`
tells that from a file that is really gone.

A disk can also be unmounted or exchanged unnoticed. The marker is therefore checked before a name
is added or removed, and folders are only created beside a marker.
"""

from __future__ import annotations

import errno
from collections.abc import Sequence

from garage_lite.core.block.markers import MARKER_NAME
from garage_lite.core.disk.block.directories import BlockDirectory
from garage_lite.core.disk.fs.mount_points import unmounted_point
from garage_lite.core.disk.monitor import DISK_MISSING, Disk, Disks
from garage_lite.core.disk.monitored_files import MonitoredFiles
from garage_lite.core.health.disks import DiskState
from garage_lite.core.ports import File, Files, OpenMode


class GuardedFiles(MonitoredFiles):
    def __init__(self, disks: Disks, directories: Sequence[BlockDirectory]) -> None:
        super().__init__(disks)
        self._directories = {directory.disk: directory for directory in directories}

    def disk_of(self, path: str) -> Disk | None:
        """Raises FileNotFoundError if the path is in a closed directory."""
        disk = super().disk_of(path)
        if disk is not None and disk.is_closed:
            raise FileNotFoundError(errno.ENOENT, DISK_MISSING, path)
        return disk

    def exists(self, path: str) -> bool:
        try:
            return super().exists(path)
        except FileNotFoundError:
            return False

    def names(self, directory: str) -> list[str]:
        disk = super().disk_of(directory)
        return [] if disk is not None and disk.is_closed else super().names(directory)

    def open(self, path: str, mode: OpenMode) -> File:
        if mode is OpenMode.CREATE:
            self._check_marker(path)
        return super().open(path, mode)

    def make_directory(self, path: str) -> None:
        if (disk := self._check_marker(path)) is None:
            super().make_directory(path)
        else:
            self.make_directory_beside(f"{disk.path}/{MARKER_NAME}", path[len(disk.path) + 1 :])

    def rename(self, source: str, target: str) -> None:
        self._check_marker(source)
        super().rename(source, target)

    def remove(self, path: str) -> None:
        self._check_marker(path)
        super().remove(path)

    def _check_marker(self, path: str) -> Disk | None:
        """Return the disk of a path in a data directory. Raises OSError unless it is mounted."""
        disk = self.disk_of(path)
        if disk not in self._directories:
            return None
        if not self._directories[disk].has_own_marker():
            raise OSError(errno.ENODEV, DISK_MISSING, path)
        return disk


class MetadataFiles(MonitoredFiles):
    """The `Files` of the metadata store, whose snapshots may be on another disk."""

    def make_directory(self, path: str) -> None:
        """Raises OSError in an empty mount point, and where a missing disk's directory was."""
        if self.disk_of(path) is not None:
            return super().make_directory(path)
        files = self._disks.files
        existing = _nearest_existing(files, path)
        missing = (each.path for each in self._disks if each.state is DiskState.MISSING)
        is_beside_missing = existing in (_nearest_existing(files, each) for each in missing)
        if is_beside_missing or unmounted_point(files, path):
            raise OSError(errno.ENODEV, DISK_MISSING, path)
        if existing in ("/", path):
            return files.make_directory(path)
        parent = existing.rpartition("/")[0]
        return files.make_directory_beside(existing, path[len(parent) + 1 :])


def _nearest_existing(files: Files, path: str) -> str:
    while path != "/" and not files.exists(path):
        path = path.rpartition("/")[0] or "/"
    return path
