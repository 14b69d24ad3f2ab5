"""Copies the rows and blocks of a source into a backup, with bounded memory.

A snapshot is read once. A cluster has no snapshot, so the order of its tables matters:

- An upload's parts are read before the upload, and that before the versions. An upload that is
  completed meanwhile is therefore found with all its parts, or as a version.
- Versions are read before their content, which was written before them. Content can only be absent
  if it is lost, or if its version has been removed since. The object is then read again.
- A rename is a write followed by a deletion, and a scan may see only the deletion. The versions are
  therefore scanned again afterwards, and the objects that have a new one are read.
- The catalog is read again last, so that it knows every setting that a version depends on.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator
from typing import Final, NamedTuple, TypeVar

from garage_lite.core.block.format import StoredBlock
from garage_lite.core.health.backups import Progress
from garage_lite.core.ids import BlockHash
from garage_lite.core.limits import BACKUP_BLOCK_BYTES
from garage_lite.core.model.rowkeys import Table, after_prefix, partition_prefix, with_table
from garage_lite.core.tasks import cancel_and_wait, gather_or_cancel
from garage_lite.services.backup.contents import LOCAL_TABLES
from garage_lite.services.backup.history import UNREADABLE_ADVICE
from garage_lite.services.backup.repository.blobs import BlobWriter
from garage_lite.services.backup.repository.pack import Kind
from garage_lite.services.backup.repository.tables import Row
from garage_lite.services.backup.source import (
    BATCH_BLOCKS,
    CATALOG,
    PARALLEL_BLOCKS_MAX,
    PROBLEMS_MAX,
    BackupSource,
    StoredRow,
)
from garage_lite.services.backup.staging import (
    ALL_OBJECTS,
    NO_OBJECT,
    USED_BLOCKS,
    Staging,
    upload_parts,
)

T = TypeVar("T")
Report = Callable[[Progress], None]
REREADS_MAX: Final = 5
"""How often an object is read again after its blocks were copied."""
_PARALLEL_SCANS: Final = 4
_PARALLEL_OBJECTS: Final = 16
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
_ABSENT: Final = "NOT EXISTS (SELECT 1 FROM blobs WHERE blob = block)"


class Totals(NamedTuple):
    blocks: int
    block_bytes: int
    lost_blocks: int
    problems: list[str]


async def _for_each(work: Callable[[T], Awaitable[None]], items: Iterable[T], count: int) -> None:
    waiting = iter(items)

    async def worker() -> None:
        for item in waiting:
            await work(item)

    await gather_or_cancel(worker() for _ in range(count))


class Copy:
    """One run's copy. Every method may raise GarageLiteError."""

    def __init__(
        self, source: BackupSource, writer: BlobWriter, staging: Staging, report: Report
    ) -> None:
        self._source, self._writer, self._staging = source, writer, staging
        self._scratch, self._report = writer.blobs.scratch, report
        self._is_cluster = bool(source.claimant.members)
        self._adding = asyncio.Lock()
        self._has_seen_deletion = False
        """Whether an object was found deleted since the last scan of the versions began."""
        self._rows = self._done = self._total = 0
        self.copied_blocks = 0

    async def everything(self) -> Totals:
        """Stage the rows of the generation, and make the blobs that they refer to durable."""
        await self._stage_catalog()
        left_out = set(self._staging.left_out)
        for table in _READING_ORDER:
            await _for_each(self._stage_prefix, self._prefixes(table), _PARALLEL_SCANS)
        await self._steps(self._staging.resolve(ALL_OBJECTS, 1))
        if self._is_cluster:
            await self._read_broken_again()
            await self._read_new_objects()
        await self._copy_blocks()
        if self._is_cluster:
            for _ in range(REREADS_MAX):
                if not await self._read_broken_again():
                    break
                if self._has_seen_deletion:
                    await self._read_new_objects()
                await self._copy_blocks()
            await self._stage_catalog()
            for bucket in sorted(self._staging.left_out - left_out):
                await self._steps(self._staging.remove_bucket(bucket))
        return await self._totals()

    async def kept_rows(self, table: int) -> AsyncIterator[list[Row]]:
        start = bytes((table,))
        while rows := await self._scratch.run(self._staging.kept_rows, table, start):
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
        while start is not None:
            rows, start = await self._source.rows(start, end)
            yield rows

    async def _stage(self, rows: list[StoredRow]) -> None:
        if not rows:
            return
        async with self._adding:
            for blob, stored in (await self._scratch.run(self._staging.add, rows)).items():
                if not self._writer.is_pending(blob):
                    await self._writer.add(Kind.DATA, blob, stored)
        self._rows += len(rows)
        if not self._total:
            self._report(Progress("metadata", self._rows, 0, self._writer.written_bytes))

    async def _read_new_objects(self) -> None:
        """Read the objects whose current version is not staged, also those of new buckets."""

        async def scan(prefix: bytes) -> None:
            async for rows in self._pages(prefix, after_prefix(prefix)):
                await self._scratch.run(self._staging.notice_new_versions, rows)

        self._has_seen_deletion = False
        await self._stage_catalog()
        await _for_each(self._stage_prefix, self._prefixes(Table.BUCKET_STATE), _PARALLEL_SCANS)
        await _for_each(scan, self._prefixes(Table.OBJECT), _PARALLEL_SCANS)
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
        await self._writer.flush()
        return bool(last)

    async def _read_again(self, name: bytes) -> None:
        staging, run, uploads = self._staging, self._scratch.run, with_table(Table.UPLOAD, name)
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
        await self._stage(await self._source.current(name))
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
        await self._writer.flush()
        self._total += await self._order_absent_blocks()
        is_whole = True
        reads: deque[tuple[list[BlockHash], int, asyncio.Task[list[StoredBlock | None]]]] = deque()

        async def store_oldest() -> None:
            nonlocal is_whole
            blocks, _, task = reads[0]
            for block, stored in zip(blocks, await task, strict=True):
                is_whole &= stored is not None
                if stored is not None:
                    await self._writer.add(Kind.DATA, block, stored)
                    self.copied_blocks += 1
            reads.popleft()
            self._advance(len(blocks))

        self._advance(0)
        try:
            async for blocks, size in self._batches():
                while reads and (
                    len(reads) == PARALLEL_BLOCKS_MAX
                    or size + sum(each[1] for each in reads) > BACKUP_BLOCK_BYTES
                ):
                    await store_oldest()
                reads.append((blocks, size, asyncio.create_task(self._source.blocks(blocks))))
            while reads:
                await store_oldest()
        finally:
            await cancel_and_wait(*(task for _, _, task in reads))
        await self._writer.flush()
        self._advance(0)
        await self._scratch.query("DROP TABLE wanted")
        if not is_whole:
            await self._steps(self._staging.resolve(ALL_OBJECTS, 0, check_blocks=True))

    def _advance(self, blocks: int) -> None:
        self._done += blocks
        self._report(Progress("blocks", self._done, self._total, self._writer.written_bytes))

    async def _order_absent_blocks(self) -> int:
        """Fill the table `wanted`, and return its length."""
        scratch, count = self._scratch, 0
        await scratch.query("CREATE TABLE wanted (position, block, size, clock, number)")
        async for rows in scratch.batches(f"SELECT * FROM ({USED_BLOCKS}) WHERE {_ABSENT}"):
            positions = await self._source.positions([row[0] for row in rows])
            await scratch.for_each(
                "INSERT INTO wanted VALUES (?, ?, ?, ?, ?)",
                [(position, *row) for position, row in zip(positions, rows, strict=True)],
            )
            count += len(rows)
        return count

    async def _batches(self) -> AsyncIterator[tuple[list[BlockHash], int]]:
        """Yield the wanted blocks in disk order, with the size of each batch. Other nodes have
        appended theirs in about the order of the uploads."""
        blocks: list[BlockHash] = []
        total = 0
        statement = "SELECT block, size FROM wanted ORDER BY position, clock, number"
        async for rows in self._scratch.batches(statement):
            for block, size in rows:
                if blocks and (len(blocks) == BATCH_BLOCKS or total + size > _BATCH_BYTES):
                    yield blocks, total
                    blocks, total = [], 0
                blocks.append(block)
                total += size
        if blocks:
            yield blocks, total

    # --- the result

    async def _totals(self) -> Totals:
        staging, query = self._staging, self._scratch.query
        ((blocks, stored, size),) = await query(
            "SELECT count(*), count(length), total(length) FROM (SELECT"
            f" (SELECT length FROM blobs WHERE blob = block) AS length FROM ({USED_BLOCKS}))"
        )
        problems = []
        if staging.malformed_rows:
            problems.append(f"Metadata rows that can't be decoded: {staging.malformed_rows}")
        if lost := blocks - stored:
            problems.append(
                f"Blocks that no reachable node has: {lost}"
                if self._is_cluster
                else f"Blocks that the node has lost: {lost}"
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
            problems.append(
                f"Incomplete object: {staging.describe(name)}{f' ({cause})' * bool(cause)}"
            )
        return Totals(blocks, int(size), lost, problems + [UNREADABLE_ADVICE] * is_any_lost)
