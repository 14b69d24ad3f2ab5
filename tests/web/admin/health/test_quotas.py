"""Tests when a quota that has refused an upload is reported, and when that ends."""

import pytest

from garage_lite.core.errors import QuotaExceeded
from garage_lite.services.alerts.monitor import HealthMonitor
from garage_lite.web.admin.handlers.health_reports import cluster_state
from garage_lite.web.admin.status_page import health_summary
from tests.support.objects import begin_upload, put_part
from tests.web.admin.checked_calls import Answers
from tests.web.admin.health.receivers import full, webhook

DAY_US = 86_400 * 10**6


async def space_of_zoe(lone, **fields):
    full(lone, 50)
    await lone.do("CreateAccount", {"name": "zoe", "space": {"globalAlias": "own"}, **fields})
    return lone.context.catalog.resolve("own").id.hex()


async def refused(lone, bucket, size):
    with pytest.raises(QuotaExceeded):
        await lone.put(bucket, b"refused", bytes(size))


async def turns(monitor):
    return [event.turn.value for event in await monitor.check()]


def restarted(lone):
    lone.context.storage.quotas.refused.clear()
    return HealthMonitor(lone.context)


async def test_a_private_space_has_no_quota_unless_one_is_given(lone):
    await lone.put(await space_of_zoe(lone), b"a", bytes(10_000))
    assert (await lone.do("GetAccountInfo", {"name": "zoe"}))["quota"] is None


@pytest.mark.parametrize("remedy", [{"quota": 20_000}, {"noQuota": True}, "empty", "delete"])
async def test_one_alert_begins_it_and_one_ends_it(lone, remedy):
    bucket, monitor = await space_of_zoe(lone, quota=10_000), HealthMonitor(lone.context)
    async with webhook() as hook:
        await lone.do("UpdateAlertSettings", {"webhook": {"url": hook.url}})
        await lone.put(bucket, b"a", bytes(8000))
        assert await turns(monitor) == []
        for expected in (["begun"], []):
            await refused(lone, bucket, 4000)
            await lone.put(bucket, b"small", b"x")
            assert await turns(monitor) == expected
        monitor = restarted(lone)
        assert await turns(monitor) == []
        if remedy == "empty":
            lone.disk.clock.us += 10**6
            await lone.do("EmptyBucket", {"bucketId": bucket})
        elif remedy == "delete":
            await lone.do("DeleteAccount", {"name": "zoe"})
        else:
            await lone.do("UpdateAccount", {"name": "zoe", **remedy})
        assert await turns(monitor) == ["ended"]
    (_, begun), (_, ended) = hook.got
    assert "The quota of zoe has refused an upload" in begun and "for zoe has cleared" in ended


async def test_it_is_no_fault_of_the_node_and_is_not_public(lone):
    await refused(lone, await space_of_zoe(lone, quota=10), 20)
    (trouble,) = (await Answers(lone).do("ListClusterTroubles"))["troubles"]
    assert (trouble["kind"], trouble["detail"]["account"]) == ("quota_full", "zoe")
    ((condition, _),) = (await cluster_state(lone.context, ask_peers=False)).problems
    assert not condition.is_fault and not condition.fails_writes, "these hold back updates"
    assert "zoe" not in str(await health_summary(lone.context))


async def test_an_upload_that_is_repeated_at_once_ends_it(lone):
    bucket = await space_of_zoe(lone, quota=4000)
    await refused(lone, bucket, 5000)
    await lone.do("UpdateAccount", {"name": "zoe", "quota": 6000})
    await lone.put(bucket, b"refused", bytes(5000))
    assert await turns(HealthMonitor(lone.context)) == []


async def test_a_video_whose_parts_are_aborted_is_still_reported(lone):
    await space_of_zoe(lone, quota=10_000)
    node, bucket = lone.context, lone.context.catalog.resolve("own")
    upload = await begin_upload(node, bucket, b"video")
    await put_part(node, bucket, b"video", upload, 1, bytes(6000))
    with pytest.raises(QuotaExceeded):
        await put_part(node, bucket, b"video", upload, 2, bytes(6000))
    await node.uploads.abort(bucket.id, b"video", upload)
    assert await turns(HealthMonitor(node)) == ["begun"]


@pytest.mark.parametrize(("stored", "expected"), [(100, ["ended"]), (9950, [])])
async def test_after_a_month_off_only_a_quota_that_is_full_is_reported(lone, stored, expected):
    bucket = await space_of_zoe(lone, quota=10_000)
    await lone.put(bucket, b"a", bytes(stored))
    await refused(lone, bucket, 20_000)
    assert await turns(HealthMonitor(lone.context)) == ["begun"]
    lone.disk.clock.us += 30 * DAY_US
    events = await restarted(lone).check()
    assert [e.turn.value for e in events if e.about.kind.name == "quota_full"] == expected


@pytest.mark.parametrize("quotas", [{"maxSize": 10}, {"maxObjects": 1}])
async def test_the_quotas_of_a_bucket_are_reported_too(lone, quotas):
    full(lone, 50)
    bucket, monitor = await lone.bucket("family"), HealthMonitor(lone.context)
    await lone.do("UpdateBucket", {"id": bucket, "body": {"quotas": quotas}})
    await lone.put(bucket, b"a", bytes(8))
    await refused(lone, bucket, 8)
    (event,) = await monitor.check()
    assert event.about.detail["bucket"] == "family"
    await lone.objects.delete(lone.context.catalog.resolve("family"), b"a")
    assert await turns(monitor) == ["ended"]
