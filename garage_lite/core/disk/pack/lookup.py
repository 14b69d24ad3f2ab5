"""Finds out whether the records that the index lists are on disk. Use it on the event loop.

The plain methods never wait for a disk. They ask the kernel's cache, and otherwise rely on what was
last seen. The coroutines ask each disk on its own threads. A record on a disk that is missing or
not responding is never reported as absent.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field
from functools import partial

from garage_lite.core.block.markers import MARKER_NAME
from garage_lite.core.block.pack_format import Location, PackRecord, pack_path
from garage_lite.core.disk.block.blocking_io import BlockCopy, CorruptCopy
from garage_lite.core.disk.block.context import BlockContext
from garage_lite.core.disk.block.directories import BlockDirectory
from garage_lite.core.disk.block.jobs import storage_error
from garage_lite.core.disk.pack.blocking_io import PackIo
from garage_lite.core.errors import DiskUnavailable, StorageFailed
from garage_lite.core.ids import BlockHash


@dataclass(slots=True)
class CheckedRecords:
    """What the disks have answered about some records."""

    present: set[BlockHash] = field(default_factory=set)
    """The blocks whose record exists, except those of which a read has failed."""
    missing: dict[PackRecord, BlockDirectory] = field(default_factory=dict)
    """The records whose pack is missing or too short, each with the directory that was asked."""
    skipped: list[BlockHash] = field(default_factory=list)
    """The blocks whose disk is unavailable or slow."""


class PackLookup:
    """Methods raise StorageFailed."""

    def __init__(self, context: BlockContext, io: PackIo) -> None:
        self._context = context
        self._io = io

    def is_present(self, at: Location) -> bool:
        """Return False only if a record's pack is known to be missing or too short."""
        directory = self._io.directory_of(at.pack)
        if not self._context.is_available(directory):
            return True
        is_present = self._ask_cache(at, directory)
        return self._io.was_present(at) if is_present is None else is_present

    def _ask_cache(self, at: Location, directory: BlockDirectory) -> bool | None:
        size_of = self._context.io.cached_size
        try:
            size = size_of(directory, pack_path(directory.path, at.pack))
            if size is None and size_of(directory, f"{directory.path}/{MARKER_NAME}") is None:
                directory.disk.note_presence(False)
                return True
        except BlockingIOError:
            return None
        except OSError as error:
            raise storage_error(error, f"pack {at.pack.hex()} can't be looked up") from error
        return self._io.note_size(at, directory, size or 0)

    async def refresh(self, at: Location) -> bool:
        """Make sure that `is_present` is up to date. Return False if its disk is unavailable."""
        directory = self._io.directory_of(at.pack)
        if self._context.is_available(directory) and self._ask_cache(at, directory) is None:
            with suppress(DiskUnavailable):
                await self._context.look(partial(self._io.is_present, at, directory), directory)
        return self._context.is_available(directory)

    def read_cached(self, at: Location) -> bytes | None:
        """Return a stored block, unverified, if that needs no disk access. Raises OSError."""
        directory = self._io.directory_of(at.pack)
        path = pack_path(directory.path, at.pack)
        with closing(self._context.io.open_cached(directory, path)) as file:
            return file.read_cached(at.start, at.length)

    def by_directory(self, records: Iterable[PackRecord]) -> dict[BlockDirectory, list[PackRecord]]:
        found = defaultdict(list)
        for record in records:
            found[self._io.directory_of(record.location.pack)].append(record)
        return found

    async def check_records(
        self, records: Iterable[PackRecord], *, may_skip: bool
    ) -> CheckedRecords:
        """Ask each disk whether its packs are long enough to hold these records.

        Without `may_skip`, a slow disk is awaited, and an unavailable one raises DiskUnavailable.
        """
        checked = CheckedRecords()
        for directory, expected in self.by_directory(records).items():
            job = partial(self._blocks_within_packs, directory, expected)
            try:
                on_disk = await self._context.look(job, directory, wait_if_slow=not may_skip)
            except DiskUnavailable:
                if not may_skip:
                    raise
                checked.skipped += [record.block for record in expected]
                continue
            for record in expected:
                if record.block not in on_disk:
                    checked.missing[record] = directory
                elif record.block not in self._context.unreadable:
                    checked.present.add(record.block)
        return checked

    def _blocks_within_packs(
        self, directory: BlockDirectory, records: Sequence[PackRecord]
    ) -> set[BlockHash]:
        """Return the blocks whose records end within their packs. It runs on the disk's thread."""
        packs = dict.fromkeys(at.pack for _, at in records)
        sizes = {pack: self._io.size_in(pack, directory) or 0 for pack in packs}
        if any(sizes[at.pack] < at.end for _, at in records):
            directory.check_mounted()  # The packs of an unmounted disk only seem to be missing.
        return {block for block, at in records if self._io.note_size(at, directory, sizes[at.pack])}

    async def read_stale[T](self, copy: BlockCopy, read: Callable[[BlockCopy], T]) -> T | None:
        """Return the result of `read` for the old file of a moved pack, if that has a good copy."""
        assert copy.location is not None
        for each in self._io.used_directories:
            if self._io.is_stale(copy.location.pack, each) and self._context.is_available(each):
                with suppress(StorageFailed, CorruptCopy):  # The caller reports its own failure.
                    job = partial(read, BlockCopy(each, copy.name, copy.location))
                    return await self._context.read_blocks(job, each)
        return None

    async def use_stale(self, pack: bytes) -> bool:
        """Use the old file of a moved pack whose newer one has vanished. Return False if none."""
        io = self._io
        for each in io.used_directories:
            job = partial(io.size_in, pack, each)
            if io.is_stale(pack, each) and await self._context.look(job, each) is not None:
                await io.pins.pin(pack, each.id)
                io.set_directory(pack, each)
                return True
        return False

    async def find(self, pack: bytes, *, wait_if_slow: bool = True) -> BlockDirectory | None:
        """Look for a pack in all directories. Return None only if none of them has it.

        Raises DiskUnavailable if it may be on a disk that is missing or not responding.
        """
        context, io = self._context, self._io

        def has_pack(directory: BlockDirectory) -> bool:
            if not io.is_stale(pack, directory) and io.size_in(pack, directory) is not None:
                return True
            directory.check_mounted()
            return False

        known, unavailable = io.directory_of(pack), ""
        for directory in sorted(io.used_directories, key=lambda each: each is not known):
            try:
                job = partial(has_pack, directory)
                if await context.look(job, directory, wait_if_slow=wait_if_slow):
                    if io.directory_of(pack) is known and io.known_directory(pack) is not directory:
                        io.set_directory(pack, directory)
                    return directory
            except DiskUnavailable as error:
                unavailable, kind = error.message, type(error)
        if unavailable:
            raise kind(unavailable)
        return None
