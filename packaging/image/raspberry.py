"""The card of a Raspberry Pi: its firmware, kernel and settings on FAT, then the root.

The boot ROM of older boards reads no partition table but an MBR. raspi-firmware keeps the first
partition up to date, here and later on the box.
"""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Final

from builders import roots
from image import disk, initrd
from image.disk import CARD_LABEL, ROOT_LABEL, Partition
from image.system import CARD_TEMPLATE

CARD_MIB: Final = 512
"""Two kernels with their first roots, while one replaces the other."""
FIRMWARE: Final = f"""\
ROOTPART=LABEL={ROOT_LABEL}
CONSOLES="ttyS1,115200 tty0"
CMA=0
"""
"""Options of raspi-firmware, of which no shell script finds out here what the board has: the serial
port on the pins of a Raspberry Pi 3 or 4, and the kernel's own size of the CMA, which suits all."""
OPTIONS: Final = "quiet panic=10\n"
"""More of them, for the kernel."""


def build(root: Path, work: Path, target: Path) -> None:
    """Write the disk with the system at `root` to `target`."""
    (kernel,) = (root / "boot").glob("vmlinuz-*")
    version = kernel.name.removeprefix("vmlinuz-")
    trees = (root / "usr/lib" / f"linux-image-{version}").rglob("bcm*-rpi-*.dtb")
    made = initrd.build(root / "usr/lib/modules" / version, trees, root / "usr/bin/busybox")
    (root / "boot" / f"initrd.img-{version}").write_bytes(made)
    (root / "etc/default/raspi-firmware").write_text(FIRMWARE)
    (root / "etc/default/raspi-extra-cmdline").write_text(OPTIONS)
    fill = "DEB_MAINT_PARAMS=configure /etc/kernel/postinst.d/z50-raspi-firmware"
    roots.run_inside(root, ["sh", "-c", f"mount --bind /boot/firmware /boot/firmware; {fill}"], {})
    card = work / "card"
    shutil.rmtree(card, ignore_errors=True)
    (root / "boot/firmware").rename(card)
    (root / "boot/firmware").mkdir()
    (card / CARD_TEMPLATE.name).write_text(CARD_TEMPLATE.read_text())
    boot = disk.fat(work / "card.fat", card, CARD_MIB, CARD_LABEL)
    system = disk.ext4(work / "root.ext4", root)._replace(type=disk.LINUX)
    disk.assemble(target, "dos", [Partition(disk.FAT32, CARD_MIB, boot), system])
