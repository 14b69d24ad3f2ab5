"""QEMU command lines for the machines that boot an image, and checks of a Raspberry Pi's card.

QEMU cannot run the Raspberry Pi's boot firmware. `firmware.py` does its work instead, and QEMU
starts the kernel that it chooses.
"""

from __future__ import annotations

import json
import shutil
import subprocess
from pathlib import Path
from typing import Any, Final

import environment
from checks import firmware
from checks.firmware import Card
from image import boards, disk
from selftest import Failure, require

EMULATORS: Final = {
    "amd64": ("qemu-system-x86_64", "qemu-system-x86", "ovmf"),
    "arm64": ("qemu-system-aarch64", "qemu-system-arm", "ipxe-qemu"),
    "armhf": ("qemu-system-arm", "qemu-system-arm", "ipxe-qemu"),
}
"""By architecture: the command, and the packages it needs."""
UEFI: Final = Path("/usr/share/OVMF")
SIZE: Final = ("-smp", "2", "-m", "1024")
COMPUTERS: Final = {
    "arm64": ("-M", "virt", "-cpu", "cortex-a53"),
    "armhf": ("-M", "virt,highmem=off", "-cpu", "cortex-a7"),
}
"""QEMU's generic machines, which have the right processor and a network card."""


PATIENCE: Final = "systemd.default_device_timeout_sec=900"
"""By default systemd waits 90 s for disks, which is too short under emulation on a busy host."""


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
    """QEMU commands for a PC, by kind of firmware. The one with a BIOS has no SSE4 or AVX.

    Neither has `cmpxchg16b`. Under QEMU 7.2, the kernel sometimes crashed right after it, with
    invalid flags.
    """
    command = EMULATORS["amd64"][0]
    variables = directory / "variables.fd"
    shutil.copy(UEFI / "OVMF_VARS_4M.ms.fd", variables)
    flash = "if=pflash,format=raw"
    return {
        "BIOS": [command, "-M", "pc", "-cpu", "qemu64,cx16=off", *SIZE],
        "UEFI with Secure Boot": [
            *(command, "-M", "q35,smm=on", "-cpu", "max,cx16=off", *SIZE),
            *("-global", "driver=cfi.pflash01,property=secure,value=on"),
            *("-drive", f"{flash},unit=0,readonly=on,file={UEFI / 'OVMF_CODE_4M.ms.fd'}"),
            *("-drive", f"{flash},unit=1,file={variables}"),
        ],
    }


def accelerator(command: list[str]) -> str:
    """QEMU's `-accel` for this command. A PC's two processors share one thread.

    With a thread each, QEMU 7.2 sometimes runs an old translation of code that the kernel has
    just patched, and the kernel panics with "Oops: int3".
    """
    return "tcg,thread=single" if command[0] == EMULATORS["amd64"][0] else "tcg"


def computer(arch: str, card: Card) -> list[str]:
    """A QEMU command for a generic ARM machine. Its serial port differs from a Raspberry Pi's."""
    port = "console=ttyAMA0,115200"
    # Linux uses only the first port that is named for each driver.
    card = card._replace(options=card.options.replace("console=ttyAMA10,115200", ""))
    return [EMULATORS[arch][0], *COMPUTERS[arch], *SIZE, *starting(card, port)]


def raspberry_pi_3(card: Card) -> list[str]:
    """A QEMU command for a Raspberry Pi 3, which has no network in QEMU.

    The second serial port is the one on the board's pins. QEMU's model of the watchdog has no
    timer, and resets the board as soon as it is turned on, so its driver is left out.
    """
    tree = card.kernel.with_name(boards.PI_3.tree)
    options = starting(card, "module_blacklist=bcm2835_wdt")
    return [EMULATORS["arm64"][0], "-M", "raspi3b", "-dtb", f"{tree}", *options]


def starting(card: Card, *more: str) -> list[str]:
    """QEMU options that start the card's kernel. `more` are additional kernel options."""
    files = ("-kernel", f"{card.kernel}", "-initrd", f"{card.initrd}")
    return [*files, "-append", " ".join([card.options, PATIENCE, *more])]


def take_card(image: Path, name: str, directory: Path) -> Card:
    """Copy the first partition into `directory`, and find what each board of the image `name` would
    start from it. Returns that for the first board. Call this again for each start."""
    table = partitions(image)
    first = table["partitions"][0]
    require(table["label"] == "dos", f"the boot ROM reads no {table['label']} table")
    require(first["type"] == disk.FAT32, f"the boot ROM reads no partition of type {first['type']}")
    place = f"{image}@@{int(first['start']) * 512}"
    environment.run(["mcopy", "-s", "-n", "-i", place, "::/*", disk.fresh(directory)])
    is_64_bit = boards.IMAGES[name] == "arm64"
    cards = [firmware.start(directory, each, is_64_bit=is_64_bit) for each in boards.BOARDS[name]]
    return cards[0]
