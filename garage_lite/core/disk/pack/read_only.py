"""Reads blocks from the data directories of a stopped node, without changing anything."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import NamedTuple

from garage_lite.core.block.format import BlockName, StoredBlock, content
from garage_lite.core.block.markers import MARKER_NAME
from garage_lite.core.block.pack_format import Location, PackRecord
from garage_lite.core.disk.block.stopped import Presence, StoppedDirectories
from garage_lite.core.disk.fs.atomic import read_file
from garage_lite.core.disk.pack.stopped import GetRow, StoppedPacks
from garage_lite.core.errors import BlockCorrupt, BlockMissing, DiskUnavailable, StorageFailed
from garage_lite.core.ids import BlockHash
from garage_lite.core.ports import Files

_Reader = Callable[[], tuple[StoredBlock, bytes]]


class VerifiedBlock(NamedTuple):
    stored: StoredBlock
    content: bytes


class ReadOnlyBlocks:
    """The packed blocks and single files in some data directories, which may be missing or damaged.

    Methods block. Only `get_at` may run at the same time as another method, or as `get_row`.
    """

    def __init__(self, files: Files, directories: Sequence[str], get_row: GetRow) -> None:
        self._files = files
        self._stopped = StoppedDirectories(files, directories, get_row)
        self._directories = self._stopped.paths(*set(Presence) - {Presence.EMPTIED})
        self._packs = StoppedPacks(files, self._directories, get_row)

    def unusable_directories(self) -> list[str]:
        """Describe each directory that does not look like a data directory."""
        return [
            f"{directory} is missing, unreadable or not a data directory. Is its disk mounted?"
            for directory, presence in self._stopped.presence.items()
            if presence is not Presence.EMPTIED
            and (
                presence is not Presence.PRESENT
                or directory in self._packs.unlisted
                or not self._files.exists(f"{directory}/{MARKER_NAME}")
            )
        ]

    def location(self, block: BlockHash) -> Location | None:
        return self._packs.location(block)

    def get(self, block: BlockHash) -> VerifiedBlock:
        """Return any good copy of a block, even one that is quarantined or not in the index.

        Raises BlockMissing, BlockCorrupt, or StorageFailed if a copy could not be read.
        """
        found = (partial(self._packs.read, record) for record in self._packs.search(block))
        known = self._known_copies(block, self.location(block))
        return self._first_good(block, itertools.chain(known, found))

    def get_at(self, block: BlockHash, location: Location | None) -> VerifiedBlock:
        """Like `get`, but try only the block's `location` and its single files."""
        return self._first_good(block, self._known_copies(block, location))

    def _known_copies(self, block: BlockHash, location: Location | None) -> Iterator[_Reader]:
        if location is not None:
            yield partial(self._packs.read, PackRecord(block, location))
        for quarantined, directory, compressed in itertools.product(
            (False, True), self._directories, (False, True)
        ):
            yield partial(self._read_file, directory, BlockName(block, compressed, quarantined))

    def _read_file(self, directory: str, name: BlockName) -> tuple[StoredBlock, bytes]:
        stored = read_file(self._files, name.path_in(directory))
        return StoredBlock(name.compressed, [stored]), content(name, stored)

    def _first_good(self, block: BlockHash, copies: Iterable[_Reader]) -> VerifiedBlock:
        failure: StorageFailed = BlockMissing(f"block {block.hex()} is missing")
        if missing := self._stopped.missing:
            failure = DiskUnavailable(
                f"block {block.hex()} may be in {missing[0]}, which is missing"
            )
        for read in copies:
            try:
                return VerifiedBlock(*read())
            except (FileNotFoundError, NotADirectoryError):
                continue
            except BlockCorrupt:
                failure = BlockCorrupt(f"block {block.hex()} is corrupt")
            except OSError as error:
                failure = StorageFailed(f"block {block.hex()} cannot be read: {error.strerror}")
                failure.__cause__ = error
        raise failure
