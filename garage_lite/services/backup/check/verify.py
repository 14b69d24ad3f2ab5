"""Checks a backup against its hashes, in full or the next part of it. It needs no node.

`walk.py` reads the files, and this module says what their damage means for the generations. Damage
that a run can repair is noted in the destination. A run can only copy again what the node still
has, so what older generations alone lack is reported apart, with advice, and is not noted.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from garage_lite.core.health.backups import DamagedGeneration, Progress
from garage_lite.core.text.message import said
from garage_lite.services.backup.check.verdicts import (
    Verdicts,
    key_of,
    load_verdicts,
    save_verdicts,
)
from garage_lite.services.backup.check.walk import Resumable, Walk
from garage_lite.services.backup.generations import mark, reader_of, shown_time
from garage_lite.services.backup.host import Host
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.opening.connect import Repository, open_repository
from garage_lite.services.backup.opening.damage_note import write_note
from garage_lite.services.backup.read_progress import counting_reads
from garage_lite.services.backup.readers.damage import NAMED_MAX, Damage, Meter
from garage_lite.services.backup.repository import pack
from garage_lite.services.backup.repository.backend import BackupFailed
from garage_lite.services.backup.repository.blobs import Blobs
from garage_lite.services.backup.repository.index import id_of
from garage_lite.services.backup.repository.root import Generation, Root
from garage_lite.services.backup.repository.second_copies import has_lost_a_copy

Report = Callable[[Progress], None]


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
    damaged: list[DamagedGeneration] | None
    """The older generations that no run can repair. None if that shows only after the next run."""
    kept_packs: list[bytes]
    """The names of the damaged packs of which a generation lacks a blob."""


async def verify(
    host: Host, location: Location, report: Report, resumable: Resumable | None = None
) -> Verified:
    """Check every generation. Raises BackupFailed if there is no backup that can be checked.

    The daily check reads only its share of the files, but finds all that are missing.
    """
    is_daily = resumable is not None and resumable.share is not None
    async with open_repository(host, location) as repository:
        root = repository.root
        blobs = repository.blobs
        with counting_reads(report) as counting:
            meter = Meter(counting)
            walk = Walk(repository, meter, resumable)
            await walk.read()
        losses = await blobs.scratch.run(blobs.index.losses)
        verdicts = await load_verdicts(blobs, losses) if is_daily else Verdicts(losses)
        findings = await _find_damage(repository, verdicts, meter)
        if findings.may_come_from_pruning and await _has_changed(repository):
            raise BackupFailed(
                said(
                    t"A backup wrote to {location.address} during the verification. Verify it"
                    t" again."
                )
            )

        is_noted = False
        if findings.repairable.count:
            is_noted = await _note_damage(blobs, has_read_all=not (is_daily or walk.is_resumed))
            # No verdict is kept, so that the next check examines every generation again.
            await save_verdicts(blobs, root, Verdicts(losses))
        else:
            await save_verdicts(blobs, root, verdicts)
        problems = await _problems_of_newest(repository, findings.repairable)
        is_repair_due = findings.of_newest.count > 0
        verified = Verified(
            root=root,
            damage=findings.repairable,
            older_damage=findings.older,
            advice=_advice(root, findings.of_each_older, is_repair_due=is_repair_due),
            is_noted=is_noted,
            problems=problems,
            is_encrypted=repository.keys.is_encrypting,
            damaged=None if is_repair_due else _damaged_generations(root, findings.of_each_older),
            kept_packs=verdicts.kept_packs,
        )
        await walk.finish()
    return verified


class _Findings(NamedTuple):
    repairable: Damage
    """The total for `Verified.damage`."""
    older: Damage
    """The total for `Verified.older_damage`."""
    of_newest: Damage
    """What the newest generation lacks."""
    of_each_older: list[Damage]
    """What each other generation lacks, in the order of the root."""
    has_new_verdicts: bool
    """Whether any generation was examined now, and not only looked up in the cache."""

    @property
    def may_come_from_pruning(self) -> bool:
        """Whether the damage may only be files that a run has removed during this check."""
        if self.repairable.count:
            return True
        return self.older.count > 0 and self.has_new_verdicts


async def _find_damage(repository: Repository, verdicts: Verdicts, meter: Meter) -> _Findings:
    """Add a verdict for each generation that has none, and sum up the damage to the backup."""
    root = repository.root
    unchecked = [each for each in root.generations if key_of(each) not in verdicts.generations]
    lacking = await _check_generations(repository, unchecked, meter)
    verdicts.generations.update(zip(map(key_of, unchecked), lacking, strict=True))
    of_newest, *of_each_older = (verdicts.generations[key_of(each)] for each in root.generations)

    repairable, older = await _file_damage(repository, verdicts, of_newest)
    # No generation lacks anything while one of the two copies is left, so that needs its own check.
    if unchecked and not repairable.packs and await has_lost_a_copy(repository.blobs, root):
        repairable.packs += 1
        repairable.name("a file with one of the two copies of the metadata is missing")
    repairable.add(of_newest)
    for each in of_each_older:
        older.add(each)
    return _Findings(repairable, older, of_newest, of_each_older, has_new_verdicts=bool(unchecked))


async def _problems_of_newest(repository: Repository, damage: Damage) -> list[str]:
    """Return what the newest generation lacked already when it was made."""
    generation = repository.root.generations[0]
    if damage.metadata:
        return generation.problems
    return await reader_of(repository, generation).problems()


def _damaged_generations(root: Root, older: Sequence[Damage]) -> list[DamagedGeneration]:
    return [
        DamagedGeneration(root.id, generation.summary.made_ms, damage.count)
        for generation, damage in zip(root.generations[1:], older, strict=True)
        if damage.count
    ]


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


def _consequence(damage: Damage) -> str:
    if damage.is_manifest_lost:
        return "can't be restored, because its metadata is damaged."
    if damage.metadata:
        return "lacks a part of its metadata. --partial names the gap and restores the rest."
    return said(t"lacks data (blocks affected: {damage.blocks}). --partial restores the rest.")


def _advice(root: Root, older: list[Damage], *, is_repair_due: bool) -> list[str]:
    lines = [
        said(t"The generation from {shown_time(generation)} {_consequence(damage):message}")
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


async def _note_damage(blobs: Blobs, *, has_read_all: bool) -> bool:
    try:
        await write_note(blobs, has_read_all=has_read_all)
    except BackupFailed:  # the destination is read-only or full
        return False
    return True


async def _file_damage(
    repository: Repository, verdicts: Verdicts, newest: Damage
) -> tuple[Damage, Damage]:
    """Return the damaged files that a run replaces, and those that older generations keep."""
    damage, older_damage = Damage(), Damage()
    for name in repository.damaged_roots:
        damage.indexes += 1
        damage.name(said(t"{name} is damaged or missing"))
    if repository.blobs.is_index_damaged:
        damage.indexes += 1
        damage.name(said(t"a file in {pack.INDEXES}/ is damaged or altered"))
    suspects = await repository.blobs.scratch.query(
        "SELECT kind, name FROM packs WHERE is_suspect AND kind < 2 LIMIT ?", NAMED_MAX
    )
    if any(name not in verdicts.kept_packs for _, name in suspects):
        verdicts.kept_packs = await _kept_packs(repository, [name for _, name in suspects])
    for kind, name in suspects:
        affected = older_damage if name in verdicts.kept_packs and not newest.count else damage
        affected.packs += 1
        affected.name(said(t"{pack.path_of(kind, name)} is damaged or altered"))
    return damage, older_damage


async def _kept_packs(repository: Repository, damaged: Sequence[bytes]) -> list[bytes]:
    """Return those of the packs of which a generation lacks a blob.

    Pruning replaces the others. It keeps such a pack, because a later read may succeed.
    """
    blobs = repository.blobs
    await mark(repository, repository.root.generations)

    def is_lacking(name: bytes) -> bool:
        return any(
            blobs.scratch.db.execute("SELECT 1 FROM needed WHERE blob = ?", [each.blob]).fetchone()
            for each in pack.entries(blobs.index.contents(id_of(name))[1])
            if not blobs.has(each.blob)
        )

    return [name for name in damaged if await blobs.scratch.run(is_lacking, name)]


async def _check_generations(
    repository: Repository, generations: Sequence[Generation], meter: Meter
) -> list[Damage]:
    """Return what each generation lacks. Usually one pass shows that none lacks anything."""
    whole = [each for each in generations if reader_of(repository, each).is_all_in_packs]
    blobs = repository.blobs
    if whole and any((await mark(repository, whole), [True async for _ in blobs.absent()])):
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
    with counting_reads(report) as counting:
        meter = Meter(counting)
        meter.total = generation.summary.blocks
        meter.advance(0, 0)
        return await _lacking(repository, generation, meter, read_packs=True)


async def _lacking(
    repository: Repository, generation: Generation, meter: Meter, *, read_packs: bool
) -> Damage:
    damage = Damage()
    for cause in (await mark(repository, [generation])).get(0, ()):
        damage.metadata += 1
        damage.name(cause)
    await reader_of(repository, generation).check(damage, meter, read_packs=read_packs)
    return damage
