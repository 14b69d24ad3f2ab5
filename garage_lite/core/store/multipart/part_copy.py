"""UploadPartCopy by block sharing: uses a range of a version as the body of a part.

The range is read once to compute the part's ETag and checksum. Only blocks that are cut by an end
of the range are stored again. The copy therefore takes almost no space, and its data is not sent to
other nodes.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from contextlib import aclosing
from dataclasses import dataclass

from garage_lite.core.errors import ContentGone
from garage_lite.core.ids import BucketId
from garage_lite.core.model.block_lists import PAGE_BLOCKS
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.store.objects.checksums import MD5, MultiDigest
from garage_lite.core.store.objects.reader import ByteStream, RowsGone, read_version, spans_of
from garage_lite.core.store.objects.writer import DataWriter, Storage


@dataclass(frozen=True, slots=True)
class SharedRange:
    """The non-empty byte range [start, end) of an unencrypted version that is stored in blocks."""

    storage: Storage
    bucket: BucketId
    version: ObjectVersion
    start: int
    end: int

    async def fill(self, writer: DataWriter, digests: Iterable[str]) -> dict[str, bytes]:
        """Write the range as the entire content of an unencrypted `writer`, and end the writer.

        Return the MD5 and `digests` of the range. Raises Unavailable if the version was deleted
        concurrently, and the errors of reading and storing blocks.
        """
        try:
            with self.storage.blocks.leases.hold(self.bucket, self.version.id):
                results = await self._compute_digests(MultiDigest({MD5, *digests}))
                await self._share(writer)
        except RowsGone as error:
            raise ContentGone("the source of the copy changed; try again") from error
        await writer.end()
        return results

    async def _compute_digests(self, digests: MultiDigest) -> dict[str, bytes]:
        loop = asyncio.get_running_loop()
        async with aclosing(await self._read(self.start, self.end)) as stream:
            async for piece in stream:
                await loop.run_in_executor(self.storage.pool, digests.update, [piece])
        return digests.results()

    async def _share(self, writer: DataWriter) -> None:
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
                await writer.share(whole)
                whole = []
                if end - start < span.block.size:
                    async with aclosing(await self._read(start, end)) as stream:
                        async for piece in stream:
                            await writer.add(piece)
        await writer.share(whole)

    async def _read(self, start: int, end: int) -> ByteStream:
        return await read_version(self.storage, self.bucket, self.version, start, end)
