"""The job that brings missing blocks back from the scheduled backups of all nodes.

Whatever finds a block missing marks it as lost (`core/block/resync.py`), and that starts the job.
A pass looks up all marked blocks that no peer has in each backup, and stores those that it finds.
Once every backup has answered, the marks of the rest say so. Only those blocks may be called lost.
They are looked up again ever more rarely, because another disk may be connected later.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Sequence
from contextlib import aclosing
from functools import partial
from typing import Final

from garage_lite.core.backoff import backoff
from garage_lite.core.block.format import StoredBlocks
from garage_lite.core.block.resync import (
    NOT_IN_BACKUPS,
    NOT_LOOKED_UP,
    Row,
    dequeue_rows,
    lost_key,
    resync_rows,
)
from garage_lite.core.cluster.block.backups import ClusterBackups, Names, Source
from garage_lite.core.cluster.block.fetcher import BlockFetcher
from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.disk.pack.batches import BatchedWrite
from garage_lite.core.errors import GarageLiteError, NodeError
from garage_lite.core.ids import BlockHash
from garage_lite.core.limits import BACKUP_RANGE_BYTES
from garage_lite.core.table.schema import Update
from garage_lite.core.tasks import wait_for_event, yielding
from garage_lite.core.text.message import coded, said, with_code
from garage_lite.core.text.plurals import format_count
from garage_lite.core.workers.block.presence import is_lost, marked_batches
from garage_lite.core.workers.block.resync import ResyncQueue
from garage_lite.core.workers.runtime.job import Job, JobState
from garage_lite.core.workers.runtime.runner import WorkerRunner

log = logging.getLogger(__name__)

QUIET_SECONDS: Final = 0.5
BULK_BLOCKS: Final = 64
BULK_QUIET_SECONDS: Final = 3.0
COLLECT_US_MAX: Final = 60_000_000
"""A pass begins when no block has been marked for QUIET_SECONDS, or after this long. Once
BULK_BLOCKS are marked, a search is likely to be under way, and it waits BULK_QUIET_SECONDS."""
OBSTACLE_SECONDS: Final = 5.0, 300.0
"""The first and the longest pause after a pass that has met an obstacle."""
AGAIN_SECONDS: Final = 60.0, 6 * 3600.0
"""The same after a pass that has left blocks which no backup has."""
REST_FACTOR: Final = 5
"""A pause is at least this many times as long as it took to check the marks."""
NO_BACKUP_US: Final = 60_000_000
"""For this long after the peers have said that they have no backup, they are not asked again."""


class _NotStored(NodeError):
    """This node can't store the blocks, so that no other backup is worth trying."""


class BackupRepair:
    """Keeps `queue.repair` up to date."""

    def __init__(
        self,
        queue: ResyncQueue,
        backups: ClusterBackups,
        fetcher: BlockFetcher,
        layout: ClusterLayout,
        runner: WorkerRunner,
        note_recovery: Callable[[str], None],
    ) -> None:
        self._queue, self._store, self._status = queue, queue.store, queue.repair
        self._backups, self._fetcher, self._layout = backups, fetcher, layout
        self._runner, self._note_recovery = runner, note_recovery
        self._job: Job | None = None
        self._wake = asyncio.Event()
        self._news = 0
        """How many blocks were marked since the present pass began."""
        self._searched: set[Source] = set()
        """The backups that have answered for all marked blocks, while others can't be read."""
        self._checking_us = self._ask_again_us = 0
        self._last_address = ""

    def start(self, *, has_news: bool) -> None:
        """Make a pass soon. Without `has_news`, it includes the blocks that no backup had."""
        if self._store.clock.monotonic_us() < self._ask_again_us and not self._backups.addresses():
            return
        self._news += has_news
        self._status.is_pending |= has_news
        self._wake.set()
        if self._job is None:
            name = coded("repair.job", "Repair from backups")
            job = Job(name, self._run, self._finish, progress=self._progress)
            self._job = self._runner.start_job(job)

    def _progress(self) -> str:
        if not (status := self._status).is_pending:
            return coded("repair.later", "Lost blocks are looked up again later.")
        return f"{status.done}/{status.total}"

    async def _finish(self, state: JobState, error: str | None) -> None:
        self._job, self._status.obstacle = None, error
        if error is not None:  # It is shown until the next start of the job.
            self._status.total = max(self._status.total, 1)
        elif self._wake.is_set():
            self.start(has_news=False)

    async def _run(self) -> None:
        failures, status, nodes = 0, self._status, self._layout.history.current.roles
        if not any(await self._backups.sources(nodes)):
            self._ask_again_us = self._store.clock.monotonic_us() + NO_BACKUP_US
            self._news = 0
            return self._end_pass(None)
        while True:
            await self._collect()
            is_retry, self._news, before = not self._news, 0, status.restored
            if not is_retry:
                self._searched.clear()
            try:
                obstacle = await self._pass(NOT_LOOKED_UP, self._searched)
                if obstacle is None and is_retry and (why := await self._pass(NOT_IN_BACKUPS)):
                    log.info("Lost blocks are looked up again later: %s", why)
                has_marks = await self._has_marks(NOT_IN_BACKUPS)
                if status.is_pending and obstacle is None:
                    await self._forget_denials()
            except NodeError as error:
                obstacle, has_marks = error.message, True
            failures = failures + 1 if is_retry and status.restored == before else 1
            failures = 1 if status.is_pending and obstacle is None else failures
            self._end_pass(obstacle)
            if not (status.is_pending or has_marks):
                return
            pauses = OBSTACLE_SECONDS if status.is_pending else AGAIN_SECONDS
            await wait_for_event(self._wake, backoff(failures, *pauses))

    async def _collect(self) -> None:
        """Wait while more blocks are being marked, so that each pack is read once."""
        await asyncio.sleep(REST_FACTOR * self._checking_us / 1e6)
        clock, seen = self._store.clock, -1
        until_us = clock.monotonic_us() + COLLECT_US_MAX
        while seen != self._news and clock.monotonic_us() < until_us:
            seen = self._news
            await asyncio.sleep(QUIET_SECONDS if seen < BULK_BLOCKS else BULK_QUIET_SECONDS)
        while self._store.files.is_indexing:  # noqa: ASYNC110 - a pack may have the blocks
            await asyncio.sleep(QUIET_SECONDS)
        self._wake.clear()
        self._checking_us = 0

    def _end_pass(self, obstacle: str | None) -> None:
        status = self._status
        if status and obstacle not in (None, status.obstacle):
            log.warning("The repair from backups has to wait: %s", obstacle)
        if status.is_pending and (obstacle is not None or self._news):
            status.obstacle = obstacle
            return
        if status.done:
            address, count = self._last_address, format_count(status.done, "lost block")
            log.warning("Recovered %s from the backup in %s.", count, address)
            text = said(t"backup: {address}")
            self._note_recovery(with_code(text, "recovery.from_backup", address=address))
        status.is_pending, status.obstacle, status.done, status.total = False, None, 0, 0
        self._searched.clear()
        self._queue.notify()

    async def _pass(self, mark: bytes, searched: set[Source] | None = None) -> str | None:
        """Look up the blocks with this mark. Return the obstacle, if some are still missing."""
        status, is_first = self._status, mark == NOT_LOOKED_UP
        searched = set() if searched is None else searched
        sources, silent = await self._backups.sources(self._layout.history.current.roles)
        obstacle: str | None = None
        if silent:
            obstacle = coded(
                "repair.node_down",
                t"Node {silent[0].hex()[:16]} is not connected. It may have the blocks, or a"
                t" backup of them.",
                names="node",
            )
        for source in [each for each in sources if each not in searched]:
            if not await self._count_missing(mark, most=1):
                return None
            status.is_pending |= is_first
            status.total = status.done + sum([len(each) async for each in self._candidates(mark)])
            try:
                await self._restore(source, self._candidates(mark))
                searched.add(source)
            except _NotStored as error:
                obstacle = error.message
                break
            except GarageLiteError as error:
                address = source.address
                obstacle = coded(
                    "repair.unreadable",
                    t"The backup in {address} can't be read: {error.message:message}",
                    names="address reason",
                )
        if not (is_first and (sources or silent)):
            return obstacle
        left = await self._count_missing(mark, settles=obstacle is None)
        status.is_pending |= left > 0
        # With more copies, a node that is down explains the missing blocks, and is reported.
        status.total = status.done + left if sources or self._queue.has_one_copy() else 0
        return obstacle if left else None

    async def _forget_denials(self) -> None:
        """A peer that lacked a block may have restored it since, so that it was left out here."""
        queue, rows = self._queue, self._store.tables.latest()
        async for block in yielding(list(queue.not_found)):
            if rows.get(lost_key(block)) != NOT_IN_BACKUPS:
                queue.not_found.discard(block)
        queue.retry_soon()

    async def _has_marks(self, mark: bytes) -> bool:
        async with aclosing(marked_batches(self._store, mark)) as batches:
            return await anext(batches, None) is not None

    async def _candidates(self, mark: bytes) -> Names:
        """Yield the marked blocks that no peer has. A few may no longer be missing."""
        async for marked in marked_batches(self._store, mark):
            if blocks := await self._fetcher.not_at_peers(marked):
                yield blocks

    async def _count_missing(self, mark: bytes, most: int = 0, *, settles: bool = False) -> int:
        """Count the candidates that are really missing, until `most` are found if that is given.

        With `settles`, record that no backup has them, unless some may have been marked too late
        for the lookup.
        """
        store, count = self._store, 0
        begun_us = store.clock.monotonic_us()
        async for blocks in self._candidates(mark):
            missing = [block for block in blocks if is_lost(store, block)]
            count += len(missing)
            if settles and missing and not self._news:
                await store.files.index.update(partial(self._settled_rows, missing))
            if most and count >= most:
                break
        self._checking_us += store.clock.monotonic_us() - begun_us
        return count

    def _settled_rows(self, blocks: Sequence[BlockHash]) -> list[Update]:
        marked = filter(self._store.is_marked_lost, blocks)
        return [Update(lost_key(block), NOT_IN_BACKUPS) for block in marked]

    async def restore(self, source: Source, blocks: Sequence[BlockHash]) -> None:
        """Restore those of some blocks that this node lacks at once, beside the job's pass.

        Raises GarageLiteError.
        """

        async def names() -> Names:
            yield missing

        if missing := [block for block in blocks if is_lost(self._store, block)]:
            await self._restore(source, names(), is_job=False)

    async def _restore(self, source: Source, names: Names, *, is_job: bool = True) -> None:
        """Raises _NotStored, and the errors of the backup."""
        store, status = self._store, self._status
        failure: NodeError | None = None

        async def keep(blocks: StoredBlocks | None) -> None:
            """None commits the last batch."""
            nonlocal failure
            try:
                if blocks is None:
                    durable = await write.commit()
                else:
                    size = sum(stored.size for _, stored in blocks)
                    await store.files.check_room(size or BACKUP_RANGE_BYTES)
                    durable = await write.add(blocks, verify=source.node != self._layout.node)
            except NodeError as error:
                failure = _NotStored(
                    coded(
                        "repair.not_stored",
                        t"The restored data can't be stored: {error.message:message}",
                        names="reason",
                    )
                )
                raise failure from error
            status.restored += durable
            if durable and is_job:
                status.is_pending, status.obstacle = True, None
                status.done, self._last_address = status.done + durable, source.address

        rows = store.tables.latest()
        with BatchedWrite(store.files, rows, self._queue_rows, reads_back=True) as write:
            try:
                await keep([])  # Nothing is downloaded if no disk takes it.
                await self._backups.read(source, names, keep)
            except GarageLiteError as error:
                await keep(None)
                raise failure or error from None
            await keep(None)

    def _queue_rows(self, block: BlockHash, is_appended: bool) -> list[Row]:
        """Dequeue a block that was appended. The queue checks any other, and one that has lost its
        last reference, whose entry says so."""
        store, entry = self._store, self._store.entry(block)
        if entry is not None and entry.unreferenced_since_us:
            return [(lost_key(block), b"")]
        if entry is not None and is_appended and store.owns(block):
            return dequeue_rows(block, entry.due_us, is_lost=True)
        return [*resync_rows(block, store.clock.now_us()), (lost_key(block), b"")]
