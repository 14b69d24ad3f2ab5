"""QEMU command lines for the machines that boot an image, and checks of a Raspberry Pi's card.

QEMU cannot run the Raspberry Pi's boot firmware. This module does its work instead: it reads
config.txt and cmdline.txt from the card and starts the kernel that they name.
"""

from __future__ import annotations

import json
import re
import shutil
import subprocess
from pathlib import Path
from typing import Any, Final, NamedTuple

import environment
from image import disk
from selftest import Failure, require

EMULATORS: Final = {
    "amd64": ("qemu-system-x86_64", "qemu-system-x86", "ovmf"),
    "arm64": ("qemu-system-aarch64", "qemu-system-arm", "ipxe-qemu"),
    "armhf": ("qemu-system-arm", "qemu-system-arm", "ipxe-qemu"),
}
"""By architecture: the command, and the packages it needs."""
UEFI: Final = Path("/usr/share/OVMF")
SIZE: Final = ("-smp", "2", "-m", "1024")
FIRMWARE: Final = ("bootcode.bin", "start.elf", "fixup.dat", "start4.elf", "fixup4.dat")
"""The files that a Raspberry Pi's boot ROM loads. The last two are for the Pi 4."""
BOARDS: Final = {
    "arm64": ("bcm2837-rpi-3-b", "bcm2837-rpi-3-b-plus", "bcm2711-rpi-4-b"),
    "armhf": ("bcm2836-rpi-2-b", "bcm2837-rpi-3-b", "bcm2837-rpi-3-b-plus"),
}
"""The device trees of the boards that each image supports."""
COMPUTERS: Final = {
    "arm64": ("-M", "virt", "-cpu", "cortex-a53"),
    "armhf": ("-M", "virt,highmem=off", "-cpu", "cortex-a7"),
}
"""QEMU's generic machines, which have the right processor and a network card."""


PATIENCE: Final = "systemd.default_device_timeout_sec=900"
"""By default systemd waits 90 s for disks, which is too short under emulation on a busy host."""


class Card(NamedTuple):
    """The kernel, initrd and kernel options that a Raspberry Pi's firmware would start."""

    kernel: Path
    initrd: Path
    options: str


def partitions(image: Path) -> dict[str, Any]:
    """The partition table, as sfdisk reports it."""
    shown = subprocess.run(["sfdisk", "--json", image], check=True, capture_output=True).stdout
    table: dict[str, Any] = json.loads(shown)["partitiontable"]
    return table


def card_offset(image: Path) -> int:
    """The byte offset of the FAT partition for the user's settings, found by its label."""
    with image.open("rb") as file:
        for partition in partitions(image)["partitions"]:
            file.seek(int(partition["start"]) * 512)
            if file.read(512)[71:82].decode("latin-1").strip() == disk.CARD_LABEL:
                return int(partition["start"]) * 512
    raise Failure(f"no partition {disk.CARD_LABEL}")


def pc(directory: Path) -> dict[str, list[str]]:
    """QEMU commands for a PC, by kind of firmware."""
    command = EMULATORS["amd64"][0]
    variables = directory / "variables.fd"
    shutil.copy(UEFI / "OVMF_VARS_4M.ms.fd", variables)
    flash = "if=pflash,format=raw"
    return {
        "BIOS": [command, "-M", "pc", "-cpu", "qemu64", *SIZE],  # an old PC, without SSE4 or AVX
        "UEFI with Secure Boot": [
            *(command, "-M", "q35,smm=on", "-cpu", "max", *SIZE),
            *("-global", "driver=cfi.pflash01,property=secure,value=on"),
            *("-drive", f"{flash},unit=0,readonly=on,file={UEFI / 'OVMF_CODE_4M.ms.fd'}"),
            *("-drive", f"{flash},unit=1,file={variables}"),
        ],
    }


def computer(arch: str, card: Card) -> list[str]:
    """A QEMU command for a generic ARM machine. Its serial port differs from a Raspberry Pi's."""
    port = "console=ttyAMA0,115200"
    return [EMULATORS[arch][0], *COMPUTERS[arch], *SIZE, *starting(card, port)]


def raspberry_pi_3(card: Card) -> list[str]:
    """A QEMU command for a Raspberry Pi 3, which has no network in QEMU.

    The second serial port is the one on the board's pins.
    """
    tree = card.kernel.with_name("bcm2837-rpi-3-b.dtb")
    return [EMULATORS["arm64"][0], "-M", "raspi3b", "-dtb", f"{tree}", *starting(card)]


def starting(card: Card, *more: str) -> list[str]:
    """QEMU options that start the card's kernel. `more` are additional kernel options."""
    files = ("-kernel", f"{card.kernel}", "-initrd", f"{card.initrd}")
    return [*files, "-append", " ".join([card.options, PATIENCE, *more])]


def take_card(image: Path, arch: str, directory: Path) -> Card:
    """Copy the first partition into `directory`, and find there what a Raspberry Pi would start."""
    table = partitions(image)
    first = table["partitions"][0]
    require(table["label"] == "dos", f"the boot ROM reads no {table['label']} table")
    require(first["type"] == disk.FAT32, f"the boot ROM reads no partition of type {first['type']}")
    directory.mkdir()
    place = f"{image}@@{int(first['start']) * 512}"
    environment.run(["mcopy", "-s", "-n", "-i", place, "::/*", directory])
    return read_card(directory, arch)


def read_card(directory: Path, arch: str) -> Card:
    """Find what the firmware would start from these files. Fails if a required file is missing."""
    config = (directory / "config.txt").read_text()
    named = dict(re.findall(r"^(\w+)[= ](\S+)$", config, re.MULTILINE))
    require(named.get("arm_64bit", "0") == str(int(arch == "arm64")), f"another mode: {config}")
    card = Card(
        directory / named["kernel"],
        directory / named["initramfs"],
        (directory / "cmdline.txt").read_text().strip(),
    )
    trees = (f"{board}.dtb" for board in BOARDS[arch])
    needed = (*FIRMWARE, *trees, card.kernel.name, card.initrd.name)
    absent = [name for name in needed if not (directory / name).is_file()]
    require(not absent, f"not on the card: {', '.join(absent)}")
    require("\n" not in card.options, "the kernel is given the first line of cmdline.txt alone")
    require(f"root=LABEL={disk.ROOT_LABEL} " in card.options, f"another root: {card.options}")
    return card
