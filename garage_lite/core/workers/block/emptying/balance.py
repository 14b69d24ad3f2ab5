"""The steps of `repair rebalance`: it empties the `read_only` directories, and then moves whole
packs between the others until each has about its share. The blocks of an upload stay together."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import closing
from functools import partial
from typing import Final, NamedTuple

from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.disk.block.directories import BlockDirectory
from garage_lite.core.disk.pack.move import PackMover
from garage_lite.core.disk.pack.stale import remove_stale_packs
from garage_lite.core.errors import GarageLiteError, NodeError, StorageFailed
from garage_lite.core.health.disks import DiskState
from garage_lite.core.text.message import said
from garage_lite.core.text.plurals import format_count
from garage_lite.core.workers.block.emptying.copying import pack_sizes, room_of, seal_open_packs
from garage_lite.core.workers.block.emptying.service import EmptyingJobs
from garage_lite.core.workers.runtime.job import JobState

_FAILURES_MAX: Final = 8


class Step(NamedTuple):
    is_waiting: bool = False
    """Whether the step only looked at a job."""
    obstacle: str | None = None


def plan_moves[D](
    packs: Mapping[D, Mapping[bytes, int]], weights: Mapping[D, int]
) -> Iterator[tuple[bytes, D, D]]:
    """Yield each pack to move with its source and target, given the sizes of the packs.

    A pack moves only if that brings both directories closer to their shares taken together.
    """
    total, weight = sum(sum(sizes.values()) for sizes in packs.values()), sum(weights.values())
    excess = {one: sum(packs[one].values()) - total * weights[one] // weight for one in packs}
    for source, sizes in packs.items():
        for pack in sorted(sizes, key=lambda each: (-sizes[each], each)):
            target, size = min(excess, key=excess.__getitem__), sizes[pack]
            if excess[source] > 0 and 0 < size < excess[source] - excess[target]:
                excess[source] -= size
                excess[target] += size
                yield pack, source, target


class Rebalance:
    def __init__(self, store: BlockStore, jobs: EmptyingJobs) -> None:
        self.emptied = self.moved = self.stayed = 0
        """The emptied directories, and the blocks that did and did not move between the others."""
        self.failures: list[str] = []
        self._blocks, self._jobs = store.files, jobs

    async def steps(self) -> AsyncIterator[Step]:
        """Do what can be done, and list the rest in `failures`."""
        for directory in self._blocks.directories:
            if directory.read_only and not directory.is_emptied:
                async for step in self._empty(directory):
                    yield step
        try:
            async for step in self._even_out():
                yield step
        except NodeError as error:
            self._fail(error.message)

    def _fail(self, reason: str) -> None:
        if len(self.failures) < _FAILURES_MAX and reason not in self.failures:
            self.failures.append(reason)

    async def _empty(self, directory: BlockDirectory) -> AsyncIterator[Step]:
        try:
            status = await self._jobs.start(directory)
        except GarageLiteError as error:
            self._fail(error.message)
            return
        while status.phase is not None:
            yield Step(True, status.error)
            status = self._jobs.status(directory) or status
        if status.state is not JobState.FINISHED:
            self._fail(
                said(
                    t"{directory.path} is not empty:"
                    t" {status.error or 'the job was canceled':message}"
                )
            )
        elif count := status.record.lost_file_count:
            lost = format_count(count, "lost file")
            self._fail(f"{directory.path} left {lost}; see `garage-lite disk status`")
        self.emptied += status.state is JobState.FINISHED

    async def _even_out(self) -> AsyncIterator[Step]:
        blocks = self._blocks
        used = [each for each in blocks.directories if not (each.read_only or each.is_leaving)]
        if len(used) < 2:
            return
        while blocks.is_indexing:
            yield Step(True)
        packs = {each: await self._movable_packs(each) for each in used}
        weights = {each: each.capacity or 1 for each in used}
        with closing(PackMover(blocks)) as mover:
            for pack, source, target in plan_moves(packs, weights):
                await self._move(mover, pack, source, target, packs[source][pack])
                yield Step()
        blocks.space.count_again()
        for each in used:
            size = await blocks.context.read(partial(blocks.unindexed.estimated_bytes, each), each)
            if size > sum(packs[each].values()) // 10:
                self._fail(f"{each.path} has block files, which must first be moved into packs")

    async def _movable_packs(self, directory: BlockDirectory) -> dict[bytes, int]:
        blocks = self._blocks
        await seal_open_packs(blocks, directory)
        sizes = await blocks.context.read(partial(pack_sizes, blocks, directory), directory)
        return {
            pack: size
            for pack, size in sizes.items()
            if not blocks.packs.io.is_stale(pack, directory)
            and pack not in blocks.packs.appender.open_packs
        }

    async def _move(
        self,
        mover: PackMover,
        pack: bytes,
        source: BlockDirectory,
        target: BlockDirectory,
        size: int,
    ) -> None:
        """A damaged pack stays, because its old file would be removed."""
        blocks = self._blocks
        count = sum(map(len, blocks.index.records(pack)))
        if not count or blocks.packs.io.directory_of(pack) is not source:
            return  # compaction or another job has dealt with it
        await target.disk.examine()
        try:
            if not source.writable or source.is_leaving:
                raise StorageFailed(said(t"{source.path} can't be changed"))
            if target.disk.state is not DiskState.WORKING or room_of(target) <= size:
                raise StorageFailed(said(t"{target.path} is full or does not work"))
            copy = await mover.copy(pack, source, target)
            await mover.retry(copy)
            if damaged := next(mover.damaged(copy), None):
                mover.discard(copy)
                await blocks.check(blocks.packs.io.copy_of(damaged[0]))
                raise StorageFailed(said(t"a pack in {source.path} is damaged; run a scrub"))
            await mover.commit(copy)
        except NodeError as error:
            self.stayed += count
            self._fail(error.message)
            return
        self.moved += count
        blocks.counts.moved += count
        blocks.packs.io.pins.is_cleanup_due = True
        if not blocks.compaction.is_held():  # Otherwise the pack worker does it later.
            async for _ in remove_stale_packs(blocks):
                pass
