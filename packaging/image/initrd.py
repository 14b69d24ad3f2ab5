"""The first initrd of a Raspberry Pi, which finds the root, checks it and starts it.

Debian's own generator takes a quarter of an hour when it is emulated, so this one serves until the
first update of the kernel, when the box runs Debian's. It holds busybox, e2fsck, the scripts that
we add to Debian's, and the modules that the boards ask for, each after those it needs.
"""

from __future__ import annotations

import io
import lzma
import re
import stat
import subprocess
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Final

from image.boards import Board
from image.boot import device_trees, raspberry, sets
from image.boot.drivers import FILE_SYSTEMS, compatible, module_name

INIT: Final = Path(__file__).with_name("initrd-init")
SCRIPTS: Final = {
    "scripts/count": raspberry.COUNT_SCRIPT,
    "scripts/deadline": "etc/initramfs-tools/scripts/init-top/garage-lite-boot",
    "scripts/usb": "usr/local/sbin/garage-lite-usb",
}
ALWAYS: Final = (
    *FILE_SYSTEMS,
    *("crc32c_generic", "nvme", "xhci_pci", "virtio_pci", "virtio_mmio", "virtio_blk"),
)
"""File systems and disks, those of QEMU too."""
LATER: Final = (
    *("kernel/sound/", "kernel/net/", "kernel/drivers/net/", "kernel/drivers/bluetooth/"),
    *("kernel/drivers/gpu/", "kernel/drivers/media/", "kernel/drivers/staging/"),
)
"""What no root is on; udev loads it from there."""


def build(root: Path, version: str, boards: Sequence[Board]) -> bytes:
    """The archive for this kernel of the system at `root`."""
    modules = root / sets.MODULES / version
    trees = raspberry.trees(root / f"usr/lib/linux-image-{version}", is_d0=False).values()
    early = [device for board in boards for device in board.devices if device.is_early]
    wanted = [
        *ALWAYS,
        *(module for device in early for module in device.modules.split()),
        *asked_for(
            [tree for tree in trees if isinstance(tree, Path)],
            (modules / "modules.alias").read_text(),
        ),
    ]
    needs = dependencies((modules / "modules.dep").read_text())
    order = [path for path in ordered(wanted, needs) if not path.startswith(LATER)]
    names = [Path(path).name.removesuffix(".xz") for path in order]
    checker = root / "usr/sbin/e2fsck"
    files = {
        "init": INIT.read_bytes(),
        "bin/busybox": (root / "usr/bin/busybox").read_bytes(),
        "bin/e2fsck": checker.read_bytes(),
        **{f"lib/{name}": content for name, content in libraries(root, checker).items()},
        **{name: (root / path).read_bytes() for name, path in SCRIPTS.items()},
        "modules/order": "\n".join([*names, ""]).encode(),
        **{
            f"modules/{name}": _unpacked(modules / path)
            for name, path in zip(names, order, strict=True)
        },
    }
    folders = ("bin", "dev", "lib", "modules", "proc", "run", "scripts", "sys", "system")
    archive = cpio(folders, files)
    packed = subprocess.run(["zstd", "-19", "--quiet"], input=archive, capture_output=True)
    packed.check_returncode()
    return packed.stdout


def libraries(root: Path, program: Path) -> dict[str, bytes]:
    """The shared libraries that a program names, and those that they name, with their loader."""
    found: dict[str, bytes] = {}
    pending = [program.read_bytes()]
    while pending:
        for name in re.findall(rb"\0((?:lib|ld-)[\w+-]+\.so\.\d+)(?=\0)", pending.pop()):
            for path in root.glob(f"usr/lib/*-linux-*/{name.decode()}"):
                if path.name not in found:
                    found[path.name] = path.read_bytes()
                    pending.append(found[path.name])
    return found


def dependencies(text: str) -> dict[str, list[str]]:
    """From modules.dep: the path of each module, and those it needs, the last one first."""
    pairs = (line.partition(":") for line in text.splitlines())
    return {path: needed.split() for path, _, needed in pairs}


def asked_for(trees: Iterable[Path], aliases: str) -> list[str]:
    """The modules of modules.alias that a device in one of the trees is compatible with."""
    devices = {each for tree in trees for each in compatible(device_trees.parse(tree.read_bytes()))}
    found = re.findall(r"^alias of:N\*T\*C([^*\s]+?)(?:C\*)? (\w+)$", aliases, re.M)
    return sorted({module for device, module in found if device in devices})


def ordered(wanted: Iterable[str], needs: Mapping[str, list[str]]) -> list[str]:
    """The paths of these modules and all they need, in an order in which they can be loaded. A
    name without a path is built into the kernel."""
    paths = {module_name(path): path for path in needs}
    order: dict[str, None] = {}
    for name in wanted:
        if name in paths:
            path = paths[name]
            order |= dict.fromkeys([*reversed(needs[path]), path])
    return list(order)


def _unpacked(path: Path) -> bytes:
    content = path.read_bytes()
    return lzma.decompress(content) if path.suffix == ".xz" else content


def cpio(directories: Iterable[str], files: Mapping[str, bytes]) -> bytes:
    """As the kernel unpacks it (the "newc" format of cpio); every file may be run."""
    archive = io.BytesIO()
    entries = [(name, stat.S_IFDIR | 0o755, b"") for name in directories]
    entries += [(name, stat.S_IFREG | 0o755, content) for name, content in files.items()]
    for number, (name, mode, content) in enumerate([*entries, ("TRAILER!!!", 0, b"")], 1):
        # inode, mode, owner, group, links, time, size, device, its number twice more, name's size
        fields = (number, mode, 0, 0, 1, 0, len(content), 0, 0, 0, 0, len(name) + 1, 0)
        head = b"070701" + b"".join(b"%08x" % field for field in fields) + name.encode() + b"\0"
        for part in (head, content):
            archive.write(part + bytes(-len(part) % 4))
    return archive.getvalue()
