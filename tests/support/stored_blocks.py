"""Finds, counts and damages the blocks in a real data directory, without its node's index.

The node may be running. A deleted record that covers no whole page is found until its pack has
been compacted.
"""

from __future__ import annotations

import glob
import os
from contextlib import closing, suppress
from pathlib import Path
from typing import NamedTuple

from garage_lite.core.block.format import parse_name
from garage_lite.core.block.pack_format import FOLDER, HEADER_BYTES, parse_pack_name
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.pack.scan import ScanResult, scan_pack
from garage_lite.core.ports import OpenMode


class Stored(NamedTuple):
    """The bytes of a block as stored, in a pack or in a single file."""

    path: Path
    start: int
    length: int

    def read(self):
        with self.path.open("rb") as file:
            return os.pread(file.fileno(), self.length, self.start)

    def overwrite(self, content, at=0):
        """Replace some of the bytes, and leave the neighboring records intact."""
        assert at + len(content) <= self.length
        with self.path.open("r+b") as file:
            os.pwrite(file.fileno(), content, self.start + at)

    def damage(self):
        """Flip one bit in the middle."""
        middle = self.length // 2
        self.overwrite(bytes([self.read()[middle] ^ 1]), middle)

    def lose(self):
        """Remove a single file, or cut a pack off before this record, with all that follow it."""
        if self.start:
            os.truncate(self.path, self.start - HEADER_BYTES)
        else:
            self.path.unlink()


def pack_files(directory):
    return sorted(Path(directory, FOLDER).glob("*.pack"))


def single_files(directory):
    """Return the files that hold one block each, including quarantined ones."""
    # Path.glob fails if the node removes an emptied folder meanwhile.
    paths = (Path(directory, name) for name in glob.glob("??/??/*", root_dir=directory))
    return sorted(path for path in paths if parse_name(path.name))


def records_in(path, offset=0):
    """Yield the hash and position of each intact record of a pack, from `offset` on."""
    with suppress(FileNotFoundError), closing(LocalFiles().open(str(path), OpenMode.READ)) as file:
        for result, _, record in scan_pack(file, parse_pack_name(path.name), offset):
            if result is ScanResult.GOOD:
                yield record.block, Stored(path, record.location.start, record.location.length)


def stored_copies(directory):
    """Yield the hash and position of each intact record in order, and of each single file."""
    for path in pack_files(directory):
        yield from records_in(path)
    for path in single_files(directory):
        with suppress(FileNotFoundError):
            yield parse_name(path.name).block, Stored(path, 0, path.stat().st_size)


def stored_blocks(directory):
    """Return one copy of each block, by hash."""
    return dict(stored_copies(directory))


def pack_bytes(directory):
    """Return the space that the packs take on disk."""
    total = 0
    for path in pack_files(directory):
        with suppress(FileNotFoundError):
            total += path.stat().st_blocks * 512
    return total


def file_contents(directory):
    """Return the content of every file below a directory, by path.

    A running node renames its sequence file and its temporary files at any moment.
    """
    found = {}
    for folder, _, names in os.walk(directory):
        for path in filter(Path.is_file, (Path(folder, name) for name in names)):
            with suppress(FileNotFoundError):
                found[path] = path.read_bytes()
    assert found, f"{directory} has no files"
    return found
