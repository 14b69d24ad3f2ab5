"""The architectures that releases are built for, and each tool's name for them."""

from __future__ import annotations

from typing import Final, NamedTuple


class Architecture(NamedTuple):
    debian: str
    machine: str
    """The name that the kernel and wheel files use."""
    triplet: str
    bootloader: str
    """PyInstaller's name for the platform."""
    emulator: str
    """The binfmt_misc entry that runs it on another architecture."""


ARCHITECTURES: Final = {
    each.debian: each
    for each in (
        Architecture("amd64", "x86_64", "x86_64-linux-gnu", "Linux-64bit-intel", "qemu-x86_64"),
        Architecture("arm64", "aarch64", "aarch64-linux-gnu", "Linux-64bit-arm", "qemu-aarch64"),
        Architecture("armhf", "armv7l", "arm-linux-gnueabihf", "Linux-32bit-arm", "qemu-arm"),
    )
}
