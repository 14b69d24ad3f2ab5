"""Reads the block files of a stopped node. Nothing is written, and the methods block."""

from __future__ import annotations

import itertools
from collections.abc import Iterator, Sequence
from functools import partial

from garage_lite.core.block.format import BlockName, StoredBlock, content
from garage_lite.core.disk.block.stopped import CopyReader
from garage_lite.core.disk.fs.atomic import read_file
from garage_lite.core.ids import BlockHash
from garage_lite.core.ports import Files


class StoppedFiles:
    """The block files in some data directories. It is thread-safe."""

    def __init__(self, files: Files, directories: Sequence[str]) -> None:
        self._files = files
        self._directories = directories

    def copies(self, block: BlockHash) -> Iterator[CopyReader]:
        """Yield a reader for each file that a block may have, the quarantined ones last."""
        for quarantined, directory, compressed in itertools.product(
            (False, True), self._directories, (False, True)
        ):
            yield partial(self._read, directory, BlockName(block, compressed, quarantined))

    def _read(self, directory: str, name: BlockName) -> tuple[StoredBlock, bytes]:
        stored = read_file(self._files, name.path_in(directory))
        return StoredBlock(name.compressed, [stored]), content(name, stored)
