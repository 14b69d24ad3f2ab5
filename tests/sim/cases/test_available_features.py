"""Encryption, accounts and Object Lock need a quorum, and nothing from the other nodes."""

import asyncio

import pytest

from garage_lite.core.errors import ObjectLocked
from garage_lite.core.store.accounts import Accounts
from tests.sim.cases.scripted import BUCKET, at, run_on
from tests.support.objects import get, put


def accounts_of(node):
    return Accounts(node.storage, node.catalog, node.keys)


async def use_features(node):
    """Return the id of a version under a legal hold."""
    encrypted = await put(node, BUCKET, "secret", b"text", sse_s3=True)
    assert encrypted.meta.encryption is not None
    await accounts_of(node).create("ann")
    await node.buckets.create(global_alias="locked", object_lock=True)
    bucket = await node.catalog.find("locked")
    version_id = (await put(node, bucket, "held", b"text")).version_id
    await node.objects.set_legal_hold(bucket, b"held", version_id, True)
    return version_id


async def check_features(node, version_id):
    assert await get(node, BUCKET, "secret") == b"text"
    assert accounts_of(node).find("ann").name == "ann"
    bucket = await node.catalog.find("locked")
    with pytest.raises(ObjectLocked):
        await node.objects.delete(bucket, b"held", version_id)


def test_a_new_node_has_every_feature_although_it_has_never_met_a_node_that_is_off():
    async def test(cluster):
        await cluster.nodes[2].stop()
        await cluster.add_node().start()
        await cluster.change_layout(0, [0, 1, 2, 3])
        await asyncio.sleep(30)
        version_id = await at(cluster, 3, use_features)
        await at(cluster, 1, check_features, version_id)

    run_on(test)


@pytest.mark.parametrize("through", [0, 2], ids=["another node", "the node on trial"])
def test_every_feature_is_available_while_an_update_is_on_trial(through):
    async def test(cluster):
        updated = cluster.nodes[2]
        await updated.stop()
        updated.is_on_trial = True
        await updated.start()
        await asyncio.sleep(30)
        version_id = await at(cluster, through, use_features)
        await at(cluster, 1, check_features, version_id)

    run_on(test)
