"""Blocking operations on pack files, except for appending. OSError propagates.

The index does not say in which data directory a pack is, so packs can be moved between directories
while the node is stopped. They are listed at startup, so that finding a pack asks no disk. No file
is kept open, so a pack that has vanished is noticed at once.
"""

from __future__ import annotations

import errno
from collections.abc import Iterable, Sequence
from contextlib import AbstractContextManager, closing, suppress
from typing import Final

from garage_lite.core.block.format import BlockName
from garage_lite.core.block.pack_format import (
    FOLDER,
    HEADER_BYTES,
    Location,
    PackRecord,
    encode_header,
    pack_path,
    parse_pack_name,
    whole_pages,
)
from garage_lite.core.block.space import PAGE_BYTES, allocated_bytes
from garage_lite.core.disk.block.blocking_io import BlockCopy
from garage_lite.core.disk.block.directories import BlockDirectory
from garage_lite.core.disk.block.usage import BlockUsage
from garage_lite.core.disk.monitor import NO_SPACE_ERRNOS
from garage_lite.core.disk.pack.pins import PackPins
from garage_lite.core.health.disks import DiskState
from garage_lite.core.ports import Files, OpenMode

_NO_HOLES: Final = frozenset({errno.EOPNOTSUPP, errno.ENOSYS, *NO_SPACE_ERRNOS})
"""Errors with which a file system declines to punch a hole. Compaction then rewrites the pack."""


def list_packs(files: Files, directory: str) -> list[bytes]:
    """Return the ids of the packs in a data directory."""
    try:
        names = files.names(f"{directory}/{FOLDER}")
    except FileNotFoundError:
        return []
    return [pack for pack in map(parse_pack_name, names) if pack is not None]


class PackIo:
    """The packs in several data directories. The methods may be called from several threads."""

    def __init__(self, files: Files, directories: Sequence[BlockDirectory], pins: PackPins) -> None:
        self.files = files
        self.pins = pins
        self._by_id: dict[bytes | None, BlockDirectory] = {each.id: each for each in directories}
        self.directories = directories
        self.usage = BlockUsage()
        """Counts packs by the first bytes of their ids, as it counts blocks by their hashes."""
        self._places: dict[bytes, BlockDirectory] = {}
        """The directory of each pack. For 2 TB, this takes under 1 MB."""
        self._listed: set[BlockDirectory] = set()
        self._short: dict[bytes, int] = {}
        """The lengths of the packs that were found to end before a record. 0 if one was gone."""

    # --- lookup. Only `size` and the methods after it may block.

    @property
    def used_directories(self) -> list[BlockDirectory]:
        """The directories that have not been emptied."""
        return [each for each in self.directories if each.disk.state is not DiskState.EMPTIED]

    def set_directory(self, pack: bytes, directory: BlockDirectory) -> None:
        """Use the pack's file in this directory from now on."""
        self._places[pack] = directory
        self._short.pop(pack, None)

    def known_directory(self, pack: bytes) -> BlockDirectory | None:
        """Return the directory in which a pack was last seen, unless that has been emptied."""
        known = self._pinned_directory(pack) or self._places.get(pack)
        return None if known is None or known.disk.state is DiskState.EMPTIED else known

    def _pinned_directory(self, pack: bytes) -> BlockDirectory | None:
        pinned = self._by_id.get(self.pins.get(pack))
        return None if pinned is None or pinned.disk.state is DiskState.EMPTIED else pinned

    def is_stale(self, pack: bytes, directory: BlockDirectory) -> bool:
        """Return whether a pack's file in this directory must not be used. See `pins.py`."""
        return self._pinned_directory(pack) not in (None, directory)

    def directory_of(self, pack: bytes) -> BlockDirectory:
        """Return the directory of a pack. For an unknown pack, return one that could not be listed
        and so may have it, or else any directory."""
        if len(self.directories) == 1:
            return self.directories[0]
        if (known := self.known_directory(pack)) is not None:
            return known
        used = self.used_directories or self.directories
        return next((each for each in used if each not in self._listed), used[0])

    def path_of(self, pack: bytes) -> str:
        return pack_path(self.directory_of(pack).path, pack)

    def copy_of(self, record: PackRecord) -> BlockCopy:
        block, at = record
        name = BlockName(block, at.compressed, at.quarantined)
        return BlockCopy(self.directory_of(at.pack), name, at)

    def was_present(self, at: Location) -> bool:
        """Return whether a record's pack existed and was long enough when it was last seen."""
        if self.known_directory(at.pack) is None:
            return self.directory_of(at.pack) not in self._listed
        return at.end <= self._short.get(at.pack, at.end)

    def note_size(self, at: Location, directory: BlockDirectory, size: int) -> bool:
        """Remember the length of a record's pack, and return whether the record is within it."""
        if size >= at.end:
            if self.known_directory(at.pack) is None:
                self._places[at.pack] = directory
            if size > self._short.get(at.pack, size):
                self._short.pop(at.pack, None)
        elif self._places.get(at.pack) is directory:
            self._short[at.pack] = size
        return size >= at.end

    def size(self, pack: bytes) -> int | None:
        """Return the length of a pack, or None if it is missing."""
        return self.size_in(pack, self.directory_of(pack))

    def is_present(self, at: Location, directory: BlockDirectory) -> bool:
        """Return whether a directory has a record's pack, and it is long enough. Raises
        DiskUnavailable if the disk is unmounted."""
        size = self.size_in(at.pack, directory) or 0
        if size < at.end:
            directory.check_mounted()
        return self.note_size(at, directory, size)

    def size_in(self, pack: bytes, directory: BlockDirectory) -> int | None:
        """Like `size`, in a given directory."""
        try:
            return self.files.file_size(pack_path(directory.path, pack))
        except FileNotFoundError, NotADirectoryError:
            return None

    def allocated(self, pack: bytes) -> int:
        """Return the bytes that a pack takes on disk, except any that XFS reserves past its end."""
        path = self.path_of(pack)
        try:
            size = allocated_bytes(self.files.file_size(path))
            return min(self.files.allocated_bytes(path), size)
        except FileNotFoundError:
            return 0

    def occupied(self, pack: bytes) -> int:
        """Like `allocated`, but count the holes if they may have freed nothing."""
        if self.directory_of(pack).keeps_partial_extents:
            return allocated_bytes(self.size(pack) or 0)
        return self.allocated(pack)

    def packs_in(self, directory: BlockDirectory) -> list[bytes]:
        """List the packs of a directory, and remember where they are.

        Of two copies of a pack, one in a directory that is being given up is not used.
        """
        packs = list_packs(self.files, directory.path)
        packs = [pack for pack in packs if not self.is_stale(pack, directory)]
        if directory.mounted():
            self._listed.add(directory)
        for pack in packs:
            self._places.setdefault(pack, directory)
            known = self.known_directory(pack)
            if known is None or (_is_leaving(known) and not _is_leaving(directory)):
                self._places[pack] = directory
        return packs

    # --- reading

    def has_valid_header(self, record: PackRecord) -> bool:
        """Return whether a record's header can be read and is right."""
        at = record.location
        try:
            with closing(self.files.open(self.path_of(at.pack), OpenMode.READ)) as file:
                return file.read_at(at.offset, HEADER_BYTES) == encode_header(record)
        except OSError:
            return False

    def may_be_hollow(self, record: PackRecord) -> bool:
        """Return whether a record can't be read, or has zeros where a hole in it would begin.

        Holes are whole pages, so one that leaves the header begins at the next page boundary.
        """
        at = record.location
        boundary = allocated_bytes(at.offset + 1) - at.offset
        length = min(boundary + HEADER_BYTES, at.end - at.offset)
        try:
            with closing(self.files.open(self.path_of(at.pack), OpenMode.READ)) as file:
                start = file.read_at(at.offset, max(length, HEADER_BYTES))
        except FileNotFoundError:
            return False  # a lookup finds that it is missing
        except OSError:
            return True
        is_zeroed = boundary < length and not any(start[boundary:])
        return is_zeroed or start[:HEADER_BYTES] != encode_header(record)

    # --- freeing space. Holes and truncation are durable only after `sync`.

    def punch(self, pack: bytes, ranges: Iterable[tuple[int, int]]) -> None:
        """Free the whole pages within each range [start, end), if the file system can."""
        holes = [hole for start, end in ranges if (hole := whole_pages(start, end))[1]]
        if not holes or not self.directory_of(pack).writable:
            return
        try:
            file = self.files.open(self.path_of(pack), OpenMode.UPDATE)
            with closing(file), self.changing(pack):
                for offset, length in holes:
                    file.punch_hole(offset, length)
        except FileNotFoundError:
            return
        except OSError as error:
            if error.errno not in _NO_HOLES:
                raise

    def punch_record(self, at: Location) -> None:
        """Free the pages of a deleted record, on btrfs also the padding that ends its extent."""
        end = at.end
        if self.directory_of(at.pack).keeps_partial_extents:
            path, padding = self.path_of(at.pack), -end % PAGE_BYTES
            # If the page cannot be read, it stays until compaction.
            with suppress(OSError), closing(self.files.open(path, OpenMode.READ)) as file:
                end += padding * (file.read_at(end, padding) == bytes(padding))
        self.punch(at.pack, [(at.offset, end)])

    def truncate(self, pack: bytes, size: int) -> None:
        """Cut off what a pack has beyond `size`. Also raises DiskUnavailable."""
        self.directory_of(pack).check_writable()
        file = self.files.open(self.path_of(pack), OpenMode.UPDATE)
        with closing(file), self.changing(pack):
            if file.size() > size:
                file.truncate(size)

    def sync(self, pack: bytes) -> None:
        """Sync a pack that is not open for appending, unless it is missing or read-only."""
        if not self.directory_of(pack).writable:
            return
        path = self.path_of(pack)
        with suppress(FileNotFoundError), closing(self.files.open(path, OpenMode.READ)) as file:
            file.sync()

    def remove(self, pack: bytes) -> None:
        """Remove a pack durably, so that its records do not return after a power cut."""
        self.directory_of(pack).check_writable()
        directory = self.directory_of(pack).path
        with self.changing(pack), suppress(FileNotFoundError):
            self.files.remove(pack_path(directory, pack))
        self.files.sync_directory(f"{directory}/{FOLDER}")
        self._places.pop(pack, None)
        self._short.pop(pack, None)

    # --- counting

    def changing(self, pack: bytes) -> AbstractContextManager[None]:
        """Return the context in which a pack may be changed."""
        directory = self.directory_of(pack)
        return self.usage.changing(directory, _leaf_of(pack), lambda: self.allocated(pack))

    def leaves_in(self, folder: int, directory: BlockDirectory) -> set[int]:
        """Return the leaves of a directory's packs whose ids begin with the byte `folder`."""
        directory.check_mounted()
        return {_leaf_of(pack) for pack in self.packs_in(directory) if pack[0] == folder}

    def leaf_bytes(self, directory: BlockDirectory, leaf: int) -> int:
        start = leaf.to_bytes(2, "big")
        packs = [pack for pack in list(self._places) if pack.startswith(start)]
        return sum(
            self.allocated(pack) for pack in packs if self.known_directory(pack) is directory
        )


def _is_leaving(directory: BlockDirectory) -> bool:
    return directory.read_only or directory.is_leaving


def _leaf_of(pack: bytes) -> int:
    return int.from_bytes(pack[:2], "big")
