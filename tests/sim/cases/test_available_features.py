"""Encryption, accounts and Object Lock need a quorum, and nothing from the other nodes."""

import asyncio

import pytest

from garage_lite.config import from_table
from garage_lite.config.secret_files import GlobalFlags
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.errors import ObjectLocked
from garage_lite.core.limits import MIB
from garage_lite.core.net.mesh.local_node import MeshSettings
from garage_lite.core.net.mesh.mesh import Mesh
from garage_lite.core.net.rpc.identity import key_from_seed
from garage_lite.core.net.rpc.peers import Endpoints
from garage_lite.core.store.accounts import Accounts
from garage_lite.node import Platform, running_node
from garage_lite.system import SystemClock, SystemEntropy
from tests.core.net.mesh.mesh_world import SECRET
from tests.core.net.unchecked_cluster import unchecked_cluster
from tests.sim.cases.scripted import at, run_on
from tests.support.node_settings import settings
from tests.support.objects import get, put


def accounts_of(node):
    return Accounts(node.storage, node.catalog, node.keys)


async def use_features(node):
    """Return the id of a version under a legal hold."""
    await node.buckets.create(global_alias="plain")
    encrypted = await put(node, "plain", "secret", b"text", sse_s3=True)
    assert encrypted.meta.encryption is not None
    await accounts_of(node).create("ann")
    await node.buckets.create(global_alias="locked", object_lock=True)
    bucket = await node.catalog.find("locked")
    version_id = (await put(node, bucket, "held", b"text")).version_id
    await node.objects.set_legal_hold(bucket, b"held", version_id, True)
    return version_id


async def check_features(node, version_id):
    assert await get(node, "plain", "secret") == b"text"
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


async def test_every_feature_is_available_while_an_update_is_on_trial(tmp_path):
    """The node has a real mesh, because a trial is one of the facts that the mesh publishes."""
    clock, entropy = SystemClock(), SystemEntropy()
    config = from_table(settings(tmp_path), None, GlobalFlags())
    key, endpoints = key_from_seed(b"k" * 32), Endpoints()
    mesh = Mesh(MeshSettings(SECRET, None), key, endpoints, clock, entropy)
    cluster = unchecked_cluster(key.node, endpoints, mesh)
    platform = Platform(LocalFiles(), clock, entropy, cluster=cluster, update_final=asyncio.Event())
    platform.files.make_directory(config.metadata_dir)
    async with running_node(config, key, platform, log_file_bytes=MIB) as node:
        assert node.is_on_trial(key.node)
        await check_features(node, await use_features(node))
