"""Read-only views of this node's own rows and blocks, for the console of a node without a quorum.

The views share the node's state but have no cache of their own, and the node's other services do
not know them. What they read may be out of date, so they repair nothing and refuse every write.
"""

from __future__ import annotations

import asyncio
from contextlib import aclosing
from copy import copy
from typing import Final, NoReturn

from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.cluster.table.single_node import SingleNodeTables
from garage_lite.core.disk.lsm.loop_reads import retries_slow_reads
from garage_lite.core.errors import ContentGone, NotAllowedHere, QuorumNotReached
from garage_lite.core.ids import BucketId
from garage_lite.core.model.objects import ObjectVersion, VersionKind
from garage_lite.core.store.objects.quotas import Quotas
from garage_lite.core.store.objects.reader import ByteStream, RowsGone, spans_of
from garage_lite.core.store.objects.service import Objects
from garage_lite.core.store.objects.sse_c import CustomerKey
from garage_lite.core.store.objects.writer import Storage
from garage_lite.core.table.version_history import newest_live_version
from garage_lite.core.text.message import coded

NOT_HERE: Final = coded(
    "offline.file_not_here",
    "This box does not have all of this file. Try again when it can reach the other boxes.",
)


class _OwnRows(SingleNodeTables):
    """Reads like a single node, but without its cache of current versions."""

    def __init__(self, tables: TableCoordinator) -> None:
        self._tables, self._replica, self._layout = tables, tables.replica, tables.layout

    def cached_version(self, prefix: bytes) -> None:
        return None

    async def current_version(self, prefix: bytes) -> ObjectVersion | None:
        return newest_live_version(await self.versions(prefix, None))

    async def write(self, *arguments: object, **options: object) -> NoReturn:
        raise QuorumNotReached("this node's own copy is read-only")

    write_small = write_local_first = write


def own_storage(storage: Storage) -> Storage:
    view = copy(storage)
    view.tables = tables = copy(storage.tables)
    tables.single_node, tables.active = True, _OwnRows(tables)
    view.quotas = Quotas(tables)
    return view


class OwnObjects(Objects):
    """The objects of an `own_storage`."""

    @retries_slow_reads
    async def read(
        self,
        bucket: BucketId,
        version: ObjectVersion,
        start: int,
        end: int,
        customer_key: CustomerKey | None = None,
    ) -> ByteStream:
        """Raises NotAllowedHere, before the first byte, if this node lacks any of the range."""
        try:
            if version.kind is not VersionKind.INLINE and start < end:
                async with aclosing(spans_of(self.storage, bucket, version, start, end)) as spans:
                    async for span in spans:
                        await asyncio.sleep(0)  # Each lookup may need a disk seek.
                        if not self.storage.blocks.store.files.has(span.block.hash):
                            raise NotAllowedHere(NOT_HERE)
            return await super().read(bucket, version, start, end, customer_key)
        except (RowsGone, ContentGone) as error:
            raise NotAllowedHere(NOT_HERE) from error
