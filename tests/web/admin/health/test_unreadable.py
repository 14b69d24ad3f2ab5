"""Tests what a node says about objects that can't be read."""

from __future__ import annotations

import pytest

from garage_lite.core.errors import BlockMissing, ContentGone
from garage_lite.core.health.losses import Loss, LossKind
from garage_lite.core.layout.lookup import NodeSet
from garage_lite.core.model.rowkeys import Table
from garage_lite.web.admin.handlers import health_probes as probes
from garage_lite.web.s3.protocol.responses import HttpResponse, attach_content
from tests.support.waiting import until_async
from tests.web.admin.conftest import HERE, lone
from tests.web.admin.health.layouts import lay_out

__all__ = ["lone"]


@pytest.mark.parametrize(("size", "table"), [(100, Table.INLINE), (100_000, Table.PAGE)])
async def test_an_object_without_content_stays_a_problem(lone, size, table):
    await lay_out(lone, "z")
    name, context = await lone.bucket(), lone.context
    await lone.put(name, b"a", bytes(size))
    bucket, objects, losses = bytes.fromhex(name), lone.objects, context.workers.losses
    version = await objects.head(bucket, b"a")
    await context.metadata.drop_partition(table, bucket[0])
    with pytest.raises(BlockMissing):
        await attach_content(HttpResponse(200, []), objects, bucket, b"a", version, 0, size)

    await losses.tracker.record.record(Loss(LossKind.ROWS_LOST, 1, is_final=True))
    assert not (await lone.do("ListClusterTroubles"))["safety"]["readable"]
    context.workers.start()
    await until_async(lambda: losses.tracker.unreadable[0])
    await losses.accept(set(LossKind))
    found = await lone.do("ListClusterTroubles")
    (trouble,) = (each for each in found["troubles"] if each["kind"] == "objects_unreadable")
    assert [each.rpartition("/")[2] for each in trouble["detail"]["objects"]] == ["a"]
    assert not found["safety"]["readable"]

    await lone.put(name, b"a", b"new")
    with pytest.raises(ContentGone):
        await attach_content(HttpResponse(200, []), objects, bucket, b"a", version, 0, size)
    assert (await lone.do("ListClusterTroubles"))["safety"]["readable"]


async def test_reading_can_fail_if_only_a_node_that_is_down_may_have_the_blocks(lone, monkeypatch):
    await lay_out(lone, "z")
    other, third = bytes.fromhex("ab" * 32), bytes.fromhex("cd" * 32)

    replicas = NodeSet(version=1, nodes=(HERE, other, third), needed=2)
    monkeypatch.setattr(type(lone.context.layout.lookup), "read_set", lambda *_, **__: replicas)

    def is_readable(up, fetching):
        monkeypatch.setattr(probes, "quorum_nodes", lambda _: up)
        return probes.safety(lone.context, fetching={node.hex() for node in fetching}).readable

    assert is_readable({HERE, other}, [HERE])
    assert is_readable({HERE, other, third}, [HERE, other])
    assert not is_readable({HERE, other}, [HERE, other])
