"""Checks a backup against its hashes, in full or by a random sample. It needs no node.

Damage that a run can repair is noted in the destination, and the next run then reads everything.
A run can only copy again what the node still has, so what older generations alone lack is reported
apart, with advice, and is not noted.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field
from typing import Final

from garage_lite.core.disk.lsm.recovery import remove_snapshot
from garage_lite.core.health.backups import Progress
from garage_lite.services.backup import format1
from garage_lite.services.backup.generations import mark, shown_time
from garage_lite.services.backup.host import Host, threads
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.opening import Repository, open_repository
from garage_lite.services.backup.repository import pack
from garage_lite.services.backup.repository.backend import BackupDamaged, BackupFailed
from garage_lite.services.backup.repository.blobs import Blobs, Range, ranges_of, read_ahead
from garage_lite.services.backup.repository.index import id_of
from garage_lite.services.backup.repository.root import Generation, Root
from garage_lite.services.backup.repository.tables import read_manifest

NAMED_MAX: Final = 100
_DRAWS_MAX: Final = 4096
Report = Callable[[Progress], None]


@dataclass(slots=True)
class Damage:
    """What is damaged or missing in a backup."""

    blocks: int = 0
    metadata: int = 0
    """Damaged metadata. With any, the generation can't be restored."""
    indexes: int = 0
    """The copies of the root, and the index files. Nothing is lost with them."""
    packs: int = 0
    """The damaged packs, up to NAMED_MAX."""
    named: list[str] = field(default_factory=list)
    """Descriptions of the first NAMED_MAX."""

    @property
    def count(self) -> int:
        return max(self.blocks + self.metadata, self.packs) + self.indexes

    def name(self, text: str) -> None:
        if len(self.named) < NAMED_MAX and text not in self.named:
            self.named.append(text)

    def add(self, other: Damage) -> None:
        self.blocks += other.blocks
        self.metadata += other.metadata
        for text in other.named:
            self.name(text)


@dataclass(frozen=True, slots=True)
class Verified:
    root: Root
    damage: Damage
    """The damage to the files and to the newest generation, which the next run repairs."""
    older_damage: Damage
    """The damage to all other generations."""
    advice: list[str]
    """Which older generations are damaged, and what can be done about them."""
    is_noted: bool
    """Whether the destination now tells the next run to repair the damage."""
    problems: list[str]
    """What the newest generation lacks, although its files may be intact."""
    is_encrypted: bool
    read_bytes: int


class _Meter:
    def __init__(self, report: Report, total: int) -> None:
        self._report, self._total = report, total
        self._done = self.size = 0
        self.advance(0, 0)

    def advance(self, blobs: int, size: int) -> None:
        self._done += blobs
        self.size += size
        self._report(Progress("verify", self._done, max(self._total, self._done), self.size))


async def verify(
    host: Host, location: Location, report: Report, *, sample_bytes: int | None = None
) -> Verified:
    """Check every generation. Raises BackupFailed if there is no backup that can be checked.

    With `sample_bytes`, only about so many bytes of data are read, chosen at random. Files that
    are missing or have a wrong size are found all the same.
    """
    async with open_repository(host, location) as repository:
        root = repository.root
        ((total,),) = await repository.blobs.scratch.query("SELECT count(*) FROM blobs")
        unconverted = 0 if total else root.generations[0].summary.blocks
        meter = _Meter(report, total + unconverted if sample_bytes is None else 0)
        damage = await _check_files(repository, meter, sample_bytes)
        newest, *older = await _check_generations(repository, meter)
        older_damage = Damage()
        for text, is_lacking in await _damaged_packs(repository):
            affected = older_damage if is_lacking and not newest.count else damage
            affected.packs += 1
            affected.name(text)
        damage.add(newest)
        for each in older:
            older_damage.add(each)
        if (damage.count or older_damage.count) and await _has_changed(repository):
            raise BackupFailed(
                f"A backup wrote to {location.address} during the verification. Verify it again."
            )
        is_noted = bool(damage.count) and await _note_damage(repository)
        generation = root.generations[0]
        problems = generation.problems
        if generation.format1 and not (problems or generation.history or damage.metadata):
            problems = await _unsound_objects(repository, generation)
        advice = _advice(root, older, is_repair_due=bool(newest.count))
        is_encrypted = repository.keys.is_encrypting
    return Verified(
        root, damage, older_damage, advice, is_noted, problems, is_encrypted, meter.size
    )


async def _has_changed(repository: Repository) -> bool:
    """Readers do not lock an off-site backup, so a run may have pruned what was being read."""
    if repository.folder is not None:
        return False
    scratch, listed = repository.blobs.scratch, 0
    for directory in (pack.PACKS, pack.INDEXES):
        async for files in repository.backend.files(directory):
            for name in filter(None, (pack.name_in(path) for path, _ in files)):
                if not await scratch.query("SELECT 1 FROM packs WHERE id = ?", id_of(name)):
                    return True
                listed += 1
    ((loaded,),) = await scratch.query("SELECT count(*) FROM packs")
    return listed != loaded or await repository.has_changed()


def _advice(root: Root, older: list[Damage], *, is_repair_due: bool) -> list[str]:
    lines = [
        f"The generation from {shown_time(generation)} "
        + (
            "can't be restored, because its metadata is damaged."
            if damage.metadata
            else f"lacks data (blocks affected: {damage.blocks}). --partial restores the rest."
        )
        for generation, damage in zip(root.generations[1:], older, strict=True)
        if damage.count
    ]
    if lines:
        repair = (
            "The next run repairs these as far as the node still has their data."
            if is_repair_due
            else "No run can repair these, because the node no longer has their data."
        )
        others = (
            "The newest generation is damaged too."
            if is_repair_due
            else "All other generations are not affected."
        )
        lines.append(
            f"{repair} If you have a copy of the backup, put its missing files back. Otherwise they"
            " stay listed until the retention policy removes them; keeping fewer generations does"
            f" that sooner. {others}"
        )
    return lines


async def _note_damage(repository: Repository) -> bool:
    try:
        await repository.set_damage_found(True)
    except BackupFailed:  # the destination is read-only or full
        return False
    return True


async def _check_files(repository: Repository, meter: _Meter, sample_bytes: int | None) -> Damage:
    """Read the packs. Their damaged blobs then count as absent."""
    blobs, damage = repository.blobs, Damage()
    for name in repository.damaged_roots:
        damage.indexes += 1
        damage.name(f"{name} is damaged or missing")
    if blobs.is_index_damaged:
        damage.indexes += 1
        damage.name(f"a file in {pack.INDEXES}/ is damaged or altered")
    ((size,),) = await blobs.scratch.query("SELECT total(length) FROM blobs")
    if sample_bytes is None or size <= sample_bytes:
        await blobs.check(meter.advance, everything=True)
    else:
        await _check_sample(repository, meter, sample_bytes)
        await blobs.check(meter.advance, everything=False)
    return damage


async def _damaged_packs(repository: Repository) -> list[tuple[str, bool]]:
    """Describe the first damaged packs, and say whether a generation lacks a blob of each.

    Pruning replaces the others. It keeps such a pack, because a later read may succeed.
    """
    scratch = repository.blobs.scratch
    suspects = await scratch.query(
        "SELECT id FROM packs WHERE is_suspect AND kind < 2 LIMIT ?", NAMED_MAX
    )
    if suspects:
        await mark(repository, repository.root.generations)

    def describe(number: int) -> tuple[str, bool]:
        name, contents = repository.blobs.index.contents(number)
        kind = contents[0]
        is_lacking = any(
            scratch.db.execute("SELECT 1 FROM needed WHERE blob = ?", [each.blob]).fetchone()
            for each in pack.entries(contents)
            if not repository.blobs.has(each.blob)
        )
        return f"{pack.path_of(kind, name)} is damaged or altered", is_lacking

    return [await scratch.run(describe, number) for (number,) in suspects]


async def _check_sample(repository: Repository, meter: _Meter, sample_bytes: int) -> None:
    blobs = repository.blobs

    def below(count: int) -> int:
        return int.from_bytes(repository.host.entropy.token(8)) % count

    async def ranges() -> AsyncIterator[Range]:
        readable = "FROM packs JOIN contents USING (id)"
        ((count,),) = await blobs.scratch.query(f"SELECT count(*) {readable}")
        drawn, size = set[tuple[bytes, int]](), 0
        for _ in range(_DRAWS_MAX):
            statement = f"SELECT name, kind, data {readable} LIMIT 1 OFFSET ?"
            ((name, kind, contents),) = await blobs.scratch.query(statement, below(count))
            found = ranges_of(name, kind, pack.entries(contents))
            if found and (name, at := below(len(found))) not in drawn:
                drawn.add((name, at))
                yield found[at]
                size += sum(entry.length for entry in found[at].entries)
                if size >= sample_bytes:
                    return

    async def read(wanted: Range) -> None:
        if bad := [each.name for each in await blobs.read_range(wanted) if each.stored is None]:
            await blobs.forget(wanted.pack, bad)
        meter.advance(len(wanted.entries), sum(entry.length for entry in wanted.entries))

    async with read_ahead(read, ranges()) as results:
        async for _ in results:
            pass


async def _check_generations(repository: Repository, meter: _Meter) -> list[Damage]:
    """Return what each generation lacks. Usually one pass shows that none lacks anything."""
    generations = repository.root.generations
    whole = [each for each in generations if each.format1 is None and not each.lost_blocks]
    if await mark(repository, whole) or [True async for _ in repository.blobs.absent()]:
        whole = []
    return [
        Damage() if each in whole else await _lacking(repository, each, meter, read_packs=False)
        for each in generations
    ]


async def check_generation(
    repository: Repository, generation: Generation, report: Report
) -> Damage:
    """Read all that one generation needs, and leave that in the table `needed`.

    Blocks that the node had lost do not count as damage. Raises BackupFailed.
    """
    meter = _Meter(report, generation.summary.blocks)
    return await _lacking(repository, generation, meter, read_packs=True)


async def _lacking(
    repository: Repository, generation: Generation, meter: _Meter, *, read_packs: bool
) -> Damage:
    blobs, damage = repository.blobs, Damage()
    for cause in (await mark(repository, [generation])).get(0, ()):
        damage.metadata += 1
        damage.name(cause)
    metadata = await _metadata_blobs(blobs, generation)
    if read_packs:
        async with blobs.read_needed() as batches:
            async for batch in batches:
                meter.advance(len(batch), sum(each.stored.size for each in batch if each.stored))
                for blob in (each.name for each in batch if each.stored is None):
                    damage.metadata += blob in metadata
                    damage.blocks += blob not in metadata
                    damage.name(await blobs.describe_damage(blob))
    if generation.format1 is not None:
        await _check_pieces(repository, generation, meter, damage)
        return damage
    absent = 0
    async for rows in blobs.absent():
        absent += sum(blob not in metadata for (blob,) in rows)
        if not damage.metadata and any(blob in metadata for (blob,) in rows):
            damage.metadata += 1
            damage.name(f"a file in {pack.PACKS}/ that held metadata is missing or damaged")
    if absent > generation.lost_blocks:
        damage.blocks += absent - generation.lost_blocks
        damage.name(f"a file in {pack.PACKS}/ that held blocks is missing or damaged")
    return damage


async def _metadata_blobs(blobs: Blobs, generation: Generation) -> set[bytes]:
    if generation.format1 is None:
        with contextlib.suppress(BackupDamaged):  # `mark` reports it
            tables = (await read_manifest(blobs, generation.manifest)).tables.values()
            return {blob for chunks in tables for each in chunks for blob in each[1:] if blob}
    return set()


async def _check_pieces(
    repository: Repository, generation: Generation, meter: _Meter, damage: Damage
) -> None:
    """Read the files of format 1: the metadata, and the blocks that are in no pack."""
    for pieces in format1.parts_of(generation).metadata.values():
        for piece in pieces:
            try:
                meter.advance(0, len(await format1.read_metadata(repository, piece)))
            except BackupDamaged as error:
                damage.metadata += 1
                damage.name(error.message)
    async for rows in repository.blobs.absent():
        for (block,) in rows:
            try:
                meter.advance(1, (await format1.read_block(repository, block)).size)
            except BackupDamaged as error:
                damage.blocks += 1
                damage.name(error.message)


async def _unsound_objects(repository: Repository, generation: Generation) -> list[str]:
    """Check the rows of a backup that an older release made without checking them.

    The metadata is read from a temporary copy, because its files are memory-mapped.
    """
    from garage_lite.services.backup.source import Metadata

    host = repository.host
    parent = host.temporary_directory()
    directory = f"{parent}/garage-lite-verify-{host.entropy.token(8).hex()}"
    async with threads(1) as (run, stack):
        try:
            await run(host.files.make_directory, directory)
            stack.callback(remove_snapshot, host.files, directory)
            await format1.extract_metadata(repository, generation, host.files, directory)
        except OSError as error:
            raise BackupFailed(
                f"An older version made this backup. Checking its objects needs a copy of its"
                f" metadata in {parent}, which failed: {error.strerror}. Set TMPDIR to another"
                " folder, or update the backup first."
            ) from error
        return await run(lambda: Metadata(host, directory, stack).unsound_objects())
