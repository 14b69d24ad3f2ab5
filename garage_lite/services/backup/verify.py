"""Reads every file of a backup and checks it against its hash. It needs no node."""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass, field
from typing import Final

from garage_lite.core.disk.lsm.recovery import remove_snapshot
from garage_lite.core.health.backups import Progress
from garage_lite.core.ids import BlockHash
from garage_lite.services.backup.create import Report
from garage_lite.services.backup.folder import Folder, PieceDamaged
from garage_lite.services.backup.format import LOST, BackupFailed, Generation, Index
from garage_lite.services.backup.history import HISTORY
from garage_lite.services.backup.host import Host, InThread, threads
from garage_lite.services.backup.source import Metadata

NAMED_MAX: Final = 100
_BATCH_BLOCKS: Final = 16


@dataclass(slots=True)
class Damage:
    """The damaged and missing files of a backup."""

    blocks: int = 0
    metadata: int = 0
    """Damaged metadata pieces. With any, the generation can't be restored."""
    indexes: int = 0
    named: list[str] = field(default_factory=list)
    """Descriptions of the first NAMED_MAX."""

    @property
    def count(self) -> int:
        return self.blocks + self.metadata + self.indexes

    def name(self, text: str) -> None:
        if len(self.named) < NAMED_MAX and text not in self.named:
            self.named.append(text)


@dataclass(frozen=True, slots=True)
class Verified:
    index: Index
    damage: Damage
    """The damage to the index and to the newest generation."""
    older_damage: Damage
    """The damage to the last complete generation, if that is not the newest."""
    is_noted: bool
    """Whether the folder now tells the next run to repair the damage."""
    problems: list[str]
    """What the newest generation lacks, although its files may be intact."""


async def verify(host: Host, path: str, report: Report) -> Verified:
    """Check a backup. Raises BackupFailed if the folder holds none that can be checked."""
    folder = Folder(host.files, path)
    async with threads(1) as (run, locks):
        with folder.explaining_errors():
            await run(folder.finished_index)
            await run(locks.enter_context, host.lock_folder(path, to_write=False))
            index = await run(folder.finished_index)
            damage = await check_generation(folder, index.generations[0], run, report)
            for name in folder.damaged_indexes:
                damage.indexes += 1
                damage.name(f"{name} is damaged or missing")
            older = Damage()
            for generation in index.generations[1:]:
                older = await check_generation(folder, generation, run, report)
            is_noted = bool(damage.count) and await run(_note_damage, folder)
            newest = index.generations[0]
            problems = newest.problems
            if not problems and not damage.metadata and HISTORY not in newest.settings:
                problems = await run(_unsound_objects, host, folder, newest)
    return Verified(index, damage, older, is_noted, problems)


def _unsound_objects(host: Host, folder: Folder, generation: Generation) -> list[str]:
    """Check the rows of a backup that an older release made without checking them. This blocks.

    The metadata is read from a temporary copy, because its files are memory-mapped.
    """
    parent = host.temporary_directory()
    directory = f"{parent}/garage-lite-verify-{host.entropy.token(8).hex()}"
    with contextlib.ExitStack() as stack:
        try:
            host.files.make_directory(directory)
            stack.callback(remove_snapshot, host.files, directory)
            for name, pieces in generation.metadata.items():
                folder.extract(pieces, f"{directory}/{name}")
        except OSError as error:
            raise BackupFailed(
                f"An older version made this backup. Checking its objects needs a copy of its"
                f" metadata in {parent}, which failed: {error.strerror}. Set TMPDIR to another"
                " folder, or update the backup first."
            ) from error
        return Metadata(host, directory, stack).unsound_objects()


def _note_damage(folder: Folder) -> bool:
    try:
        folder.set_damage_found(True)
    except OSError:  # the disk is read-only or full
        return False
    return True


async def check_generation(
    folder: Folder, generation: Generation, run: InThread, report: Report
) -> Damage:
    """Read all pieces of a generation. Raises BackupFailed, OSError."""
    damage, pieces = Damage(), generation.metadata_pieces()
    done, size, total = 0, 0, len(pieces) + generation.summary.blocks
    is_list_whole = True
    for piece in pieces:
        report(Progress("verify", done, total, size))
        try:
            size += len(await run(folder.read_metadata, piece))
        except PieceDamaged as error:
            damage.metadata += 1
            damage.name(error.message)
            is_list_whole = is_list_whole and piece not in generation.block_list
        done += 1
    if is_list_whole:
        async for batch in stored_blocks(folder, generation, run, _BATCH_BLOCKS):
            size += await run(_check_blocks, folder, batch, damage)
            done += len(batch)
            report(Progress("verify", done, total, size))
    return damage


def _check_blocks(folder: Folder, blocks: Sequence[BlockHash], damage: Damage) -> int:
    size = 0
    for block in blocks:
        try:
            size += folder.read_block(block).size
        except PieceDamaged as error:
            damage.blocks += 1
            damage.name(error.message)
    return size


async def stored_blocks(
    folder: Folder, generation: Generation, run: InThread, batch_blocks: int
) -> AsyncIterator[list[BlockHash]]:
    """Yield, in batches, the blocks that the folder should have for a generation."""
    blocks = (block for block, size in folder.block_records(generation) if size != LOST)
    while batch := await run(lambda: list(itertools.islice(blocks, batch_blocks))):
        yield batch
