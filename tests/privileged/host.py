"""An in-memory host for the privileged service, with simulated disks and system programs.

It rejects what a real host would reject, and records every command that is run.
"""

from __future__ import annotations

import json
import re
import socket
import threading
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from garage_lite.privileged.commands import CommandResult
from garage_lite.privileged.disks import Disks, Owner, systemd_escape
from garage_lite.privileged.host import HostControl
from garage_lite.privileged.protocol import Refused
from garage_lite.privileged.server import PrivilegedServer, operation_handlers
from garage_lite.privileged.upgrade import FILE, UNIT, PackageUpgrader
from garage_lite.updates.manifest import PACKAGE, InstalledVersion
from garage_lite.updates.program import own_architecture

INSTALLED = InstalledVersion("0.1.0", 1, own_architecture(), PACKAGE)
TB = 10**12
MIB = 2**20


@dataclass
class SimDisk:
    """One disk with at most one partition."""

    name: str
    size: int = TB
    model: str = ""
    serial: str = ""
    tran: str = "usb"
    file_system: str | None = None
    label: str | None = None
    in_partition: bool = True
    """Whether the file system, if any, is in a partition instead of on the whole disk."""
    mounted: str | None = None
    busy: bool = False
    """Whether the disk is part of a RAID array or a volume."""
    read_only: bool = False
    broken: bool = False
    """Whether every read fails."""
    bytes: bytes = b""
    uuid: str = ""
    owner: int = 997
    contents: Path | None = None
    """The folder that appears, as a link, where the disk is mounted for backups."""
    smart: dict[str, Any] = field(default_factory=dict)

    def told(self) -> dict[str, Any]:
        """Return the disk as lsblk would describe it."""
        part = self.file_system is not None and self.in_partition
        content = {
            "fstype": self.file_system,
            "label": self.label,
            "uuid": self.uuid or None,
            "mountpoints": [self.mounted],
        }
        plain = {"fstype": None, "label": None, "uuid": None, "mountpoints": [None]}
        named: dict[str, Any] = {
            "name": self.name,
            "type": "disk",
            "size": self.size,
            "model": self.model or None,
            "serial": self.serial or None,
            "wwn": None,
            "tran": self.tran,
            "rm": False,
            "ro": self.read_only,
            **(plain if part else content),
        }
        if part:
            first = f"{self.name}p1" if self.name[-1].isdecimal() else f"{self.name}1"
            named["children"] = [{**named, "name": first, "type": "part", **content}]
        return named


class SimBox:
    """A simulated implementation of the system interface that the privileged service uses."""

    def __init__(self, *disks: SimDisk, with_folders: bool = False) -> None:
        """With `with_folders`, each mount point becomes a real folder that a node can write to."""
        self.disks = {disk.name: disk for disk in disks}
        self.ran: list[tuple[str, ...]] = []
        self.files: dict[str, str] = {}
        self.missing: set[str] = set()
        """Programs that are not installed."""
        self.failing: set[str] = set()
        """Programs that exit with an error."""
        self.modes: dict[str, int] = {}
        """Permission bits of the files that were written."""
        self.interfaces = ["eth0", "lo", "wlan0"]
        self.synchronised = False
        self.clock: int | None = None
        """The time that the clock was set to."""
        self.active: set[str] = set()
        """Services that are running."""
        self.kept = ""
        """The folder from which the system installs packages."""
        self.installed = b""
        """The package that was installed last."""
        self.ended = ""
        """The systemctl command that shut the host down."""
        self._with_folders = with_folders

    def run(self, *words: str, given: str = "", seconds: float = 60) -> CommandResult:
        program, *arguments = words
        if program in self.missing:
            raise Refused("missing", f"{program} is not installed")
        self.ran.append(words)
        if program in self.failing:
            return CommandResult(1, "", f"{program}: it does not work")
        match program:
            case "lsblk":
                told = [disk.told() for disk in self.disks.values()]
                return CommandResult(0, json.dumps({"blockdevices": told}), "")
            case "smartctl":
                return CommandResult(4, json.dumps(self._disk(arguments).smart), "")
            case "wipefs":
                return self._wipefs(self._disk(arguments), "--all" in arguments)
            case "mkfs.ext4":
                disk = self._disk(arguments)
                disk.file_system, disk.in_partition = "ext4", False
                disk.label = arguments[arguments.index("-L") + 1]
                disk.uuid = arguments[arguments.index("-U") + 1]
                return CommandResult(0, "", "")
            case "chown":
                (disk,) = (d for d in self.disks.values() if d.mounted == arguments[-1])
                disk.owner = int(arguments[-2].partition(":")[0])
                return CommandResult(0, "", "")
            case "systemctl":
                return self._systemctl(*arguments)
            case "blockdev":
                (disk,) = (d for d in self.disks.values() if f"/dev/{d.name}" in arguments[-1])
                disk.read_only = arguments[0] == "--setro"
                return CommandResult(0, "", "")
            case "hostnamectl":
                self.files["/etc/hostname"] = arguments[-1]
                return CommandResult(0, "", "")
            case "journalctl" if "--priority=warning" in arguments:
                return CommandResult(0, "Setup code: 4815-1623\n", "")
            case "journalctl":
                return CommandResult(0, "E: dpkg was interrupted\n", "")
            case "systemd-mount":
                assert any(word.startswith("--options=ro,") for word in arguments)
                (disk,) = (d for d in self.disks.values() if f"/dev/{d.name}" in arguments[-2])
                self._mount(disk, arguments[-1])
                return CommandResult(0, "", "")
            case "systemd-run" if "--pipe" in arguments:
                if "mkdir" in arguments and self._with_folders:
                    Path(arguments[-1]).mkdir(exist_ok=True)
                return CommandResult(0, "", "")
            case "systemd-run" if "udevadm" in arguments:
                return CommandResult(0, "", "")
            case "systemd-run":
                assert arguments[-2] == "date"
                self.clock = int(arguments[-1].removeprefix("--set=@"))
                return CommandResult(0, "", "")
            case "timedatectl":
                return CommandResult(0, ("yes\n" if self.synchronised else "no\n"), "")
        raise AssertionError(f"nobody should run {words}")

    def _disk(self, arguments: list[str]) -> SimDisk:
        assert arguments[-1].startswith("/dev/")
        return self.disks[arguments[-1].removeprefix("/dev/")]

    def _wipefs(self, disk: SimDisk, wipe: bool) -> CommandResult:
        if disk.broken:
            return CommandResult(1, "", "Input/output error")
        if not wipe:
            return CommandResult(0, f"0x438 {disk.file_system}" if disk.file_system else "", "")
        assert disk.mounted is None and not disk.busy, f"{disk.name} was in use"
        disk.file_system = disk.label = None
        disk.bytes = b""
        return CommandResult(0, "", "")

    def _systemctl(self, verb: str, *arguments: str) -> CommandResult:
        mounted = {
            f"{systemd_escape(d.mounted)}.mount": d for d in self.disks.values() if d.mounted
        }
        if verb in ("stop", "disable") and arguments[-1] in mounted:
            self._unmount(mounted[arguments[-1]])
        if verb == "is-active":
            return CommandResult(0 if arguments[-1] in {*self.active, *mounted} else 3, "", "")
        if verb == "start":
            assert arguments == (UNIT,)
            if "apt-get" in self.failing:
                return CommandResult(1, "", f"Job for {UNIT} failed")
            self.installed = Path(self.kept, FILE).read_bytes()
        if verb == "--no-block":
            (self.ended,) = arguments
        if verb == "restart":
            self.active.add(arguments[-1])
        if verb == "enable" and arguments[-1].endswith(".mount"):
            unit = self.files[f"/etc/systemd/system/{arguments[-1]}"]
            where = re.search(r"^Where=(.*)$", unit, re.MULTILINE)
            what = re.search(r"^What=/dev/disk/by-uuid/(.*)$", unit, re.MULTILINE)
            assert where is not None and what is not None
            disk = next((d for d in self.disks.values() if d.uuid == what[1]), None)
            if disk is None:
                return CommandResult(1, "", "the device never came")
            self._mount(disk, where[1])
        return CommandResult(0, "", "")

    def _mount(self, disk: SimDisk, where: str) -> None:
        disk.mounted = where
        if disk.contents is not None and not Path(where).exists():
            Path(where).parent.mkdir(exist_ok=True)
            Path(where).symlink_to(disk.contents)
        elif self._with_folders:
            Path(where).mkdir(parents=True, exist_ok=True)

    def _unmount(self, disk: SimDisk) -> None:
        if disk.contents is not None and disk.mounted is not None:
            Path(disk.mounted).unlink()
        disk.mounted = None

    def unplug(self, name: str) -> SimDisk:
        self._unmount(self.disks[name])
        return self.disks.pop(name)

    def plug(self, disk: SimDisk) -> None:
        """Connect a disk, and start the mount units that its device wants."""
        self.disks[disk.name] = disk
        device = systemd_escape(f"/dev/disk/by-uuid/{disk.uuid}")
        for path, text in self.files.items():
            if f"WantedBy={device}.device\n" in text:
                self._systemctl("enable", Path(path).name)

    def read(self, path: str) -> str:
        return self.files.get(path, "")

    def names(self, path: str) -> list[str]:
        if path == "/sys/class/net":
            return self.interfaces
        if path == "/sys/block":
            return list(self.disks)
        return [Path(each).name for each in self.files if each.startswith(f"{path}/")]

    def replace(self, path: str, text: str, mode: int = 0o644) -> None:
        self.files[path], self.modes[path] = text, mode

    def remove(self, path: str) -> None:
        self.files.pop(path, None)
        Path(path).unlink(missing_ok=True)

    def is_free(self, device: str) -> bool:
        disk = next(d for d in self.disks.values() if device.startswith(f"/dev/{d.name}"))
        return disk.mounted is None and not disk.busy

    def read_start(self, device: str, length: int) -> bytes:
        disk = next(d for d in self.disks.values() if device.startswith(f"/dev/{d.name}"))
        if disk.broken:
            raise OSError("Input/output error")
        return disk.bytes[:length].ljust(length, b"\0")

    def owner(self, path: str) -> int:
        return next(disk.owner for disk in self.disks.values() if disk.mounted == path)

    def new_uuid(self) -> str:
        return f"5b1e0c44-0000-4000-8000-{len(self.ran):012x}"


class SimPrivilegedService:
    """The privileged service of a simulated host, on a real socket. To a node it looks real."""

    def __init__(
        self,
        path: Path,
        box: SimBox,
        users: set[int],
        *,
        mounts: str = "/srv",
        packages: PackageUpgrader | None = None,
        idle: float = 1.0,
    ) -> None:
        """Start the service. It exits after `idle` seconds without a client."""
        self.path, self.box = str(path), box
        self._listening = socket.socket(socket.AF_UNIX)
        self._listening.bind(self.path)
        self._listening.listen()
        packages = packages or PackageUpgrader(box, INSTALLED, "")
        done = operation_handlers(
            Disks(box, Owner(997, 996), mounts=mounts), HostControl(box), packages
        )
        desk = PrivilegedServer(self._listening, users, done)
        self._thread = threading.Thread(target=desk.serve, args=(idle,), daemon=True)
        self._thread.start()

    def raw(self, content: bytes, *, end: bool = True) -> bytes:
        """Send arbitrary bytes and return the response."""
        with socket.socket(socket.AF_UNIX) as visitor:
            visitor.connect(self.path)
            visitor.sendall(content)
            if end:
                visitor.shutdown(socket.SHUT_WR)
            return visitor.makefile("rb").read()

    def end(self) -> None:
        """Stop the service now, without waiting for further clients."""
        self._listening.settimeout(0.01)
        self.raw(b"\n")  # a final client, after which the new timeout applies
        self.close()

    def close(self) -> None:
        """Wait until the service exits for lack of clients."""
        self._thread.join(30)
        assert not self._thread.is_alive()
        self._listening.close()
