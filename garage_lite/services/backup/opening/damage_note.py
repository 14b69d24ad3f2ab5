"""The file `damage-found`, by which a verification tells the next run what to repair.

    damaged files
    packs/AB/NAME      one line for each file that is there, but damaged
    end                left out if there may be more

An empty note says only that something is damaged. The note is not authenticated, so a run reads
each file that it names.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from garage_lite.services.backup.backends.folder import DAMAGE_FOUND
from garage_lite.services.backup.repository import pack
from garage_lite.services.backup.repository.backend import DestinationFull
from garage_lite.services.backup.repository.blobs import Blobs

NAMES_MAX: Final = 256
_FIRST, _LAST = "damaged files", "end"
_BYTES_MAX: Final = 80 * (NAMES_MAX + 2)
_OWN: Final = "damage note"
"""In the cache: the note that was written from it, while the cache knows all that it stands for."""


class DamageNote(NamedTuple):
    paths: tuple[str, ...] = ()
    is_complete: bool = True

    def encode(self) -> bytes:
        lines = [_FIRST, *self.paths[:NAMES_MAX]]
        lines += [_LAST] * (self.is_complete and len(self.paths) <= NAMES_MAX)
        return "".join(f"{line}\n" for line in lines).encode()

    @classmethod
    def decode(cls, data: bytes) -> DamageNote:
        """Any content is a note. One that can't be understood is incomplete."""
        lines = data.decode(errors="replace").splitlines()
        paths = tuple(filter(pack.name_in, lines))[:NAMES_MAX]
        return cls(paths, lines == [_FIRST, *paths, _LAST])


async def read_note(blobs: Blobs) -> DamageNote | None:
    """Return what the note adds to the damage that the cache knows, or None if there is none."""
    if (data := await blobs.backend.read(DAMAGE_FOUND, 0, _BYTES_MAX)) is None:
        return None
    return DamageNote() if data == await blobs.cache.get(_OWN) else DamageNote.decode(data)


async def write_note(blobs: Blobs, *, has_read_all: bool = False) -> None:
    """Name the files that the cache knows as damaged. Unless all files have just been read, what
    another verification has noted stays. Raises BackupFailed."""
    other = (None if has_read_all else await read_note(blobs)) or DamageNote()
    rows = await blobs.scratch.query(
        "SELECT kind, name FROM packs WHERE is_suspect LIMIT ?", NAMES_MAX + 1
    )
    paths = dict.fromkeys([*other.paths, *(pack.path_of(*row) for row in rows)])
    data = DamageNote(tuple(paths), other.is_complete).encode()
    if data != await blobs.backend.read(DAMAGE_FOUND, 0, _BYTES_MAX):
        try:
            await blobs.backend.write(DAMAGE_FOUND, [data])
        except DestinationFull:
            if blobs.backend.is_offsite:
                raise
            await blobs.backend.write(DAMAGE_FOUND, [])  # A full disk has room for an empty file.
            data = b""
    await blobs.cache.put(_OWN, data if other == DamageNote() else None)


async def remove_note(blobs: Blobs) -> None:
    if await blobs.backend.read(DAMAGE_FOUND, 0, 1) is not None:
        await blobs.backend.remove(DAMAGE_FOUND)
        await blobs.cache.put(_OWN, None)
