"""Tests on real tables that cascades, tombstones and abandoned writes leave nothing behind."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from garage_lite.core.disk.block.locks import BlockLeases
from garage_lite.core.errors import DamagedRow, StorageFailed
from garage_lite.core.ids import DataId
from garage_lite.core.model import rowkeys
from garage_lite.core.model.block_lists import (
    PartEntry,
    Pending,
    PendingState,
    encode_part_list,
)
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.objects import VersionKind
from garage_lite.core.model.rowkeys import Table, VersionTimestamp, block_of
from garage_lite.core.model.uploads import Upload, UploadPart, UploadState
from garage_lite.core.table.schema import Change, Update
from garage_lite.core.table.write_batch import TOMBSTONE_DELAY_MS
from garage_lite.core.workers.runtime.runner import WorkerRunner
from garage_lite.core.workers.table.abandoned_writes import AbandonedWriteWorker
from garage_lite.core.workers.table.cascade import CONFIRMED, CascadeWorker
from garage_lite.core.workers.table.tombstone_gc import TombstoneGcWorker
from tests.core.single_node_sync import lone_sync
from tests.core.tables_on_disk import TablesOnDisk, TurnedClock
from tests.core.workers.table.sample_rows import (
    BUCKET,
    NODE,
    block,
    data_rows,
    ident,
    object_row,
    to_the_end,
)
from tests.support.waiting import until_async

KEPT = {Table.COUNTER, Table.NODE, Table.RESYNC, Table.RESYNC_DUE}


async def left(world: TablesOnDisk) -> set[int]:
    return {table for table in Table if await world.rows(table)}


async def forget(world: TablesOnDisk) -> None:
    world.clock.us += TOMBSTONE_DELAY_MS * 1000 + 1
    await to_the_end(TombstoneGcWorker(lone_sync(world)))


async def test_a_deleted_object_of_many_blocks_leaves_nothing_but_the_queue(
    tmp_path: Path,
) -> None:
    world = await TablesOnDisk.open(tmp_path / "meta")
    blocks = [block(number) for number in range(1500)]
    changes = data_rows(DataId(ident(1)), blocks)
    for at in range(0, len(changes), 500):
        await world.tables.write(changes[at : at + 500])
    await world.tables.write([object_row(1, VersionKind.BLOCKS, 1)])
    await world.tables.write([object_row(2, VersionKind.DELETE_MARKER, 2)])
    await to_the_end(CascadeWorker(world.tables, BlockLeases(), world.clock))
    assert {block_of(key) for key in await world.rows(Table.RESYNC)} == set(blocks)
    assert not await world.rows(Table.PAGE)
    await forget(world)
    assert await left(world) <= KEPT
    await world.close()


async def test_a_block_that_another_object_uses_is_not_queued(tmp_path: Path) -> None:
    world = await TablesOnDisk.open(tmp_path / "meta")
    shared, own = block(1), block(2)
    await world.tables.write(data_rows(DataId(ident(1)), [shared, own, own]))
    await world.tables.write(data_rows(DataId(ident(9)), [shared]))
    await world.tables.write([object_row(1, VersionKind.BLOCKS, 1)])
    await world.tables.write([object_row(2, VersionKind.DELETE_MARKER, 2)])
    await to_the_end(CascadeWorker(world.tables, BlockLeases(), world.clock))
    assert {block_of(key) for key in await world.rows(Table.RESYNC)} == {own}
    await world.close()


async def test_a_completed_upload_lets_go_only_of_what_it_did_not_name(tmp_path: Path) -> None:
    world = await TablesOnDisk.open(tmp_path / "meta")
    upload = Upload(UploadState.OPEN, 0, "GK")
    row = rowkeys.upload_row(BUCKET, b"film", ident(1))
    changes: list[Change] = [Update(row, upload.encode())]
    for number in (1, 2):
        data = DataId(ident(10 + number))
        part = UploadPart(data, 10, b"e" * 16, 0)
        stamp = VersionTimestamp(number, 0, ident(20 + number))
        changes += data_rows(data, [block(number)])
        changes.append(Update(rowkeys.part_row(BUCKET, ident(1), number, stamp), part.encode()))
    await world.tables.write(changes)
    named = PartEntry(1, DataId(ident(11)), 10, b"e" * 16)
    await world.tables.write(
        [
            Update(rowkeys.part_list_row(BUCKET, ident(1), end=10), encode_part_list([named])),
            Update(row, replace(upload, state=UploadState.COMPLETED).encode()),
            object_row(5, VersionKind.MULTIPART, 1),
        ]
    )
    await to_the_end(CascadeWorker(world.tables, BlockLeases(), world.clock))
    assert not await world.rows(Table.PART)
    assert {block_of(key) for key in await world.rows(Table.RESYNC)} == {block(2)}
    await world.tables.write([object_row(6, VersionKind.DELETE_MARKER, 2)])
    await to_the_end(CascadeWorker(world.tables, BlockLeases(), world.clock))
    assert {block_of(key) for key in await world.rows(Table.RESYNC)} == {block(1), block(2)}
    await forget(world)
    assert await left(world) <= KEPT
    await world.close()


async def test_an_overwrite_before_the_completed_cascade_is_eaten_leaks_nothing(
    tmp_path: Path,
) -> None:
    world = await TablesOnDisk.open(tmp_path / "meta")
    upload = Upload(UploadState.OPEN, 0, "GK")
    row = rowkeys.upload_row(BUCKET, b"film", ident(1))
    part = UploadPart(DataId(ident(11)), 10, b"e" * 16, 0)
    part_row = rowkeys.part_row(BUCKET, ident(1), 1, VersionTimestamp(1, 0, ident(21)))
    named = PartEntry(1, part.data, 10, b"e" * 16)
    await world.tables.write(
        [
            Update(row, replace(upload, state=UploadState.COMPLETED).encode()),
            *data_rows(part.data, [block(1)]),
            Update(part_row, part.encode()),
            Update(rowkeys.part_list_row(BUCKET, ident(1), end=10), encode_part_list([named])),
            object_row(5, VersionKind.MULTIPART, 1),
        ]
    )
    await world.tables.write([object_row(6, VersionKind.DELETE_MARKER, 2)])
    await to_the_end(CascadeWorker(world.tables, BlockLeases(), world.clock))
    await forget(world)
    assert await left(world) <= KEPT
    await world.close()


async def test_data_of_an_earlier_run_is_lost_and_of_this_run_is_not(tmp_path: Path) -> None:
    clock = TurnedClock()
    world = await TablesOnDisk.open(tmp_path / "meta", clock)
    rows = {}
    for number, boot in ((1, b"before"), (2, b"now")):
        data = DataId(ident(number))
        rows[boot] = rowkeys.pending_row(BUCKET, data)
        pending = Pending(PendingState.WRITING, clock.us // 1000 + 1, NODE, boot)
        update = Update(rows[boot], pending.encode())
        await world.tables.write([update, *data_rows(data, [block(number)])])
    await to_the_end(AbandonedWriteWorker(world.tables, NODE, b"now", world.clock))
    assert list(await world.rows(Table.PENDING)) == [rows[b"now"]]
    await to_the_end(CascadeWorker(world.tables, BlockLeases(), world.clock))
    assert {block_of(key) for key in await world.rows(Table.RESYNC)} == {block(1)}
    clock.us += 2_000
    await to_the_end(AbandonedWriteWorker(world.tables, NODE, b"now", world.clock))
    assert not await world.rows(Table.PENDING), "whoever still writes renews his lease"
    await world.close()


async def test_stamps_go_on_rising_after_a_restart_with_a_clock_set_back(tmp_path: Path) -> None:
    world = await TablesOnDisk.open(tmp_path / "meta")
    before = world.tables.next_timestamp()
    await world.tables.write([object_row(before, VersionKind.INLINE, 1)])
    await world.store.close()
    back = TurnedClock(world.clock.us - 3_600_000_000)
    world = await TablesOnDisk.open(tmp_path / "meta", back)
    assert world.tables.next_timestamp() > before
    await world.close()


async def test_data_that_is_being_read_is_eaten_when_the_reader_lets_go(tmp_path: Path) -> None:
    world = await TablesOnDisk.open(tmp_path / "meta")
    leases = BlockLeases()
    worker = CascadeWorker(world.tables, leases, world.clock)
    await world.tables.write(
        [*data_rows(DataId(ident(1)), [block(1)]), object_row(1, VersionKind.BLOCKS, 1)]
    )
    with leases.hold(ident(1)):
        await world.tables.write([object_row(2, VersionKind.DELETE_MARKER, 2)])
        await to_the_end(worker)
        assert await world.rows(Table.PAGE)
    await to_the_end(worker)
    assert not await world.rows(Table.PAGE)
    await world.close()


async def test_a_writer_that_goes_away_leaves_no_listener_in_the_dark(tmp_path: Path) -> None:
    world = await TablesOnDisk.open(tmp_path / "meta")
    heard: list[bytes] = []
    world.tables.replica.listen(lambda key, value: heard.append(key))
    key = rowkeys.catalog_row(Table.BUCKET, BUCKET)
    write = asyncio.create_task(world.tables.write([Update(key, Bucket(BUCKET, 1).encode())]))
    for _ in range(5):
        await asyncio.sleep(0)
    assert world.tables.latest().get(key) is not None
    write.cancel()
    await asyncio.gather(write, return_exceptions=True)
    await world.tables.write([object_row(1, VersionKind.INLINE, 1)])
    assert heard == [key]
    await world.close()


async def test_an_upload_whose_abort_stopped_half_way_is_removed(tmp_path: Path) -> None:
    world = await TablesOnDisk.open(tmp_path / "meta")
    rows = {}
    for number, state in ((1, UploadState.OPEN), (2, UploadState.FENCED)):
        rows[state] = rowkeys.upload_row(BUCKET, b"film", ident(number))
        await world.tables.write([Update(rows[state], Upload(state, 0, "GK").encode())])
    await to_the_end(AbandonedWriteWorker(world.tables, NODE, b"now", world.clock))
    await forget(world)
    assert list(await world.rows(Table.UPLOAD)) == [rows[UploadState.OPEN]]
    await world.close()


async def removed(world: TablesOnDisk, count: int) -> None:
    """Write and overwrite `count` single-block objects, so that their data is due for deletion."""
    for number in range(count):
        data = DataId(ident(number + 1))
        await world.tables.write(data_rows(data, [block(number)]))
        await world.tables.write([object_row(2 * number + 1, VersionKind.BLOCKS, number + 1)])
    await world.tables.write([object_row(2 * count + 1, VersionKind.DELETE_MARKER, count + 1)])


@pytest.mark.tier("medium")
async def test_an_error_ends_no_worker(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    world = await TablesOnDisk.open(tmp_path / "meta")
    await removed(world, 3)
    write, failures = world.tables.write, [StorageFailed()]

    async def refused_once(*args: Any, **more: Any) -> None:
        if failures:
            raise failures.pop()
        await write(*args, **more)

    monkeypatch.setattr(world.tables, "write", refused_once)
    runner = WorkerRunner(world.clock, lambda: True)
    runner.add(CascadeWorker(world.tables, BlockLeases(), world.clock))
    runner.start()
    cascades = bytes((Table.CASCADE,)), bytes((Table.CASCADE + 1,))
    await until_async(lambda: not any(keys for keys, _ in world.store.scan(*cascades)))
    await runner.stop()
    assert not failures
    await world.close()


async def test_data_whose_pages_can_not_be_read_holds_up_no_other(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    world = await TablesOnDisk.open(tmp_path / "meta")
    await removed(world, 3)
    scan, damaged = world.tables.scan, rowkeys.pages_prefix(BUCKET, DataId(ident(1)))

    def some_of_it(start: bytes, end: bytes) -> Any:
        if start == damaged:
            raise DamagedRow
        return scan(start, end)

    monkeypatch.setattr(world.tables, "scan", some_of_it)
    await to_the_end(CascadeWorker(world.tables, BlockLeases(), world.clock))
    assert {block_of(key) for key in await world.rows(Table.RESYNC)} == {block(1), block(2)}
    assert len(await world.rows(Table.CASCADE)) == 1, "it waits"
    await world.close()


async def test_many_cascades_share_a_record_and_one_look_at_a_common_block(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    world = await TablesOnDisk.open(tmp_path / "meta")
    changes: list[Change] = []
    for number in range(1, 51):
        changes += data_rows(DataId(ident(number)), [block(0), block(number)])
        cascade = rowkeys.cascade_row(BUCKET, ident(number), rowkeys.CascadeKind.DATA)
        changes.append(Update(cascade, CONFIRMED))
    await world.tables.write(changes)
    latest, read = world.tables.latest(), list[bytes]()
    with_prefix, commits = latest.with_prefix, world.tables.durable().commits
    monkeypatch.setattr(latest, "with_prefix", lambda key: read.append(key) or with_prefix(key))
    before = commits.records
    await to_the_end(CascadeWorker(world.tables, BlockLeases(), world.clock))
    assert commits.records == before + 1
    assert read == sorted(rowkeys.block_refs_prefix(block(number)) for number in range(51))
    assert len(await world.rows(Table.RESYNC)) == 51 and not await world.rows(Table.CASCADE)
    await world.close()
