"""Tests of cascades on a node that has handed off the rows of their bucket to other nodes."""

from __future__ import annotations

import asyncio

import pytest

from garage_lite.core.ids import VersionId
from garage_lite.core.model.objects import ObjectVersion, VersionKind
from garage_lite.core.model.rowkeys import (
    CascadeKind,
    VersionTimestamp,
    cascade_row,
    object_prefix,
    object_row,
    part_row,
)
from garage_lite.core.table.schema import Update
from tests.core.blocks_on_disk import named
from tests.core.cluster.block.block_cluster import BUCKET, block_cluster, data_id, rows_of
from tests.core.cluster.block.uploads import A, put_block_before_crash
from tests.sim.harness.loop import run

STAMP = VersionTimestamp(1, 0, VersionId(data_id(1)))
VERSION = object_row(object_prefix(BUCKET, b"key"), STAMP)
LIVING = Update(VERSION, ObjectVersion(STAMP, VersionKind.BLOCKS, 0, len(A)).encode())
PART = part_row(BUCKET, VersionId(bytes(16)), 1, VersionTimestamp(2, 0, VersionId(data_id(2))))


@pytest.mark.parametrize(
    ("cause", "rows", "stays"),
    [
        pytest.param(VERSION, [], False, id="a version that has gone"),
        pytest.param(VERSION, [LIVING], True, id="a version that lives after all"),
        pytest.param(PART, [], True, id="a part that may have replaced nothing"),
    ],
)
def test_a_cascade_deletes_only_data_that_is_certainly_unused(
    cause: bytes, rows: list[Update], stays: bool
) -> None:
    async def scenario() -> None:
        async with block_cluster(4) as w:
            block = await put_block_before_crash(w, rows_of(named(A), len(A), 1))
            lookup = w.node(0).layout.lookup
            (former,) = [one for one in w.cluster.nodes if not lookup.holds(one.id, BUCKET[0])]
            cascade = Update(cascade_row(BUCKET, data_id(1), CascadeKind.DATA), cause)
            await former.run(lambda node: node.tables.write(rows))
            await former.run(lambda node: node.tables.write([cascade]))
            await asyncio.sleep(60)
            assert w.node(former.number).tables.durable().get(cascade.key) is None
            assert [w.facts(owner, block).live for owner in w.holders(block)] == [stays] * 3

    run(scenario())
