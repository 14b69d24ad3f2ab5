"""Copies a source into a backup folder. The same code runs in the command and in the node.

The source's blocks and the previous block list are both in hash order. They are compared one page
at a time, so memory use does not depend on the number of blocks. The blocks that a page adds are
read in the order of the packs, which spares a hard disk long seeks.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from garage_lite.core.disk.block.directories import NO_SPACE_ERRNOS
from garage_lite.core.health.backups import GoodBackup, Progress
from garage_lite.core.ids import BlockHash
from garage_lite.core.tasks import gather_or_cancel
from garage_lite.services.backup.folder import Folder, PieceDamaged, claim
from garage_lite.services.backup.format import (
    BLOCK_RECORD,
    BLOCKS,
    LOST,
    METADATA,
    PIECE_BYTES,
    BackupFailed,
    Generation,
    Index,
)
from garage_lite.services.backup.history import ADVICE, UNREADABLE_ADVICE, Saved
from garage_lite.services.backup.host import Host, InThread, threads
from garage_lite.services.backup.source import (
    PAGE_BLOCKS,
    PARALLEL_BLOCKS_MAX,
    BackupSource,
    Contents,
)

Report = Callable[[Progress], None]
_LIST_PIECE_BYTES: Final = PIECE_BYTES // 4
_SORTED_BLOCKS: Final = 8192
"""The blocks of a page. They take about 2 MiB."""


@dataclass(frozen=True, slots=True)
class Created:
    index: Index
    copied_blocks: int
    copied_bytes: int

    @property
    def generation(self) -> Generation:
        return self.index.generations[0]


async def create(
    host: Host,
    source: BackupSource,
    path: str,
    report: Report,
    *,
    force: bool = False,
    check_all: bool = False,
) -> Created:
    """Bring the backup in `path` up to date, and return once it is durable.

    `check_all` reads the blocks that the folder already has and replaces damaged ones, as a run
    does after a verification has found damage. See `claim` for `force`. The result may be
    incomplete; see `Generation.problems`. Raises GarageLiteError, and the previous backup is then
    still whole.
    """
    folder = Folder(host.files, path)
    async with threads(PARALLEL_BLOCKS_MAX) as (run, locks):
        with folder.explaining_errors():
            index = await run(claim, host, folder, source.claimant, locks, force)
            check_all = check_all or await run(lambda: folder.damage_found)
            mount = await run(host.mount_point, path)
            await run(folder.check_present)
            await _compare(source, path, index)
            report(Progress("snapshot"))
            contents = await source.begin(path, mount)
            copy = _Copy(source, contents, folder, run, report)
            try:
                generation = await copy.generation(None if check_all else index)
            except OSError as error:
                if error.errno in NO_SPACE_ERRNOS:
                    # Otherwise these pieces would keep the disk full, even after their objects
                    # have been deleted.
                    with contextlib.suppress(OSError, PieceDamaged):
                        await _remove_unneeded(folder, index, run)
                raise
            index = await run(_commit, folder, index, generation)
            report(Progress("cleanup", size=copy.copied_bytes))
            try:
                await _remove_unneeded(folder, index, run)
            except PieceDamaged:
                # Without the list of the last complete backup, any block may be one of its own.
                if generation.is_complete:
                    raise
    if generation.is_complete:
        summary = generation.summary
        await source.succeeded(GoodBackup(summary.made_ms, path, summary.objects, generation.size))
    return Created(index, copy.copied_blocks, copy.copied_bytes)


async def _compare(source: BackupSource, path: str, index: Index) -> None:
    """Have a node that is behind the folder record a loss, so that this run is incomplete and
    keeps the complete backup. An incomplete backup would be replaced, so the run is refused."""
    for newest in index.generations[:1]:
        if await source.compare(path, Saved.of(newest)) and not newest.is_complete:
            raise BackupFailed(
                f"{path} holds a newer backup than the state that this node was restored to. It is"
                f" incomplete, and was left unchanged. {ADVICE}."
            )


async def _remove_unneeded(folder: Folder, index: Index, run: InThread) -> None:
    steps = folder.remove_unneeded(index)
    while await run(next, steps, True) is None:
        pass


def _commit(folder: Folder, index: Index, generation: Generation) -> Index:
    for directory in (METADATA, BLOCKS, ""):
        folder.sync(directory)
    index = index.with_generation(generation)
    folder.write_index(index)
    folder.set_damage_found(False)
    return index


class _PreviousSizes:
    """The sizes that the previous block list records, looked up in hash order. Methods block."""

    def __init__(self, folder: Folder, index: Index | None) -> None:
        self._records = self._readable_records(folder, index)
        self._block, self._size = b"", LOST

    @staticmethod
    def _readable_records(folder: Folder, index: Index | None) -> Iterator[tuple[bytes, int]]:
        if index is not None and index.generations:
            # Blocks that a damaged list does not cover are read and verified instead.
            with contextlib.suppress(PieceDamaged):
                yield from folder.block_records(index.generations[0])

    def of(self, block: BlockHash) -> int | None:
        while self._block < block:
            self._block, self._size = next(self._records, (b"\xff" * 33, LOST))
        return self._size if self._block == block and self._size != LOST else None


class _Copy:
    """One run's copy of the metadata and the blocks."""

    def __init__(
        self,
        source: BackupSource,
        contents: Contents,
        folder: Folder,
        run: InThread,
        report: Report,
    ) -> None:
        self._source, self._contents, self._folder = source, contents, folder
        self._run, self._report = run, report
        self.copied_blocks = self.copied_bytes = 0
        self._done = self._block_bytes = self._lost = 0
        self._unsynced: set[int] = set()
        """The first hash bytes, and so the directories, of the blocks that are new in the list."""

    async def generation(self, previous: Index | None) -> Generation:
        """Store all pieces of the new generation. Pieces that `previous` lists are not read."""
        contents = self._contents
        metadata = await self._copy_metadata()
        block_list = await self._copy_blocks(_PreviousSizes(self._folder, previous))
        for first_byte in sorted(self._unsynced):
            await self._run(self._folder.sync, f"{BLOCKS}/{first_byte:02x}")
        problems = list(contents.damage)
        if self._lost:
            problems.append(f"Blocks that the node has lost: {self._lost}")
            problems += [f"Incomplete object: {n}" for n in await self._source.damaged_objects()]
            if UNREADABLE_ADVICE not in problems:
                problems.append(UNREADABLE_ADVICE)
        return Generation(
            contents.summary,
            contents.settings,
            metadata,
            block_list,
            sum(contents.files.values()),
            self._block_bytes,
            self._lost,
            problems,
        )

    async def _store_metadata(self, content: bytes) -> str:
        piece, written = await self._run(self._folder.store_metadata, content)
        self.copied_bytes += written
        return piece

    async def _copy_metadata(self) -> dict[str, list[str]]:
        files = self._contents.files
        done, total = 0, sum(-(-size // PIECE_BYTES) for size in files.values())
        pieces: dict[str, list[str]] = {name: [] for name in files}
        for name, size in files.items():
            for offset in range(0, size, PIECE_BYTES):
                self._report(Progress("metadata", done, total, self.copied_bytes))
                content = await self._source.read(name, offset)
                if len(content) != min(PIECE_BYTES, size - offset):
                    raise BackupFailed(f"The metadata file {name} changed while it was copied.")
                pieces[name].append(await self._store_metadata(content))
                done += 1
        return pieces

    async def _copy_blocks(self, previous: _PreviousSizes) -> list[str]:
        pieces: list[str] = []
        records = bytearray()
        page: list[BlockHash] = []
        while page := await self._page(page[-1] if page else None):
            sizes = await self._copy_page(page, previous)
            for block in page:
                if block in sizes:
                    records += BLOCK_RECORD.pack(block, sizes[block])
            self._block_bytes += sum(sizes.values())
            if len(records) >= _LIST_PIECE_BYTES:
                pieces.append(await self._store_metadata(bytes(records)))
                records.clear()
        if records:
            pieces.append(await self._store_metadata(bytes(records)))
        return pieces

    async def _page(self, after: BlockHash | None) -> list[BlockHash]:
        page: list[BlockHash] = []
        while len(page) < _SORTED_BLOCKS and (more := await self._source.blocks(after)):
            page += more
            after = more[-1]
        return page

    async def _in_pack_order(self, blocks: list[BlockHash]) -> list[BlockHash]:
        positions: list[int] = []
        for start in range(0, len(blocks), PAGE_BLOCKS):
            positions += await self._source.positions(blocks[start : start + PAGE_BLOCKS])
        return [blocks[at] for at in sorted(range(len(blocks)), key=positions.__getitem__)]

    async def _copy_page(
        self, page: Sequence[BlockHash], previous: _PreviousSizes
    ) -> dict[BlockHash, int]:
        """Return the size to record for each block, leaving out those that nothing needs."""
        sizes: dict[BlockHash, int] = {}
        for start in range(0, len(page), PAGE_BLOCKS):
            unchanged = await self._run(
                self._unchanged, page[start : start + PAGE_BLOCKS], previous
            )
            sizes |= unchanged
            self._advance(len(unchanged))
        waiting = iter(await self._in_pack_order([block for block in page if block not in sizes]))

        async def work() -> None:
            for block in waiting:
                size = await self._copy_block(block)
                if size is not None:
                    sizes[block] = size
                self._advance(1)

        await gather_or_cancel(work() for _ in range(self._contents.parallel_blocks))
        return sizes

    def _unchanged(
        self, blocks: Sequence[BlockHash], previous: _PreviousSizes
    ) -> dict[BlockHash, int]:
        return {
            block: size
            for block in blocks
            if (size := previous.of(block)) is not None
            and self._folder.good_block_size(block, size) == size
        }

    async def _copy_block(self, block: BlockHash) -> int | None:
        self._unsynced.add(block[0])
        size = await self._run(self._folder.good_block_size, block, None)
        if size is not None:  # for example, from an interrupted run
            return size
        stored = await self._source.block(block)
        if stored is None:
            if not await self._source.is_loss(block):
                return None
            self._lost += 1
            return LOST
        size = await self._run(self._folder.write_block, block, stored)
        self.copied_blocks += 1
        self.copied_bytes += size
        return size

    def _advance(self, blocks: int) -> None:
        self._done += blocks
        total = self._contents.summary.blocks
        self._report(Progress("blocks", self._done, total, self.copied_bytes))
