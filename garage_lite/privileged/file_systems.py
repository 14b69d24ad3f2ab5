"""Checks a file system that has failed, and mounts it again.

This applies only to the mounts whose units `disks.py` or `volumes.py` has written. systemd runs
`umount` and `mount`, because they must act in the machine's mount namespace, from where they reach
the sandboxes of this service and of the node.
"""

from __future__ import annotations

import logging
import re
from typing import Final, NamedTuple

from garage_lite.core.text.message import said
from garage_lite.privileged.disks import MOUNT_SECONDS_MAX, UNITS, Disks, systemd_escape
from garage_lite.privileged.protocol import CHECK_SECONDS_MAX, CheckResult, Refused

log = logging.getLogger(__name__)

_ON_HOST: Final = ("systemd-run", "--quiet", "--collect", "--wait", "--pipe")
_CHECKED: Final = frozenset({"ext2", "ext3", "ext4"})
_SELF_CHECKING: Final = frozenset({"btrfs", "xfs"})
"""These recover when they are mounted, and have no check that is safe without a person."""
_READ_SECONDS_MAX: Final = 30


class _Mount(NamedTuple):
    path: str
    unit: str
    device: str
    file_system: str
    options: str


class FileSystems:
    """The file systems that the box has mounted. Each method takes the name of a mount point, and
    raises Refused."""

    def __init__(self, disks: Disks) -> None:
        self._disks, self._system = disks, disks.system

    def test(self, name: str) -> None:
        """Return if the file system can be checked, and its device reads without the cache."""
        mount = self._find(name)
        if mount.file_system in _CHECKED:
            self._disks.run_checked("e2fsck", "-V")
        self._require_readable(mount)

    def unmount(self, name: str) -> None:
        """Unmount a file system whose device reads. If a file is open there, nothing changes."""
        mount = self._find(name)
        self._require_readable(mount)
        self._unmount(mount)

    def check(self, name: str) -> CheckResult:
        """Make the repairs that are safe without a person, and mount the file system again.

        If errors remain, it is mounted read-only, so that its files can still be copied.
        """
        mount = self._find(name)
        self._unmount(mount)
        result = self._check(mount)
        if result is not CheckResult.DAMAGED and self._mount(mount):
            return result
        self._require_readable(mount)  # A disk that has dropped out again may be undamaged.
        try:
            self._mount_read_only(mount)
        except Refused as refused:
            log.error("%s can't be mounted for reading: %s", mount.path, refused.message)
        return CheckResult.DAMAGED

    def _mount(self, mount: _Mount) -> bool:
        start = self._system.run("systemctl", "start", mount.unit, seconds=MOUNT_SECONDS_MAX)
        if start.status:
            log.error("%s can't be mounted: %s", mount.path, start.stderr[-500:])
        return not start.status

    def _mount_read_only(self, mount: _Mount) -> None:
        options = f"--options={mount.options},ro"
        argv = ("mount", f"--types={mount.file_system}", options, mount.device, mount.path)
        self._disks.run_checked(*_ON_HOST, *argv, seconds=MOUNT_SECONDS_MAX)

    def _check(self, mount: _Mount) -> CheckResult:
        if mount.file_system in _SELF_CHECKING:
            return CheckResult.UNCHECKED
        try:
            done = self._system.run("e2fsck", "-p", mount.device, seconds=CHECK_SECONDS_MAX)
        except Refused as refused:
            log.error("%s was not checked: %s", mount.path, refused.message)
            return CheckResult.DAMAGED
        told = f"{done.output}{done.stderr}".strip()[-2000:]
        log.warning("e2fsck of %s ended with status %d: %s", mount.path, done.status, told)
        # e2fsck(8): 1 and 2 mean that errors were corrected, and 4 or more that some are left.
        if done.status not in range(4):
            return CheckResult.DAMAGED
        return CheckResult.CORRECTED if done.status else CheckResult.CLEAN

    def _unmount(self, mount: _Mount) -> None:
        if self._system.is_free(mount.device):
            return
        # Stopping the unit would unmount lazily, and take the disk from whoever still uses it.
        result = self._system.run(*_ON_HOST, "umount", mount.path, seconds=MOUNT_SECONDS_MAX)
        if not result.status:
            self._system.run("systemctl", "stop", mount.unit)  # in case systemd has not noticed
        if self._system.is_free(mount.device):
            return
        if not result.status and not self._mount(mount):  # It is also mounted elsewhere.
            self._mount_read_only(mount)
        raise Refused("in_use", said(t"{mount.path} is in use"))

    def _require_readable(self, mount: _Mount) -> None:
        argv = ("dd", f"if={mount.device}", "of=/dev/null", "bs=1M", "count=4", "iflag=direct")
        try:
            self._disks.run_checked(*argv, seconds=_READ_SECONDS_MAX)
        except Refused as refused:
            raise Refused("unreadable", refused.message) from refused

    def _find(self, name: str) -> _Mount:
        path = f"{self._disks.mounts}/{name}"
        unit = f"{systemd_escape(path)}.mount"
        text = self._system.read(f"{UNITS}/{unit}")
        fields = dict(re.findall(r"^(What|Type|Options)=(.+)$", text, re.MULTILINE))
        if not text.startswith("# Made by Garage Lite") or len(fields) < 3:
            raise Refused("foreign", said(t"{path} was not mounted by Garage Lite"))
        if fields["Type"] not in _CHECKED | _SELF_CHECKING:
            raise Refused("foreign", said(t"{fields['Type']} can't be checked automatically"))
        options = ",".join(each for each in fields["Options"].split(",") if each != "nofail")
        return _Mount(path, unit, fields["What"], fields["Type"], options)
