"""Tests targets, delivery over HTTP, and the alerts and metrics about it."""

from __future__ import annotations

import json
from types import SimpleNamespace

import pytest
import pytest_asyncio

from garage_lite.core.health.conditions import conditions
from garage_lite.core.health.kinds import DECLARED
from garage_lite.core.tasks import in_background
from garage_lite.core.workers import notifications
from garage_lite.services.alerts import webhook
from garage_lite.services.notifications.sender import deliver_events
from garage_lite.web.admin.handlers.health_probes import observe
from garage_lite.web.admin.metrics import MetricSources, metrics_text
from tests.core.health.services import observing
from tests.notifications.receiver import receiver
from tests.notifications.targets import connect, delete, hook, keys_of
from tests.support.waiting import until_async
from tests.web.admin.conftest import lone

__all__ = ["hook", "lone"]


@pytest_asyncio.fixture(name="node")
async def delivering_node(lone, hook, monkeypatch):
    """A node that delivers the deletions in the bucket `hook` to the target `hook`."""
    monkeypatch.setattr(notifications, "FIRST_RETRY_SECONDS", 0.01)
    await connect(lone, "hook", hook.url)
    async with in_background(deliver_events(lone.context)):
        yield lone


def test_the_pause_doubles_up_to_a_minute():
    pauses = [notifications.retry_seconds(n) for n in (1, 2, 3, 6, 7, 10**6)]
    assert pauses == [1, 2, 4, 32, 60, 60]


@pytest.mark.parametrize("status", [307, 404, 500])
async def test_events_are_retried_in_order_and_redirects_are_not_followed(
    node, hook, status, monkeypatch
):
    monkeypatch.setattr(notifications, "ATTEMPTS_IN_ORDER", 1000)
    hook.status = status
    await delete(node, "hook", "a", "b", "c")
    await until_async(lambda: len(hook.requests) >= 3)
    (queue,) = (await node.here("GetNotificationQueues"))["queues"]
    assert queue["length"] == 3 and str(status) in queue["error"]
    page = metrics_text(node.context, MetricSources(1, None))
    assert 'garage_lite_notifications_queued{target="hook"} 3' in page
    hook.status = 200
    await until_async(lambda: not node.context.storage.events.state().spans)
    assert [key for _, key in hook.events] == ["a", "b", "c"]
    assert {request[:2] for request in hook.requests} == {("/secret-path", "Bearer t0ken")}
    await delete(node, "hook", "d")
    await until_async(lambda: len(hook.events) == 4)


@pytest.mark.parametrize("status", [400, 404, 500])
async def test_rejected_events_hold_up_no_others_and_are_kept(node, hook, status, caplog):
    queues = node.context.storage.events
    hook.statuses = {"bad": status, "worse": status}
    await delete(node, "hook", "a", "bad", "worse")
    await until_async(lambda: queues.failed["hook"])
    await delete(node, "hook", "b", "c")
    await until_async(lambda: "hook" not in queues.state().spans)
    assert keys_of(hook) == ["a", "b", "c"] and "for 'worse' in hook" in caplog.text
    await until_async(lambda: str(status) in (queues.status()[0].error or ""))
    assert [each[:2] for each in queues.status()] == [("hook", 2)]
    for key in ("worse", "bad"):
        del hook.statuses[key]
        await until_async(lambda key=key: key in keys_of(hook))
    await until_async(lambda: queues.state() == ({}, 0))


async def test_a_target_that_rejected_everything_gets_it_all_in_order(node, hook):
    queues, hook.status = node.context.storage.events, 400
    await delete(node, "hook", "a", "b", "c")
    await until_async(lambda: len(hook.requests) >= 5)
    assert queues.state() == ({"hook": (0, 3)}, 0)
    hook.status = 200
    await until_async(lambda: not queues.state().spans)
    assert keys_of(hook)[-3:] == ["a", "b", "c"]


async def test_a_rejected_event_survives_a_restart_and_is_counted_when_dropped(
    lone, hook, monkeypatch, caplog
):
    monkeypatch.setattr(notifications, "FIRST_RETRY_SECONDS", 0.01)
    monkeypatch.setattr(notifications, "REJECTED_KEPT_MS", 0)  # as if the clock had jumped
    queues, hook.statuses = lone.context.storage.events, {"bad": 400}
    await connect(lone, "hook", hook.url)
    await delete(lone, "hook", "bad", "a")
    async with in_background(deliver_events(lone.context)):
        await until_async(lambda: queues.failed["hook"] > 3 and "hook" not in queues.state().spans)
    assert queues.state() == ({"hook:rejected": (0, 1)}, 0)
    monkeypatch.setattr(notifications, "RETRIED_US_MIN", 0)
    async with in_background(deliver_events(lone.context)):
        await until_async(lambda: "Dropped the event ObjectRemoved:Delete for 'bad'" in caplog.text)
    assert queues.state() == ({}, 1)


async def test_a_target_that_hangs_delays_no_other_and_can_be_replaced(node, hook):
    with receiver() as stuck:
        stuck.responding.clear()
        await connect(node, "stuck", stuck.url)
        await delete(node, "stuck", "x")
        await until_async(lambda: stuck.requests)
        await delete(node, "hook", "a")
        await until_async(lambda: hook.events)
        assert not node.context.storage.events.failed
        await node.do("SetNotificationTarget", {"name": "stuck", "url": hook.url})
        await delete(node, "stuck", "y")
    await until_async(lambda: ("ObjectRemoved:Delete", "y") in hook.events)
    assert hook.requests[-1][1] is None, "the old token must not go to the new URL"


async def test_a_delivery_times_out(node, hook, monkeypatch):
    assert await node.do("TestNotificationTarget", {"name": "hook"}) == {"error": None}
    assert hook.requests[0][2]["Event"] == "s3:TestEvent"
    monkeypatch.setattr(webhook, "SEND_SECONDS", 0.05)
    hook.responding.clear()
    assert (
        "did not respond in time"
        in (await node.do("TestNotificationTarget", {"name": "hook"}))["error"]
    )


async def test_deleting_a_target_drops_its_events_and_raises_an_alert(node, hook):
    hook.status = 500
    await delete(node, "hook", "a", "b")
    assert node.context.storage.events.status()[0].target == "hook"
    assert "in use" in (await node.refused("DeleteNotificationTarget", {"name": "hook"})).message
    bucket = node.context.catalog.resolve("hook").id.hex()
    await node.do("RemoveNotificationRule", {"bucketId": bucket, "id": "r"})
    await node.do("DeleteNotificationTarget", {"name": "hook"})
    await until_async(lambda: not node.context.storage.events.state().spans)
    found = {each.kind: each.detail for each in conditions(await observe(node.context))}
    assert found[DECLARED["notifications_dropped"]]["count"] == 2


def test_only_late_queues_raise_an_alert():
    queues = [SimpleNamespace(target=t, lag_seconds=s) for t, s in (("new", 299), ("old", 300))]
    (late,) = conditions(observing(queues=queues))
    assert (late.kind, late.detail["targets"]) == (DECLARED["notifications_late"], "old")


async def test_secrets_are_not_returned_and_bad_targets_change_nothing(node, hook):
    before = await node.do("ListNotificationTargets")
    assert "t0ken" not in json.dumps(before) and "secret-path" not in json.dumps(before)
    for bad in (
        {"name": "a:b"},
        {"url": "ftp://127.0.0.1/"},
        {"url": "http://127.0.0.1:99999/"},
        {"url": "http://"},
        {"url": hook.url + "a" * 1024},
        {"token": "two\nlines"},
        {"url": hook.url.replace("//", "//user:password@"), "token": "both"},
    ):
        error = await node.refused("SetNotificationTarget", {"name": "hook", "url": hook.url} | bad)
        assert error.status == 400, bad
    assert await node.do("ListNotificationTargets") == before
    for number in range(15):
        await node.do("SetNotificationTarget", {"name": f"t{number}", "url": hook.url})
    error = await node.refused("SetNotificationTarget", {"name": "more", "url": hook.url})
    assert "at most 16" in error.message
