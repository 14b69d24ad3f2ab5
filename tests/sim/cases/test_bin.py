"""Restores a deleted folder in a cluster whose nodes missed each other's writes."""

import asyncio
from types import SimpleNamespace

import pytest

from garage_lite.core.model.ordering import Search
from garage_lite.core.store.files.bin import BinSelection, BinView
from garage_lite.core.store.files.principal import Client, Principal
from garage_lite.core.store.files.service import Files
from garage_lite.core.store.objects.delete import DeleteKey
from garage_lite.core.store.versions.deleted import FIRST
from tests.sim.cases.scripted import VERSIONED, at, run_on
from tests.support.objects import put

pytestmark = pytest.mark.tier("medium")
KEYS = [b"f/1", b"f/2", b"f/3", b"f/4"]


async def write_history(node):
    for key in (b"a", b"a", *KEYS, b"z"):
        await put(node, VERSIONED, key, b"old")
    await node.objects.delete(VERSIONED, KEYS[0])


async def delete_folder(node):
    await node.objects.delete_many(VERSIONED, [DeleteKey(key, job_ms=5) for key in KEYS[1:]])
    await put(node, VERSIONED, KEYS[2], b"newer")


async def restore_folder(node):
    catalog = SimpleNamespace(bucket_by_id=lambda _: VERSIONED)
    clock = SimpleNamespace(monotonic_us=int)
    store = SimpleNamespace(
        catalog=catalog, objects=node.objects, listing=node.listing, clock=clock
    )
    files = Files(store, Principal.of_user("", Client()), VERSIONED)
    single, folder = (await files.bin(BinView(b"", Search("")), b"", FIRST)).rows
    assert (single.row.path, folder.row.path, folder.row.files) == (KEYS[0], b"f/", 2)
    selection = BinSelection(((b"f/", folder.row.deletion),))
    page = await files.selected_deleted(selection, b"f/", FIRST)
    assert await files.restore_found(page.found) == {}
    listed = await node.listing.objects(VERSIONED.id, prefix=b"f/")
    assert [entry[:2] for entry in listed.entries] == [(b"f/2", 3), (b"f/3", 5), (b"f/4", 3)]


def test_a_node_that_missed_a_deletion_restores_it_while_another_is_down():
    async def test(cluster):
        await at(cluster, 0, write_history)
        await cluster.nodes[2].stop()
        await at(cluster, 0, delete_folder)
        await cluster.nodes[0].stop()
        await cluster.nodes[2].start()
        await asyncio.sleep(5)
        await at(cluster, 2, restore_folder)

    run_on(test)
