"""Tests of deleting a bucket while clients write to it, on three complete nodes.

An acknowledged write either still exists, or existed before the bucket was found empty.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from garage_lite.core.cluster.table.paxos_acceptor import ACCEPT
from garage_lite.core.errors import (
    BucketClosing,
    BucketNotEmpty,
    GarageLiteError,
    NoSuchBucket,
    OperationAborted,
    Unavailable,
)
from garage_lite.core.model.buckets import Bucket, DeletionPhase
from garage_lite.core.model.rowkeys import object_prefix
from garage_lite.core.store.catalog import bucket_deletion
from garage_lite.core.store.catalog.bucket_rows import bucket_update
from garage_lite.core.store.copy import CopyRequest, CopySource
from garage_lite.core.store.k2v.service import Insert
from garage_lite.core.store.objects.requests import WriteCondition
from garage_lite.node import Node
from tests.sim.cases.scripted import BUCKET, at, run_on
from tests.sim.harness.cluster import Cluster
from tests.support.objects import begin_upload, put

KEY = b"key"
SMALL, BIG = 10, 9_000
Verb = Callable[[Node, Bucket], Awaitable[object]]


async def put_small(node: Node, bucket: Bucket) -> None:
    await put(node, bucket, KEY, bytes(SMALL))


async def put_big(node: Node, bucket: Bucket) -> None:
    await put(node, bucket, KEY, bytes(BIG))


async def put_if(node: Node, bucket: Bucket) -> None:
    guard = WriteCondition(if_none_match="*")
    await put(node, bucket, KEY, bytes(SMALL), guard=guard)


async def copy(node: Node, bucket: Bucket) -> None:
    await node.copies.copy_object(
        CopyRequest(CopySource(BUCKET.id, b"source", authorize=None), bucket, KEY)
    )


async def leave_upload_open(node: Node, bucket: Bucket) -> None:
    await begin_upload(node, bucket, KEY)


async def insert(node: Node, bucket: Bucket) -> None:
    await node.k2v.insert(bucket.id, [Insert(b"partition", b"sort", b"value")])


VERBS: list[Verb] = [put_small, put_big, put_if, copy, leave_upload_open, insert]


async def made(cluster: Cluster, name: str) -> Bucket:
    await at(cluster, 0, lambda node: node.buckets.create(global_alias=name))
    await asyncio.sleep(2)
    return await at(cluster, 0, lambda node: node.catalog.find(name))


async def holds_anything(cluster: Cluster, bucket: Bucket) -> bool:
    async def look(node: Node) -> bool:
        versions = (await node.listing.versions(bucket.id)).entries
        uploads = (await node.uploads.list_uploads(bucket.id)).entries
        return bool(versions or uploads) or await node.k2v.holds_any(bucket.id)

    return await at(cluster, 2, look)


async def ended(work: Awaitable[object]) -> GarageLiteError | None:
    try:
        await work
    except GarageLiteError as error:
        return error
    return None


async def delete(cluster: Cluster, bucket: Bucket) -> None:
    await at(cluster, 0, lambda node: node.buckets.delete(bucket.id))


async def do(cluster: Cluster, verb: Verb, bucket: Bucket) -> None:
    await at(cluster, 1, lambda node: verb(node, bucket))


@pytest.mark.tier("simulator")
@pytest.mark.parametrize("verb", VERBS)
def test_nothing_acknowledged_goes_with_its_bucket(verb: Verb) -> None:
    async def test(cluster: Cluster) -> None:
        await at(cluster, 1, put, BUCKET, b"source", bytes(SMALL))
        ends = set()
        for step in range(16):
            bucket = await made(cluster, f"bucket-{step}")
            deleting = asyncio.create_task(ended(delete(cluster, bucket)))
            await asyncio.sleep(0.07 * step)
            putting = await ended(do(cluster, verb, bucket))
            deleted = await deleting
            if putting is None and deleted is None:
                raise AssertionError(f"acknowledged, and gone with its bucket: {step}")
            ends.add((type(putting), type(deleted)))
            if putting is None:
                assert await holds_anything(cluster, bucket)
        assert {putting is type(None) for putting, _ in ends} == {True, False}

    run_on(test)


@pytest.mark.parametrize("verb", VERBS)
def test_what_is_refused_meanwhile_may_be_tried_again(verb: Verb) -> None:
    """The deletion finds the bucket non-empty, but its coordinator crashes before reopening it."""

    async def test(cluster: Cluster) -> None:
        await at(cluster, 1, put, BUCKET, b"source", bytes(SMALL))
        bucket = await made(cluster, "bucket")
        begun = bucket.with_deletion_phase(_attempt(cluster), DeletionPhase.STARTED)
        await at(cluster, 0, lambda node: node.tables.write([bucket_update(begun)]))
        await asyncio.sleep(2)
        refused = await ended(do(cluster, verb, bucket))
        assert isinstance(refused, Unavailable)
        await asyncio.sleep(bucket_deletion.ABANDONED_AFTER_US / 1_000_000)
        assert await ended(do(cluster, verb, bucket)) is not None
        await at(cluster, 2, lambda node: verb(node, bucket))
        assert await holds_anything(cluster, bucket)

    run_on(test)


def test_an_attempt_of_a_clock_that_was_ahead_does_not_close_the_bucket_for_years() -> None:
    async def test(cluster: Cluster) -> None:
        bucket = await made(cluster, "bucket")
        attempt = (2 * cluster.nodes[0].clock.now_us()).to_bytes(8, "big") + b"name"
        begun = bucket.with_deletion_phase(attempt, DeletionPhase.STARTED)
        await at(cluster, 0, lambda node: node.tables.write([bucket_update(begun)]))
        await asyncio.sleep(2)
        with pytest.raises(BucketClosing):
            await at(cluster, 1, lambda node: put_small(node, bucket))
        await at(cluster, 1, lambda node: put_small(node, bucket))

    run_on(test)


def test_a_bucket_that_is_not_empty_is_open_after_the_attempt() -> None:
    async def test(cluster: Cluster) -> None:
        bucket = await made(cluster, "bucket")

        async def found(bucket_id: object, told: object) -> None:
            raise BucketNotEmpty

        for number in range(3):
            with pytest.raises(BucketNotEmpty):
                await at(
                    cluster,
                    number,
                    lambda node: bucket_deletion.close_for_deletion(
                        node.tables, node.platform.entropy, bucket.id, found
                    ),
                )
            await at(cluster, number, lambda node: put_small(node, bucket))

    run_on(test)


def test_of_a_bucket_that_goes_nothing_comes_back() -> None:
    """The coordinator of the deletion crashes after a quorum has learned that the bucket is
    empty."""

    async def test(cluster: Cluster) -> None:
        bucket = await made(cluster, "bucket")
        going = bucket.with_deletion_phase(_attempt(cluster), DeletionPhase.COMMITTED)
        await at(cluster, 0, lambda node: node.tables.write([bucket_update(going)]))
        await asyncio.sleep(2)
        with pytest.raises(BucketClosing):
            await at(cluster, 1, lambda node: put_small(node, bucket))
        await asyncio.sleep(bucket_deletion.ABANDONED_AFTER_US / 1_000_000)
        for number in (1, 2):
            with pytest.raises(NoSuchBucket):
                await at(cluster, number, lambda node: put_small(node, bucket))
        await asyncio.sleep(2)
        assert await made(cluster, "bucket") != bucket

    run_on(test)


@pytest.mark.tier("medium")
def test_nobody_finishes_a_conditional_write_in_a_bucket_that_is_gone() -> None:
    """One node accepted the write, and was unreachable when the others found the bucket empty."""

    async def test(cluster: Cluster) -> None:
        bucket = await made(cluster, "bucket")
        prefix = object_prefix(bucket.id, KEY)
        writer = cluster.nodes[1].id
        slow = cluster.network.hold(
            lambda node, called, request: called == ACCEPT and request.peer == writer
        )
        putting = asyncio.create_task(ended(do(cluster, put_if, bucket)))
        await slow.met.wait()
        cluster.isolate([1])
        await delete(cluster, bucket)
        assert isinstance(await putting, Unavailable)
        assert await at(cluster, 1, left_behind) == {prefix}
        slow.let_go()
        for other in (0, 2):
            cluster.network.drop(*cluster.ids((1, other)))
        cluster.network.heal()
        await asyncio.sleep(2)
        await at(cluster, 2, lambda node: node.tables.registers.settle(prefix))
        for number in range(3):
            assert not await at(cluster, number, lambda node: node.tables.versions(prefix))
            assert not await at(cluster, number, left_behind)

    run_on(test)


async def left_behind(node: Node) -> set[bytes]:
    return node.tables.registers.undecided_registers()


def test_abandoning_and_completing_a_deletion_exclude_each_other() -> None:
    async def test(cluster: Cluster) -> None:
        bucket = await made(cluster, "bucket")

        async def slow(bucket_id: object, told: object) -> None:
            await asyncio.sleep(2 * bucket_deletion.ABANDONED_AFTER_US / 1_000_000)

        deleting = asyncio.create_task(
            ended(
                at(
                    cluster,
                    0,
                    lambda node: bucket_deletion.close_for_deletion(
                        node.tables, node.platform.entropy, bucket.id, slow
                    ),
                )
            )
        )
        await asyncio.sleep(1.2 * bucket_deletion.ABANDONED_AFTER_US / 1_000_000)
        with pytest.raises(BucketClosing):
            await at(cluster, 1, lambda node: put_small(node, bucket))
        await at(cluster, 1, lambda node: put_small(node, bucket))
        assert isinstance(await deleting, OperationAborted)
        assert await holds_anything(cluster, bucket)

    run_on(test)


def _attempt(cluster: Cluster) -> bytes:
    return cluster.nodes[0].clock.now_us().to_bytes(8, "big") + b"name"
