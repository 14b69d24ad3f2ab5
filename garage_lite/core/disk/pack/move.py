"""Moves whole packs to other data directories while the node serves them.

A pack keeps its id and its offsets, so the index does not change:

1. It is copied in large sequential reads to a temporary file, and each live record is verified.
   Unlisted records are copied too, because the index may have lost rows. Holes stay holes.
   What was written is synced, read back past the page cache, and compared.
2. Ranges that could not be read or verified are tried again, record by record. The caller decides
   when, so that a failing disk gives up its good areas first. They are read back too.
3. The pack is pinned to its old directory (`pins.py`), the copy is renamed into place, and the pack
   is pinned to the new one. After a crash at any point, exactly one complete file is in use.

The old file is never changed here. `stale.py` removes it, unless its disk is being emptied.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Final, NamedTuple

from blake3 import blake3

from garage_lite.core.block.format import StoredBlock
from garage_lite.core.block.markers import MARKER_NAME
from garage_lite.core.block.pack_format import (
    FOLDER,
    PackRecord,
    encode_header,
    pack_path,
    whole_pages,
)
from garage_lite.core.block.space import PAGE_BYTES
from garage_lite.core.disk.block.directories import TEMPORARY, BlockDirectory
from garage_lite.core.disk.block.jobs import storage_error
from garage_lite.core.disk.monitor import DISK_ERRNOS
from garage_lite.core.disk.pack.index import request_compaction
from garage_lite.core.disk.pack.store import PackedBlocks
from garage_lite.core.errors import BlockCorrupt, StorageFailed
from garage_lite.core.executor import ThreadPool
from garage_lite.core.limits import MIB
from garage_lite.core.ports import File, OpenMode

log = logging.getLogger(__name__)


READ_BYTES: Final = 2 * MIB
"""The size of a read, apart from one record that may be larger."""
BUFFERED_BYTES_MAX: Final = 4 * MIB
"""How much may wait to be verified and written when the next read begins."""
SYNC_BYTES: Final = 32 * MIB
"""Bounds the dirty pages of a copy, and so the time for which a sync holds up clients."""
RETRIES: Final = 3
"""How often a record is read on its own before it counts as unreadable."""
_ZEROS: Final = bytes(PAGE_BYTES)

Range = tuple[int, int]


class Segment(NamedTuple):
    """A range of a pack that is read at once, and the live records in it."""

    start: int
    end: int
    records: Sequence[PackRecord]


def segments(records: Iterator[PackRecord], start: int, end: int, most: int) -> Iterator[Segment]:
    """Cut [start, end) into segments of up to `most` bytes without cutting a record.

    With `most` = 0, each record and each gap is a segment of its own.
    """
    inside: list[PackRecord] = []
    for record in records:
        at = record.location
        if at.end - start > most:
            reached = inside[-1].location.end if inside else start
            if inside:
                yield Segment(start, reached, inside)
            start, inside = reached, []
            if at.end - start > most:
                yield from _gap(start, at.offset)
                start = at.offset
        inside.append(record)
    if inside:
        yield Segment(start, inside[-1].location.end, inside)
        start = inside[-1].location.end
    yield from _gap(start, end)


def _gap(start: int, end: int) -> Iterator[Segment]:
    return (Segment(at, min(at + READ_BYTES, end), ()) for at in range(start, end, READ_BYTES))


def without_holes(segment: Segment, data: bytes) -> Iterator[Range]:
    """Yield the ranges of a segment's data, leaving out the pages of zeros between its records."""
    base, end = segment.start, segment.start + len(data)
    starts = [base, *(record.location.end for record in segment.records)]
    ends = [*(record.location.offset for record in segment.records), end]
    start = base
    for gap_start, gap_end in zip(starts, ends, strict=True):
        if gap_end - gap_start < PAGE_BYTES:
            continue
        first, length = whole_pages(gap_start, min(gap_end, end))
        for page in range(first, first + length, PAGE_BYTES):
            if data.startswith(_ZEROS, page - base):
                if start < page:
                    yield start, page
                start = page + PAGE_BYTES
    if start < end:
        yield start, end


@dataclass(eq=False, slots=True)
class PackCopy:
    """A copy of a pack under its temporary name."""

    pack: bytes
    source: BlockDirectory
    target: BlockDirectory
    path: str
    size: int = 0
    bad: Sequence[Range] = ()
    """The ranges that have not been copied correctly."""
    retries: int = 0
    reached: int = 0
    """The offset up to which the first pass has read."""
    written: list[Range] = field(default_factory=list)
    """The ranges that this pass writes, in order."""
    content: blake3 = field(default_factory=blake3)
    """The hash of their content."""


class PackMover:
    """Copies packs on its own threads, so that a disk that hangs holds up nothing else.

    Call `close` after use. The coroutines may be cancelled at any time, and raise NodeError.
    After NotReadBack, as after any other error, the copy is discarded.
    """

    def __init__(self, blocks: PackedBlocks) -> None:
        self.copies: dict[bytes, PackCopy] = {}
        """The copies that are neither committed nor discarded."""
        self._blocks, self._index, self._io = blocks, blocks.index, blocks.packs.io
        self._files = self._io.files
        self._reader, self._verifier, self._writer = (
            ThreadPool(1, f"pack-move-{name}") for name in ("read", "verify", "write")
        )
        self._last_good: tuple[str, int] | None = None
        self._unsynced_bytes = 0

    def close(self) -> None:
        for copy in list(self.copies.values()):
            self.discard(copy)
        for pool in (self._reader, self._verifier, self._writer):
            pool.shutdown(wait=False)

    async def on_source[T](self, source: BlockDirectory, job: Callable[[], T]) -> T:
        return await _run(self._reader, job, f"{source.path} can't be read")

    async def on_target[T](self, target: BlockDirectory, job: Callable[[], T]) -> T:
        return await _run(self._writer, job, f"{target.path} can't be written to")

    # --- reading from a disk that may be failing

    def read(self, source: BlockDirectory, path: str, offset: int, length: int) -> bytes | None:
        """Read past the page cache, and return None for a bad area. Blocks.

        Raises OSError or StorageFailed if the whole disk is at fault, which proves nothing about
        this range.
        """
        try:
            with closing(self._files.open(path, OpenMode.READ)) as file:
                data = file.read_at(offset, length)
        except OSError as error:
            source.check_mounted()
            if error.errno not in DISK_ERRNOS or not self.answers(source):
                raise
            return None
        with suppress(OSError):  # only a hint
            self._files.uncache(path, 0, offset + length)
        if data:
            self._last_good = path, offset
        return data

    def answers(self, source: BlockDirectory) -> bool:
        """Return whether the disk can still read a place that is not known to be bad."""
        for path, offset in filter(None, [(f"{source.path}/{MARKER_NAME}", 0), self._last_good]):
            with suppress(OSError):
                self._files.uncache(path)
                with closing(self._files.open(path, OpenMode.READ)) as file:
                    file.read_at(offset, 1)
                return True
        return False

    # --- copying

    async def copy(self, pack: bytes, source: BlockDirectory, target: BlockDirectory) -> PackCopy:
        """Make the first pass over a sealed pack. Compaction leaves it alone until `commit` or
        `discard`."""
        name = f"{pack.hex()}-{self._index.clock.monotonic_us()}"
        copy = PackCopy(pack, source, target, f"{target.path}/{TEMPORARY}/{name}")
        if pack in self._blocks.rescan.moving:
            raise StorageFailed(f"the pack {pack.hex()} is being moved by another job")
        self.copies[pack] = copy
        self._blocks.rescan.moving.add(pack)
        try:
            indexed = self._index.state(pack).indexed
            copy.size = await self.on_source(source, partial(self._size, copy, indexed))
            await self._copy_ranges(copy, [(0, max(copy.size, indexed))], OpenMode.CREATE)
        except BaseException:
            self.discard(copy)
            raise
        return copy

    def _size(self, copy: PackCopy, indexed: int) -> int:
        try:
            return self._files.file_size(pack_path(copy.source.path, copy.pack))
        except OSError as error:
            copy.source.check_mounted()
            if error.errno not in DISK_ERRNOS:
                raise
            return indexed

    async def retry(self, copy: PackCopy) -> None:
        """Read the bad ranges again, record by record, at most RETRIES times."""
        try:
            while copy.bad and copy.retries < RETRIES:
                copy.retries += 1
                await self._copy_ranges(copy, copy.bad, OpenMode.UPDATE)
        except BaseException:
            self.discard(copy)
            raise

    def damaged(self, copy: PackCopy) -> Iterator[list[PackRecord]]:
        """Yield the live records that the copy lacks, in short lists."""
        for start, end in copy.bad:
            yield from filter(None, self._index.records(copy.pack, start, end))

    async def _copy_ranges(self, copy: PackCopy, ranges: Sequence[Range], mode: OpenMode) -> None:
        opened: list[File] = []

        def open_copy() -> None:
            copy.target.check_mounted()
            copy.target.check_format()
            opened.append(self._files.open(copy.path, mode))

        def finish() -> None:
            opened[0].truncate(copy.size)
            opened[0].sync()
            opened.pop().close()
            self._files.uncache(copy.path)

        try:
            await self.on_target(copy.target, open_copy)
            bad = await self._transfer(copy, opened[0], ranges)
            await self.on_target(copy.target, finish)
        except BaseException:
            self._later(lambda: opened.pop().close() if opened else None)
            raise
        await self._read_back(copy)
        copy.bad, copy.written, copy.content = _merged(bad), [], blake3()

    async def _read_back(self, copy: PackCopy) -> None:
        """Compare what a pass has written, once that is synced and no longer cached."""
        found = blake3()

        def read(start: int, end: int) -> None:
            try:
                with closing(self._files.open(copy.path, OpenMode.READ)) as file:
                    for at in range(start, end, READ_BYTES):
                        found.update(file.read_at(at, min(READ_BYTES, end - at)))
            except OSError as error:
                copy.target.check_mounted()
                if error.errno not in DISK_ERRNOS:
                    raise
                raise copy.target.not_read_back() from error
            self._files.uncache(copy.path, 0, end)

        for start, end in copy.written:
            for at in range(start, end, SYNC_BYTES):  # The kernel reads ahead within one step.
                await self.on_target(copy.target, partial(read, at, min(at + SYNC_BYTES, end)))
        if found.digest() != copy.content.digest():
            raise copy.target.not_read_back()

    async def _transfer(self, copy: PackCopy, file: File, ranges: Sequence[Range]) -> list[Range]:
        """Read one segment while earlier ones are verified and written. Return the bad ranges."""
        bad: list[Range] = []
        pending: deque[tuple[int, asyncio.Task[list[Range]]]] = deque()
        skipped_to = skip_bytes = 0
        try:
            for segment in self._segments(copy, ranges):
                data = None
                if segment.start >= skipped_to:
                    data = await self.on_source(copy.source, partial(self._read, copy, segment))
                    if data is None and not copy.retries:
                        skipped_to, skip_bytes = segment.end + skip_bytes, 2 * skip_bytes + MIB
                copy.reached = max(copy.reached, segment.end)
                if data is None:
                    bad.append((segment.start, segment.end))
                    continue
                skip_bytes = 0
                storing = asyncio.create_task(self._store(copy, file, segment, data))
                pending.append((max(len(data), READ_BYTES // 8), storing))
                while sum(size for size, _ in pending) > BUFFERED_BYTES_MAX:
                    bad += await pending.popleft()[1]
            while pending:
                bad += await pending.popleft()[1]
        finally:
            for _, storing in pending:
                storing.cancel()
            await asyncio.gather(*(storing for _, storing in pending), return_exceptions=True)
        return bad

    def _segments(self, copy: PackCopy, ranges: Sequence[Range]) -> Iterator[Segment]:
        for start, end in ranges:
            records = (one for some in self._index.records(copy.pack, start, end) for one in some)
            yield from segments(records, start, end, 0 if copy.retries else READ_BYTES)

    def _read(self, copy: PackCopy, segment: Segment) -> bytes | None:
        """Read a segment, and note it for `_read_back`."""
        if (data := self._read_segment(copy, segment)) is not None:
            kept = memoryview(data)[: max(copy.size - segment.start, 0)]
            copy.content.update(kept)
            added = segment.start, segment.start + len(kept)
            copy.written[-1:] = _merged([*copy.written[-1:], added])
        return data

    def _read_segment(self, copy: PackCopy, segment: Segment) -> bytes | None:
        path = pack_path(copy.source.path, copy.pack)
        if not (copy.retries and segment.records):
            return self.read(copy.source, path, segment.start, segment.end - segment.start)
        (record,) = segment.records  # Only its header may be in the bad sector.
        stored = self.read(copy.source, path, record.location.start, record.location.length)
        return None if stored is None else encode_header(record) + stored

    async def _store(
        self, copy: PackCopy, file: File, segment: Segment, data: bytes
    ) -> list[Range]:
        bad = await _run(self._verifier, partial(self._verify, segment, data), "not verified")
        await self.on_target(copy.target, partial(self._write, copy, file, segment, data))
        return bad

    def _verify(self, segment: Segment, data: bytes) -> list[Range]:
        view, bad = memoryview(data), []
        for block, at in segment.records:
            stored = view[at.start - segment.start : at.end - segment.start]
            try:
                self._blocks.context.io.verify(block, StoredBlock(at.compressed, [stored]))
            except BlockCorrupt:
                bad.append((at.offset, at.end))
        return bad

    def _write(self, copy: PackCopy, file: File, segment: Segment, data: bytes) -> None:
        view = memoryview(data)
        for start, end in without_holes(segment, data):
            file.write_at(start, [view[start - segment.start : end - segment.start]])
            self._unsynced_bytes += end - start
        if self._unsynced_bytes >= SYNC_BYTES:
            self._unsynced_bytes = 0
            file.sync()
        # This starts the writeback of the new pages, and drops those that are written.
        self._files.uncache(copy.path)

    # --- ending a copy

    async def commit(self, copy: PackCopy) -> None:
        """Use the copy from now on. The caller must have quarantined the `damaged` records."""
        pack, target, files = copy.pack, copy.target, self._files

        def install() -> None:
            target.check_mounted()
            files.make_directory(f"{target.path}/{FOLDER}")
            files.rename(copy.path, pack_path(target.path, pack))
            files.sync_directory(f"{target.path}/{FOLDER}")
            files.sync_directory(target.path)

        try:
            await self._io.pins.pin(pack, copy.source.id)
            await self.on_target(target, install)
            if target.is_leaving:
                raise StorageFailed(f"{target.path} is being emptied too")
            await asyncio.shield(self._switch(copy))
            del self.copies[pack]
        finally:
            self.discard(copy)

    async def _switch(self, copy: PackCopy) -> None:
        await self._io.pins.pin(copy.pack, copy.target.id)
        self._io.set_directory(copy.pack, copy.target)
        self._blocks.compaction.note_move(copy.pack)
        # The records that were deleted during the copy still take space in it.
        await self._index.write([request_compaction(copy.pack, self._index.clock.now_us())])

    def discard(self, copy: PackCopy) -> None:
        """Give up a copy. If its file can't be removed, the next start removes it."""
        self._blocks.rescan.moving.discard(copy.pack)
        if self.copies.pop(copy.pack, None) is not None:
            self._later(partial(self._files.remove, copy.path))

    def _later(self, cleanup: Callable[[], object]) -> None:
        """Clean up after the queued writes, without waiting for a disk that may hang."""

        def run() -> None:
            try:
                cleanup()
            except OSError as error:
                log.debug("An unfinished copy of a pack was not cleaned up: %s", error)

        asyncio.get_running_loop().run_in_executor(self._writer, run)


async def _run[T](pool: ThreadPool, job: Callable[[], T], what: str) -> T:
    try:
        return await asyncio.get_running_loop().run_in_executor(pool, job)
    except OSError as error:
        raise storage_error(error, what) from error


def _merged(ranges: list[Range]) -> list[Range]:
    merged: list[Range] = []
    for start, end in sorted(ranges):
        if merged and merged[-1][1] == start:
            start = merged.pop()[0]
        merged.append((start, end))
    return merged
