"""Tests of object tags on three nodes, one of which has missed a write."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from garage_lite.core.errors import NoSuchKey
from garage_lite.core.model.objects import ObjectVersion, VersionKind
from garage_lite.core.model.rowkeys import inline_row, object_prefix
from garage_lite.core.model.tags import ATTRIBUTE, Tag, document, from_attributes
from garage_lite.core.store.objects import attributes
from garage_lite.core.store.objects.lookup import find
from garage_lite.core.table.schema import View
from garage_lite.node import Node
from tests.sim.cases.scripted import BUCKET, at, get, put, run_on
from tests.sim.harness.cluster import Cluster

KEY = b"key"
SIZES = [10, 5000]
PREFIX = object_prefix(BUCKET.id, KEY)


async def tag(cluster: Cluster, by: int, value: str) -> None:
    tags = document([Tag("tag", value)])
    await at(
        cluster, by, lambda node: node.objects.set_attribute(BUCKET.id, KEY, None, ATTRIBUTE, tags)
    )


async def tag_of(cluster: Cluster, by: int) -> str:
    version = await at(cluster, by, lambda node: node.objects.head(BUCKET.id, KEY))
    return "".join(one.value for one in from_attributes(version.attributes))


def view(cluster: Cluster, number: int) -> View:
    """Return a view of the node's local rows."""
    node = cluster.nodes[number].running
    assert isinstance(node, Node)
    return node.tables.durable()


def rows_at(cluster: Cluster, number: int) -> list[tuple[bytes, bytes]]:
    return view(cluster, number).with_prefix(PREFIX)


@pytest.fixture
def known(monkeypatch: pytest.MonkeyPatch) -> list[ObjectVersion]:
    """A list of versions that the next lookups return, as if they had been looked up earlier."""
    looked_up: list[ObjectVersion] = []

    async def find_first(*arguments: Any) -> ObjectVersion:
        return looked_up.pop() if looked_up else await find(*arguments)

    monkeypatch.setattr(attributes, "find", find_first)
    return looked_up


@pytest.mark.parametrize("size", SIZES)
def test_who_missed_the_object_has_it_whole_after_its_tags(
    known: list[ObjectVersion], size: int
) -> None:
    async def test(cluster: Cluster) -> None:
        cluster.isolate([2])
        made = await put(cluster, 0, b"x" * size, None)
        cluster.network.heal()
        cluster.isolate([0])
        known.append(made)
        await tag(cluster, 1, "set")  # nodes 1 and 2 form the quorum
        if made.kind is VersionKind.INLINE:
            assert view(cluster, 2).get(inline_row(BUCKET.id, made.id)) == b"x" * size
        cluster.network.heal()
        cluster.isolate([1])
        for by in (0, 2):
            assert await tag_of(cluster, by) == "set"
            assert await get(cluster, by) == b"x" * size
        cluster.network.heal()
        await asyncio.sleep(5)
        assert rows_at(cluster, 0) == rows_at(cluster, 1) == rows_at(cluster, 2)

    run_on(test)


def test_the_last_tag_counts_though_a_clock_was_ahead() -> None:
    async def test(cluster: Cluster) -> None:
        await put(cluster, 0, b"content", None)
        cluster.nodes[0].clock.skew_us = 3_000_000
        await tag(cluster, 0, "ahead")
        await tag(cluster, 1, "last")
        for by in range(3):
            assert await tag_of(cluster, by) == "last"

    run_on(test)


@pytest.mark.tier("medium")
@pytest.mark.parametrize("size", SIZES)
@pytest.mark.parametrize("how", ["deleted", "replaced"])
def test_tags_for_what_is_gone_bring_nothing_back(
    known: list[ObjectVersion], size: int, how: str
) -> None:
    """The version is removed after it is looked up and before its tags are written."""

    async def test(cluster: Cluster) -> None:
        made = await put(cluster, 0, b"x" * size, None)
        await asyncio.sleep(2)
        cluster.isolate([2])
        if how == "deleted":
            await at(cluster, 0, lambda node: node.objects.delete(BUCKET, KEY))
        else:
            await put(cluster, 0, b"new", None)
        cluster.network.heal()
        known.append(made)
        await tag(cluster, 2, "late")
        for wait in (0, 60):
            await asyncio.sleep(wait)
            for by in range(3):
                if how == "deleted":
                    with pytest.raises(NoSuchKey):
                        await tag_of(cluster, by)
                else:
                    assert await get(cluster, by) == b"new"
                    assert await tag_of(cluster, by) == ""

    run_on(test)
