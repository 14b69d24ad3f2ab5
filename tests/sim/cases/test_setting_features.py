"""The store refuses each bucket setting while one node of the cluster is too old for it."""

from __future__ import annotations

import asyncio
import json

import pytest

from garage_lite.core.errors import NotAllowedHere
from garage_lite.core.model.access.settings import ACL_GENERATION
from garage_lite.core.store.bucket_config import BucketConfig, edited_policy
from garage_lite.core.store.bucket_settings import IMPORT_RECORD, OBJECT_LOCK, POLICY, SETTINGS
from garage_lite.core.store.objects.sse_s3 import NEW_BUCKETS_SETTING
from garage_lite.core.store.settings import SharedSettings
from garage_lite.core.wire.features import FEATURE_LEVEL
from tests.core.store.setting_examples import EXAMPLES, add_target, policy, set_examples
from tests.sim.harness.cluster import Cluster
from tests.sim.harness.loop import run

DAYS = {"NumericGreaterThan": {"s3:object-lock-remaining-retention-days": "9"}}
CASES = [
    *((setting, *EXAMPLES[setting.name][:2]) for setting in SETTINGS),
    (POLICY, policy("Deny"), 2),
    (POLICY, policy("Deny", Action="s3:PutObjectRetention", Condition=DAYS), 3),
]


def in_cluster(level, *steps):
    """Run each step on a current node. Another node has `level` during the last step."""

    async def main():
        cluster = Cluster(asyncio.get_running_loop(), 3, nodes=3)
        first, _, old = cluster.nodes
        await cluster.start()
        for step in steps[:-1]:
            await first.run(step)
        await old.stop()
        old.feature_level = level
        await old.start()
        await cluster.until(lambda: first.running.features.level == level)
        await asyncio.sleep(10)
        await first.run(steps[-1])
        for node in cluster.nodes:
            await node.stop()

    run(main(), 3)


@pytest.mark.tier("medium")
@pytest.mark.parametrize("level", range(FEATURE_LEVEL + 1))
def test_a_setting_is_stored_only_if_every_node_supports_it(level):
    async def check(node):
        config = BucketConfig(node.buckets, node.catalog)
        await add_target(config, node.tables)
        for setting, value, needed in CASES:
            bucket_id = await node.buckets.create(global_alias="photos")
            bucket = node.catalog.bucket_by_id(bucket_id)
            if needed <= level:
                await config.set(bucket, setting, value)
                assert setting.value(node.catalog.bucket_by_id(bucket_id)) == value
            else:
                refusal = f"needs feature level {needed} on every node"
                with pytest.raises(NotAllowedHere, match=refusal):
                    await config.set(bucket, setting, value)
                if setting is not OBJECT_LOCK:
                    stored = {setting.name: edited_policy(value) if setting is POLICY else value}
                    with pytest.raises(NotAllowedHere, match=refusal):
                        await node.buckets.configure(bucket_id, stored, edited_from=bucket)
                    await config.set(bucket, setting, None)
                after = node.catalog.bucket_by_id(bucket_id)
                assert setting.value(after) is None and not after.documents.entries
            await node.buckets.delete(bucket_id)

    in_cluster(level, check)


def test_records_and_the_settings_of_a_new_bucket_are_refused_too():
    async def check(node):
        bucket_id = await node.buckets.create(global_alias="photos")
        for name in (IMPORT_RECORD, ACL_GENERATION):
            with pytest.raises(NotAllowedHere):
                await node.buckets.configure(bucket_id, {name: 1})
        with pytest.raises(NotAllowedHere, match="Object Lock needs"):
            await node.buckets.create(object_lock=True)
        await SharedSettings(node.tables, node.catalog).set(NEW_BUCKETS_SETTING, True)
        with pytest.raises(NotAllowedHere, match="Server-side encryption needs"):
            await node.buckets.create()
        assert [bucket.documents.entries for bucket in node.catalog.buckets()] == [{}]

    in_cluster(1, check)


def test_public_access_can_be_withdrawn_after_a_node_has_gone_back():
    (deny,), (allow,) = (json.loads(text)["Statement"] for text in (policy("Deny"), policy()))
    deny["Resource"] += ".key"

    async def prepare(node):
        config = BucketConfig(node.buckets, node.catalog)
        bucket = await set_examples(
            config, node.tables, await node.buckets.create(global_alias="photos")
        )
        await config.set(bucket, POLICY, json.dumps({"Statement": [deny, allow]}))

    async def check(node):
        config = BucketConfig(node.buckets, node.catalog)
        await config.make_private(node.catalog.resolve("photos"))
        bucket = node.catalog.resolve("photos")
        assert json.loads(POLICY.value(bucket))["Statement"] == [deny]
        with pytest.raises(NotAllowedHere):
            await config.set(bucket, POLICY, POLICY.value(bucket))

    in_cluster(1, prepare, check)
