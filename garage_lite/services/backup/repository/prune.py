"""Removes the blobs that are not needed, by removing or rewriting their packs.

A pack is removed only after every needed blob in it has been read from another pack, or has become
durable in a new one. Pruning can therefore be interrupted at any point.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from garage_lite.services.backup.repository import pack
from garage_lite.services.backup.repository.blobs import BlobWriter, ranges_of, read_ahead
from garage_lite.services.backup.repository.pack import Kind

UNUSED_PERCENT: Final = 5
UNUSED_PERCENT_OFFSITE: Final = 25
"""The share of unused bytes that is left. Rewriting a pack sends its other blobs again."""
_SMALL_INDEXES_MAX: Final = 32
_USAGE: Final = """
    CREATE TABLE usage AS SELECT id, size, is_suspect, kind, coalesce(used, 0) AS used,
        coalesce(total, 0) - coalesce(used, 0) AS unused
    FROM packs
    LEFT JOIN (SELECT pack AS id, sum(length) AS total FROM blobs GROUP BY pack) USING (id)
    LEFT JOIN (
        SELECT pack AS id, sum(length) AS used FROM (
            SELECT max(pack) AS pack, length FROM needed JOIN blobs USING (blob) GROUP BY blob
        ) GROUP BY pack
    ) USING (id)
    WHERE kind IS NOT 2
"""
"""The used and unused bytes of each pack. A blob that is in two packs counts in one."""


async def prune(writer: BlobWriter, *, rewrite: bool = True) -> None:
    """Remove what is not in the table of needed blobs, and bring the index files up to date.

    Without `rewrite`, only whole packs are removed and nothing is written, as on a full disk.
    """
    blobs, scratch = writer.blobs, writer.blobs.scratch
    await writer.flush()
    await scratch.query("DROP TABLE IF EXISTS usage")
    await scratch.query(_USAGE)
    # A pack without a readable table of contents may hold what is absent.
    is_whole = not [True async for _ in blobs.absent()]
    unused = "SELECT id FROM usage WHERE used = 0 AND (kind IS NOT NULL OR ?)"
    for (number,) in await scratch.query(unused, is_whole):
        await _replace(writer, [number], may_write=rewrite)
    if not rewrite:
        return
    percent = UNUSED_PERCENT_OFFSITE if blobs.backend.is_offsite else UNUSED_PERCENT
    ((excess,),) = await scratch.query(
        "SELECT total(unused) - total(used + unused) * ? / 100 FROM usage WHERE used > 0", percent
    )
    group, size = list[int](), 0
    for number, used, unused_bytes, is_suspect in await scratch.query(
        "SELECT id, used, unused, is_suspect FROM usage WHERE used > 0 AND (unused OR is_suspect)"
        " ORDER BY is_suspect DESC, 1.0 * unused / used DESC"
    ):
        if excess <= 0 and not is_suspect:
            break
        if group and size + used > 4 * pack.TARGET_BYTES[Kind.DATA]:
            await _replace(writer, group)
            group, size = [], 0
        group.append(number)
        excess, size = excess - unused_bytes, size + used
    await _replace(writer, group)
    await _renew_index(writer)


async def _replace(writer: BlobWriter, numbers: Iterable[int], *, may_write: bool = True) -> None:
    """Remove packs, after saving each needed blob that has no other good copy."""
    blobs, scratch, paths = writer.blobs, writer.blobs.scratch, []

    def take_out(number: int, contents: bytes) -> list[pack.Entry]:
        wanted = []
        for entry in pack.entries(contents):
            place = entry.blob, number
            removal = scratch.db.execute("DELETE FROM blobs WHERE blob = ? AND pack = ?", place)
            need = scratch.db.execute("SELECT 1 FROM needed WHERE blob = ?", place[:1])
            if need.fetchone() and removal.rowcount:
                wanted.append(entry)
        return wanted

    for number in numbers:
        statement = "SELECT name, coalesce(kind, 0), contents FROM packs WHERE id = ?"
        ((name, kind, contents),) = await scratch.query(statement, number)
        wanted = await scratch.run(take_out, number, contents or b"")
        if wanted and not may_write:
            continue
        only_here = [
            entry
            for entry in wanted
            if not writer.is_pending(entry.blob) and not (await blobs.find(entry.blob)).stored
        ]
        is_saved = True
        async with read_ahead(blobs.read_range, ranges_of(name, kind, only_here)) as batches:
            async for batch in batches:
                for blob in batch:
                    if blob.stored is None:
                        is_saved = False  # The next read may succeed, so the pack stays.
                    else:
                        await writer.add(Kind(kind), blob.name, blob.stored)
        if is_saved:
            paths.append((number, pack.path_of(kind, name)))
    await writer.flush()
    for number, path in paths:
        await blobs.backend.remove(path)
        await scratch.query("DELETE FROM packs WHERE id = ?", number)


async def _renew_index(writer: BlobWriter) -> None:
    """Index the new packs. Replace all index files once they have much more than is needed."""
    blobs, scratch = writer.blobs, writer.blobs.scratch
    old = await scratch.query("SELECT name, size FROM packs WHERE kind = ?", Kind.INDEX)
    ((needed,),) = await scratch.query("SELECT total(length(contents)) FROM packs")
    full = int(needed) // pack.TARGET_BYTES[Kind.INDEX]
    if not blobs.is_index_damaged and len(old) <= 1.5 * full + _SMALL_INDEXES_MAX:
        await writer.write_index()
        return
    await scratch.query("UPDATE packs SET is_indexed = 0")
    await writer.write_index()
    for name, _ in old:
        await blobs.backend.remove(pack.path_of(Kind.INDEX, name))
        await scratch.query("DELETE FROM packs WHERE name = ?", name)
    blobs.is_index_damaged = False
