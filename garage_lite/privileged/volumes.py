"""Mounts the file systems of other disks, to write backups to them or to look for backups on them.

    /srv/backup-ID     the backup disk: mounted whenever it is connected, with BACKUPS for the node
    /srv/inspect-ID    mounted read-only, until it is released or the machine restarts

systemd does the mounting, so the mounts reach the node's sandbox. The mount points belong to root:
while a disk is unplugged, the node can't write to the system disk in its place.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from hashlib import blake2b
from typing import Any, Final

from garage_lite.core.text.message import said
from garage_lite.privileged.disks import (
    MOUNT_SECONDS_MAX,
    UNITS,
    Disks,
    Owner,
    device_tree,
    kind_of,
    systemd_escape,
)
from garage_lite.privileged.protocol import BACKUP_MOUNT, BACKUPS, Refused, Volume

LABEL: Final = "garage-backup"
_WITH_OWNERS: Final = frozenset({"ext2", "ext3", "ext4", "xfs", "btrfs", "f2fs"})
_WITHOUT_OWNERS: Final = frozenset({"vfat", "exfat", "ntfs"})
_UUID: Final = re.compile(r"[0-9A-Fa-f][0-9A-Fa-f-]{3,35}")
_DATA_MOUNTS: Final = ("/srv/", "/mnt/", "/media/")
"""A disk with a mount anywhere else belongs to the system and is left alone."""
_EFI_LABELS: Final = frozenset({"EFI", "ESP"})
_INSPECT_MOUNT: Final = "inspect-"
_NO_REPLAY: Final = {
    "ext3": "noload",
    "ext4": "noload",
    "xfs": "norecovery",
    "f2fs": "norecovery",
    "btrfs": "rescue=nologreplay",
}
"""Even a read-only mount replays the journal, which writes to the disk and damages a hibernated
system. These options prevent that."""


class Volumes:
    """The file systems on one machine's disks. Methods raise Refused or OSError."""

    def __init__(self, disks: Disks) -> None:
        self._disks, self._system, self._owner = disks, disks.system, disks.owner

    def all(self) -> list[Volume]:
        return [volume for volume, _ in self._find()]

    def attach(self, id: str) -> str:
        """Mount a volume now and whenever it is connected, and return the node's folder on it.

        Nothing outside that folder changes.
        """
        volume, uuid = self._require(id)
        self.release(id)
        return self._attach(uuid, volume.file_system)

    def format(self, disk: str, confirmation: str) -> str:
        """Erase a whole disk and attach it. See `Disks.format` for `confirmation`."""
        uuid = self._disks.make_file_system(disk, confirmation, LABEL, Owner(0, 0))
        return self._attach(uuid, "ext4")

    def detach(self, keep: str) -> None:
        """Unmount and forget every attached volume, connected or not, except those whose ids are
        in `keep`, separated by commas."""
        prefix = systemd_escape(f"{self._disks.mounts}/{BACKUP_MOUNT}")
        for unit in self._system.names(UNITS):
            match = re.fullmatch(re.escape(prefix) + r"([0-9a-f]{16})\.mount", unit)
            if match is not None and match[1] not in keep.split(","):
                self._disks.run_checked("systemctl", "disable", "--now", unit)
                self._system.remove(f"{UNITS}/{unit}")

    def inspect(self, id: str) -> str:
        """Return a path at which a volume can be read, mounting it read-only if necessary."""
        volume, _ = self._require(id)
        if volume.mounted_at:
            return volume.mounted_at[0]
        # The newest backup on a disk that was just unplugged may be only in its journal.
        is_for_backups = volume.kind == "usb" or volume.label == LABEL
        return self.mount_read_only(volume, self._inspect_path(id), may_replay=is_for_backups)

    def mount_read_only(self, volume: Volume, path: str, *, may_replay: bool) -> str:
        options = f"ro,{self._options(volume.file_system)}"
        if not may_replay and volume.file_system in _NO_REPLAY:
            options += f",{_NO_REPLAY[volume.file_system]}"
        self._disks.run_checked(
            *("systemd-mount", "--quiet", "--collect", "--fsck=no", "--automount=no"),
            *("--property=LazyUnmount=yes", f"--type={self._driver(volume.file_system)}"),
            *(f"--options={options}", f"/dev/{volume.name}", path),
            seconds=MOUNT_SECONDS_MAX,
        )
        return path

    def release(self, id: str) -> None:
        """Undo the mount of `inspect`, also if the disk has been unplugged since."""
        self.unmount(self._inspect_path(id))

    def unmount(self, path: str) -> None:
        unit = f"{systemd_escape(path)}.mount"
        if not self._system.run("systemctl", "is-active", "--quiet", unit).status:
            self._disks.run_checked("systemctl", "stop", unit)

    def _inspect_path(self, id: str) -> str:
        return f"{self._disks.mounts}/{_INSPECT_MOUNT}{id}"

    def _attach(self, uuid: str, file_system: str) -> str:
        path = f"{self._disks.mounts}/{BACKUP_MOUNT}{_id(uuid)}"
        unit = backup_unit(path, uuid, self._driver(file_system), self._options(file_system))
        self._disks.enable_mount(path, unit)
        folder = f"{path}/{BACKUPS}"
        mounts = self._system.read("/proc/self/mountinfo") if file_system == "ntfs" else ""
        if re.search(rf" {re.escape(path)} .* - \S+ \S+ ro\b", mounts):
            raise Refused("hibernated")
        self._disks.make_folder(folder, has_owners=file_system in _WITH_OWNERS)
        return folder

    def _driver(self, file_system: str) -> str:
        if file_system != "ntfs":
            return file_system
        return "ntfs-3g" if "mount.ntfs-3g" in self._system.names("/sbin") else "ntfs3"

    def _options(self, file_system: str) -> str:
        options = "noatime,nosuid,nodev,noexec"
        if file_system in _WITHOUT_OWNERS:
            options += f",uid={self._owner.uid},gid={self._owner.gid},umask=0077"
        return f"{options},utf8" if file_system == "vfat" else options

    def _require(self, id: str) -> tuple[Volume, str]:
        found = [each for each in self._find() if each[0].id == id]
        if not found:
            raise Refused("changed", said(t"the volume {id} is no longer connected"))
        if found[1:]:
            raise Refused("copy", said(t"{found[1][0].name} is a copy of {found[0][0].name}"))
        return found[0]

    def _find(self) -> list[tuple[Volume, str]]:
        """Return each usable file system with its UUID."""
        allowed = (*_DATA_MOUNTS, f"{self._disks.mounts}/")
        return [
            (self._describe(disk, part), part["uuid"])
            for disk in self._disks.list_devices()
            if all(at.startswith(allowed) for part in device_tree(disk) for at in _mounts(part))
            for part in (disk, *disk.get("children", ()))
            if part is disk or part["type"] == "part"
            if part["fstype"] in _WITH_OWNERS | _WITHOUT_OWNERS
            and _UUID.fullmatch(part["uuid"] or "")
            and not (part["fstype"] == "vfat" and part["label"] in _EFI_LABELS)
        ]

    def _describe(self, disk: Mapping[str, Any], part: Mapping[str, Any]) -> Volume:
        return Volume(
            id=_id(part["uuid"]),
            name=part["name"],
            disk=disk["name"],
            model=(disk["model"] or "").strip(),
            kind=kind_of(disk),
            size=int(part["size"]),
            file_system=part["fstype"],
            label=part["label"] or "",
            mounted_at=_mounts(part),
        )


def _mounts(part: Mapping[str, Any]) -> list[str]:
    return sorted({path for path in part["mountpoints"] or () if path})


def _id(uuid: str) -> str:
    return blake2b(uuid.encode(), digest_size=8).hexdigest()


def backup_unit(path: str, uuid: str, driver: str, options: str) -> str:
    """Return the systemd mount unit of a backup disk.

    The device itself wants the unit, so the disk is mounted whenever it appears, and a start of the
    machine never waits for it.
    """
    device = f"/dev/disk/by-uuid/{uuid}"
    unit = f"{systemd_escape(device)}.device"
    return (
        "# Made by Garage Lite for the disk that was chosen for backups.\n"
        f"[Unit]\nDescription=Backup disk of Garage Lite\nJobTimeoutSec={MOUNT_SECONDS_MAX - 30}\n"
        f"BindsTo={unit}\nAfter={unit}\nBefore=garage-lite.service\n\n"
        f"[Mount]\nWhat={device}\nWhere={path}\nType={driver}\n"
        f"Options=nofail,{options}\nLazyUnmount=yes\n\n"
        f"[Install]\nWantedBy={unit}\n"
    )
