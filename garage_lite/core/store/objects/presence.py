"""Finds out whether the content of a version is there.

A version's row says nothing about that. Whoever calls an object unchanged, or skips it because it
exists, asks here first. A block whose corruption no read or scrub has met yet counts as present,
unless the caller asks to `verify` it.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Final

from garage_lite.core.ids import BlockHash, BucketId
from garage_lite.core.model.objects import ObjectVersion, VersionKind
from garage_lite.core.model.rowkeys import inline_row
from garage_lite.core.store.objects.reader import RowsGone, spans_of
from garage_lite.core.store.objects.writer import Storage

_BATCH_BLOCKS: Final = 256


async def absent_blocks(
    storage: Storage, bucket: BucketId, version: ObjectVersion, *, verify: bool = False
) -> AsyncGenerator[list[BlockHash]]:
    """Yield, in batches, the blocks of a version that no node can supply now.

    Raises RowsGone if its inline content or a part of its block list is lost, and NodeError.
    """
    if not version.size:
        return
    if version.kind is VersionKind.INLINE:
        if await storage.tables.get(inline_row(bucket, version.id)) is None:
            raise RowsGone("the object's content is missing")
        return
    batch: list[BlockHash] = []
    async with aclosing(spans_of(storage, bucket, version, 0, version.size)) as spans:
        async for span in spans:
            batch.append(span.block.hash)
            if len(batch) == _BATCH_BLOCKS:
                if absent := await storage.blocks.absent(batch, verify=verify):
                    yield absent
                batch = []
    if absent := await storage.blocks.absent(batch, verify=verify):
        yield absent


async def has_content(storage: Storage, bucket: BucketId, version: ObjectVersion) -> bool:
    """Return whether all rows and blocks of a version are there. Raises NodeError."""
    try:
        async with aclosing(absent_blocks(storage, bucket, version)) as absent:
            return await anext(absent, None) is None
    except RowsGone:
        return False
