"""A backup leaves thumbnails out."""

import pytest

from garage_lite.core.store.objects.thumbnails import store_thumbnail
from tests.services.backup.round_trip import simulated
from tests.services.backup.world import SimHost, content
from tests.support.thumbnail_images import jpeg


@pytest.mark.tier("medium")
@simulated
async def test_a_restored_version_is_as_it_was_before_its_thumbnail():
    host, versions = SimHost(), {}
    objects = {"earlier": content(1), "inline": b"x", "later": content(2)}
    async with host.running() as running:
        node, bucket = running.node, await running.bucket()
        for key, data in objects.items():
            await running.put(**{key: data})
            if key == "earlier":
                await running.back_up()
            version = versions[key] = await node.objects.head(bucket.id, key.encode())
            await store_thumbnail(node.storage, bucket, key.encode(), version, jpeg(), 4, 3)
        await running.back_up()
    assert (await host.root()).generations[0].summary.blocks == 4
    await host.verify()
    other = host.new_machine()
    await other.restore()
    async with other.running() as running:
        assert await running.objects() == objects
        assert not running.node.losses.open
        for key, version in versions.items():
            assert await running.node.objects.head(bucket.id, key.encode()) == version
