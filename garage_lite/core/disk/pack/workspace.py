"""The free space into which compaction copies records. The methods block, and raise OSError.

On most file systems, the holes of deleted records provide it even if another program has filled the
disk. On btrfs they may free nothing, so the node keeps a file `packs/reserve` there. It is removed
when compaction finds no other room, and written again afterwards. Its content has no meaning.
"""

from __future__ import annotations

from contextlib import closing, suppress
from typing import Final

from blake3 import blake3

from garage_lite.core.block.pack_format import FOLDER
from garage_lite.core.block.space import SHORT_BYTES
from garage_lite.core.disk.block.directories import BlockDirectory
from garage_lite.core.limits import MIB
from garage_lite.core.ports import Files, OpenMode

RESERVE_MIB: Final = 8


class Workspace:
    """The workspace of one data directory."""

    def __init__(self, files: Files, directory: BlockDirectory) -> None:
        self.lacks_reserve = directory.keeps_partial_extents
        """Whether `restore` may have something to do."""
        self._files = files
        self._directory = directory
        self._path = f"{directory.path}/{FOLDER}/reserve"

    def publish(self) -> None:
        """Have space that was just freed counted at once, if writers may be waiting for it."""
        directory = self._directory
        if directory.keeps_partial_extents and not directory.has_room(SHORT_BYTES):
            self._files.sync_file_system(directory.path)

    def make_room(self, wanted: int) -> int:
        """Give up the reserve if fewer than `wanted` bytes are free. Return the free bytes."""
        files, path = self._files, self._directory.path
        if self._directory.keeps_partial_extents and files.free_bytes(path) < wanted:
            self.publish()
            if files.free_bytes(path) < wanted and files.exists(self._path):
                self.lacks_reserve = True
                files.remove(self._path)
                self.publish()
        return files.free_bytes(path)

    def restore(self) -> None:
        """Write the reserve if it is missing or incomplete, and there is room for it."""
        files, directory, size = self._files, self._directory, 0
        with suppress(FileNotFoundError):
            size = files.file_size(self._path)
        if size < RESERVE_MIB * MIB:
            if not (directory.writable and directory.mounted()):
                return
            if not directory.has_room(RESERVE_MIB * MIB - size):
                return
            files.make_directory(f"{directory.path}/{FOLDER}")
            mode = OpenMode.UPDATE if files.exists(self._path) else OpenMode.CREATE
            with closing(files.open(self._path, mode)) as file:
                for number in range(size // MIB, RESERVE_MIB):
                    # btrfs may compress, so zeros would reserve nothing.
                    file.write_at(number * MIB, [blake3(bytes([number])).digest(MIB)])
                file.sync()
        self.lacks_reserve = False
