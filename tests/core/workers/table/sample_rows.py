"""Sample rows for the tests of cascades and repairs."""

from __future__ import annotations

from garage_lite.core.ids import BlockHash, BucketId, DataId, NodeId, VersionId
from garage_lite.core.model import rowkeys
from garage_lite.core.model.block_lists import BlockEntry, BlockRef, encode_page
from garage_lite.core.model.objects import ObjectVersion, Supersedes, VersionKind
from garage_lite.core.model.rowkeys import VersionTimestamp
from garage_lite.core.table.schema import Change, Update
from garage_lite.core.workers.runtime.runner import Worker, WorkerState

BUCKET = BucketId(bytes(range(1, 33)))
NODE = NodeId(b"n" * 32)


def block(number: int) -> BlockHash:
    return BlockHash(number.to_bytes(32, "big"))


def ident(number: int) -> VersionId:
    return VersionId(number.to_bytes(16, "big"))


def data_rows(data: DataId, blocks: list[BlockHash]) -> list[Change]:
    changes: list[Change] = []
    for at, name in enumerate(blocks):
        page = rowkeys.page_row(BUCKET, data, end=10 * (at + 1))
        changes.append(Update(page, encode_page([BlockEntry(10, name)])))
        changes.append(Update(rowkeys.block_ref_row(name, data), BlockRef(BUCKET).encode()))
    return changes


def object_row(clock: int, kind: VersionKind, number: int) -> Update:
    version = ObjectVersion(
        VersionTimestamp(clock, 0, ident(number)), kind, 0, 10, supersedes=Supersedes.ALL
    )
    prefix = rowkeys.object_prefix(BUCKET, b"film")
    return Update(rowkeys.object_row(prefix, version.timestamp), version.encode())


async def to_the_end(worker: Worker) -> None:
    while (await worker.work()).state is not WorkerState.IDLE:
        pass
