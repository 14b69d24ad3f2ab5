"""Tests that small puts that are batched into one write behave as they would individually."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Any
from unittest.mock import AsyncMock, patch

import pytest

from garage_lite.core.cluster.table import single_node
from garage_lite.core.cluster.table.batching import BATCH_SIZE_MAX, BATCHES_MAX
from garage_lite.core.cluster.table.quorum_tables import QuorumTables
from garage_lite.core.cluster.table.single_node import FEW_WRITES
from garage_lite.core.crdt import Lww
from garage_lite.core.errors import BadDigest, DamagedRow, DiskFull, NoSuchBucket, NoSuchKey
from garage_lite.core.ids import BucketId
from garage_lite.core.limits import HEADER_BYTES_MAX, INLINE_BYTES_MAX, KEY_BYTES_MAX
from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.rowkeys import Table
from garage_lite.core.store.objects.requests import PutRequest, WriteCondition
from tests.core.store.world import World
from tests.core.tables_on_disk import as_if_in_a_cluster
from tests.support.objects import Bytes

KEYS = [b"key %d" % number for number in range(10)]


@pytest.fixture(autouse=True)
def from_the_second_on(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(single_node, "FEW_WRITES", 1)


def begin(
    w: World, key: bytes, content: bytes | None = None, **more: Any
) -> asyncio.Task[ObjectVersion]:
    """Start a put whose body has already been received. `content` defaults to the key."""
    content = key if content is None else content
    request = PutRequest(w.bucket, key, Bytes(content), content=content)._replace(**more)
    return asyncio.create_task(w.objects.put(request))


def begin_all(w: World, keys: Iterable[bytes] = KEYS) -> list[asyncio.Task[ObjectVersion]]:
    """Start a put for each key. The first is written alone, and the others as one batch."""
    return [begin(w, key) for key in keys]


@contextmanager
def stalled(w: World) -> Iterator[None]:
    """Block WAL writes for the duration of the context."""
    may_end, write = threading.Event(), w.metadata._wal.write

    def late(entries: Any) -> int:
        may_end.wait(60)
        return write(entries)

    with patch.object(w.metadata._wal, "write", late):
        try:
            yield
        finally:
            may_end.set()


async def test_they_share_records_and_each_gets_its_own_version(
    w: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(single_node, "FEW_WRITES", FEW_WRITES)
    keys = [b"%d" % number for number in range(FEW_WRITES + 2 * BATCH_SIZE_MAX + 1)]
    _, before = w.metadata.position
    versions = await asyncio.gather(*begin_all(w, keys))
    assert w.metadata.position[1] - before == FEW_WRITES + 3
    assert versions == [await w.objects.head(w.bucket.id, key) for key in keys]
    assert [await w.get(key) for key in keys] == keys
    assert (await w.counters())[:2] == (len(keys), len(b"".join(keys)))


async def test_none_is_answered_or_seen_before_it_is_durable(w: World) -> None:
    with stalled(w):
        puts = begin_all(w)
        early, _ = await asyncio.wait(puts, timeout=0.1)
        assert not early
        assert await w.count(Table.OBJECT) == 0
    await asyncio.gather(*puts)


@pytest.mark.parametrize(
    ("versioning", "kept"),
    [(None, 1), (Versioning.SUSPENDED, 1), (Versioning.ENABLED, 6)],
)
async def test_of_one_key_the_last_wins(w: World, versioning: Versioning | None, kept: int) -> None:
    if versioning is not None:
        w.versioning(versioning)
    await asyncio.gather(*[begin(w, b"key", b"%d" % number) for number in range(6)])
    assert await w.get(b"key") == b"5"
    assert await w.count(Table.OBJECT) == await w.count(Table.INLINE) == kept
    assert (await w.counters())[:2] == (1, kept)


async def test_each_goes_to_its_own_bucket(w: World) -> None:
    buckets = [w.bucket, Bucket(BucketId(b"o" * 32), created_ms=0)]
    await w.keep_bucket(buckets[1])
    placed = [(buckets[number % 2], key) for number, key in enumerate(KEYS)]
    versions = await asyncio.gather(*[begin(w, key, bucket=bucket) for bucket, key in placed])
    assert versions == [await w.objects.head(bucket.id, key) for bucket, key in placed]


async def test_one_that_waited_lies_above_a_creation_that_did_not_see_it(w: World) -> None:
    first, waited = begin_all(w, [b"other", b"key"])
    creation = begin(w, b"key", b"created", guard=WriteCondition(if_none_match="*"))
    await asyncio.gather(first, waited, creation)
    assert await w.get(b"key") == b"key"


async def test_who_knows_of_a_newer_versioning_does_not_write_by_the_older(w: World) -> None:
    puts = begin_all(w, KEYS[:2])
    enabled = replace(w.bucket, versioning=Lww(1, int(Versioning.ENABLED)))
    versions = await asyncio.gather(*puts, begin(w, KEYS[2], bucket=enabled))
    assert [version.null for version in versions] == [True, True, False]


async def test_a_change_of_versioning_that_overtakes_them_holds_for_all(w: World) -> None:
    await w.keep_bucket(replace(w.bucket, versioning=Lww(1, int(Versioning.ENABLED))))
    single, *others = await asyncio.gather(*begin_all(w, [b"key"] * 4))
    assert not any(version.null for version in (single, *others))
    assert await w.count(Table.INLINE) == 4


async def test_a_wrong_digest_is_the_trouble_of_one(w: World) -> None:
    wrong = Bytes(b"x", expected={"SHA256": bytes(32)})
    puts = [*begin_all(w), begin(w, b"wrong", b"x", body=wrong)]
    *_, refused = await asyncio.gather(*puts, return_exceptions=True)
    assert isinstance(refused, BadDigest)
    assert (await w.counters()).objects == len(KEYS)


async def test_a_damaged_row_is_the_trouble_of_one(w: World) -> None:
    with_prefix = w.metadata.with_prefix

    def damaged(prefix: bytes, *arguments: Any, **named: Any) -> Any:
        if KEYS[4] in prefix:
            raise DamagedRow
        return with_prefix(prefix, *arguments, **named)

    with patch.object(w.metadata, "with_prefix", damaged):
        outcomes = await asyncio.gather(*begin_all(w), return_exceptions=True)
    assert isinstance(outcomes.pop(4), DamagedRow)
    others = KEYS[:4] + KEYS[5:]
    assert outcomes == [await w.objects.head(w.bucket.id, key) for key in others]
    with pytest.raises(NoSuchKey):
        await w.get(KEYS[4])


async def test_a_full_disk_is_told_to_all(w: World) -> None:
    with patch.object(w.metadata._wal, "write", lambda entries: 0):
        outcomes = await asyncio.gather(*begin_all(w), return_exceptions=True)
    assert [type(outcome) for outcome in outcomes] == [DiskFull] * len(KEYS)
    assert await w.count(Table.OBJECT) == 0


@pytest.mark.parametrize("turns", [1, 2, 3])
async def test_who_goes_away_takes_nobody_along(w: World, turns: int) -> None:
    with stalled(w):
        puts = begin_all(w)
        for _ in range(turns):
            await asyncio.sleep(0)
        puts[1].cancel()
    await asyncio.gather(*puts[2:], puts[0])
    assert [await w.get(key) for key in KEYS[2:]] == KEYS[2:]


async def test_clients_that_give_up_on_a_stalled_disk_leave_no_writes(
    w: World,
) -> None:
    with patch.object(w.metadata, "_crowded", lambda: True):
        patient = begin(w, b"patient")
        for number in range(5 * BATCHES_MAX):
            put = begin(w, b"%d" % number)
            await asyncio.sleep(0)
            put.cancel()
        await asyncio.sleep(0)
    await w.barrier()
    await patient
    await w.barrier()
    assert (await w.counters()).objects == 1


async def test_a_node_that_is_no_longer_alone_sends_each_to_its_quorum(w: World) -> None:
    single, *waiting = begin_all(w, KEYS[:3])
    await asyncio.sleep(0)
    with (
        as_if_in_a_cluster(w.tables),
        patch.object(QuorumTables, "write", AsyncMock()) as quorum_write,
    ):
        await asyncio.gather(*waiting)
    await single
    assert quorum_write.await_count == len(waiting)
    assert await w.count(Table.OBJECT) == 1


async def test_none_is_stored_in_a_bucket_that_was_deleted_meanwhile(w: World) -> None:
    await w.keep_bucket(replace(w.bucket, deleted=True))
    outcomes = await asyncio.gather(*begin_all(w), return_exceptions=True)
    assert [type(outcome) for outcome in outcomes] == [NoSuchBucket] * len(KEYS)
    assert await w.count(Table.OBJECT) == 0


async def test_the_biggest_group_fits_in_a_record(w: World) -> None:
    """Worst case: zero bytes double in size in a row key, and every put overwrites an object."""
    keys = [b"%02d" % n + bytes(KEY_BYTES_MAX - 2) for n in range(1 + BATCH_SIZE_MAX)]
    content, headers = bytes(INLINE_BYTES_MAX), (("content-type", "x" * HEADER_BYTES_MAX),)
    async with World(w.directory / "big", replace(w.options, inline_bytes=INLINE_BYTES_MAX)) as big:
        for _ in range(2):
            await asyncio.gather(*[begin(big, key, content, headers=headers) for key in keys])
        assert await big.count(Table.INLINE) == len(keys)
