"""The kinds of machine that releases are built for, and what each tool calls them."""

from __future__ import annotations

from typing import Final, NamedTuple


class Architecture(NamedTuple):
    debian: str
    machine: str
    """As the kernel says, and the names of wheels."""
    triplet: str
    bootloader: str
    """PyInstaller's name of a system."""
    emulator: str
    """Of binfmt_misc, where this machine is another one."""


ARCHITECTURES: Final = {
    each.debian: each
    for each in (
        Architecture("amd64", "x86_64", "x86_64-linux-gnu", "Linux-64bit-intel", "qemu-x86_64"),
        Architecture("arm64", "aarch64", "aarch64-linux-gnu", "Linux-64bit-arm", "qemu-aarch64"),
        Architecture("armhf", "armv7l", "arm-linux-gnueabihf", "Linux-32bit-arm", "qemu-arm"),
    )
}
