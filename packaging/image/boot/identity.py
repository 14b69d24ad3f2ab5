"""Tells the system disk from an old one, and from another card of the same image.

An image finds its root by a label that no other build has. At its first start, the box gives its
partition a random ID, makes the loader use that, and only then drops the label. So each step
changes a name that nothing uses at that moment. Images up to 0.2.0 all have one label, and keep it.
If an unused card of the same image is connected then, the box restarts once, and may give that card
an ID too.

fstab names links that a udev rule makes only for the partitions beside the mounted root.
"""

from __future__ import annotations

import os
import re
import secrets
import uuid
from pathlib import Path
from typing import Final, NamedTuple

from image.boot import files

RECORD: Final = "var/lib/garage-lite-image/root"
"""The value of the kernel's `root=`."""
OLD_LABEL: Final = "garage-root"
FIRST_LABEL_PREFIX: Final = "garage-new-"
LABEL: Final = "garage-system"
LINKS: Final = {
    f"LABEL={OLD_LABEL}": "/dev/disk/garage-lite/root",
    "LABEL=GARAGELITE": "/dev/disk/garage-lite/card",
}
"""What fstab had up to 0.2.0, and what replaces it."""
_EFI_PARTITION: Final = 2


class Place(NamedTuple):
    """Where the mounted root is."""

    disk: Path
    partition: Path
    number: int


def first_label() -> str:
    """A label for the root of a new image. ext4 allows 16 characters."""
    return FIRST_LABEL_PREFIX + secrets.token_hex(3)[:5]


def root_option(root: Path) -> str:
    record = root / RECORD
    return record.read_text().strip() if record.exists() else f"LABEL={OLD_LABEL}"


def record(root: Path, option: str) -> None:
    files.replace(root / RECORD, f"{option}\n".encode())


def place() -> Place:
    device = os.stat("/").st_dev
    entry = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}").resolve()
    number = int((entry / "partition").read_text())
    return Place(Path("/dev", entry.parent.name), Path("/dev", entry.name), number)


def probe(partition: Path, tag: str) -> str:
    """Read a property from the disk itself, not from a cache."""
    return files.run("blkid", "--probe", "--output=value", f"--match-tag={tag}", partition)


def make_unique(root: Path, at: Place) -> None:
    """Give the root's partition a random ID and record it, unless that was done."""
    option = root_option(root)
    if option.startswith("LABEL="):
        sfdisk = ("sfdisk", "--quiet", "--lock", "--no-reread", "--no-tell-kernel")
        if probe(at.partition, "PART_ENTRY_SCHEME") == "dos":
            files.run(*sfdisk, "--disk-id", at.disk, hex(1 + secrets.randbelow(0xFFFFFFFF)))
        else:
            # The firmware of a box in use may have an entry with the ID of its EFI partition.
            is_new = option.startswith(f"LABEL={FIRST_LABEL_PREFIX}")
            for number in (_EFI_PARTITION, at.number) if is_new else (at.number,):
                files.run(*sfdisk, "--part-uuid", at.disk, str(number), str(uuid.uuid4()))
        files.sync(at.disk)
    found = probe(at.partition, "PART_ENTRY_UUID")
    if not found:
        raise OSError(f"{at.partition} has no partition ID")
    record(root, f"PARTUUID={found}")


def drop_first_label(at: Place) -> None:
    """Call this once the loader no longer uses the label."""
    if probe(at.partition, "LABEL").startswith(FIRST_LABEL_PREFIX):
        files.run("e2label", at.partition, LABEL)
        files.sync(at.partition)


def has_twin(at: Place, started_with: str) -> bool:
    """Whether this is a first start, and another disk has the root that it looked for."""
    if not started_with.startswith(f"LABEL={FIRST_LABEL_PREFIX}"):
        return False
    shown = files.run("blkid", "--cache-file=/dev/null", "--match-tag=LABEL")
    labels = re.findall(r'(?m)^(\S+): LABEL="(.*)"', shown)
    return any(f"LABEL={label}" == started_with and Path(d) != at.partition for d, label in labels)


def with_links(fstab: str) -> str:
    """Replace the labels of earlier images. The owner's lines and options stay."""
    for label, link in LINKS.items():
        fstab = re.sub(rf"(?m)^{label}(?=\s+(/|/boot/firmware)\s)", link, fstab)
    return fstab


def use_links(root: Path, at: Place) -> None:
    """Change the fstab of an earlier image, once udev has shown that it makes the links."""
    path = root / "etc/fstab"
    present = os.fsdecode(path.read_bytes())
    if with_links(present) != present:
        files.run("udevadm", "control", "--reload")
        files.run("udevadm", "trigger", f"--parent-match=/sys/class/block/{at.disk.name}")
        files.run("udevadm", "wait", "--timeout=120", *LINKS.values())
        files.replace(path, os.fsencode(with_links(present)))
