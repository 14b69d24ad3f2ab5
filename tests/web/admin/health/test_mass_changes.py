"""How a mass change is reported."""

from garage_lite.core.model.lifecycle import EMPTIED, bin_document
from garage_lite.services.alerts.monitor import HealthMonitor
from garage_lite.web.admin.handlers.health_reports import cluster_state
from garage_lite.web.admin.status_page import health_summary
from tests.support.mass_changes import count_deletions
from tests.web.admin.checked_calls import Answers
from tests.web.admin.health.receivers import full, webhook

DAY_US = 86_400 * 10**6


async def space(lone):
    full(lone, 50)
    await lone.do("CreateBucket", {"globalAlias": "own"})
    return lone.context.catalog.resolve("own").id


async def test_one_private_alert_that_is_no_fault(lone):
    bucket, context = (await space(lone)).hex(), lone.context
    async with webhook() as hook:
        await lone.do("UpdateAlertSettings", {"webhook": {"url": hook.url}})
        for folder in ("Trip", "Work"):
            change = await count_deletions(context, bucket, folder)
            await HealthMonitor(context).check()
        (trouble,) = (await Answers(lone).do("ListClusterTroubles"))["troubles"]
        assert (trouble["kind"], trouble["detail"]["count"]) == ("mass_change", 60)
        ((condition, _),) = (await cluster_state(context, ask_peers=False)).problems
        assert not condition.is_fault and "laptop" not in str(await health_summary(context))
        await lone.do("AnswerMassChange", {"id": change})
        assert [each.turn.value for each in await HealthMonitor(context).check()] == ["ended"]
    ((_, text),) = hook.got
    assert "30 files in own/Trip/ were deleted or replaced by laptop" in text


async def test_emptying_the_bin_ends_the_promise(lone):
    bucket = await space(lone)
    await count_deletions(lone.context, bucket.hex())
    lone.disk.clock.us += 10**6
    await lone.context.buckets.configure(bucket, {EMPTIED: lone.context.clock.now_ms()})
    (trouble,) = (await lone.do("ListClusterTroubles"))["troubles"]
    assert trouble["detail"]["versions"] == "gone"


async def test_the_text_follows_the_versions(lone):
    async def topics():
        problems = (await cluster_state(lone.context, ask_peers=False)).problems
        return [each.topic for each, _ in problems]

    bucket = await space(lone)
    await count_deletions(lone.context, bucket.hex())
    assert await topics() == ["mass_change_kept"]
    await lone.context.buckets.configure(bucket, {"lifecycle": bin_document(30)})
    assert await topics() == ["mass_change"]
    lone.disk.clock.us += 45 * DAY_US
    await count_deletions(lone.context, bucket.hex(), versions=False)
    assert await topics() == ["mass_change_gone"] * 2
