"""Tests that events outlast an outage of their target."""

import asyncio
from urllib.parse import urlsplit

import pytest

from garage_lite.core.tasks import in_background
from garage_lite.core.workers import notifications
from garage_lite.services.notifications.sender import deliver_events
from tests.notifications.targets import connect, delete, hook, keys_of
from tests.outgoing.outages import BUG, FAILURES, outage
from tests.services.transfer.proxy import ALWAYS, FaultyProxy, pass_through, respond
from tests.support.waiting import until_async
from tests.web.admin.conftest import lone

__all__ = ["hook", "lone"]

WEEK_US = 7 * 86_400 * 10**6


@pytest.fixture
async def proxy(lone, hook, monkeypatch):
    monkeypatch.setattr(notifications, "FIRST_RETRY_SECONDS", 0.001)
    monkeypatch.setattr(notifications, "RETRY_SECONDS_MAX", 0.002)
    async with FaultyProxy(urlsplit(hook.url).port) as found:
        await connect(lone, "hook", found.url)
        await delete(lone, "hook", "a", "b", "c")
        yield found


async def failures(queues, count):
    wanted = queues.failed["hook"] + count
    await until_async(lambda: queues.failed["hook"] >= wanted)


@pytest.mark.tier("slow")
@pytest.mark.parametrize("name", FAILURES | BUG)
async def test_events_arrive_in_order_after_weeks_of_an_outage(
    lone, hook, proxy, name, monkeypatch
):
    monkeypatch.setattr(notifications, "RETRY_AFTER_SECONDS_MAX", 0.01)
    queues = lone.context.storage.events
    with outage(proxy, (FAILURES | BUG)[name]):
        for _ in range(2):
            async with in_background(deliver_events(lone.context)):
                await failures(queues, 8)
                lone.disk.clock.us += 2 * WEEK_US
                await failures(queues, 2)
                assert queues.status()[0].error
    async with in_background(deliver_events(lone.context)):
        await until_async(lambda: not queues.state().spans)
    assert keys_of(hook)[-3:] == ["a", "b", "c"] and queues.state() == ({}, 0)


@pytest.mark.tier("medium")
async def test_a_moment_of_service_in_a_long_outage_gets_no_event_dropped(lone, hook, proxy):
    queues = lone.context.storage.events
    proxy.inject(respond(404), times=notifications.ATTEMPTS_IN_ORDER)
    proxy.inject(pass_through)
    proxy.inject(respond(404), times=ALWAYS)
    async with in_background(deliver_events(lone.context)):
        await until_async(lambda: "hook:rejected" in queues.state().spans)
        await failures(queues, 2)
        lone.disk.clock.us += 2 * WEEK_US
        await failures(queues, 12)
        proxy.heal()
        await until_async(lambda: not queues.state().spans)
    assert set(keys_of(hook)) == {"a", "b", "c"} and queues.state() == ({}, 0)


@pytest.mark.tier("medium")
@pytest.mark.parametrize(("asked", "seconds"), [("600", 600), ("999999", 3600)])
async def test_retry_after_is_respected(lone, hook, proxy, monkeypatch, asked, seconds):
    slept = []

    class Hurried:
        Lock = asyncio.Lock

        @staticmethod
        async def sleep(seconds):
            slept.append(seconds)

    monkeypatch.setattr(notifications, "FIRST_RETRY_SECONDS", 60)
    monkeypatch.setattr(notifications, "asyncio", Hurried)
    proxy.inject(respond(429, headers={"Retry-After": asked}))
    async with in_background(deliver_events(lone.context)):
        await until_async(lambda: len(hook.events) == 3)
    assert sum(slept) == seconds
