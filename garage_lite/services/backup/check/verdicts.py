"""Remembers in the cache what each generation lacks.

Finding that out reads all of a generation's rows. The answer stays true until the index loses a
blob, or gets one back that was absent, so the daily check rarely has to ask.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Final

import msgpack
from blake3 import blake3

from garage_lite.core.records import pack, unpack
from garage_lite.services.backup.readers.damage import Damage
from garage_lite.services.backup.repository.blobs import Blobs
from garage_lite.services.backup.repository.root import Generation, Root

_NAME: Final = "verdicts 1"
_ASKED: Final = "losses when a check was requested"


@dataclass(slots=True)
class Verdicts:
    losses: int
    """What `Index.losses` returned before they were reached."""
    generations: dict[bytes, Damage] = field(default_factory=dict)
    """By `key_of`."""
    kept_packs: list[bytes] = field(default_factory=list)
    """The damaged packs that pruning keeps, because a generation lacks one of their blobs."""
    is_blob_back: bool = False
    """Whether the stored ones were dropped because an absent blob is there again."""


def key_of(generation: Generation) -> bytes:
    return blake3(f"{generation.summary.made_ms} {generation.manifest}".encode()).digest(16)


async def load_verdicts(blobs: Blobs, losses: int) -> Verdicts:
    """Return those that are still true, if the index has counted this many losses."""
    if (data := await blobs.cache.get(_NAME)) is not None:
        counted, stored, kept_packs = msgpack.unpackb(data)
        generations = {key: unpack(Damage, fields) for key, fields in stored}
        absent = [blob for each in generations.values() for blob in each.absent]
        if await blobs.scratch.run(any, map(blobs.has, absent)):
            return Verdicts(losses, is_blob_back=True)
        if counted == losses:
            return Verdicts(losses, generations, kept_packs)
    return Verdicts(losses)


async def save_verdicts(blobs: Blobs, root: Root, verdicts: Verdicts) -> None:
    known = verdicts.generations
    stored = [(key, pack(known[key])) for key in map(key_of, root.generations) if key in known]
    await blobs.cache.put(_NAME, msgpack.packb([verdicts.losses, stored, verdicts.kept_packs]))


async def note_written(
    blobs: Blobs, root: Root, losses: int, request_check: Callable[[], Awaitable[None]] | None
) -> None:
    """Record that the newest generation was written while the index had counted these losses.

    Request a check if older ones may have lost or regained data. Each loss does that only once, so
    damage that no run repairs can't make runs and checks follow each other.
    """
    verdicts = await load_verdicts(blobs, losses)
    verdicts.generations[key_of(root.generations[0])] = Damage()
    if request_check is not None and blobs.cache.path is not None:
        now = await blobs.scratch.run(blobs.index.losses)
        is_known = now == losses and all(
            key_of(g) in verdicts.generations for g in root.generations
        )
        is_new_loss = not is_known and now != int(await blobs.cache.get(_ASKED) or 0)
        if is_new_loss or verdicts.is_blob_back:
            await request_check()
            await blobs.cache.put(_ASKED, b"%d" % now)
    await save_verdicts(blobs, root, verdicts)
