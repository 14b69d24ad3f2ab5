"""Checks that a built system has the device tree, drivers and firmware of each of its boards.

An emulator runs few of these drivers, so this is the only test that most of them get.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path

from image.boards import Board
from image.boot import drivers, raspberry, sets


def require(root: Path, boards: Sequence[Board]) -> None:
    """Exit if the system at `root`, with its card's files in place, lacks something."""
    loader = raspberry.Raspberry(root)
    selection = loader.read()
    if selection is None:
        raise SystemExit("config.txt names no boot set")
    folder = loader.folder / selection.good
    modules = root / sets.MODULES / sets.read(loader, selection.good).version
    content = {str(path.relative_to(folder)): path for path in folder.rglob("*")}
    absent = [
        *drivers.lacks(boards, content, modules, folder / "initrd.img"),
        *((board, what) for board in boards for what in _firmware(board, root)),
    ]
    if absent:
        lines = (f"{board.name}: {what}" for board, what in absent)
        raise SystemExit("\n  ".join(["the image lacks:", *lines]))


def _firmware(board: Board, root: Path) -> Iterator[str]:
    paths = [f"{raspberry.CARD}/{name}" for name in board.boot_firmware.split()]
    if board.wifi_chip:  # The driver takes these settings if there are none for the board.
        start = f"usr/lib/firmware/brcm/brcmfmac{board.wifi_chip}-sdio"
        paths += [f"{start}.{ending}" for ending in ("bin", "clm_blob", "txt")]
    return (f"/{path}" for path in paths if not (root / path).is_file())
