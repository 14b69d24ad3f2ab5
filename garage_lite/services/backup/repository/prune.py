"""Removes the blobs that are not needed, by removing or rewriting their packs.

A pack is removed only after every needed blob in it has been read from another pack, or has become
durable in a new one. Pruning can therefore be interrupted at any point.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from garage_lite.core.limits import KIB
from garage_lite.services.backup.repository import pack
from garage_lite.services.backup.repository.blobs import (
    NEEDED_COPIES,
    BlobWriter,
    ranges_of,
    read_ahead,
)
from garage_lite.services.backup.repository.pack import Kind

UNUSED_PERCENT: Final = 5
UNUSED_PERCENT_OFFSITE: Final = 25
"""The share of unused bytes that is left. Rewriting a pack sends its other blobs again."""
SMALL_FILES_MAX: Final = 32
"""Each run adds small packs and an index file. More of either than this are merged."""
_SMALL_BYTES: Final = 512 * KIB
_GROUP_BYTES: Final = 4 * pack.TARGET_BYTES[Kind.DATA]
_GROUP_PACKS: Final = 64
"""Packs are rewritten in groups, which limits the extra space that pruning needs."""
_USAGE: Final = (
    "CREATE TABLE IF NOT EXISTS usage (id INTEGER PRIMARY KEY, used, unused, is_suspect, is_known)",
    "DELETE FROM usage",
    "INSERT INTO usage SELECT id, 0, 0, is_suspect, kind NOTNULL FROM packs WHERE kind IS NOT 2",
    """INSERT INTO usage (id, unused) SELECT pack, sum(length + 1) FROM blobs GROUP BY pack
        ON CONFLICT (id) DO UPDATE SET unused = excluded.unused""",
    f"""INSERT INTO usage (id, used) SELECT pack, sum(length + 1) FROM ({NEEDED_COPIES})
        GROUP BY pack
        ON CONFLICT (id) DO UPDATE SET used = excluded.used, unused = unused - excluded.used""",
)
"""The used and unused bytes of each pack. A blob that is in two packs is used in one, and an empty
blob counts too."""


async def prune(writer: BlobWriter, *, rewrite: bool = True) -> None:
    """Remove what is not in the table of needed blobs, and bring the index files up to date.

    Without `rewrite`, only whole packs are removed and nothing is written. That works on a full
    disk, and with a writer whose write has failed.
    """
    blobs, scratch = writer.blobs, writer.blobs.scratch
    await (writer.flush() if rewrite else writer.settle())
    for statement in _USAGE:
        await scratch.query(statement)
    # A pack without a readable table of contents may hold what is absent.
    ((is_whole,),) = await scratch.query(
        "SELECT NOT EXISTS (SELECT 1 FROM needed WHERE NOT EXISTS"
        " (SELECT 1 FROM blobs WHERE blobs.blob = needed.blob))"
    )
    unused = "SELECT id FROM usage WHERE used = 0 AND (is_known OR ?)"
    async for rows in scratch.batches(unused, is_whole):
        for (number,) in rows:
            await _replace(writer, [number], may_write=rewrite)
    if rewrite:
        await _rewrite(
            writer, UNUSED_PERCENT_OFFSITE if blobs.backend.is_offsite else UNUSED_PERCENT
        )
        await _renew_index(writer)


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
        " WHERE used > 0 AND (unused OR is_due) ORDER BY is_due DESC, 1.0 * unused / used DESC, id",
        _SMALL_BYTES if small > SMALL_FILES_MAX else 0,
    ):
        for number, used, unused, is_due in rows:
            if excess <= 0 and not is_due:
                break
            if size + used > _GROUP_BYTES or len(group) == _GROUP_PACKS:
                await _replace(writer, group)
                group, size = [], 0
            group.append(number)
            excess, size = excess - unused, size + used
    await _replace(writer, group)


async def _replace(writer: BlobWriter, numbers: Sequence[int], *, may_write: bool = True) -> None:
    """Remove packs, after saving each needed blob that has no other good copy.

    A pack stays if such a blob can't be read from it, because a later read may succeed. That holds
    for a blob that was forgotten as damaged too.
    """
    blobs, scratch = writer.blobs, writer.blobs.scratch
    leaving: dict[bytes, tuple[int, str]] = {}

    def needed_in(number: int) -> tuple[bytes, int, list[pack.Entry]]:
        db, (name, contents) = scratch.db, blobs.index.contents(number)
        is_needed = "SELECT 1 FROM needed WHERE blob = ?"
        entries = [e for e in pack.entries(contents) if db.execute(is_needed, [e.blob]).fetchone()]
        return name, contents[0] if contents else 0, entries

    for number in numbers:
        name, kind, wanted = await scratch.run(needed_in, number)
        leaving[name] = number, pack.path_of(kind, name)
        if may_write:
            wanted = [entry for entry in wanted if not writer.is_pending(entry.blob)]
        elsewhere = await blobs.good_copies([entry.blob for entry in wanted], leaving)
        only_here = [entry for entry in wanted if entry.blob not in elsewhere]
        if only_here and not (may_write and await _copy(writer, name, Kind(kind), only_here)):
            del leaving[name]
    if may_write:
        await writer.flush()
    for number, path in leaving.values():
        # The index comes first, so that it never names a file whose removal was interrupted.
        await scratch.write(blobs.index.remove, [number])
        await blobs.backend.remove(path)


async def _copy(writer: BlobWriter, name: bytes, kind: Kind, entries: list[pack.Entry]) -> bool:
    """Add blobs of a pack to new packs, and return whether all of them could be read."""
    is_whole = True
    async with read_ahead(writer.blobs.read_range, ranges_of(name, kind, entries)) as batches:
        async for batch in batches:
            for blob in batch:
                if blob.stored is None:
                    is_whole = False
                else:
                    await writer.add(kind, blob.name, blob.stored)
    return is_whole


async def _renew_index(writer: BlobWriter) -> None:
    """Index the new packs. Replace all index files once they have much more than is needed."""
    blobs, scratch = writer.blobs, writer.blobs.scratch
    ((count,),) = await scratch.query("SELECT count(*) FROM packs WHERE kind = 2")
    ((needed,),) = await scratch.query("SELECT total(length(data)) FROM contents")
    full = int(needed) // pack.TARGET_BYTES[Kind.INDEX]
    if not blobs.is_index_damaged and count <= 1.5 * full + SMALL_FILES_MAX:
        await writer.write_index()
        return
    old = await scratch.query("SELECT id, name FROM packs WHERE kind = 2")
    await scratch.query("UPDATE packs SET listed_in = NULL WHERE kind < 2")
    await writer.write_index()
    await scratch.write(blobs.index.remove, [number for number, _ in old])
    for _, name in old:
        await blobs.backend.remove(pack.path_of(Kind.INDEX, name))
    blobs.is_index_damaged = False
