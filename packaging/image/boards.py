"""The images, the Raspberry Pis that each is for, and what those need from it."""

from __future__ import annotations

from pathlib import Path
from typing import Final, NamedTuple

PI_5: Final = "pi5"
"""An image of its own, so that only this board depends on the kernel from Debian's backports."""
IMAGES: Final = {"amd64": "amd64", "arm64": "arm64", PI_5: "arm64", "armhf": "armhf"}
"""The architecture of each image, by the last word of its file's name."""


class Device(NamedTuple):
    purpose: str
    compatible: str
    """Its name in the device tree."""
    modules: str
    is_early: bool = False
    """Whether the initrd needs it: to reach the root, or to restart."""


class Board(NamedTuple):
    name: str
    tree: str
    """The file that the firmware loads."""
    filters: str
    """The sections of config.txt that apply to it."""
    boot_firmware: str
    devices: tuple[Device, ...]
    wifi_chip: str = ""
    is_d0: bool = False
    """Whether it has the second revision of the Raspberry Pi 5's processor."""


_WIFI: Final = Device("Wi-Fi", "brcm,bcm4329-fmac", "brcmfmac brcmfmac_wcc")
_ALL: Final = (Device("watchdog", "brcm,bcm2835-pm-wdt", "bcm2835_wdt", True),)
_DISKS: Final = "usb_storage uas sd_mod"
_BCM283X: Final = (
    *_ALL,
    Device("card", "brcm,bcm2835-sdhost", "bcm2835 mmc_block", True),
    Device("USB", "brcm,bcm2835-usb", f"dwc2 phy_generic {_DISKS}", True),
)
_BCM283X_WIFI: Final = (*_BCM283X, _WIFI, Device("Wi-Fi", "brcm,bcm2835-sdhci", "sdhci_iproc"))
_LAN9514: Final = Device("Ethernet", "usb424,ec00", "smsc95xx")
_LAN7515: Final = Device("Ethernet", "usb424,7800", "lan78xx")
_BCM2711: Final = (
    *(*_ALL, _WIFI),
    Device("card", "brcm,bcm2711-emmc2", "sdhci_iproc mmc_block gpio_regulator fixed", True),
    Device("USB", "brcm,bcm2711-pcie", f"pcie_brcmstb reset_raspberrypi xhci_pci {_DISKS}", True),
    Device("Ethernet", "brcm,bcm2711-genet-v5", "genet mdio_bcm_unimac broadcom"),
)
_BCM2712: Final = (
    *(*_ALL, _WIFI),
    Device("card", "brcm,bcm2712-sdhci", "sdhci_brcmstb mmc_block gpio_regulator fixed", True),
    Device("card", "brcm,brcmstb-gpio", "gpio_brcmstb", True),
    Device("USB", "brcm,bcm2712-pcie", "pcie_brcmstb irq_bcm2712_mip", True),
    Device("USB", "pci1de4,1", "rp1_pci clk_rp1 pinctrl_rp1", True),
    Device("USB", "snps,dwc3", f"dwc3 xhci_plat_hcd {_DISKS}", True),
    Device("Ethernet", "raspberrypi,rp1-gem", "macb broadcom"),
)
_OLD: Final = "bootcode.bin start.elf fixup.dat"
_NEW: Final = "start4.elf fixup4.dat"


def _pi_5(revision: str) -> Board:
    pins = Device(
        "card", f"brcm,bcm2712{revision.lower()}-pinctrl", "pinctrl_brcmstb_bcm2712", True
    )
    tree, devices = "bcm2712-rpi-5-b.dtb", (*_BCM2712, pins)
    return Board(f"Pi 5 ({revision})", tree, "pi5", "", devices, "43455", revision == "D0")


PI_3: Final = Board(
    "Pi 3 B", "bcm2837-rpi-3-b.dtb", "pi3", _OLD, (*_BCM283X_WIFI, _LAN9514), "43430"
)
_PI_3_PLUS: Final = Board(
    "Pi 3 B+", "bcm2837-rpi-3-b-plus.dtb", "pi3 pi3+", _OLD, (*_BCM283X_WIFI, _LAN7515), "43455"
)
BOARDS: Final = {
    "armhf": (
        Board("Pi 2 B", "bcm2836-rpi-2-b.dtb", "pi2", _OLD, (*_BCM283X, _LAN9514)),
        Board("Pi 2 B v1.2", "bcm2837-rpi-2-b.dtb", "pi2", _OLD, (*_BCM283X, _LAN9514)),
        *(PI_3, _PI_3_PLUS),
    ),
    "arm64": (
        *(PI_3, _PI_3_PLUS),
        Board(
            "Zero 2 W", "bcm2837-rpi-zero-2-w.dtb", "pi0 pi0w pi02", _OLD, _BCM283X_WIFI, "43430"
        ),
        Board("Pi 4 B", "bcm2711-rpi-4-b.dtb", "pi4", _NEW, _BCM2711, "43455"),
        Board("Pi 400", "bcm2711-rpi-400.dtb", "pi4 pi400", _NEW, _BCM2711, "43456"),
    ),
    PI_5: (_pi_5("C0"), _pi_5("D0")),
}
"""By image. The Raspberry Pi 5 has its boot firmware on the board."""


def image_name(path: Path) -> str:
    """Which of `IMAGES` a file is."""
    return path.name.removesuffix(".img.xz").rpartition("-")[2]
