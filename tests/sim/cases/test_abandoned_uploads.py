"""Tests how a cluster aborts abandoned uploads. The seven days are shortened to ten seconds."""

import asyncio

import pytest

from garage_lite.core.store.multipart import abandoned
from tests.sim.cases.multipart import begun, complete, part
from tests.sim.cases.scripted import BUCKET, at, get, run_on

pytestmark = pytest.mark.tier("medium")


@pytest.fixture(autouse=True)
def short_period(monkeypatch):
    monkeypatch.setattr(abandoned, "IDLE_MS", 10_000)


async def abort_old(node):
    scan = abandoned.AbandonedUploads(node.tables, BUCKET.id, 1 << 60, node.uploads)
    assert await scan.step(None) is None
    return scan.totals.uploads, scan.totals.size


async def left(node):
    return len((await node.uploads.list_uploads(BUCKET.id)).entries)


def test_an_old_upload_is_aborted_while_a_node_is_down():
    async def test(cluster):
        await part(cluster, 1, await begun(cluster), 1, b"12345")
        await asyncio.sleep(11)
        await part(cluster, 1, await begun(cluster), 1, b"new")
        await cluster.nodes[0].stop()
        assert await at(cluster, 2, abort_old) == (1, 5)
        assert await at(cluster, 1, left) == 1

    run_on(test)


def test_one_node_whose_time_is_ahead_aborts_nothing(monkeypatch):
    async def test(cluster):
        await part(cluster, 1, await begun(cluster), 1, b"12345")

        async def abort_a_minute_ahead(node):
            time = node.tables.agreed_time
            monkeypatch.setattr(time, "steady_ms", lambda: time.wall_ms() + 60_000)
            return await abort_old(node)

        assert await at(cluster, 2, abort_a_minute_ahead) == (0, 0)
        assert await at(cluster, 1, left) == 1

    run_on(test)


def test_a_recent_part_through_another_node_keeps_the_upload():
    async def test(cluster):
        upload = await begun(cluster)
        claims = [await part(cluster, 0, upload, 1, b"old")]
        await asyncio.sleep(11)
        claims.append(await part(cluster, 1, upload, 2, b" and new"))
        assert await at(cluster, 2, abort_old) == (0, 0)
        await complete(cluster, 0, upload, *claims)
        assert await get(cluster, 2) == b"old and new"

    run_on(test)
