"""Mounts a USB disk read-only at /srv/import-ID, and runs a `FolderReader` for it.

Any administrator can ask for this. It therefore refuses every disk that the machine uses or has
used: the system's, those for data and backups, and those that someone has mounted.
"""

from __future__ import annotations

import threading
from contextlib import ExitStack
from typing import Any, Final

from garage_lite.core.text.message import said
from garage_lite.privileged.disks import LABEL as DATA_LABEL
from garage_lite.privileged.disks import UNITS, Disks, device_tree
from garage_lite.privileged.folder_reader import FolderReader
from garage_lite.privileged.protocol import Refused, Volume
from garage_lite.privileged.volumes import LABEL as BACKUP_LABEL
from garage_lite.privileged.volumes import Volumes

_THREAD: Final = "folder-reader"
_JOURNALS: Final = {"ext3": (0x460, 4), "ext4": (0x460, 4), "btrfs": (0x10060, 2**64 - 1)}
"""The offset and bits that show an unfinished journal: `s_feature_incompat`, or `log_root`."""


def is_reading() -> bool:
    return any(each.name == _THREAD for each in threading.enumerate())


class ImportDisks:
    """Methods raise Refused or OSError."""

    def __init__(self, disks: Disks, volumes: Volumes) -> None:
        self._disks, self._system, self._volumes = disks, disks.system, volumes
        self._mounts = f"{disks.mounts}/import-"
        self._readers: dict[str, tuple[FolderReader, threading.Thread]] = {}

    def all(self) -> list[Volume]:
        units = (f"{UNITS}/{name}" for name in self._system.names(UNITS) if name.endswith(".mount"))
        known = "".join(map(self._system.read, ("/etc/fstab", *units)))
        taken = {
            disk["name"]
            for disk in self._disks.list_devices()
            for part in device_tree(disk)
            if part["label"] in (DATA_LABEL, BACKUP_LABEL)
            or (part["uuid"] and part["uuid"] in known)
            or any(at and not at.startswith(self._mounts) for at in part["mountpoints"] or ())
        }
        return [
            each
            for each in self._volumes.all()
            if each.kind == "usb" and each.disk not in taken
            # This service's sandbox hides some mounts, such as that of /home.
            if each.mounted_at or self._system.is_free(f"/dev/{each.name}")
        ]

    def open(self, id: str) -> dict[str, Any]:
        """Return the secret of a new reader, and whether the disk's journal is unfinished."""
        found = [each for each in self.all() if each.id == id]
        if len(found) != 1:
            raise Refused("changed", said(t"the volume {id} is no longer connected"))
        volume, device, path = found[0], f"/dev/{found[0].name}", self._mounts + id
        self._stop_reader(id)
        at, bits = _JOURNALS.get(volume.file_system, (0, 0))
        unclean = int.from_bytes(self._system.read_start(device, at + 8)[at:], "little") & bits > 0
        if (is_xfs := volume.file_system == "xfs") or not volume.mounted_at:
            self._volumes.unmount(path)
            # On a writable device, even a read-only ext4 deletes orphans and records errors.
            self._disks.run_checked("blockdev", "--setro", device)
            try:  # XFS shows an unfinished journal only by refusing a read-only device.
                self._volumes.mount_read_only(volume, path, may_replay=is_xfs)
            except Refused:
                self._volumes.mount_read_only(volume, path, may_replay=False)
                unclean |= is_xfs
        reader = FolderReader(path)
        with ExitStack() as unused:
            unused.push(reader.resources)
            if reader.is_empty():  # So is the mount point of a disk that was just unplugged.
                raise Refused("failed", said(t"{volume.name} shows no files"))
            unused.pop_all()
        thread = threading.Thread(target=reader.serve, name=_THREAD, daemon=True)
        thread.start()
        self._readers[id] = reader, thread
        return {"secret": reader.secret, "is_unclean": unclean}

    def close(self, id: str) -> None:
        """Undo `open`, also if that failed or the disk has been unplugged since."""
        self._stop_reader(id)
        self._volumes.unmount(self._mounts + id)
        for each in self._volumes.all():
            if each.id == id:
                self._disks.run_checked("blockdev", "--setrw", f"/dev/{each.name}")

    def _stop_reader(self, id: str) -> None:
        if id in self._readers:
            reader, thread = self._readers.pop(id)
            reader.stop()
            thread.join(10)
