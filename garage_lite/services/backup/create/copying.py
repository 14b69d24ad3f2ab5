"""Copies the rows and blocks of a source into a backup, with bounded memory.

A snapshot is read once. A cluster has no snapshot, so the order of its tables matters:

- An upload's parts are read before the upload, and that before the versions. An upload that is
  completed meanwhile is therefore found with all its parts, or as a version.
- Versions are read before their content, which was written before them. Content can only be absent
  if it is lost, or if its version has been removed since. The object is then read again.
- A rename is a write followed by a deletion, and a scan may see only the deletion. The versions are
  therefore scanned again afterwards, and the objects that have a new one are read.
- The catalog is read again last, so that it knows every setting that a version depends on.

With `Changes`, the order is the same, but only the objects that have changed are staged.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator
from functools import partial
from typing import Final

from garage_lite.core.block.format import StoredBlock
from garage_lite.core.health.backups import Progress
from garage_lite.core.ids import BlockHash, BucketId
from garage_lite.core.limits import BACKUP_BLOCK_BYTES, MIB
from garage_lite.core.model.rowkeys import (
    Table,
    after_prefix,
    bucket_of,
    object_prefix_of,
    partition_prefix,
    with_table,
)
from garage_lite.core.tasks import cancel_and_wait, gather_or_cancel
from garage_lite.core.text.message import coded, said, with_cause, with_code
from garage_lite.services.backup.contents import (
    BUCKET_TABLES,
    LOCAL_TABLES,
    TABLES,
    without_thumbnails,
)
from garage_lite.services.backup.create.changes import (
    COMPARED_TABLES,
    Changes,
    StageEverything,
    Totals,
)
from garage_lite.services.backup.create.staging import (
    ALL_OBJECTS,
    LACKING_VALUES,
    NO_OBJECT,
    USED_BLOCKS,
    Staging,
    upload_parts,
)
from garage_lite.services.backup.history import UNREADABLE_ADVICE
from garage_lite.services.backup.repository.blobs import BlobWriter
from garage_lite.services.backup.repository.buffers import BUFFERS
from garage_lite.services.backup.repository.pack import TARGET_BYTES, Kind
from garage_lite.services.backup.repository.tables import Chunk, Row, Tables, write_table
from garage_lite.services.backup.repository.traffic import observing
from garage_lite.services.backup.sources.source import (
    AFTER_ALL_BLOCKS,
    BATCH_BLOCKS,
    CATALOG,
    PARALLEL_BLOCKS_MAX,
    PROBLEMS_MAX,
    BackupSource,
    StoredRow,
)

Report = Callable[[Progress], None]
REREADS_MAX: Final = 5
"""How often an object is read again after its blocks were copied."""
_PARALLEL_SCANS: Final = 4
_PARALLEL_OBJECTS: Final = 16
_RELEASE_BATCHES: Final = 16
"""After this many batches, the source is told how far the run has come."""
_READING_ORDER: Final = (
    Table.BUCKET_STATE,
    Table.PART,
    Table.UPLOAD,
    Table.OBJECT,
    Table.INLINE,
    Table.PART_LIST,
    Table.PAGE,
    Table.K2V_ITEM,
    *LOCAL_TABLES,
)
_BATCH_BYTES: Final = BACKUP_BLOCK_BYTES // PARALLEL_BLOCKS_MAX
_LACKING_BYTES_MAX: Final = 64 * MIB
"""So many bytes of external values are sorted together."""
_PACKS_PER_INDEX: Final = 4, 256
"""An index file follows the first few packs, and then twice as many each time, up to a limit."""
_SKIPPED_TABLES: Final = frozenset(BUCKET_TABLES) - {Table.BUCKET_STATE}
"""The tables in which a bucket that is left out has no rows."""
_ABSENT: Final = "NOT EXISTS (SELECT 1 FROM blobs WHERE blob = block)"
_BLOCK_TOTALS: Final = (
    "SELECT count(*), count(length), total(length) FROM (SELECT"
    f" (SELECT length FROM blobs WHERE blob = block) AS length FROM ({USED_BLOCKS}))"
)


async def _for_each[T](
    work: Callable[[T], Awaitable[None]], items: Iterable[T], count: int
) -> None:
    waiting = iter(items)

    async def worker() -> None:
        for item in waiting:
            await work(item)

    await gather_or_cancel(worker() for _ in range(count))


class Copy:
    """One run's copy: call `stage`, `copy_blocks`, `totals` and `write_tables`, in this order.

    Every method may raise GarageLiteError. With `changes`, that includes StageEverything.
    """

    def __init__(
        self,
        source: BackupSource,
        writer: BlobWriter,
        staging: Staging,
        report: Report,
        changes: Changes | None = None,
    ) -> None:
        self._source, self._writer, self._staging, self._changes = source, writer, staging, changes
        self._scratch, self._report = writer.blobs.scratch, report
        self._is_cluster = bool(source.claimant.members)
        self._adding = asyncio.Lock()
        self._has_seen_deletion = False
        """Whether an object was found deleted since the last scan of the versions began."""
        self._left_out: set[BucketId] = set()
        self._rows = self._done = self._total = 0
        self._read_bytes = self._stored_bytes = self._written_before = 0
        self._earlier_bytes = 0
        self._has_begun_blocks = False
        self._packs_per_index, self._indexed_bytes = _PACKS_PER_INDEX[0], 0
        self.copied_blocks = 0
        self.wanted_blocks = self.wanted_bytes = 0
        """The blocks that are still to be sent, and their size before compression."""

    async def stage(self) -> None:
        """Stage the rows of the generation, and find the blocks that the backup lacks."""
        with observing(self._note_traffic):
            await self._stage_all()

    async def _stage_all(self) -> None:
        await self._stage_catalog()
        self._left_out = set(self._staging.left_out)
        for table in _READING_ORDER:
            if self._changes is None or table not in COMPARED_TABLES:
                await _for_each(self._stage_prefix, self._prefixes(table), _PARALLEL_SCANS)
            elif table == Table.OBJECT:
                await self._stage_changed_objects(self._changes)
            else:
                await self._stage_changed_content(self._changes, table)
        await self._steps(self._staging.resolve(ALL_OBJECTS, 1))
        if self._is_cluster:
            await self._read_broken_again()
            await self._read_new_objects()
        await self._order_absent_blocks()

    async def count_earlier_blocks(self) -> None:
        """Have the progress include the blocks that earlier attempts have sent."""
        if await self._scratch.query("SELECT 1 FROM blobs LIMIT 1"):
            ((_, count, size),) = await self._scratch.query(_BLOCK_TOTALS)
            self._done, self._total, self._earlier_bytes = count, self._total + count, int(size)

    async def copy_blocks(self) -> None:
        """Make the blobs that the rows refer to durable. A cluster's rows may change meanwhile."""
        with observing(self._note_traffic):
            await self._copy_all_blocks()

    async def _copy_all_blocks(self) -> None:
        await self._copy_blocks()
        if not self._is_cluster:
            return
        for _ in range(REREADS_MAX):
            if not await self._read_broken_again():
                break
            if self._has_seen_deletion:
                await self._read_new_objects()
            await self._order_absent_blocks()
            await self._copy_blocks()
        await self._stage_catalog()
        for bucket in sorted(self._staging.left_out - self._left_out):
            if self._changes is not None:
                raise StageEverything("a bucket was deleted during the run")
            await self._steps(self._staging.remove_bucket(bucket))

    async def write_tables(self, previous: Tables) -> Tables:
        with observing(self._note_traffic):
            return await self._write_tables(previous)

    async def _write_tables(self, previous: Tables) -> Tables:
        tables: dict[int, list[Chunk]] = {}
        await self.write_values()
        for table in TABLES:
            rows = partial(self._kept_rows, table)
            if self._changes is not None and table in COMPARED_TABLES:
                chunks = await self._changes.write_table(self._writer, table, rows)
            else:
                chunks = await write_table(self._writer, rows(), previous.get(table, ()))
            if chunks:
                tables[table] = chunks
        return tables

    async def _kept_rows(self, table: int) -> AsyncIterator[list[Row]]:
        start = bytes((table,))
        while rows := await self._scratch.run(self._staging.rows_from, table, start):
            yield rows
            start = rows[-1][0] + b"\x00"

    async def _steps(self, steps: Iterator[None]) -> None:
        while await self._scratch.run(next, steps, True) is None:
            pass

    # --- rows

    def _prefixes(self, table: Table) -> list[bytes]:
        """A cluster reads one partition at a time. That of a row is its bucket's, except in K2V."""
        if not self._is_cluster or table in LOCAL_TABLES:
            return [bytes((table,))]
        partitions = {bucket[0] for bucket in self._staging.buckets}
        if table == Table.K2V_ITEM and partitions:
            partitions = set(range(256))
        return [partition_prefix(table, partition) for partition in sorted(partitions)]

    async def _stage_catalog(self) -> None:
        async for rows in self._pages(*CATALOG):
            await self._stage(rows)
        await self._scratch.run(self._staging.learn_catalog)

    async def _stage_prefix(self, prefix: bytes) -> None:
        async for rows in self._pages(prefix, after_prefix(prefix)):
            await self._stage(rows)

    async def _pages(self, start: bytes | None, end: bytes) -> AsyncIterator[list[StoredRow]]:
        """Yield the rows of a range, without those of the buckets that are left out."""
        while start is not None and start < end:
            rows, start = await self._page(start, end)
            yield rows

    async def _page(self, start: bytes, end: bytes) -> tuple[list[StoredRow], bytes | None]:
        rows, resume = await self._source.rows(start, end)
        self._rows += len(rows)
        if not self._has_begun_blocks:
            self._report_progress()
        left_out = self._staging.left_out
        if start[0] in _SKIPPED_TABLES and left_out:
            rows = [row for row in rows if bucket_of(row[0]) not in left_out]
            if resume is not None and (bucket := bucket_of(resume)) in left_out:
                resume = after_prefix(resume[:2] + bucket)
        return without_thumbnails(rows), resume

    async def _stage(self, rows: list[StoredRow]) -> None:
        if rows:
            async with self._adding:
                await self._scratch.run(self._staging.add, rows)
            if self._staging.lacking_bytes >= _LACKING_BYTES_MAX:
                await self.write_values()

    async def write_values(self) -> None:
        """Make the external values durable that the staged rows refer to."""
        staging, scratch = self._staging, self._scratch
        async with self._adding:
            if staging.lacking_bytes:
                await self._steps(staging.rank_inline_rows())
                async for numbers in scratch.batches(LACKING_VALUES):
                    while values := await scratch.run(staging.lacking_values, numbers):
                        numbers = numbers[len(values) :]
                        for blob, stored in values:
                            await self._add(blob, stored)
                await scratch.query("DELETE FROM lacking")
                staging.lacking_bytes = 0
            await self._writer.flush()

    async def _versions(self) -> AsyncIterator[list[StoredRow]]:
        for prefix in self._prefixes(Table.OBJECT):
            async for rows in self._pages(prefix, after_prefix(prefix)):
                yield rows

    async def _stage_changed_objects(self, changes: Changes) -> None:
        async for _, new in changes.compare(self._versions(), record=True):
            await self._stage(new)
        await self._steps(changes.follow_staged(self._staging, Table.UPLOAD))
        async for rows in changes.same_versions():
            await self._stage(rows)
        await self._steps(changes.follow_staged(self._staging, Table.OBJECT))

    async def _stage_changed_content(self, changes: Changes, table: Table) -> None:
        run = self._scratch.run
        if table == Table.PAGE:
            for referring in (Table.PART, Table.PART_LIST):
                await self._steps(changes.follow_staged(self._staging, referring))
            await changes.follow_previous(Table.PART_LIST)
        start = bytes((table,))
        if not self._is_cluster:
            async for rows in changes.touched_content(
                table, self._pages(start, after_prefix(start))
            ):
                await self._stage(rows)
            return
        # Other nodes are asked only for the touched ranges.
        while start[0] == table and (bounds := await run(changes.next_range, start)):
            rows, resume = await self._page(*bounds)
            await self._stage((await run(changes.split, rows))[0])
            start = resume or bounds[1]

    async def _read_new_objects(self) -> None:
        """Read the objects whose current version is not staged, also those of new buckets."""

        async def scan(prefix: bytes) -> None:
            async for rows in self._pages(prefix, after_prefix(prefix)):
                await self._scratch.run(self._staging.notice_new_versions, rows)

        self._has_seen_deletion = False
        await self._stage_catalog()
        await _for_each(self._stage_prefix, self._prefixes(Table.BUCKET_STATE), _PARALLEL_SCANS)
        if self._changes is None:
            await _for_each(scan, self._prefixes(Table.OBJECT), _PARALLEL_SCANS)
        else:
            async for page, new in self._changes.compare(self._versions(), record=False):
                if names := {object_prefix_of(key) for key, _ in new}:
                    rows = [row for row in page if object_prefix_of(row[0]) in names]
                    await self._scratch.run(self._staging.notice_new_versions, rows)
        await self._read_broken_again()

    async def _read_broken_again(self) -> bool:
        """Read the objects again that may be broken by a change. Return whether there was one."""
        query, last = self._scratch.query, b""
        await query("DELETE FROM unchanged WHERE name NOT IN (SELECT name FROM broken)")
        statement = (
            "SELECT name FROM broken WHERE name > ? AND name NOT IN unchanged"
            " ORDER BY name LIMIT 512"
        )
        while names := [name for (name,) in await query(statement, last)]:
            await _for_each(self._read_again, names, _PARALLEL_OBJECTS)
            last = names[-1]
        return bool(last)

    async def _read_again(self, name: bytes) -> None:
        staging, run, uploads = self._staging, self._scratch.run, with_table(Table.UPLOAD, name)
        if self._changes is not None:
            await self._changes.replace_object(name)
        before = await run(staging.identity, name)
        await self._steps(staging.remove(name))
        has_uploads = False
        async for rows in self._pages(uploads, after_prefix(uploads)):
            for parts in upload_parts(rows):
                has_uploads = True
                await self._stage_prefix(parts)
        if has_uploads:
            await self._stage_prefix(uploads)
        await self._stage_prefix(name)
        await self._stage(without_thumbnails(await self._source.current(name)))
        asked: set[bytes] = set()
        while prefixes := set(await run(staging.incomplete_content, name)) - asked:
            asked |= prefixes
            for prefix in sorted(prefixes):
                await self._stage_prefix(prefix)
        await self._steps(staging.resolve(name, 1))
        after = await run(staging.identity, name)
        self._has_seen_deletion |= after == NO_OBJECT
        if after == before:
            await self._scratch.query("INSERT OR IGNORE INTO unchanged VALUES (?)", name)

    # --- blocks

    async def _copy_blocks(self) -> None:
        """Copy the blocks that the backup lacks. Record the objects that are left without one."""
        await self.write_values()
        self._written_before = self._writer.written_bytes - self._stored_bytes
        is_whole = self._has_begun_blocks = True
        reads: deque[tuple[list[BlockHash], int, asyncio.Task[list[StoredBlock | None]]]] = deque()

        async def store_oldest() -> None:
            nonlocal is_whole
            blocks, size, task = reads[0]
            for block, stored in zip(blocks, await task, strict=True):
                is_whole &= stored is not None
                if stored is not None:
                    await self._add(block, stored)
                    self.copied_blocks += 1
                    self._stored_bytes += stored.size
            reads.popleft()
            self._read_bytes += size
            self.wanted_bytes -= size
            self._advance(len(blocks))

        self._advance(0)
        try:
            async for blocks, size in self._batches():
                room = BACKUP_BLOCK_BYTES // (1 + BUFFERS.writers) - size
                while reads and (
                    len(reads) == PARALLEL_BLOCKS_MAX or sum(each[1] for each in reads) > room
                ):
                    await store_oldest()
                reads.append((blocks, size, asyncio.create_task(self._source.blocks(blocks))))
            while reads:
                await store_oldest()
        finally:
            await cancel_and_wait(*(task for _, _, task in reads))
        await self._source.release(AFTER_ALL_BLOCKS)
        await self._writer.flush()
        self._advance(0)
        if not is_whole:
            await self._steps(self._staging.resolve(ALL_OBJECTS, 0, check_blocks=True))

    async def _add(self, blob: bytes, stored: StoredBlock) -> None:
        """Add data, and now and then an index file, so that a reader need not open every pack."""
        writer = self._writer
        await writer.add(Kind.DATA, blob, stored)
        due = self._indexed_bytes + self._packs_per_index * TARGET_BYTES[Kind.DATA]
        if writer.written_bytes >= due:
            await writer.write_index()
            self._indexed_bytes = writer.written_bytes
            self._packs_per_index = min(2 * self._packs_per_index, _PACKS_PER_INDEX[1])

    def _advance(self, blocks: int) -> None:
        self._done += blocks
        self.wanted_blocks -= blocks
        self._report_progress()

    def _note_traffic(self, size: int) -> None:
        if size:
            self._report_progress()

    def _report_progress(self) -> None:
        """The remaining blocks are expected to compress as well as those so far."""
        writer, pending = self._writer, self._writer.sending_bytes
        size = writer.written_bytes + pending
        if not self._has_begun_blocks:
            return self._report(Progress("metadata", self._rows, 0, size, pending_size=pending))
        share = self._stored_bytes / self._read_bytes if self._read_bytes else 1
        total = self._written_before + self._stored_bytes + int(share * self.wanted_bytes)
        sizes = size + self._earlier_bytes, max(size, total) + self._earlier_bytes
        done = max(0, self._done - writer.unsent_blobs)
        self._report(Progress("blocks", done, self._total, *sizes, pending_size=pending))

    async def _order_absent_blocks(self) -> None:
        """Fill the table `wanted`."""
        scratch = self._scratch
        self.wanted_blocks = self.wanted_bytes = 0
        await scratch.query("DROP TABLE IF EXISTS wanted")
        await scratch.query("CREATE TABLE wanted (position, block, size, clock, number)")
        async for rows in scratch.batches(f"SELECT * FROM ({USED_BLOCKS}) WHERE {_ABSENT}"):
            positions = await self._source.positions([row[0] for row in rows])
            await scratch.for_each(
                "INSERT INTO wanted VALUES (?, ?, ?, ?, ?)",
                [(position, *row) for position, row in zip(positions, rows, strict=True)],
            )
            self.wanted_blocks += len(rows)
            self.wanted_bytes += sum(row[1] for row in rows)
        self._total += self.wanted_blocks

    async def _batches(self) -> AsyncIterator[tuple[list[BlockHash], int]]:
        """Yield the wanted blocks in disk order, with the size of each batch. Other nodes have
        appended theirs in about the order of the uploads."""
        blocks: list[BlockHash] = []
        total = count = 0
        starts: deque[bytes] = deque(maxlen=PARALLEL_BLOCKS_MAX + 1)
        """The first positions of this batch and of those that may still be being read."""
        statement = "SELECT position, block, size FROM wanted ORDER BY position, clock, number"
        async for rows in self._scratch.batches(statement):
            for position, block, size in rows:
                if blocks and (len(blocks) == BATCH_BLOCKS or total + size > _BATCH_BYTES):
                    yield blocks, total
                    blocks, total, count = [], 0, count + 1
                if not blocks:
                    starts.append(position)
                    if count % _RELEASE_BATCHES == 0:
                        await self._source.release(starts[0])
                blocks.append(block)
                total += size
        if blocks:
            yield blocks, total

    # --- the result

    async def totals(self) -> tuple[Totals, int]:
        """Return the generation's totals, and the number of its blocks that the backup lacks."""
        staging = self._staging
        ((blocks, stored, size),) = await self._scratch.query(_BLOCK_TOTALS)
        metadata_bytes = await self._scratch.run(staging.kept_bytes)
        staged = staging.objects, staging.object_bytes, metadata_bytes, blocks, int(size)
        kept = Totals() if self._changes is None else await self._changes.kept_totals()
        sums = (max(0, one + other) for one, other in zip(staged, kept, strict=True))
        return Totals(*sums), blocks - stored

    async def problems(self, lost: int) -> list[str]:
        """Describe what the generation lacks, given the number of its lost blocks."""
        staging, query = self._staging, self._scratch.query
        problems = []
        if staging.malformed_rows:
            problems.append(said(t"Metadata rows that can't be decoded: {staging.malformed_rows}"))
        if lost and self._source.claimant.is_repairing:  # Nobody is told to delete these objects.
            return [
                *problems,
                coded(
                    "backup.repairing",
                    t"Blocks that are still being restored from a backup: {lost}",
                    names="n",
                ),
            ]
        if lost:
            problems.append(
                with_code(
                    said(t"Blocks that no reachable node has: {lost}"), "backup.blocks_unreachable"
                )
                if self._is_cluster
                else said(t"Blocks that the node has lost: {lost}")
            )
        broken = await query(
            "SELECT name, problem, name IN unchanged FROM broken ORDER BY name LIMIT ?",
            PROBLEMS_MAX,
        )
        is_any_lost = False
        for name, problem, is_unchanged in broken:
            is_lost = is_unchanged or not self._is_cluster
            is_any_lost |= is_lost
            cause = problem if is_lost else "it changed each time before it was copied"
            text = with_cause(said(t"Incomplete object: {staging.describe(name)}"), cause)
            problems.append(with_code(text, "backup.incomplete_object"))
        return problems + [UNREADABLE_ADVICE] * is_any_lost
