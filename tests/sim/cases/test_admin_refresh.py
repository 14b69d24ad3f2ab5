"""Tests that admin operations see a bucket that was just created through another node."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from garage_lite.node import Node
from garage_lite.server.admin_context import admin_context
from garage_lite.web.admin.operations import call
from garage_lite.web.admin.protocol.context import AdminContext
from garage_lite.web.admin.protocol.errors import AdminError
from tests.sim.cases.scripted import BUCKET, at, run_on
from tests.sim.harness.cluster import Cluster

NO_MESH: Any = SimpleNamespace(published_addresses=tuple, bound=None)


async def context_of(node: Node) -> AdminContext:
    return replace(admin_context(node, NO_MESH), mesh=None)


@pytest.mark.parametrize(
    "name", ["ListNotificationRules", "ListBucketRestores", "ListBucketPurges"]
)
def test_a_node_that_missed_the_new_bucket_finds_it(name: str) -> None:
    async def case(cluster: Cluster) -> None:
        context = await at(cluster, 2, context_of)
        cluster.network.cut(cluster.ids([0]), cluster.ids([2]))
        bucket = await at(cluster, 0, lambda node: node.buckets.create(global_alias="new"))
        assert bucket not in [each.id for each in context.catalog.buckets()]
        found = await at(cluster, 2, lambda _: call(context, name, {"bucketId": bucket.hex()}))
        assert found == []

    run_on(case)


def test_without_a_quorum_rules_can_be_listed_but_not_changed() -> None:
    async def case(cluster: Cluster) -> None:
        context, bucket = await at(cluster, 2, context_of), {"bucketId": BUCKET.id.hex()}
        cluster.isolate([2])
        assert await at(cluster, 2, lambda _: call(context, "ListNotificationRules", bucket)) == []
        with pytest.raises(AdminError) as refused:
            rule = bucket | {"id": "may exist elsewhere"}
            await at(cluster, 2, lambda _: call(context, "RemoveNotificationRule", rule))
        assert refused.value.status == 503

    run_on(case)
