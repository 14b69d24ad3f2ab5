"""Tests on high-latency links: bulk work costs no round trip per item."""

from __future__ import annotations

import asyncio
import random
from dataclasses import replace

import pytest

from garage_lite.core.crdt import Lww
from garage_lite.core.model.lifecycle import DAY_MS, Calendar
from garage_lite.core.model.rowkeys import (
    Table,
    catalog_row,
    inline_row,
)
from garage_lite.core.store.copy import CopyPartRequest, CopyRequest, CopySource
from garage_lite.core.store.objects.delete import DeleteKey
from garage_lite.core.table.write_batch import CASCADE_DELAY_MS
from garage_lite.core.workers.lifecycle_scan import LifecycleScan, LifecycleServices
from garage_lite.core.workers.table.anti_entropy import AntiEntropyWorker
from garage_lite.node import Node
from tests.sim.cases.bulk import put_many, stored, within
from tests.sim.cases.multipart import KEY, begun, complete, part
from tests.sim.cases.scripted import BUCKET, VERSIONED, at, run_on
from tests.sim.harness.blocks import stored_blocks
from tests.sim.harness.cluster import Cluster
from tests.sim.harness.convergence import raw_rows
from tests.support.objects import get


def test_small_blocks_travel_side_by_side() -> None:
    run_on(lambda cluster: within(8, cluster, lambda node: put_many(node, 60, 20_000)))


def test_a_page_of_objects_that_a_node_has_missed(monkeypatch: pytest.MonkeyPatch) -> None:
    async def check_repaired(node: Node) -> None:
        for number in (0, 200, 399):
            version = await node.objects.head(BUCKET.id, b"%d" % number)
            held = node.tables.durable().get(inline_row(BUCKET.id, version.id))
            assert held == random.Random(number).randbytes(20)

    async def test(cluster: Cluster) -> None:
        await cluster.nodes[2].stop()
        await at(cluster, 0, lambda node: put_many(node, 400, 20))
        await cluster.nodes[2].start()
        await asyncio.sleep(5)
        page = await within(5, cluster, lambda node: node.listing.objects(BUCKET.id))
        assert len(page.entries) == 400
        await within(3, cluster, check_repaired)

    monkeypatch.setattr(AntiEntropyWorker, "_plan", lambda self: None)
    run_on(test)


def test_whether_anything_is_left_in_a_folder() -> None:
    async def test(cluster: Cluster) -> None:
        keys = [DeleteKey(b"a/%d" % number) for number in range(2000)]
        await at(cluster, 0, lambda node: node.objects.delete_many(BUCKET, keys))
        page = await within(
            3,
            cluster,
            lambda node: node.listing.objects(BUCKET.id, prefix=b"a/", delimiter=b"/", limit=1),
        )
        assert not page.entries

    run_on(test)


def test_a_copy_of_many_parts() -> None:
    async def test(cluster: Cluster) -> None:
        upload = await begun(cluster)
        bodies = [b"part %d" % number for number in range(50)]
        parts = (part(cluster, 0, upload, *one) for one in enumerate(bodies, 1))
        await complete(cluster, 0, upload, *await asyncio.gather(*parts))
        await asyncio.sleep(2)
        copy = CopyRequest(CopySource(BUCKET.id, KEY, authorize=None), BUCKET, b"copy")
        await within(6, cluster, lambda node: node.copies.copy_object(copy))
        assert await at(cluster, 1, lambda node: get(node, BUCKET, b"copy")) == b"".join(bodies)

    run_on(test)


def test_a_copied_part_does_not_cross_the_lines_again() -> None:
    async def test(cluster: Cluster) -> None:
        await at(cluster, 2, lambda node: put_many(node, 1, 20 << 20))
        request = CopyPartRequest(
            CopySource(BUCKET.id, b"0", authorize=None), BUCKET, KEY, await begun(cluster), 1
        )
        source = await at(cluster, 2, lambda node: node.copies.source_of_part(request))
        cluster.network.link_conditions.bytes_per_second = 1e6
        await within(3, cluster, lambda node: node.copies.copy_part(request, source))

    run_on(test)


def test_old_versions_of_many_keys_expire_side_by_side() -> None:
    async def expire(node: Node) -> int:
        rules = {"rules": [{"id": "old", "enabled": True, "noncurrent_days": 1}]}
        bucket = replace(VERSIONED, lifecycle=Lww(1, rules))
        node.catalog.refresh(catalog_row(Table.BUCKET, bucket.id), bucket.encode())
        store = LifecycleServices(node.tables, node.objects, node.uploads)
        walk = LifecycleScan(store, node.catalog, node.catalog.bucket_by_id(bucket.id), Calendar())
        return (await walk.step(None, node.storage.clock.now_ms() + 3 * DAY_MS)).expired

    async def test(cluster: Cluster) -> None:
        for _ in range(2):
            await stored(cluster, VERSIONED, 60)
        await asyncio.sleep(2)
        assert await within(4, cluster, expire) == 60

    run_on(test)


def test_the_blocks_of_deleted_objects_are_let_go_side_by_side() -> None:
    async def test(cluster: Cluster) -> None:
        def left() -> int:
            running = cluster.nodes[2].running
            assert running is not None
            pages = raw_rows(running, bytes([Table.PAGE]), bytes([Table.PAGE + 1]))
            return sum(map(bool, pages.values()))

        await at(cluster, 0, lambda node: put_many(node, 128, 4000))
        keys = [DeleteKey(b"%d" % number) for number in range(128)]
        await at(cluster, 0, lambda node: node.objects.delete_many(BUCKET, keys))
        await asyncio.sleep(CASCADE_DELAY_MS / 1000 - 5)
        assert left() == 128
        await cluster.until(lambda: left() < 128)
        # 32 cascades take four round trips, and so does each shorter batch that the scan returns.
        await within(32, cluster, lambda _: cluster.until(lambda: not left()))

    run_on(test)


def test_resync_does_not_pause_for_time_spent_on_the_network() -> None:
    async def test(cluster: Cluster) -> None:
        behind = cluster.nodes[2]
        await behind.stop()
        await at(cluster, 0, lambda node: put_many(node, 41, 4000))
        await behind.start()
        await cluster.until(lambda: len(stored_blocks(behind)) > 10, 600)
        await within(35, cluster, lambda _: cluster.until(lambda: len(stored_blocks(behind)) == 41))

    run_on(test)
