"""Where a block's files may be, and which folders and files a data directory has.

The functions that take `Files` block, and OSError propagates.
"""

from __future__ import annotations

from typing import Final

from garage_lite.core.block.format import BlockName, leaf_path, parse_name
from garage_lite.core.disk.block.blocking_io import BlockCopy
from garage_lite.core.disk.block.directories import BlockDirectory
from garage_lite.core.ids import BlockHash
from garage_lite.core.ports import Files

_HEX: Final = frozenset("0123456789abcdef")


def candidates(
    block: BlockHash, directory: BlockDirectory, *, corrupted: bool = False
) -> list[BlockCopy]:
    """Return a block's uncompressed and compressed file, whether or not they exist."""
    return [BlockCopy(directory, BlockName(block, each, corrupted)) for each in (False, True)]


def copies_in(files: Files, directory: BlockDirectory, leaf: int) -> list[BlockCopy]:
    """Return the block files of a leaf directory, including quarantined ones."""
    try:
        names = files.names(leaf_path(directory.path, leaf))
    except FileNotFoundError:  # Its last block was just deleted.
        return []
    return [BlockCopy(directory, name) for name in map(parse_name, names) if name is not None]


def folder_numbers(files: Files, path: str, least: int = 0) -> list[int]:
    """Return the numbers of the two-digit hexadecimal subdirectories of `path`, from `least` on."""
    numbers = [int(name[:2], 16) for name in files.names(path) if is_folder(name)]
    return [number for number in numbers if number >= least]


def is_folder(name: str) -> bool:
    return name[2:] == "/" and _HEX.issuperset(name[:2])
