"""What an image has for each Raspberry Pi, and how a release offers it."""

from __future__ import annotations

import datetime
import json
import lzma
import re
import struct
from pathlib import Path

import pytest

import build
from builders import download_page, inventory, licences, security
from builders.architectures import ARCHITECTURES
from checks import firmware
from garage_lite import __version__
from image import boards, hardware, imager, initrd, system
from image.boot import device_trees, drivers, raspberry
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
CONFIG = "# by hand\narm_64bit=1\nupstream_kernel=1\nkernel=vmlinuz-6\ninitramfs initrd.img-6\n"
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
    parsed = device_trees.parse(tree.read_bytes())
    assert initrd.compatible(parsed) == {"brcm,bcm2835-sdhost", "regulator-fixed"}
    assert device_trees.pack(parsed) == tree.read_bytes()
    assert initrd.asked_for([tree], ALIASES) == ["bcm2835", "fixed"]


def test_modules_come_after_those_they_need() -> None:
    order = initrd.ordered(["ext4", "mmc_block", "usb_storage"], initrd.dependencies(NEEDS))
    names = [Path(path).name.partition(".")[0] for path in order]
    assert names == ["crc16", "jbd2", "ext4", "usb-storage"]


def test_a_program_gets_the_libraries_of_its_libraries(tmp_path: Path) -> None:
    folder = tmp_path / "usr/lib/arm-linux-gnueabihf"
    folder.mkdir(parents=True)
    (folder / "libc.so.6").write_bytes(b"\0ld-linux-armhf.so.3\0libc.so.6\0libidn2.so.0\0")
    for name in ("ld-linux-armhf.so.3", "libcom_err.so.2", "libother.so.1"):
        (folder / name).touch()
    (tmp_path / "program").write_bytes(b"\0libcom_err.so.2\0libc.so.6\0")
    found = initrd.libraries(tmp_path, tmp_path / "program")
    assert found.keys() == {"libcom_err.so.2", "libc.so.6", "ld-linux-armhf.so.3"}


@pytest.fixture
def card(tmp_path: Path) -> Path:
    """A card of which each file is there; only those that are read have their content."""
    for name in (*boards.PI_3.boot_firmware.split(), boards.PI_3.tree, "vmlinuz-6", "initrd.img-6"):
        (tmp_path / name).touch()
    (tmp_path / "config.txt").write_text(CONFIG)
    (tmp_path / "cmdline.txt").write_text(OPTIONS)
    return tmp_path


def start(card: Path, *, is_64_bit: bool = True) -> firmware.Card:
    return firmware.start(card, boards.PI_3, is_64_bit=is_64_bit)


def test_a_card_says_what_is_started(card: Path) -> None:
    expected = (card / "vmlinuz-6", card / "initrd.img-6", OPTIONS.strip())
    assert start(card) == expected
    more = "os_prefix=new/\ncmdline=/cmdline.txt\n[pi4]\nkernel=x\n[tryboot]\n[pi3]\nkernel=y\n"
    (card / "config.txt").write_text(CONFIG + more)
    (card / "new").mkdir()
    for name in ("vmlinuz-6", "initrd.img-6"):
        (card / "new" / name).touch()
    assert start(card) == expected
    (card / "new" / boards.PI_3.tree).touch()
    assert start(card) == (card / "new/vmlinuz-6", card / "new/initrd.img-6", OPTIONS.strip())


@pytest.mark.parametrize("name", ["start.elf", "bcm2837-rpi-3-b.dtb", "initrd.img-6"])
def test_a_card_without_a_file_is_refused(card: Path, name: str) -> None:
    (card / name).unlink()
    with pytest.raises(Failure, match=name):
        start(card)


def test_a_card_for_others_is_refused(card: Path) -> None:
    with pytest.raises(Failure, match="mode"):
        start(card, is_64_bit=False)
    (card / "cmdline.txt").write_text(OPTIONS.replace("LABEL=garage-root", "/dev/sda2"))
    with pytest.raises(Failure, match="root"):
        start(card)


def write_pi_5_trees(folder: Path, **d0_pins: bytes) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    for board in boards.BOARDS[boards.PI_5]:
        tree = {"/": {"model": board.name.encode()}}
        for number, device in enumerate(board.devices):
            tree[f"/device@{number}"] = {"compatible": f"{device.compatible}\0".encode()}
        tree[f"/device@{number}"].update(d0_pins if board.is_d0 else {})
        name = raspberry.PI_5_D0_TREE if board.is_d0 else board.tree
        (folder / name).write_bytes(device_trees.pack(tree))


def test_a_pi_5_keeps_its_own_tree_if_no_overlay_can_make_it(tmp_path: Path) -> None:
    write_pi_5_trees(tmp_path, phandle=b"\0\0\0\7")
    for is_d0, name in ((False, raspberry.PI_5_TREE), (True, raspberry.PI_5_D0_TREE)):
        found = raspberry.trees(tmp_path, is_d0=is_d0)
        assert found[raspberry.PI_5_TREE] == tmp_path / name
        assert raspberry.PI_5_D0_OVERLAY not in found
    (tmp_path / raspberry.PI_5_TREE).write_bytes((tmp_path / name).read_bytes()[:99])
    with pytest.raises(OSError, match="damaged"):
        raspberry.trees(tmp_path, is_d0=False)


def test_a_later_pi_2_finds_a_tree_under_both_of_its_names(tmp_path: Path) -> None:
    for name in (raspberry.PI_2_TREE, raspberry.PI_2_V1_2_TREE):
        (tmp_path / name).touch()
        found = raspberry.trees(tmp_path, is_d0=False)
        assert found["bcm2837-rpi-2-b.dtb"] == found["bcm2710-rpi-2-b.dtb"] == tmp_path / name
        assert found["bcm2709-rpi-2-b.dtb"] == tmp_path / raspberry.PI_2_TREE


def test_the_build_names_all_that_a_board_lacks(tmp_path: Path) -> None:
    pi_5, folder = boards.BOARDS[boards.PI_5], tmp_path / "boot/firmware/os/0123abcd"
    write_pi_5_trees(folder)
    overlay = raspberry.trees(folder, is_d0=False)[raspberry.PI_5_D0_OVERLAY]
    modules = {name for device in pi_5[0].devices for name in device.modules.split()}
    built_in = (*modules - {"rp1_pci", "macb"}, *drivers.FILE_SYSTEMS)
    wifi = "usr/lib/firmware/brcm/brcmfmac43455-sdio"
    for name, content in {
        "boot/firmware/config.txt": b"os_prefix=os/0123abcd/",
        folder / "set.json": b'["0123abcd", "7", ""]',
        folder / raspberry.PI_5_D0_OVERLAY: overlay,
        "usr/lib/modules/7/modules.builtin": " ".join(f"{name}.ko" for name in built_in).encode(),
        "usr/lib/modules/7/rp1_pci.ko.xz": b"",
        "usr/lib/modules/7/macb.ko.xz": b"",
        **{f"{wifi}.{ending}": b"" for ending in ("bin", "clm_blob", "txt")},
    }.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_bytes(content)
    (folder / "initrd.img").write_bytes(initrd.cpio([], {"modules/rp1_pci.ko": b""}))
    hardware.require(tmp_path, pi_5)
    (folder / "initrd.img").write_bytes(initrd.cpio([], {}))
    (tmp_path / f"{wifi}.bin").unlink()
    (folder / raspberry.PI_5_D0_OVERLAY).write_bytes(device_trees.pack({"/": {}}))
    with pytest.raises(SystemExit) as refusal:
        hardware.require(tmp_path, pi_5[1:])
    assert str(refusal.value).split("\n  Pi 5 (D0): ")[1:] == [
        "rp1_pci in the initrd (USB)",
        "brcm,bcm2712d0-pinctrl in bcm2712-rpi-5-b.dtb (card)",
        f"/{wifi}.bin",
    ]


def test_a_pi_5_is_offered_its_own_image_and_the_common_updates(tmp_path: Path) -> None:
    for name in ("arm64.img.xz", "pi5.img.xz", "arm64.deb.update"):
        (tmp_path / f"garage-lite-1.0-{name}").write_bytes(lzma.compress(b"", preset=0))
    made = imager.write(tmp_path, "https://example.org", datetime.date(2026, 12, 18))
    entries = json.loads(made.read_text())["os_list"]
    (offered,) = (each["url"] for each in entries if "pi5-64bit" in each["devices"])
    assert offered.endswith("-pi5.img.xz") and imager.architecture(Path(offered)) == "arm64"
    download_page.write(tmp_path, __version__, "https://example.org/")
    introduction, _news, _imager, *sections = (
        (tmp_path / "index.html").read_text().split("<h2>")[:5]
    )
    assert "No real board or PC has been tested" in introduction
    assert all("not tested on a real board" in each["description"] for each in entries)
    assert "Pi 500" in sections[0] and "Zero 2 W has little memory" in sections[1]
    assert [re.findall(r'href="garage-lite-1.0-(.*?)"', each) for each in sections] == [
        ["pi5.img.xz", "arm64.deb.update"],
        ["arm64.img.xz", "arm64.deb.update"],
    ]
    with pytest.raises(SystemExit, match="--board pi5 needs --arch arm64"):
        build.main(["image", "--arch", "armhf", "--board", "pi5", "--no-update-key"])


def test_a_backported_kernel_is_compared_with_the_backports(tmp_path: Path, monkeypatch) -> None:
    name, version, image = "linux-image-arm64", "7.3.8-1~bpo13+1", tmp_path / "image"
    newest = {"trixie": {name: "6.12.122-1"}, "trixie-backports": {name: "7.3.9-1~bpo13+1"}}
    monkeypatch.setattr(security, "fixed_versions", lambda suite, _: newest[suite])
    where = f"?arch=arm64&distro={system.suite_of(version)}"
    image.touch()
    kernel = licences.Component(name, version, "deb/debian", (), (), where)
    inventory.write(image, "operating-system", "1.0", [kernel])
    assert security.outdated(image, ARCHITECTURES["arm64"]) == [
        f"{name} {version} < 7.3.9-1~bpo13+1"
    ]
