"""What a Raspberry Pi needs to start: the modules of its first root, and the files on its card."""

from __future__ import annotations

import struct
from pathlib import Path

import pytest

from checks import machines
from image import initrd
from selftest import Failure

ALIASES = """\
alias of:N*T*Cregulator-fixedC* fixed
alias of:N*T*Cregulator-fixed fixed
alias of:N*T*Cbrcm,bcm2835-sdhostC* bcm2835
alias of:N*T*Cbrcm,bcm2835-sdhost bcm2835
alias of:N*T*Cbrcm,bcm2835 another
alias pci:v00008086d* e1000
"""
NEEDS = """\
kernel/fs/ext4/ext4.ko.xz: kernel/fs/jbd2/jbd2.ko.xz kernel/lib/crc16.ko.xz
kernel/fs/jbd2/jbd2.ko.xz:
kernel/lib/crc16.ko.xz:
kernel/drivers/usb/storage/usb-storage.ko.xz: kernel/lib/crc16.ko.xz
"""
CONFIG = "# by hand\narm_64bit=1\nkernel=vmlinuz-6\ninitramfs initrd.img-6\n"
OPTIONS = "console=tty0 root=LABEL=garage-root rw rootwait \n"


def device_tree(properties: dict[bytes, bytes]) -> bytes:
    """A tree of one device, as the specification of the format lays it out."""
    names, body = b"", struct.pack(">I", 1) + bytes(4)
    for name, value in properties.items():
        body += struct.pack(">III", 3, len(value), len(names)) + value + bytes(-len(value) % 4)
        names += name + b"\0"
    body += struct.pack(">II", 2, 9)
    sizes = (56 + len(body) + len(names), 56, 56 + len(body), 40, 17, 16, 0, len(names), len(body))
    return struct.pack(">10I", 0xD00DFEED, *sizes) + bytes(16) + body + names


def test_a_device_asks_for_its_modules(tmp_path: Path) -> None:
    tree = tmp_path / "board.dtb"
    devices = b"brcm,bcm2835-sdhost\0regulator-fixed\0"
    tree.write_bytes(device_tree({b"model": b"brcm,bcm2835\0", b"compatible": devices}))
    assert initrd.compatible(tree.read_bytes()) == {b"brcm,bcm2835-sdhost", b"regulator-fixed"}
    assert initrd.asked_for([tree], ALIASES) == ["bcm2835", "fixed"]


def test_modules_come_after_those_they_need() -> None:
    order = initrd.ordered(["ext4", "mmc_block", "usb_storage"], initrd.dependencies(NEEDS))
    names = [Path(path).name.partition(".")[0] for path in order]
    assert names == ["crc16", "jbd2", "ext4", "usb-storage"]


@pytest.fixture
def card(tmp_path: Path) -> Path:
    """A card of which each file is there; only those that are read have their content."""
    trees = [f"{board}.dtb" for board in machines.BOARDS["arm64"]]
    for name in (*machines.FIRMWARE, *trees, "vmlinuz-6", "initrd.img-6"):
        (tmp_path / name).touch()
    (tmp_path / "config.txt").write_text(CONFIG)
    (tmp_path / "cmdline.txt").write_text(OPTIONS)
    return tmp_path


def test_a_card_says_what_is_started(card: Path) -> None:
    found = machines.read_card(card, "arm64")
    assert (found.kernel, found.initrd) == (card / "vmlinuz-6", card / "initrd.img-6")
    assert found.options == OPTIONS.strip()


@pytest.mark.parametrize("name", ["start4.elf", "bcm2837-rpi-3-b.dtb", "initrd.img-6"])
def test_a_card_without_a_file_is_refused(card: Path, name: str) -> None:
    (card / name).unlink()
    with pytest.raises(Failure, match=name):
        machines.read_card(card, "arm64")


def test_a_card_for_others_is_refused(card: Path) -> None:
    with pytest.raises(Failure, match="mode"):
        machines.read_card(card, "armhf")
    (card / "cmdline.txt").write_text(OPTIONS.replace("LABEL=garage-root", "/dev/sda2"))
    with pytest.raises(Failure, match="root"):
        machines.read_card(card, "arm64")
