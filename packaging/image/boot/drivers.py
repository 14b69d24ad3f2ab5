"""Finds what a boot set lacks of a Raspberry Pi's device tree and drivers (`boards.py`).

The build checks the first set with this, and the box each later one before its trial. The check
goes by the drivers' names, so a renamed driver needs an update of Garage Lite.
"""

from __future__ import annotations

import io
import os
import subprocess
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import IO, Final

from image.boards import BOARDS, Board
from image.boot import device_trees
from image.boot.device_trees import Tree

PI_5_D0_OVERLAY: Final = "overlays/bcm2712d0.dtbo"
FILE_SYSTEMS: Final = ("ext4", "vfat", "nls_cp437", "nls_ascii")
"""For the root, and for counting a trial start on the card."""
_CPIO: Final = b"070701"
_CPIO_HEADER_BYTES: Final = 110


def module_name(path: str) -> str:
    return Path(path).name.partition(".")[0].replace("-", "_")


def compatible(tree: Tree) -> set[str]:
    """What the enabled devices of a device tree say they are compatible with."""
    enabled = (node for node in tree.values() if node.get("status") != b"disabled\0")
    names = (node.get("compatible", b"").decode().split("\0") for node in enabled)
    return {name for each in names for name in each if name}


def is_d0(root: Path) -> bool:
    """Whether this runs on the second revision of the Raspberry Pi 5's processor."""
    running = root.glob("sys/firmware/devicetree/base/soc*/pinctrl*/compatible")
    return any(b"bcm2712d0" in path.read_bytes() for path in running)


def running_boards(root: Path) -> list[Board]:
    """The known boards with this machine's processor, each with only the early devices that this
    machine uses: those of the card, or those of USB."""
    path = root / "sys/firmware/devicetree/base/compatible"
    names = path.read_text().split("\0") if path.exists() else []
    number = root.stat().st_dev
    disk = os.path.realpath(root / f"sys/dev/block/{os.major(number)}:{os.minor(number)}")
    unused = "USB" if "/mmcblk" in disk else "card" if "/usb" in disk else None
    return [
        board._replace(
            devices=tuple(d for d in board.devices if d.is_early and d.purpose != unused)
        )
        for board in dict.fromkeys(board for image in BOARDS.values() for board in image)
        if f"brcm,{board.tree.partition('-')[0]}" in names and board.is_d0 == is_d0(root)
    ]


def lacks(
    boards: Iterable[Board], content: Mapping[str, Path | bytes], modules: Path, initrd: Path
) -> Iterator[tuple[Board, str]]:
    """Yield what each board misses. `content` has the set's trees by path, and `modules` is its
    kernel's folder. Raises ValueError for a damaged file, or OSError."""
    builtin = (modules / "modules.builtin").read_text().split()
    early = {module_name(path) for path in (*builtin, *_paths(initrd)) if ".ko" in path}
    installed = early | {module_name(path.name) for path in modules.rglob("*.ko*")}
    for board in boards:
        yield from ((board, f"{each} in the initrd") for each in FILE_SYSTEMS if each not in early)
        if board.tree not in content:
            yield board, board.tree
            continue
        enabled = compatible(_tree(board, content))
        for device in board.devices:
            if device.compatible not in enabled:
                yield board, f"{device.compatible} in {board.tree} ({device.purpose})"
            place = "the initrd" if device.is_early else "the kernel"
            for module in device.modules.split():
                if module not in (early if device.is_early else installed):
                    yield board, f"{module} in {place} ({device.purpose})"


def _tree(board: Board, content: Mapping[str, Path | bytes]) -> Tree:
    """The tree that the firmware gives to the kernel."""

    def parsed(name: str) -> Tree:
        source = content[name]
        return device_trees.parse(source if isinstance(source, bytes) else source.read_bytes())

    tree = parsed(board.tree)
    overlay = parsed(PI_5_D0_OVERLAY) if board.is_d0 and PI_5_D0_OVERLAY in content else {}
    for path, properties in overlay.items():
        if "target-path" in properties:
            tree[properties["target-path"][:-1].decode()].update(overlay[f"{path}/__overlay__"])
    return tree


def _paths(initrd: Path) -> list[str]:
    """The files of an initrd. Debian's has plain archives, and then a compressed one."""
    with initrd.open("rb", buffering=0) as file:
        paths, rest = _archived(file)
        if not rest:
            return paths
        file.seek(-len(rest), io.SEEK_CUR)
        command = ["zstd", "--decompress", "--quiet"]  # It also reads gzip and xz.
        with subprocess.Popen(command, stdin=file, stdout=subprocess.PIPE) as process:
            assert process.stdout
            more, rest = _archived(process.stdout)
    if rest or process.returncode:
        raise ValueError("the initrd is damaged")
    return paths + more


def _archived(stream: IO[bytes]) -> tuple[list[str], bytes]:
    """Read cpio archives. Return their paths, and the first bytes of what follows them."""
    paths: list[str] = []
    while start := stream.read(4):
        if not any(start):
            continue
        header = start + stream.read(_CPIO_HEADER_BYTES - 4)
        if not header.startswith(_CPIO) or len(header) < _CPIO_HEADER_BYTES:
            return paths, header
        size, length = int(header[54:62], 16), int(header[94:102], 16)
        name = stream.read(length + -(_CPIO_HEADER_BYTES + length) % 4)
        paths.append(os.fsdecode(name.rstrip(b"\0")))
        stream.read(size + -size % 4)
    if paths[-1:] != ["TRAILER!!!"]:
        raise ValueError("the initrd is incomplete")
    return paths, b""
