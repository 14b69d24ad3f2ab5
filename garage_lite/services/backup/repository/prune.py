"""Removes the blobs that are not needed, by removing or rewriting their packs.

A pack is removed only after its own table of contents has shown which needed blobs it has, and each
of them has been read from another pack or has become durable in a new one. A metadata blob must be
in two other packs, or get a new copy for the one that goes. Pruning can therefore be interrupted at
any point, and it then continues with the packs that it has written.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from itertools import groupby
from operator import itemgetter
from typing import Final, NamedTuple

from garage_lite.core.limits import KIB
from garage_lite.services.backup.repository import pack
from garage_lite.services.backup.repository.blobs import (
    Blobs,
    BlobWriter,
    Range,
    ranges_of,
    read_ahead,
)
from garage_lite.services.backup.repository.pack import Entry, Kind
from garage_lite.services.backup.repository.second_copies import NEEDED_TWICE, any_copy

UNUSED_PERCENT: Final = 5
UNUSED_PERCENT_OFFSITE: Final = 25
"""The share of unused bytes that is left. Rewriting a pack sends its other blobs again."""
SMALL_FILES_MAX: Final = 32
"""Each run adds small packs and an index file. More of either than this are merged."""
_SMALL_BYTES: Final = 512 * KIB
_GROUP_BYTES: Final = 4 * pack.TARGET_BYTES[Kind.DATA]
_GROUP_FILES: Final = 64
"""Files are rewritten in groups, which limits the extra space and what an interruption loses."""
_USAGE: Final = (
    NEEDED_TWICE,
    "CREATE TABLE IF NOT EXISTS usage (id INTEGER PRIMARY KEY, used, unused, is_suspect, is_known)",
    "DELETE FROM usage",
    "INSERT INTO usage SELECT id, 0, 0, is_suspect, kind NOTNULL FROM packs WHERE kind IS NOT 2",
    """INSERT INTO usage (id, used, unused)
        SELECT pack, total((length + 1) * (needed.blob NOTNULL)),
            total((length + 1) * (needed.blob IS NULL))
        FROM entries LEFT JOIN needed USING (blob) WHERE NOT is_damaged
        GROUP BY pack HAVING pack IN (SELECT id FROM usage)
        ON CONFLICT (id) DO UPDATE SET used = excluded.used, unused = excluded.unused""",
    """INSERT INTO usage (id, unused) SELECT pack, total(length + 1) FROM (
            SELECT blob, pack, length, row_number() OVER (
                PARTITION BY blob ORDER BY is_suspect, unused / used, used DESC, id) AS number
            FROM (SELECT blob FROM entries GROUP BY blob HAVING count(*) > 1)
            CROSS JOIN needed USING (blob) CROSS JOIN blobs USING (blob)
            CROSS JOIN usage ON id = pack)
        WHERE number > 1 + (blob IN needed_twice) GROUP BY pack
        ON CONFLICT (id) DO UPDATE SET
            used = used - excluded.unused, unused = unused + excluded.unused""",
)
"""The used and unused bytes of each pack. An empty blob counts too. If a blob has more copies than
it needs, those in the fullest packs are used, which are the new ones of an interrupted rewrite."""
_INDEX_FILES: Final = """
    SELECT id, name, size, is_suspect, coalesce(used, 0) AS used FROM packs LEFT JOIN (
        SELECT listed_in AS id, total(length(data)) AS used FROM packs JOIN contents USING (id)
        GROUP BY listed_in) USING (id)
    WHERE kind = 2"""


class _Needed(NamedTuple):
    """A needed blob in a pack that is to go."""

    entry: Entry
    copies: int
    """How many it needs."""
    elsewhere: int
    """How many the index lists in packs that stay."""


async def prune(writer: BlobWriter, *, rewrite: bool = True) -> None:
    """Remove what is not in the table `needed`, and bring the index files up to date.

    The blobs in `needed_twice` keep two copies. Without `rewrite`, only whole files are removed and
    nothing is written. That works on a full disk, and with a writer whose write has failed.
    """
    blobs, scratch = writer.blobs, writer.blobs.scratch
    await (writer.flush() if rewrite else writer.settle())
    for statement in _USAGE:
        await scratch.query(statement)
    has_unknown = bool(await scratch.query("SELECT 1 FROM usage WHERE NOT is_known LIMIT 1"))
    # A pack without a readable table of contents may hold what is absent.
    is_whole = has_unknown and await _has_all_needed(blobs)
    unused = "SELECT id FROM usage WHERE used = 0 AND (is_known OR ?)"
    async for rows in scratch.batches(unused, is_whole):
        for (number,) in rows:
            await _replace(writer, [number], may_write=rewrite)
    if rewrite:
        percent = UNUSED_PERCENT_OFFSITE if blobs.backend.is_offsite else UNUSED_PERCENT
        await _rewrite(writer, percent)
    await _renew_index(writer, may_write=rewrite)
    await blobs.cache.remove_unneeded()


async def _has_all_needed(blobs: Blobs) -> bool:
    """Return whether the tables of contents list a usable copy of each needed blob."""
    absent = "SELECT 1 FROM needed n WHERE NOT EXISTS (SELECT 1 FROM blobs WHERE blob = n.blob)"
    if await blobs.scratch.query(f"{absent} LIMIT 1"):
        return False
    await blobs.confirm_index()  # This compares the cached index with them.
    return True


async def _rewrite(writer: BlobWriter, percent: int) -> None:
    """Rewrite the damaged packs, the small ones if they are many, and the least used ones."""
    scratch = writer.blobs.scratch
    ((excess, small),) = await scratch.query(
        "SELECT total(unused) - total(used + unused) * ? / 100, total(used + unused < ?)"
        " FROM usage WHERE used > 0",
        percent,
        _SMALL_BYTES,
    )
    group, size = list[int](), 0
    async for rows in scratch.batches(
        "SELECT id, used, unused, is_suspect OR used + unused < ? AS is_due FROM usage"
        " WHERE used > 0 AND (unused OR is_due) ORDER BY is_due DESC, unused / used DESC, id",
        _SMALL_BYTES if small > SMALL_FILES_MAX else 0,
    ):
        for number, used, unused, is_due in rows:
            if excess <= 0 and not is_due:
                break
            if size + used > _GROUP_BYTES or len(group) == _GROUP_FILES:
                await _replace(writer, group)
                group, size = [], 0
            group.append(number)
            excess, size = excess - unused, size + used
    await _replace(writer, group)


async def reclaim(writer: BlobWriter, size: int) -> None:
    """After `prune`, rewrite the least used packs if that frees `size` more bytes.

    Space is short, so a group takes no more than the earlier ones have freed.
    """
    scratch, partly_used = writer.blobs.scratch, "FROM usage WHERE used > 0 AND unused > 0"
    if size > (await scratch.query(f"SELECT total(unused) {partly_used}"))[0][0]:
        return
    group, group_bytes, room, chosen = list[int](), 0, 0, 0
    statement = f"SELECT id, used, unused {partly_used} ORDER BY unused / used DESC, id"
    async for rows in scratch.batches(statement):
        for number, used, unused in rows:
            if chosen >= size:
                break
            if group_bytes + used > min(room, _GROUP_BYTES) or len(group) == _GROUP_FILES:
                await _replace(writer, group)
                group, group_bytes, room = [], 0, chosen
            group.append(number)
            group_bytes, chosen = group_bytes + used, chosen + unused
    await _replace(writer, group)


async def _replace(writer: BlobWriter, numbers: Sequence[int], *, may_write: bool = True) -> None:
    """Remove packs, after saving each needed blob that has too few other good copies.

    A pack stays if such a blob can't be read, because a later read may succeed. That holds for a
    blob that was forgotten as damaged too, which only a verification reads again.
    """
    blobs, scratch = writer.blobs, writer.blobs.scratch
    while numbers:
        leaving: dict[int, str] = {}
        later, metadata = list[int](), set[bytes]()
        for number in numbers:
            name, kind, needed = await scratch.run(_needed_in, blobs, number, {*leaving, number})
            twice = {each.entry.blob for each in needed if each.copies > 1}
            if twice & metadata:  # The two copies must not meet in one new pack.
                later.append(number)
                continue
            metadata |= twice
            if await _save(writer, name, kind, needed, {*leaving, number}, may_write):
                leaving[number] = pack.path_of(kind, name)
        if may_write:
            await writer.flush()
        for number, path in leaving.items():
            # The index comes first, so that it never names a file whose removal was interrupted.
            await scratch.write(blobs.index.remove, [number])
            await blobs.backend.remove(path)
        numbers = later


def _places(blobs: Blobs, blob: bytes, leaving: Collection[int]) -> list[tuple[int, Entry]]:
    statement = "SELECT pack, blob, offset, length, compressed FROM blobs WHERE blob = ?"
    rows = blobs.scratch.db.execute(statement, [blob])
    return [(number, Entry(*place)) for number, *place in rows if number not in leaving]


def _needed_in(
    blobs: Blobs, number: int, leaving: Collection[int]
) -> tuple[bytes, Kind, list[_Needed]]:
    db, (name, contents) = blobs.scratch.db, blobs.index.contents(number)
    copies = "SELECT 1 + (blob IN needed_twice) FROM needed WHERE blob = ?"
    needed = [
        _Needed(entry, row[0], len(_places(blobs, entry.blob, leaving)))
        for entry in pack.entries(contents)
        if (row := db.execute(copies, [entry.blob]).fetchone())
    ]
    return name, Kind(contents[0]) if contents else Kind.DATA, needed


async def _save(
    writer: BlobWriter,
    name: bytes,
    kind: Kind,
    needed: Sequence[_Needed],
    leaving: Collection[int],
    may_write: bool,
) -> bool:
    """Copy what is needed of a pack, and return whether the pack can go after a flush."""

    async def copy(entries: list[Entry]) -> bool:
        return not entries or (may_write and await _copy(writer, name, kind, entries))

    if may_write:
        needed = [each for each in needed if not writer.is_pending(each.entry.blob)]
    scarce = [each.entry for each in needed if each.elsewhere < each.copies]
    has = writer.blobs.has
    usable = await writer.blobs.scratch.run(lambda: [each for each in scarce if has(each.blob)])
    if not await copy(usable) or len(usable) < len(scarce):
        return False
    rest = [each for each in needed if each.elsewhere >= each.copies]
    good = await _good_copies(writer.blobs, [each.entry.blob for each in rest], leaving)
    return await copy([each.entry for each in rest if good[each.entry.blob] < each.copies])


async def _good_copies(
    blobs: Blobs, names: Sequence[bytes], leaving: Collection[int]
) -> Counter[bytes]:
    """Count the packs that stay and from which each blob can be read.

    Those that this job has written are not read back, which would double the traffic of a repair.
    """
    good = Counter[bytes]()

    def ranges() -> list[Range]:
        places = [place for blob in names for place in _places(blobs, blob, leaving)]
        places.sort(key=lambda place: (place[0], place[1].offset))
        found = []
        for number, group in groupby(places, itemgetter(0)):
            if blobs.index.is_just_written(number):
                good.update(entry.blob for _, entry in group)
            else:
                name, contents = blobs.index.contents(number)
                found += ranges_of(name, contents[0], map(itemgetter(1), group))
        return found

    if names:
        async with read_ahead(blobs.read_range, await blobs.scratch.run(ranges)) as batches:
            async for batch in batches:
                good.update(blob.name for blob in batch if blob.stored)
    return good


async def _copy(writer: BlobWriter, name: bytes, kind: Kind, entries: Iterable[Entry]) -> bool:
    """Add blobs of a pack to new packs, and return whether all of them could be read."""
    blobs, is_whole, damaged = writer.blobs, True, list[bytes]()
    async with read_ahead(blobs.read_range, ranges_of(name, kind, entries)) as batches:
        async for batch in batches:
            for blob in batch:
                if blob.stored is None:
                    damaged.append(blob.name)
                else:
                    await writer.add(kind, blob.name, blob.stored)
    if damaged:
        await blobs.forget(name, damaged)
    for each in damaged:
        if (stored := await any_copy(blobs, each) if kind is Kind.METADATA else None) is None:
            is_whole = False
        else:
            await writer.add(kind, each, stored)
    return is_whole


async def _renew_index(writer: BlobWriter, *, may_write: bool) -> None:
    """Index the new packs. Replace the index files that are damaged, that list mostly removed
    packs, or that are small and many. Without `may_write`, remove those that list no pack."""
    blobs, scratch = writer.blobs, writer.blobs.scratch
    small = "SELECT count(*) FROM packs WHERE kind = 2 AND size < ?"
    are_many = (await scratch.query(small, _SMALL_BYTES))[0][0] > SMALL_FILES_MAX
    is_due = "used = 0 AND NOT is_suspect"
    if may_write:
        is_large = f"size >= {_SMALL_BYTES}"
        is_due = f"used = 0 OR is_suspect OR CASE WHEN {is_large} THEN 2 * used < size"
        is_due += f" ELSE {int(are_many)} END"
    async for rows in scratch.batches(f"SELECT id, name FROM ({_INDEX_FILES}) WHERE {is_due}"):
        for at in range(0, len(rows), _GROUP_FILES):
            files = dict(rows[at : at + _GROUP_FILES])
            if may_write:
                listed = f"kind < 2 AND listed_in IN ({', '.join('?' * len(files))})"
                await scratch.query(f"UPDATE packs SET listed_in = NULL WHERE {listed}", *files)
                await writer.write_index()
            await scratch.write(blobs.index.remove, files)
            for name in files.values():
                await blobs.backend.remove(pack.path_of(Kind.INDEX, name))
    if may_write:
        await writer.write_index()
        blobs.is_index_damaged = False
