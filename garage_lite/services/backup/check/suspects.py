"""Reads the files of a backup that something suggests are damaged: a wrong size, the note of a
verification, or the report of a friend's box. Only what is read is believed."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from typing import Final

from garage_lite.services.backup.repository import pack
from garage_lite.services.backup.repository.blobs import Blobs, Checked
from garage_lite.services.backup.repository.index import DAMAGED, SUSPECT, id_of

FALSE_CLAIMS_MAX: Final = 2
"""After this many intact files, the rest of a list is not read."""


async def named_suspects(blobs: Blobs, paths: Iterable[str]) -> list[int]:
    """Return the ids of those files that the backup has, and whose damage is not known yet."""
    statement = "SELECT id FROM packs WHERE id = ? AND name = ? AND kind NOTNULL AND is_suspect < ?"

    def find() -> list[int]:
        names = dict.fromkeys(filter(None, map(pack.name_in, paths)))
        found = (blobs.scratch.db.execute(statement, (id_of(n), n, DAMAGED)) for n in names)
        return [number for rows in found for (number,) in rows]

    return await blobs.scratch.run(find)


async def unread_suspects(blobs: Blobs, most: int) -> list[int]:
    """Return the ids of packs that are known to be damaged, but not in which blobs."""
    statement = "SELECT id FROM packs WHERE is_suspect = ? AND kind < 2 LIMIT ?"
    return [number for (number,) in await blobs.scratch.query(statement, SUSPECT, most)]


async def read_claimed(numbers: Iterable[int], check: Callable[[int], Awaitable[Checked]]) -> bool:
    """Check files that are said to be damaged, until too many are not. Return whether all were."""
    intact = 0
    for number in numbers:
        if intact >= FALSE_CLAIMS_MAX:
            return False
        intact += (await check(number)).is_intact
    return True
