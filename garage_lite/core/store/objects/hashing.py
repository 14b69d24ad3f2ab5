"""Hashes a batch of blocks in threads: the digests of the stream and the hash of each block.

A digest must see the bytes in order, so one digest cannot use several cores. Different digests can,
since the hash functions release the GIL. This module knows nothing of how blocks are stored.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Sequence
from concurrent.futures import Executor
from contextlib import nullcontext
from typing import Final, NamedTuple

from blake3 import blake3

from garage_lite.core.ids import BlockHash
from garage_lite.core.limits import KIB
from garage_lite.core.ports import Buffer
from garage_lite.core.store.objects.checksums import MultiDigest
from garage_lite.core.store.objects.sse_c import SseCipher

LOOP_BYTES_MAX: Final = 32 * KIB
"""A whole body up to this size is hashed on the event loop, to save the thread hand-off."""
PARALLEL_BYTES_MIN: Final = 512 * KIB
"""A smaller batch is hashed in one job, because waking more threads costs more than it saves."""
PARALLEL_STREAMS_MAX: Final = 3
"""With more streams than this, one job per stream already occupies the cores of a small board."""
_encrypting: Final = threading.Lock()
"""Encryption copies a block outside the memory budget, so threads take turns."""
_SEALED_PART_BYTES: Final = 60 * KIB
"""Parts of this size fit the gaps that the plaintext leaves in the heap."""


class PlainBlock(NamedTuple):
    """A block as the client sent it, and its position in the stream."""

    parts: list[Buffer]
    offset: int
    size: int


HashedBlock = tuple[BlockHash, list[Buffer]]
"""A block's hash and the bytes to store."""


async def hash_batch(
    pool: Executor | None,
    digests: MultiDigest,
    batch: Sequence[PlainBlock],
    cipher: SseCipher | None,
    streams: int,
) -> list[HashedBlock]:
    """Update the digests, and encrypt (if requested) and hash each block.

    `streams` is the number of bodies that the node is transferring. Calls with the same `digests`
    must not overlap.
    """
    loop = asyncio.get_running_loop()
    if streams > PARALLEL_STREAMS_MAX or sum(block.size for block in batch) < PARALLEL_BYTES_MIN:
        return await loop.run_in_executor(pool, hash_serially, digests, batch, cipher)
    updates = digests.split_update([part for block in batch for part in block.parts])
    jobs = [loop.run_in_executor(pool, update) for update in updates]
    hashed = loop.run_in_executor(
        pool, lambda: [hash_block(block.parts, block.offset, cipher) for block in batch]
    )
    await asyncio.gather(hashed, *jobs)
    return hashed.result()


def hash_serially(
    digests: MultiDigest, batch: Sequence[PlainBlock], cipher: SseCipher | None
) -> list[HashedBlock]:
    """Do the work of `hash_batch` in the calling thread."""
    hashed = []
    for block in batch:
        digests.update(block.parts)
        hashed.append(hash_block(block.parts, block.offset, cipher))
    return hashed


def hash_block(parts: list[Buffer], offset: int, cipher: SseCipher | None) -> HashedBlock:
    """Encrypt a block if requested, and hash it. BLAKE3's own threads are slower at this size.

    Encryption empties `parts`.
    """
    if cipher is not None:
        with _encrypting if sum(map(len, parts)) > LOOP_BYTES_MAX else nullcontext():
            sealed, step = cipher.encrypt_parts(parts, offset), _SEALED_PART_BYTES
            parts.clear()
            parts = [sealed[at : at + step] for at in range(0, len(sealed), step)]
            del sealed
    name = blake3(max_threads=1)
    for part in parts:
        name.update(part)
    return BlockHash(name.digest()), parts
