"""Reads blocks from the data directories of a stopped node, without changing anything."""

from __future__ import annotations

import itertools
from collections.abc import Sequence

from garage_lite.core.block.format import BlockName, content
from garage_lite.core.block.markers import MARKER_NAME
from garage_lite.core.disk.lsm.recovery import read_whole
from garage_lite.core.errors import BlockCorrupt, BlockMissing, StorageFailed
from garage_lite.core.ids import BlockHash
from garage_lite.core.ports import Files


class ReadOnlyBlocks:
    """The blocks in some data directories, which may be missing or damaged. Methods block and are
    thread-safe."""

    def __init__(self, files: Files, directories: Sequence[str]) -> None:
        self._files = files
        self._directories = directories

    def unusable_directories(self) -> list[str]:
        """Describe each directory that does not look like a data directory."""
        return [
            f"{directory} is missing, unreadable or not a data directory. Is its disk mounted?"
            for directory in self._directories
            if not self._files.exists(f"{directory}/{MARKER_NAME}")
        ]

    def get(self, block: BlockHash) -> bytes:
        """Return a block's verified content from any good copy, even a quarantined one.

        Raises BlockMissing, BlockCorrupt, or StorageFailed if a copy could not be read.
        """
        failure: StorageFailed = BlockMissing(f"block {block.hex()} is missing")
        for quarantined, directory, compressed in itertools.product(
            (False, True), self._directories, (False, True)
        ):
            name = BlockName(block, compressed, quarantined)
            try:
                return content(name, read_whole(self._files, name.path_in(directory)))
            except (FileNotFoundError, NotADirectoryError):
                continue
            except BlockCorrupt:
                failure = BlockCorrupt(f"block {block.hex()} is corrupt")
            except OSError as error:
                failure = StorageFailed(f"block {block.hex()} cannot be read: {error.strerror}")
        raise failure
