"""A range of a version as the body of a part, sharing the version's blocks.

Its bytes are read once, for the part's ETag and checksum. Only a block that an end of the range
cuts is stored anew, so a copy takes next to no room, and no line carries it to the other nodes.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from contextlib import aclosing
from dataclasses import dataclass

from garage_lite.core.errors import Unavailable
from garage_lite.core.ids import BucketId
from garage_lite.core.model.block_lists import PAGE_BLOCKS
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.store.objects.checksums import MD5, Digests
from garage_lite.core.store.objects.reader import ByteStream, RowsGone, read_version, spans_of
from garage_lite.core.store.objects.writer import Attempt, Storage


@dataclass(frozen=True, slots=True)
class SharedRange:
    """The bytes [start, end), one at least, of a version that has blocks and is not encrypted."""

    storage: Storage
    bucket: BucketId
    version: ObjectVersion
    start: int
    end: int

    async def fill(self, attempt: Attempt, digests: Iterable[str]) -> dict[str, bytes]:
        """Make them all of an attempt without a cipher, and end it; gives their MD5 and `digests`.

        Raises Unavailable where the version was removed meanwhile, and as reading and storing do.
        """
        try:
            with self.storage.blocks.leases.hold(self.bucket, self.version.id):
                results = await self._digested(Digests({MD5, *digests}))
                await self._share(attempt)
        except RowsGone as error:
            raise Unavailable("the source of the copy changed; try again") from error
        await attempt.end()
        return results

    async def _digested(self, digests: Digests) -> dict[str, bytes]:
        loop = asyncio.get_running_loop()
        async with aclosing(await self._read(self.start, self.end)) as stream:
            async for piece in stream:
                await loop.run_in_executor(self.storage.pool, digests.update, [piece])
        return digests.results()

    async def _share(self, attempt: Attempt) -> None:
        spans = spans_of(self.storage, self.bucket, self.version, self.start, self.end)
        whole = []
        end = self.start
        async with aclosing(spans):
            async for span in spans:
                start, end = end, end + span.last - span.first
                if end - start == span.block.size:
                    whole.append(span.block)
                    if len(whole) < PAGE_BLOCKS:
                        continue
                await attempt.share(whole)
                whole = []
                if end - start < span.block.size:
                    async with aclosing(await self._read(start, end)) as stream:
                        async for piece in stream:
                            await attempt.add(piece)
        await attempt.share(whole)

    async def _read(self, start: int, end: int) -> ByteStream:
        return await read_version(self.storage, self.bucket, self.version, start, end)
