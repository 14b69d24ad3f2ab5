"""SSTable file I/O: looking up rows in open SSTables and writing new ones.

A read is served from the block cache or by one short pread. A block that fails its checksum is read
again through the parity file. If that fails too, it raises DamagedRow for every key that it may
contain, because falling back to an older SSTable could return a stale value. An SSTable whose
footer is lost raises DamagedRow for its whole key range, which the manifest records. On the event
loop, any read may also raise DiskNotResponding; see `loop_reads.py`.
"""

from __future__ import annotations

import logging
import weakref
from array import array
from bisect import bisect_left, bisect_right
from collections import deque
from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from functools import partial
from typing import Any, Final
from zlib import crc32

import zstandard

from garage_lite.core.disk.lsm.parity import (
    NOT_DAMAGE_ERRNOS,
    PARITY_PREFIX,
    ParityState,
    RepairingReader,
    check_parity,
    read_header,
    verify,
    write_back,
    write_parity,
)
from garage_lite.core.disk.lsm.wal_writer import numbered_path
from garage_lite.core.errors import DamagedRow, DiskNotResponding
from garage_lite.core.limits import KIB, MEMORY_ROW_CACHE, MIB
from garage_lite.core.lsm.bloom import CheckedFilter, key_hash, probe
from garage_lite.core.lsm.cache import ByteCache
from garage_lite.core.lsm.manifest import Range, SSTableEntry
from garage_lite.core.lsm.memtable import Batch
from garage_lite.core.lsm.merge import coalesced, in_ranges, without_ranges
from garage_lite.core.lsm.parity import Header
from garage_lite.core.lsm.sstable import (
    BLOCK_HANDLE,
    INDEX_BLOCKS,
    Block,
    Footer,
    Readable,
    SSTableBuilder,
    bloom_pieces,
    decode_block,
    read_footer,
)
from garage_lite.core.model.rowkeys import Table, common_pages_prefix
from garage_lite.core.ports import File, Files, OpenMode

_log: Final = logging.getLogger(__name__)

SSTABLE_PREFIX: Final = "segment-"
ABSENT: Final[Any] = object()
"""Sentinel for a key that has neither a row nor a deletion at this level."""

_WRITE_BYTES: Final = 256 * KIB
_SYNC_BYTES: Final = 8 * MIB
_ENTRY_OVERHEAD_BYTES: Final = 75
"""Memory overhead of one string in a cached block: the object and its slot."""
_SMALL_ROW_BYTES_MAX: Final = KIB
_CACHED_ROW_OVERHEAD_BYTES: Final = 150
"""Memory overhead of one cached row: two byte strings and a dict entry. A row with its own dict
costs twice as much."""
_MATCH_ALL_FILTER: Final = memoryview(array("Q", [(1 << 64) - 1]))


class ReadContext:
    """Per-thread state for reading blocks. The event loop's has caches; the background thread's has
    none."""

    def __init__(
        self,
        blocks: ByteCache[Block] | None = None,
        indexes: ByteCache[Block] | None = None,
        on_read: Callable[[], None] | None = None,
    ) -> None:
        self.blocks = blocks
        self.indexes = indexes
        self.on_read = on_read
        """Called after each block read from the file."""
        self.decompressor = zstandard.ZstdDecompressor()


class Suspicion:
    """Whether a read of one SSTable has met bad data. It is a separate object so that a filter can
    refer to it without a reference cycle, which would keep a removed file open."""

    def __init__(self) -> None:
        self.is_raised = False
        self.on_raised: Callable[[], None] = lambda: None

    def __call__(self) -> None:
        if not self.is_raised:
            self.is_raised = True
            self.on_raised()


class SSTableFile:
    """An open SSTable file. It is closed when the last reference is dropped, so it stays readable
    after removal. Reading never changes the file."""

    def __init__(
        self, files: Files, directory: str, number: int, size: int = 0, filter_room: int = 0
    ) -> None:
        """`size` is the size in the manifest, or 0 if that is unknown. A Bloom filter of up to
        `filter_room` bytes is kept in memory, and a larger one is read as needed."""
        self.number = number
        self.damage = ""
        """A description of damage that parity cannot repair, or ""."""
        self.path = numbered_path(directory, SSTABLE_PREFIX, number)
        self.parity_path = numbered_path(directory, PARITY_PREFIX, number)
        self.has_parity = False
        self.suspicion = Suspicion()
        self.footer: Footer | None = None
        self.words: memoryview | CheckedFilter = _MATCH_ALL_FILTER
        self.word_count = 1
        self.filter_bytes = 0
        """The memory that the filter takes."""
        self._files = files
        self._size = size
        self._footer_crc: int | None = None
        self._base = number << 40
        self._file: File | None = None
        self._repairing: RepairingReader | None = None
        self._repair = ""
        self._is_announced = False
        self._closers: list[weakref.finalize[..., Any]] = []
        self._load(filter_room)

    def _load(self, filter_room: int) -> None:
        try:
            self._open()
        except OSError as error:
            if error.errno in NOT_DAMAGE_ERRNOS:
                raise
        try:
            footer, self._footer_crc = self._read(lambda source: read_footer(source, self.number))
            self._size = self._size or self.source().size()
        except (DamagedRow, OSError) as error:
            exists = self._file is not None or self._files.exists(self.path)
            self._mark_damaged(f"its footer can't be read ({error})" if exists else "it is missing")
            return
        self.footer = footer
        self.has_parity = self._files.exists(self.parity_path) and bool(self._parity_header())
        try:
            self.words = self._read(lambda source: self._read_filter(source, filter_room))
        except DamagedRow, OSError:
            self._mark_damaged("its bloom filter is damaged")
            return
        self.word_count = footer.bloom_words
        if isinstance(self.words, memoryview):
            self.filter_bytes = self.words.nbytes
        elif not self.is_suspect:
            self._use_filter_in_file()

    def _open(self) -> None:
        """Open the file. The previous one stays open, because another thread may be reading it."""
        file = self._file = self._files.open(self.path, OpenMode.READ)
        self._closers.append(weakref.finalize(self, _close, file.close, self.path))

    def _read_filter(self, source: Readable, room: int) -> memoryview | CheckedFilter:
        pieces = bloom_pieces(source, self.checked_footer)
        if 8 * self.checked_footer.bloom_words <= room:
            return memoryview(b"".join(pieces)).cast("Q")
        return CheckedFilter(pieces, self.suspicion)

    def _use_filter_in_file(self) -> None:
        if isinstance(self.words, CheckedFilter) and self._file is not None:
            start = self.checked_footer.bloom_offset
            self.words.use(partial(_read_filter_chunk, self._file, start, self.suspicion))

    def close(self) -> None:
        for closer in self._closers:
            closer()

    # --- damage and repair

    @property
    def is_suspect(self) -> bool:
        """Whether the file has returned bad data and has not been repaired on disk since."""
        return self.suspicion.is_raised

    @property
    def needs_check(self) -> bool:
        """Whether `repair` is known to have something to do."""
        return not self.damage and (self.is_suspect or not self.has_parity)

    def source(self) -> Readable:
        """Return the file's bytes, repaired if any are known to be bad. Raises DamagedRow."""
        source = self._repairing or self._file
        if source is None:
            raise DamagedRow
        return source

    def repairing_reader(self) -> RepairingReader | None:
        """Return a new reader that repairs bad pages, or None if there is no usable parity file."""
        header = self._parity_header()
        if header is None:
            return None
        return RepairingReader(self._files, self._file, self.parity_path, header.size)

    def _parity_header(self) -> Header | None:
        """Return the parity file's header, unless it contradicts what is known of this SSTable."""
        header = read_header(self._files, self.parity_path)
        if header is None or header.number != self.number or self._size not in (0, header.size):
            return None
        return header if self._footer_crc in (None, header.footer_crc) else None

    def _read[T](self, read: Callable[[Readable], T]) -> T:
        """Call a function that reads and verifies, and if it fails, call it again with parity."""
        try:
            return read(self.source())
        except DamagedRow, OSError:
            reader = self._repairing or self.repairing_reader()
            if reader is None:
                raise
        self._use(reader)
        return read(reader)

    def _use(self, reader: RepairingReader) -> None:
        self._repairing = reader
        if isinstance(self.words, CheckedFilter):
            self.words.use(None)  # Each read of a bad sector can take seconds.
        self.suspicion()

    def _mark_damaged(self, what: str) -> None:
        self.damage = self.damage or f"{self.path}: {what}"

    def check(self) -> Generator[None, None, ParityState | RepairingReader | None]:
        """Verify the SSTable and its parity file as they are on disk, without changing them.

        If the SSTable is intact, return the state of its parity file. If it is damaged, return a
        reader that has delivered all of it correctly, or None if there is none. Raises OSError if
        the result is unknown.
        """
        try:
            self._files.uncache(self.path)
            if self._files.exists(self.parity_path):
                self._files.uncache(self.parity_path)
            with closing(self._files.open(self.path, OpenMode.READ)) as file:
                return (yield from check_parity(self._files, self.parity_path, file, self.number))
        except DamagedRow:
            pass
        except OSError as error:
            if error.errno in NOT_DAMAGE_ERRNOS:
                raise
        reader = self.repairing_reader()
        if reader is None and self._file is not None and self._size:
            # The name may be lost while the open file is intact.
            reader = RepairingReader(self._files, self._file, "", self._size)
        if reader is not None and (yield from verify(reader, self.number)):
            return reader
        return None

    def repair(self, keep_free: int = 0) -> Generator[None]:
        """Verify the SSTable and its parity file, and rewrite what is damaged or missing.

        Missing parity is added only if `keep_free` bytes remain. `damage`, `needs_check` and
        `take_repair` give the outcome. Raises OSError or DamagedRow, after which reads still return
        the right bytes.
        """
        found = yield from self.check()
        if found is None:
            self._mark_damaged("it is damaged, and its parity can't repair it")
            return
        if isinstance(found, RepairingReader):
            self._use(found)
            self._announce()
            if not (yield from write_back(self._files, self.path, found, self.number)):
                return
            found = yield from self.check()
        if self.is_suspect:
            self._announce()
            self._open()
            self._repairing = None
            self.suspicion.is_raised = self._is_announced = False
            self._use_filter_in_file()
            for closer in self._closers[:-2]:
                closer()
            del self._closers[:-2]
        if found is ParityState.DAMAGED and (self.has_parity or not self._is_announced):
            self._repair = f"{self.parity_path}: damaged, but its segment is intact"
            self._is_announced = True
        self.has_parity = found is ParityState.GOOD
        directory = self.path.rpartition("/")[0]
        if found is ParityState.ABSENT and self._files.free_bytes(directory) < keep_free:
            return
        if not self.has_parity:
            yield from self.add_parity()
            self._files.sync_directory(directory)

    def add_parity(self) -> Generator[None]:
        """Write the parity file if there is space. Raises DamagedRow or OSError."""
        self.has_parity = yield from write_parity(
            self._files, self.parity_path, self.source(), self.number
        )
        self._is_announced = self._is_announced and not self.has_parity

    def _announce(self) -> None:
        if not self._is_announced:
            self._is_announced = True
            self._repair = f"{self.path}: restored from redundancy"

    def take_repair(self) -> str:
        """Return a description of the repair since the last call, or "" if there was none."""
        if self.is_suspect and not self.damage:
            self._announce()
        line, self._repair = self._repair, ""
        return line

    # --- reading

    def _block(
        self, offset: int, length: int, cache: ByteCache[Block] | None, context: ReadContext
    ) -> Block:
        if cache is not None:
            block = cache.get(self._base + offset)
            if block is not None:
                return block
        try:
            block = decode_block(
                self.source().read_at(offset, length), offset, context.decompressor
            )
        except DamagedRow, OSError:
            block = self._repaired_block(offset, length, context)
        if context.on_read is not None:
            context.on_read()
        if cache is not None:
            strings = block[1]
            values = (
                sum([len(v) for v in block[2] if v is not None]) if cache is context.blocks else 0
            )
            size = len(strings) * 2 * _ENTRY_OVERHEAD_BYTES + sum(map(len, strings)) + values
            cache.put(self._base + offset, block, size + 300)
        return block

    def _repaired_block(self, offset: int, length: int, context: ReadContext) -> Block:
        reader = self._repairing or self.repairing_reader()
        try:
            if reader is None:
                raise DamagedRow
            self._use(reader)
            return decode_block(reader.read_at(offset, length), offset, context.decompressor)
        except DamagedRow:
            self._mark_damaged(f"the block at byte {offset} can't be read")
            raise

    def _index(self, which: int, context: ReadContext) -> Block:
        offset, length = BLOCK_HANDLE.unpack_from(
            self.checked_footer.index_handles, which * BLOCK_HANDLE.size
        )
        return self._block(offset, length, context.indexes, context)

    @property
    def checked_footer(self) -> Footer:
        """The footer. Raises DamagedRow if it could not be read."""
        if self.footer is None:
            raise DamagedRow
        return self.footer

    def find(self, key: bytes, context: ReadContext) -> Block:
        """Return the data block that would contain `key`, which must not be below the first key."""
        which = bisect_right(self.checked_footer.index_keys, key) - 1
        index = self._index(max(which, 0), context)
        offset, length = BLOCK_HANDLE.unpack_from(
            index[2], _position(index, key) * BLOCK_HANDLE.size
        )
        return self._block(offset, length, context.blocks, context)

    def rows_below(self, key: bytes, context: ReadContext) -> int:
        """Estimate the number of rows before `key`, assuming equally many rows per block.

        Raises DamagedRow.
        """
        footer = self.checked_footer
        if key <= footer.first or key > footer.last:
            return 0 if key <= footer.first else footer.rows
        last = len(footer.index_keys) - 1
        blocks = last * INDEX_BLOCKS + len(self._index(last, context)[1])
        which = max(bisect_right(footer.index_keys, key) - 1, 0)
        place = which * INDEX_BLOCKS + _position(self._index(which, context), key)
        shared, suffixes, _ = self.find(key, context)
        before = place * footer.rows // blocks + _below(shared, suffixes, key)
        return min(footer.rows, before)

    def sample(self, most: int, context: ReadContext) -> Iterator[tuple[int, Batch]]:
        """Yield up to `most` evenly spaced blocks, each with its size in the file."""
        last = len(self.checked_footer.index_keys) - 1
        index, loaded = self._index(last, context), last
        blocks = last * INDEX_BLOCKS + len(index[1])
        count = min(most, blocks)
        for step in range(count):
            which, place = divmod((2 * step + 1) * blocks // (2 * count), INDEX_BLOCKS)
            if which != loaded:
                index, loaded = self._index(which, context), which
            offset, length = BLOCK_HANDLE.unpack_from(index[2], place * BLOCK_HANDLE.size)
            shared, suffixes, values = self._block(offset, length, context.blocks, context)
            yield length, ([shared + suffix for suffix in suffixes], values)

    def blocks(self, start: bytes, end: bytes | None, context: ReadContext) -> Iterator[Batch]:
        """Yield the rows with start <= key < end in batches. An `end` of None means no upper
        bound."""
        tops = self.checked_footer.index_keys
        first = max(0, bisect_right(tops, start) - 1)
        for which in range(first, len(tops)):
            if end is not None and tops[which] >= end:
                return
            index = self._index(which, context)
            prefix, strings, places = index
            for place in range(_position(index, start), len(strings)):
                if end is not None and prefix + strings[place] >= end:
                    return
                offset, length = BLOCK_HANDLE.unpack_from(places, place * BLOCK_HANDLE.size)
                shared, suffixes, values = self._block(offset, length, context.blocks, context)
                low = _below(shared, suffixes, start)
                high = len(suffixes) if end is None else _below(shared, suffixes, end)
                if low < high:
                    yield [shared + suffix for suffix in suffixes[low:high]], values[low:high]


def _close(close: Callable[[], None], path: str) -> None:
    """Close a file and only log errors, since a file that was only read cannot lose data."""
    try:
        close()
    except OSError as error:
        _log.warning("%s could not be closed: %s", path, error)


def _read_filter_chunk(
    file: File, start: int, suspicion: Suspicion, offset: int, length: int
) -> bytes | None:
    """Return a part of the filter that begins at `start`, or None if it can't be read now."""
    try:
        return file.read_at(start + offset, length)
    except OSError:
        suspicion()
    except DiskNotResponding:
        pass  # The lookup continues in the blocks, which may be cached.
    return None


def _below(shared: bytes, suffixes: Sequence[bytes], bound: bytes) -> int:
    """Return how many of the ascending keys `shared` + suffix are below `bound`."""
    if bound.startswith(shared):
        return bisect_left(suffixes, bound[len(shared) :])
    return 0 if bound < shared else len(suffixes)


def _position(index: Block, key: bytes) -> int:
    """Return the position of the block that a key falls into, or 0 if the key is below all
    blocks."""
    prefix, strings, _ = index
    if key.startswith(prefix):
        return max(0, bisect_right(strings, key[len(prefix) :]) - 1)
    return 0 if key < prefix else len(strings) - 1


def min_bound(one: bytes | None, other: bytes | None) -> bytes | None:
    """Return the smaller of two upper bounds, where None means unbounded."""
    if one is None or other is None:
        return other if one is None else one
    return min(one, other)


class LiveSSTable:
    """A live SSTable: its file, and the manifest entry that says which of its rows are still
    valid."""

    __slots__ = ("_coalesced", "_drops", "_low", "entry", "opened")

    def __init__(self, opened: SSTableFile, entry: SSTableEntry) -> None:
        self.opened = opened
        self.entry = entry
        self._low = max(entry.low, entry.first)
        self._drops = entry.drops
        self._coalesced: list[Range] | None = None

    def _dropped(self) -> list[Range]:
        """Return the dropped ranges. A node that recovers drops thousands of adjacent ones."""
        if self._coalesced is None:
            self._coalesced = coalesced(self._drops)
        return self._coalesced

    def get(self, key: bytes, context: ReadContext) -> bytes | None:
        """Return the value, None for a deletion, or ABSENT. Raises DamagedRow."""
        absent: bytes | None = ABSENT
        if not self._low <= key <= self.entry.last or (
            self._drops and in_ranges(key, self._dropped())
        ):
            return absent
        prefix, suffixes, values = self.opened.find(key, context)
        if not key.startswith(prefix):
            return absent
        suffix = key[len(prefix) :]
        place = bisect_left(suffixes, suffix)
        if place < len(suffixes) and suffixes[place] == suffix:
            found: bytes | None = values[place]
            return found
        return absent

    def blocks(self, start: bytes, end: bytes | None, context: ReadContext) -> Iterator[Batch]:
        if end is not None and any(low <= start and end <= high for low, high in self._dropped()):
            return iter(())  # skip the read: damage within a dropped range is harmless
        batches = self.opened.blocks(max(start, self._low), end, context)
        return without_ranges(batches, self._dropped()) if self._drops else batches

    def read_into(
        self,
        prefix: bytes,
        end: bytes,
        rows: dict[bytes, bytes | None],
        context: ReadContext,
        most: int | None,
    ) -> bytes | None:
        """Update `rows` with the rows with prefix <= key < end.

        With `most`, reading stops after at least that many rows. Return the key up to which the
        result is complete, or None if it is entirely complete. A small result is nearly always
        within one block, and that case needs no iterator. Raises DamagedRow.
        """
        if prefix >= self._low and not self._drops:
            shared, suffixes, values = self.opened.find(prefix, context)
            low, high = _below(shared, suffixes, prefix), _below(shared, suffixes, end)
            full = most is not None and high - low >= most
            if high < len(suffixes) or full:
                for place in range(low, high):
                    rows[shared + suffixes[place]] = values[place]
                return None if high < len(suffixes) else shared + suffixes[-1]
        taken = 0
        for keys, found in self.blocks(prefix, end, context):
            rows.update(zip(keys, found, strict=True))
            taken += len(keys)
            if most is not None and taken >= most:
                return keys[-1]
        return None

    def may_hold(self, prefix: bytes) -> bool:
        """Return False if no key without its suffix is `prefix`."""
        position, mask = probe(crc32(prefix))
        return self.opened.words[position * self.opened.word_count >> 32] & mask == mask

    def overlaps(self, start: bytes, end: bytes | None) -> bool:
        return self.entry.last >= start and (end is None or self._low < end)


class SSTableSet:
    """An immutable view of all live SSTables at one moment, which a scan may keep using."""

    def __init__(
        self,
        entries: Sequence[SSTableEntry],
        opened: Mapping[int, SSTableFile],
        suffix_bytes: Mapping[int, int],
    ) -> None:
        self._suffix_bytes = suffix_bytes
        runs: dict[int, list[LiveSSTable]] = {}
        for entry in entries:
            runs.setdefault(entry.run, []).append(LiveSSTable(opened[entry.number], entry))
        self.runs = [(sstables, [s.entry.first for s in sstables]) for sstables in runs.values()]
        """The sorted runs, newest first. Each is its SSTables in ascending order and their first
        keys."""
        self._filters = [
            (sstables[0].opened.words, sstables[0].opened.word_count, sstables, firsts)
            for sstables, firsts in self.runs
        ]
        """The bloom filter of each run's first SSTable. Most runs have only one, and the lookup
        loop is hot."""
        self._rows: dict[bytes, bytes | None] = {}
        """Cache of recent `get` results. Every object write reads the rows of its bucket."""
        self._groups: dict[bytes, dict[bytes, bytes | None]] = {}
        """Cache of all rows of recently read prefixes. A replica reads an object's rows to detect a
        late write, to plan the write, and to update its digests."""
        self._cached_bytes = 0

    def get(self, key: bytes, context: ReadContext) -> bytes | None:
        """Return the newest value, None for a deletion, or ABSENT. Raises DamagedRow."""
        if key in self._rows:
            return self._rows[key]
        suffix = self._suffix_bytes.get(key[0]) if key else 0
        prefix = key[:-suffix] if suffix else key
        if prefix in self._groups:
            return self._groups[prefix].get(key, ABSENT)
        found = self._search(key, prefix, context)
        size = 0 if found is None or found is ABSENT else len(found)
        if size <= _SMALL_ROW_BYTES_MAX:
            self._charge_cache(len(key) + size + _CACHED_ROW_OVERHEAD_BYTES)
            self._rows[key] = found
        return found

    def _charge_cache(self, size: int) -> None:
        """Account for a new cache entry, and clear both caches if they are full.

        Maintaining an eviction order would cost more than repeating the lookups.
        """
        self._cached_bytes += size
        if self._cached_bytes > MEMORY_ROW_CACHE:
            self._rows, self._groups, self._cached_bytes = {}, {}, size

    def _search(self, key: bytes, prefix: bytes, context: ReadContext) -> bytes | None:
        position, mask = probe(crc32(prefix))
        for words, count, sstables, firsts in self._filters:
            if key > sstables[-1].entry.last:
                continue  # A restore leaves dozens of such runs, and a filter may be in its file.
            which = 0
            if len(sstables) > 1:
                which = max(0, bisect_right(firsts, key) - 1)
                words, count = sstables[which].opened.words, sstables[which].opened.word_count
            if words[position * count >> 32] & mask == mask:
                value = sstables[which].get(key, context)
                if value is not ABSENT:
                    return value
        absent: bytes | None = ABSENT
        return absent

    def may_hold(self, key: bytes) -> bool:
        """Return False if there is certainly no row or deletion with this key."""
        position, mask = probe(key_hash(key, self._suffix_bytes))
        for sstables, firsts in self.runs:
            opened = sstables[bisect_right(firsts, key) - 1].opened
            if opened.words[position * opened.word_count >> 32] & mask == mask:
                return True
        return False

    def with_prefix(
        self,
        prefix: bytes,
        context: ReadContext,
        rows: dict[bytes, bytes | None],
        most: int | None = None,
    ) -> bytes | None:
        """Update `rows` with the rows and deletions whose key without its suffix is `prefix`.

        Rows whose key merely starts with `prefix` may be included too. With `most`, reading of each
        run stops after at least that many rows. Return the key up to which the result is complete,
        or None if it is entirely complete. Raises DamagedRow.
        """
        if prefix in self._groups:
            rows.update(self._groups[prefix])
            return None
        position, mask = probe(crc32(prefix))
        for words, count, sstables, firsts in self._filters:
            if len(sstables) > 1:
                following = bisect_right(firsts, prefix)
                if following < len(firsts) and firsts[following].startswith(prefix):
                    break
                opened = sstables[following - 1].opened
                words, count = opened.words, opened.word_count
            if words[position * count >> 32] & mask == mask:
                break
        else:
            return None
        end = prefix + b"\xff" * (self._suffix_bytes.get(prefix[0], 0) + 1)
        known: bytes | None = None
        group: dict[bytes, bytes | None] = {}
        for sstables, firsts in reversed(self.runs):
            if len(sstables) > 1:
                first = max(0, bisect_right(firsts, prefix) - 1)
                sstables = sstables[first : bisect_left(firsts, end)]
            for sstable in sstables:
                opened = sstable.opened
                if opened.words[
                    position * opened.word_count >> 32
                ] & mask == mask and sstable.overlaps(prefix, end):
                    reached = sstable.read_into(prefix, end, group, context, most)
                    if reached is not None:
                        known = min_bound(known, reached)
                        break  # the rest of this run has greater keys
        rows.update(group)
        if known is None and len(group) == 1:
            ((key, value),) = group.items()
            if (size := len(value or b"")) <= _SMALL_ROW_BYTES_MAX:
                self._charge_cache(2 * len(key) + size + 3 * _CACHED_ROW_OVERHEAD_BYTES)
                self._groups[prefix] = group
        return known

    def sources(
        self, start: bytes, end: bytes | None, context: ReadContext
    ) -> list[Iterator[Batch]]:
        """Return an iterator over the rows with start <= key < end for each overlapping run, newest
        run first. For a block list, the Bloom filters rule out most runs."""
        found = []
        prefix = common_pages_prefix(start, end) if Table.PAGE in self._suffix_bytes else None
        for sstables, _ in self.runs:
            within = [sstable for sstable in sstables if sstable.overlaps(start, end)]
            if prefix is not None:
                within = [sstable for sstable in within if sstable.may_hold(prefix)]
            if within:
                found.append(_chain(within, start, end, context))
                del within
        return found


def _chain(
    sstables: Sequence[LiveSSTable], start: bytes, end: bytes | None, context: ReadContext
) -> Iterator[Batch]:
    """Yield the rows of disjoint SSTables, releasing each when done so that its disk space can be
    freed."""
    waiting = deque(sstables)
    del sstables
    while waiting:
        yield from waiting.popleft().blocks(start, end, context)


@dataclass(frozen=True, slots=True)
class SSTableLimits:
    """Size limits of one SSTable."""

    rows: int
    bytes: int


def write_sstable(
    files: Files,
    directory: str,
    builder: SSTableBuilder,
    number: int,
    batches: Iterator[Batch],
    limits: SSTableLimits,
) -> Generator[None, None, bool]:
    """Write an SSTable from `batches` until they end or a limit is reached.

    The batches must be block-sized and ascending. The generator yields between small steps and
    returns whether a file was created. The file's content is then durable, but its directory entry
    is not yet. Raises OSError or DamagedRow, after which the file is garbage.
    """
    batch = next(batches, None)
    if batch is None:
        return False
    path = numbered_path(directory, SSTABLE_PREFIX, number)
    file = files.open(path, OpenMode.CREATE)
    try:
        sink = _Sink(file)
        while batch is not None:
            builder.add(*batch)
            sink.write_ready(builder, _WRITE_BYTES)
            yield
            if builder.rows >= limits.rows or builder.size >= limits.bytes:
                break
            batch = next(batches, None)
        for _ in builder.finish():
            sink.write_ready(builder, _WRITE_BYTES)
            yield
        sink.write_ready(builder, 0)
        file.sync()
    finally:
        file.close()
    return True


class _Sink:
    """A writer that moves a builder's output to a file in large chunks.

    It syncs periodically, so that the final sync does not stall the WAL.
    """

    def __init__(self, file: File) -> None:
        self._file = file
        self._offset = 0
        self._unsynced = 0

    def write_ready(self, builder: SSTableBuilder, least: int) -> None:
        if builder.ready_bytes <= least:
            return
        size = builder.ready_bytes
        self._file.write_at(self._offset, builder.take())
        self._offset += size
        self._unsynced += size
        if self._unsynced >= _SYNC_BYTES:
            self._file.sync()
            self._unsynced = 0
