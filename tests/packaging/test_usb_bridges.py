"""Turning UAS off for bad USB disk bridges, with a folder in place of the kernel's files."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from image import settings, system

PARAMETER = "sys/module/usb_storage/parameters/quirks"
UNBIND = "sys/bus/usb/drivers/uas/unbind"
HOLDER = "sys/devices/2-1/2-1:1.0/host0/target0:0:0/0:0:0:0/block/sda/sda2/holders/dm-0"


def connect(
    root: Path, bridge: str, *, quirks: str = "", mounted: str = "8:17", user: str = "proc/other"
) -> tuple[str, bool]:
    """Return the kernel's list after the script has run, and whether the disk left UAS.

    `user` is a further file that names the disk's partition.
    """
    device, interface = "sys/devices/2-1", "sys/devices/2-1/2-1:1.0"
    for name, content in {
        f"{device}/idVendor": bridge[:4],
        f"{device}/idProduct": bridge[5:],
        f"{interface}/bInterfaceClass": "08",
        f"{interface}/host0/target0:0:0/0:0:0:0/block/sda/sda2/dev": "8:2",
        "sys/bus/usb/drivers/uas/2-1:1.0": "",
        "sys/bus/usb/devices/usb1": "",
        "proc/1/mountinfo": f"25 1 {mounted} / / rw",
        PARAMETER: quirks,
        user: "/dev/sda2   partition",
    }.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(f"{content}\n")
    (root / "sys/bus/usb/devices/2-1:1.0").symlink_to(root / interface)
    subprocess.run(["sh", system.HERE / "tree/usr/local/sbin/garage-lite-usb", root], check=True)
    return (root / PARAMETER).read_text().strip(), (root / UNBIND).exists()


@pytest.mark.parametrize(
    ("bridge", "state", "expected"),
    [
        ("152d:0578", {}, ("152d:0578:u", True)),
        ("152d:0578", {"quirks": "152d:0578:u"}, ("152d:0578:u", True)),
        ("152d:0578", {"quirks": "152d:0578:t"}, ("152d:0578:t", False)),
        ("174c:55aa", {"quirks": "1234:5678:t"}, ("1234:5678:t,174c:55aa:u", True)),
        ("174c:55aa", {"mounted": "8:2"}, ("174c:55aa:u", False)),
        ("0bda:9210", {}, ("", False)),
        ("1234:0bc2", {}, ("", False)),
        ("0bc2:231a", {}, ("0bc2:231a:u", True)),
        ("0bc2:2300", {}, ("0bc2:2300:up", True)),
        ("0bc2:ab38", {"mounted": "8:2"}, ("0bc2:ab38:u", False)),
        ("0bc2:ab38", {"user": HOLDER}, ("0bc2:ab38:u", False)),
        ("0bc2:ab38", {"user": "proc/swaps"}, ("0bc2:ab38:u", False)),
        ("0bc2:ab38", {"user": "sys/fs/btrfs/1234/devices/sda2"}, ("0bc2:ab38:u", False)),
    ],
)
def test_only_a_bad_bridge_that_is_not_in_use_leaves_uas(
    bridge: str, state: dict[str, str], expected: tuple[str, bool], tmp_path: Path
) -> None:
    assert connect(tmp_path, bridge, **state) == expected


def test_the_owner_adds_a_bridge_on_the_card(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(settings.os, "sync", lambda: None)
    monkeypatch.setattr(settings, "TEMPLATE", system.CARD_TEMPLATE)
    (tmp_path / "etc").mkdir()
    (tmp_path / "garage-lite.toml").write_text("no-UAS: 1234:5678, 0BDA:9210\n")
    assert settings.apply_card(tmp_path, tmp_path)[1] == ""
    (tmp_path / "garage-lite.toml").write_text('no_uas = "0bda9210"\n')
    assert "such as 152d:0578" in settings.apply_card(tmp_path, tmp_path)[1]
    assert connect(tmp_path, "0bda:9210") == ("0bda:9210:u", True)
