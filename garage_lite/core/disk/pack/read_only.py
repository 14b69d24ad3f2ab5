"""Reads blocks from the data directories of a stopped node, without changing anything."""

from __future__ import annotations

import itertools
from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from typing import NamedTuple

from garage_lite.core.block.format import StoredBlock
from garage_lite.core.block.markers import MARKER_NAME
from garage_lite.core.block.pack_format import Location, PackRecord
from garage_lite.core.disk.block.stopped import CopyReader, Presence, StoppedDirectories
from garage_lite.core.disk.block_files.stopped import StoppedFiles
from garage_lite.core.disk.pack.stopped import GetRow, StoppedPacks
from garage_lite.core.errors import BlockCorrupt, BlockMissing, DiskUnavailable, StorageFailed
from garage_lite.core.ids import BlockHash
from garage_lite.core.ports import Files
from garage_lite.core.text.message import said


class VerifiedBlock(NamedTuple):
    stored: StoredBlock
    content: bytes


class ReadOnlyBlocks:
    """The blocks in some data directories, which may be missing or damaged.

    Methods block. Only `get_at` may run at the same time as another method, or as `get_row`.
    """

    def __init__(self, files: Files, directories: Sequence[str], get_row: GetRow) -> None:
        self._files = files
        self._stopped = StoppedDirectories(files, directories, get_row)
        used = self._stopped.paths(*set(Presence) - {Presence.EMPTIED})
        self._packs = StoppedPacks(files, used, get_row)
        self._unindexed = StoppedFiles(files, used)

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
        known = self._known_copies(block, self.location(block))
        return self._first_good(block, itertools.chain(known, self._packs.copies(block)))

    def get_at(self, block: BlockHash, location: Location | None) -> VerifiedBlock:
        """Like `get`, but without a search of the packs: only the record at `location` is tried."""
        return self._first_good(block, self._known_copies(block, location))

    def _known_copies(self, block: BlockHash, location: Location | None) -> Iterator[CopyReader]:
        if location is not None:
            yield partial(self._packs.read, PackRecord(block, location))
        yield from self._unindexed.copies(block)

    def _first_good(self, block: BlockHash, copies: Iterable[CopyReader]) -> VerifiedBlock:
        failure: StorageFailed = BlockMissing(f"block {block.hex()} is missing")
        if missing := self._stopped.missing:
            failure = DiskUnavailable(
                f"block {block.hex()} may be in {missing[0]}, which is missing"
            )
        for read in copies:
            try:
                return VerifiedBlock(*read())
            except FileNotFoundError, NotADirectoryError:
                continue
            except BlockCorrupt:
                failure = BlockCorrupt(f"block {block.hex()} is corrupt")
            except OSError as error:
                failure = StorageFailed(
                    said(t"block {block.hex()} cannot be read: {error.strerror:message}")
                )
                failure.__cause__ = error
        raise failure
