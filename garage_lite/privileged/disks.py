"""Lists the machine's disks with their health, and formats or mounts one for a node's data.

A disk is written to only if the kernel reports that no part of it is in use. If the disk is not
empty, the request must also include the disk's name, typed by the user as confirmation.
"""

from __future__ import annotations

import json
import logging
import re
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from hashlib import blake2b
from typing import Any, Final, NamedTuple

from garage_lite.core.health.smart import findings_of
from garage_lite.core.text.message import said
from garage_lite.privileged.commands import HostSystem
from garage_lite.privileged.protocol import HostDisk, Refused

log = logging.getLogger(__name__)

_COLUMNS: Final = "NAME,TYPE,SIZE,MODEL,SERIAL,WWN,TRAN,RM,RO,FSTYPE,LABEL,UUID,MOUNTPOINTS"
_NAMES: Final = re.compile(r"[hsv]d[a-z]{1,3}|xvd[a-z]|nvme\d{1,3}n\d{1,3}|mmcblk\d{1,2}")
"""Names of real disks. Floppy, RAM and composite devices are excluded."""
EMPTY_CHECK_BYTES: Final = 1024 * 1024
"""Number of bytes at the start of a disk that must be zero for it to count as empty."""
FORMAT_SECONDS_MAX: Final = 600
MOUNT_SECONDS_MAX: Final = 90
LABEL: Final = "garage-lite"
FOLDER: Final = "garage-lite"
"""The node's folder on a data disk."""
UNITS: Final = "/etc/systemd/system"
_REUSABLE: Final = frozenset({"ext4", "btrfs", "xfs"})
_UUID: Final = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_MEMBERS: Final = re.compile(r".*_member|crypto_LUKS|BitLocker|bcache|swap|ceph.*")
"""The signatures of devices that can be in use without a mount of their own."""
_HEALTH_THREADS: Final = 4


class Owner(NamedTuple):
    """The user and group that own a new file system, which are those of the node."""

    uid: int
    gid: int


class Disks:
    """The disks of one machine."""

    def __init__(
        self,
        system: HostSystem,
        owner: Owner,
        names: re.Pattern[str] = _NAMES,
        mounts: str = "/srv",
    ) -> None:
        """`names` selects the disks to consider. `mounts` is the directory under which they are
        mounted."""
        self.system, self.owner, self._names, self.mounts = system, owner, names, mounts

    def all(self) -> list[HostDisk]:
        """Return every disk that could hold data, including the system disk. Raises Refused."""
        devices = self.list_devices()
        with ThreadPoolExecutor(_HEALTH_THREADS) as threads:
            healths = list(threads.map(self._health, [each["name"] for each in devices]))
        return [self._describe(each, *told) for each, told in zip(devices, healths, strict=True)]

    def unused(self) -> list[HostDisk]:
        """Return the disks that nothing uses, judging only by what the kernel and udev remember.

        That leaves out memory cards, Garage Lite's data disks, and internal disks with another
        system. The state of each is "unused". Raises Refused.
        """
        devices = self.list_devices()
        parts = [part for each in devices for part in device_tree(each)]
        # Only one device of a btrfs shows the mount.
        mounted = {part["uuid"] for part in parts if any(part["mountpoints"] or ())} - {None}

        def is_taken(part: Mapping[str, Any], kind: str) -> bool:
            return bool(
                any(part["mountpoints"] or ())
                or part["uuid"] in mounted
                or part["type"] not in ("disk", "part")
                or part["ro"]
                or _is_ours(part)
                or _MEMBERS.fullmatch(part["fstype"] or "")
                or (kind == "disk" and part["fstype"] == "vfat")  # an EFI system partition
                or (part["uuid"] and self._has_unit(part["uuid"]))
            )

        return [
            HostDisk(_id(d), d["name"], _model(d), int(d["size"]), kind, "unused", "", "", None)
            for d in devices
            if (kind := kind_of(d)) != "sd" and not any(is_taken(p, kind) for p in device_tree(d))
        ]

    def _has_unit(self, uuid: str) -> bool:
        return bool(self.system.read(f"{UNITS}/{systemd_escape(self._path(uuid))}.mount"))

    def format(self, id: str, confirmation: str) -> str:
        """Create an ext4 file system on the whole disk, mount it persistently and return its path.

        This destroys all data on the disk. Raises Refused, or OSError if the mount unit cannot be
        written.
        """
        return self._mount(self.make_file_system(id, confirmation, LABEL, self.owner))

    def make_file_system(self, id: str, confirmation: str, label: str, owner: Owner) -> str:
        """Replace everything on a disk with an ext4 file system, and return its UUID. Raises
        Refused."""
        found = self._require_unused(id)
        name = found["name"]
        if found["ro"]:
            raise Refused("read_only", said(t"{name} can't be written to"))
        if confirmation != name and not self._is_empty(found):
            raise Refused(
                "unconfirmed",
                said(t"{name} contains data, and erasing it was not confirmed with its name"),
            )
        log.warning("Formatting %s: %s, %d bytes", name, found["model"] or "?", found["size"])
        uuid = self.system.new_uuid()
        self.run_checked("wipefs", "--all", "--quiet", f"/dev/{name}")
        self.run_checked(
            *("mkfs.ext4", "-q", "-m", "0", "-L", label, "-U", uuid),
            *("-E", f"nodiscard,root_owner={owner.uid}:{owner.gid}", f"/dev/{name}"),
            seconds=FORMAT_SECONDS_MAX,
        )
        # udev can miss the new file system while it still handles the change by wipefs, and the
        # mount would then wait for its UUID in vain. This process's sandbox can't write to /sys.
        trigger = ("udevadm", "trigger", "--action=change", f"/dev/{name}")
        result = self.system.run("systemd-run", "--quiet", "--collect", "--wait", *trigger)
        if result.status:
            log.warning("udev was not asked to read %s again: %s", name, result.stderr[-500:])
        return uuid

    def mount(self, id: str) -> str:
        """Mount a disk formatted by this or another appliance, keeping its data, and return its
        path.

        Raises Refused, or OSError if the mount unit cannot be written.
        """
        found = self._require_unused(id)
        if not _is_ours(found):
            raise Refused("foreign", said(t"{found['name']} was not formatted by Garage Lite"))
        self._refuse_copy(found)
        path = self._mount(found["uuid"])
        if self.system.owner(path) != self.owner.uid:  # user ids differ between installations
            log.info("Changing the owner of the files in %s to user %d", path, self.owner.uid)
            owner = f"{self.owner.uid}:{self.owner.gid}"
            argv = ("chown", "--recursive", "--no-dereference", owner, path)
            self.run_checked(*argv, seconds=FORMAT_SECONDS_MAX)
        return path

    def reuse(self, id: str) -> str:
        """Mount the largest Linux file system of a disk persistently, and return its path.

        FOLDER is created there for the node, and nothing outside it changes. Raises Refused or
        OSError.
        """
        found = self._require_unused(id)
        part = _reusable_part(found)
        if part is None:
            raise Refused("foreign", said(t"{found['name']} has no ext4, btrfs or xfs file system"))
        self._refuse_copy(part)
        path = self._mount(part["uuid"], part["fstype"])
        self.make_folder(f"{path}/{FOLDER}", has_owners=True)
        return path

    def find(self, mount: str) -> str:
        """Like `mount` or `reuse`, for the disk whose mount point's name ends in `mount`. Return ""
        if it is not connected."""
        for disk in self.list_devices():
            part = disk if _is_ours(disk) else _reusable_part(disk)
            if part is not None and part["uuid"].startswith(mount):
                return self.mount(_id(disk)) if _is_ours(disk) else self.reuse(_id(disk))
        return ""

    def release(self, mount: str) -> None:
        """Unmount a data disk for good, also if it is not connected. `mount` is the end of its
        mount point's name. Its files stay. Raises Refused or OSError."""
        unit = f"{systemd_escape(self._path(mount))}.mount"
        if unit in self.system.names(UNITS):
            self.run_checked("systemctl", "disable", "--now", unit, seconds=MOUNT_SECONDS_MAX)
            self.system.remove(f"{UNITS}/{unit}")

    def make_folder(self, folder: str, *, has_owners: bool) -> None:
        """Create a folder on a mounted disk, and give it to the node's user. Raises Refused."""
        # This process's sandbox may see the disk as read-only, so systemd runs the commands.
        on_disk = ["systemd-run", "--quiet", "--collect", "--wait", "--pipe"]
        self.run_checked(*on_disk, "mkdir", "--parents", "--mode=0700", folder)
        if has_owners:  # user ids differ between installations
            owner = f"{self.owner.uid}:{self.owner.gid}"
            argv = ("chown", "--recursive", "--no-dereference", owner, folder)
            self.run_checked(*on_disk, *argv, seconds=FORMAT_SECONDS_MAX)

    def update_units(self) -> None:
        """Rewrite the data disks' mount units that mount their disk only at boot, as version 0.1.0
        wrote them. Raises Refused or OSError."""
        prefix = systemd_escape(f"{self.mounts}/disk-")
        for unit in self.system.names(UNITS):
            if not (unit.startswith(prefix) and unit.endswith(".mount")):
                continue
            text = self.system.read(f"{UNITS}/{unit}")
            uuid = _UUID.search(text)
            if uuid is None or text != _boot_only_unit(self._path(uuid[0]), uuid[0]):
                continue  # up to date, or edited by the owner
            self.system.replace(f"{UNITS}/{unit}", mount_unit(self._path(uuid[0]), uuid[0]))
            self.run_checked("systemctl", "reenable", unit)

    def _refuse_copy(self, part: Mapping[str, Any]) -> None:
        for disk in self.list_devices():
            for other in device_tree(disk):
                if other["uuid"] == part["uuid"] and other["name"] != part["name"]:
                    raise Refused("copy", said(t"{part['name']} is a copy of {other['name']}"))

    def _require_unused(self, id: str) -> Mapping[str, Any]:
        """Return the disk if it is still present and unused. Raises Refused otherwise."""
        found = next((each for each in self.list_devices() if _id(each) == id), None)
        if found is None:
            raise Refused("changed", said(t"the disk {id} is no longer connected"))
        if self._is_used(found):
            raise Refused("in_use", said(t"{found['name']} is in use"))
        return found

    def _path(self, uuid: str) -> str:
        return f"{self.mounts}/disk-{uuid[:8]}"

    def _mount(self, uuid: str, file_system: str = "ext4") -> str:
        path = self._path(uuid)
        self.enable_mount(path, mount_unit(path, uuid, file_system))
        return path

    def enable_mount(self, path: str, text: str) -> None:
        """Install and start the mount unit for `path`. Raises Refused or OSError."""
        unit = f"{systemd_escape(path)}.mount"
        self.system.replace(f"{UNITS}/{unit}", text)
        try:
            self.run_checked("systemctl", "daemon-reload")
            self.run_checked("systemctl", "enable", "--now", unit, seconds=MOUNT_SECONDS_MAX)
        except Refused:
            self.system.run("systemctl", "disable", "--now", unit)
            self.system.remove(f"{UNITS}/{unit}")
            raise

    def run_checked(self, *argv: str, seconds: float = 60) -> str:
        """Run a command and return its output. Raises Refused if it fails."""
        result = self.system.run(*argv, seconds=seconds)
        if result.status:
            raise Refused("failed", f"{argv[0]}: status {result.status}: {result.stderr[-500:]}")
        return result.output

    def list_devices(self) -> list[dict[str, Any]]:
        text = self.run_checked("lsblk", "--json", "--bytes", "--output", _COLUMNS)
        return [
            each
            for each in json.loads(text)["blockdevices"]
            if self._names.fullmatch(each["name"]) and int(each["size"] or 0) > 0
        ]

    def _describe(self, found: Mapping[str, Any], health: str, celsius: int | None) -> HostDisk:
        name = found["name"]
        if self._is_used(found):
            state = "in_use"
        elif _is_ours(found):
            state = "ours"
        else:
            state = "empty" if self._is_empty(found) else "full"
        systems = (
            f'{part["fstype"]} "{part["label"]}"' if part["label"] else part["fstype"]
            for part in device_tree(found)
            if part["fstype"]
        )
        reusable = _reusable_part(found) if state == "full" else None
        return HostDisk(
            id=_id(found),
            name=name,
            model=_model(found),
            size=int(found["size"]),
            kind=kind_of(found),
            state=state,
            holds=", ".join(systems)[:200],
            health=health,
            celsius=celsius,
            reusable_bytes=0 if reusable is None else int(reusable["size"]),
        )

    def _is_used(self, found: Mapping[str, Any]) -> bool:
        if any(path for part in device_tree(found) for path in part["mountpoints"] or ()):
            return True
        return not all(
            self.system.is_free(f"/dev/{part['name']}") for part in _disk_and_partitions(found)
        )

    def _is_empty(self, found: Mapping[str, Any]) -> bool:
        """Return whether the disk has no partitions, no file system signature and only zeros at its
        start.

        An unreadable disk does not count as empty.
        """
        device = f"/dev/{found['name']}"
        if found.get("children") or found["fstype"]:
            return False
        traces = self.system.run("wipefs", "--no-act", "--noheadings", device)
        if traces.status or traces.output.strip():
            return False
        try:
            return not any(self.system.read_start(device, EMPTY_CHECK_BYTES))
        except OSError:
            return False

    def _health(self, name: str) -> tuple[str, int | None]:
        """Return the SMART health and temperature, or ("", None) if unavailable. A sleeping disk is
        not woken."""
        flags = ("--json", "--info", "--health", "--attributes", "--nocheck=standby")
        try:
            result = self.system.run("smartctl", *flags, f"/dev/{name}", seconds=10)
            report = json.loads(result.output)
        except (Refused, ValueError) as error:
            log.debug("No health of %s: %s", name, error)
            return "", None
        return parse_smart_report(report)


def parse_smart_report(report: Mapping[str, Any]) -> tuple[str, int | None]:
    """Extract health and temperature from smartctl's JSON output."""
    celsius = report.get("temperature", {}).get("current")
    match report.get("smart_status"):
        case {"passed": False}:
            return "failing", celsius
        case {"passed": True}:
            return "worn" if findings_of(report) else "good", celsius
    return "", celsius


def _model(found: Mapping[str, Any]) -> str:
    return str(found["model"] or "").strip()


def kind_of(found: Mapping[str, Any]) -> str:
    if found["name"].startswith("mmcblk"):
        return "sd"
    return "usb" if found["tran"] == "usb" else "disk"


def device_tree(found: Mapping[str, Any]) -> Iterator[Mapping[str, Any]]:
    """Yield a disk, its partitions and all devices built on them."""
    yield found
    for child in found.get("children", ()):
        yield from device_tree(child)


def _disk_and_partitions(found: Mapping[str, Any]) -> Iterator[Mapping[str, Any]]:
    """Yield a disk and its partitions. Any device built on them makes them busy."""
    yield found
    yield from (child for child in found.get("children", ()) if child["type"] == "part")


def _is_ours(found: Mapping[str, Any]) -> bool:
    uuid = _UUID.fullmatch(found["uuid"] or "")
    return found["fstype"] == "ext4" and found["label"] == LABEL and uuid is not None


def _reusable_part(found: Mapping[str, Any]) -> Mapping[str, Any] | None:
    """Return the disk's largest file system that can hold a node's data, if it has one."""
    parts = (
        part
        for part in _disk_and_partitions(found)
        if part["fstype"] in _REUSABLE and _UUID.fullmatch(part["uuid"] or "") and not part["ro"]
    )
    return max(parts, key=lambda part: int(part["size"]), default=None)


def _id(found: Mapping[str, Any]) -> str:
    """Return an id that covers both the disk's identity and its contents.

    A confirmation for one disk therefore does not apply to an identical model without a serial
    number, nor to the same disk after its contents have changed.
    """
    report = [found[name] for name in ("serial", "wwn", "model")]
    report += [
        part[name]
        for part in device_tree(found)
        for name in ("name", "size", "fstype", "label", "uuid")
    ]
    return f"{found['name']}-{blake2b(json.dumps(report).encode(), digest_size=8).hexdigest()}"


def systemd_escape(path: str) -> str:
    """Escape a path for use in a systemd unit name."""
    kept = re.sub(r"[^A-Za-z0-9:_./]", lambda match: f"\\x{ord(match[0]):02x}", path.strip("/"))
    return kept.replace("/", "-")


def mount_unit(path: str, uuid: str, file_system: str = "ext4") -> str:
    """Return the text of the systemd mount unit for a data disk.

    The device itself wants the unit, so the disk is checked and mounted whenever it appears, and
    booting never waits for a missing disk. The unmount is lazy because the node still has files
    open when the disk is unplugged.
    """
    device = f"/dev/disk/by-uuid/{uuid}"
    unit = f"{systemd_escape(device)}.device"
    check = f"systemd-fsck@{systemd_escape(device)}.service"
    return (
        "# Made by Garage Lite for a disk that was chosen in its setup.\n"
        f"[Unit]\nDescription=Data disk of Garage Lite\nBindsTo={unit}\n"
        f"Wants={check}\nAfter={unit} {check}\nBefore=garage-lite.service\n\n"
        f"[Mount]\nWhat={device}\nWhere={path}\nType={file_system}\n"
        "Options=nofail,noatime,nosuid,nodev,noexec\nLazyUnmount=yes\n\n"
        f"[Install]\nWantedBy={unit}\n"
    )


def _boot_only_unit(path: str, uuid: str) -> str:
    """Return the mount unit as version 0.1.0 wrote it."""
    device = f"/dev/disk/by-uuid/{uuid}"
    check = f"systemd-fsck@{systemd_escape(device)}.service"
    return (
        "# Made by Garage Lite for a disk that was chosen in its setup.\n"
        "[Unit]\nDescription=Data disk of Garage Lite\nJobTimeoutSec=60\n"
        f"Wants={check}\nAfter={check}\nBefore=garage-lite.service\n\n"
        f"[Mount]\nWhat={device}\nWhere={path}\nType=ext4\n"
        "Options=noatime,nosuid,nodev,noexec\n\n"
        "[Install]\nWantedBy=multi-user.target\n"
    )
