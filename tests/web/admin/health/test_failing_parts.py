"""Tests that alerts do not depend on the part that has failed, and that a channel's own failure is
reported."""

import asyncio
import json
import threading
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

import pytest

from garage_lite.appliance.outages import START_FAILED
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.errors import DiskFull, StorageFailed
from garage_lite.core.health.conditions import DISK_FULL
from garage_lite.core.health.disks import DiskEvent, DiskRole
from garage_lite.core.health.events import HealthEvent, Transition
from garage_lite.core.health.kinds import HealthCondition
from garage_lite.core.store.settings import SharedSettings
from garage_lite.core.tasks import in_background
from garage_lite.services.alerts import mail, monitor
from garage_lite.services.alerts.dispatcher import FAILURE_KINDS, Dispatcher
from garage_lite.services.alerts.monitor import HealthMonitor
from garage_lite.services.alerts.operations import destinations
from garage_lite.services.alerts.outbox import FAILURES_MAX, Outbox
from garage_lite.services.alerts.service import AlertService
from garage_lite.services.alerts.webhook import Mail, NotSent
from garage_lite.web.admin.handlers.event_log import EventLog
from garage_lite.web.admin.handlers.event_messages import sample_message
from tests.support.waiting import until_async
from tests.web.admin.conftest import lone
from tests.web.admin.health.receivers import LETTER, full, mail_server, webhook

__all__ = ["lone"]


def started(lone, directory):
    """Return the monitor and the dispatcher of a new process."""
    dispatcher = Dispatcher(lone.context.clock)
    dispatcher.load(LocalFiles(), str(directory), keeps_channels=False)
    AlertService(lone.context, dispatcher)
    return HealthMonitor(lone.context), dispatcher


def told(hook):
    events = [json.loads(body)["event"] for _, body in hook.got]
    return [(event["kind"], event.get("turn")) for event in events]


async def troubles(lone):
    return {each["kind"]: each for each in (await lone.do("ListClusterTroubles"))["troubles"]}


def by_mail(port):
    return {**LETTER, "port": port, "to": ["b@example.org"]}


@pytest.mark.parametrize(
    "error", [None, DiskFull("full"), StorageFailed("failed"), OSError(30, "")]
)
async def test_an_alert_is_sent_once_while_the_metadata_hangs_or_fails(lone, monkeypatch, error):
    recovered, change = asyncio.Event(), SharedSettings.change

    async def faulty(*_):
        if error is not None:
            raise error
        await recovered.wait()

    async def faulty_change(*arguments):
        await faulty()
        return await change(*arguments)

    async with webhook() as hook:
        await lone.do("UpdateAlertSettings", {"webhook": {"url": hook.url}})
        full(lone, 4)
        with monkeypatch.context() as patch:
            patch.setattr(monitor, "OBSERVE_SECONDS", 0.01)
            patch.setattr(monitor, "WRITE_SECONDS", 0.01)
            patch.setattr(SharedSettings, "change", faulty_change)
            patch.setattr(lone.context.workers.losses, "refresh", faulty)
            watcher = HealthMonitor(lone.context)
            assert len(await watcher.check()) == 1
            assert await watcher.check() == []
            assert told(hook) == [("disk_full", "begun")]
            assert await lone.do("ListClusterEvents") == []
        recovered.set()

        async def is_recorded():
            assert await watcher.check() == []
            return await lone.do("ListClusterEvents")

        assert [each["kind"] for each in await until_async(is_recorded)] == ["disk_full"]
        await watcher.check()
        assert len(hook.got) == 1


async def test_a_silent_channel_and_a_busy_executor_delay_no_other_channel(lone):
    release, connections = threading.Event(), []
    loop = asyncio.get_running_loop()
    silent = await asyncio.start_server(lambda _, w: connections.append(w), "127.0.0.1", 0)
    url = f"http://localhost:{silent.sockets[0].getsockname()[1]}/"
    async with silent, mail_server() as (port, letters):
        await lone.do("UpdateAlertSettings", {"webhook": {"url": url}, "mail": by_mail(port)})
        loop.set_default_executor(ThreadPoolExecutor(1))
        busy = loop.run_in_executor(None, release.wait)
        full(lone, 4)
        checking = asyncio.create_task(HealthMonitor(lone.context).check())
        try:
            await until_async(lambda: letters and connections)
            assert not checking.done()
        finally:
            release.set()
            for each in connections:
                each.close()
            await asyncio.gather(busy, checking)


async def test_a_mail_server_that_never_finishes_its_reply_is_left(monkeypatch):
    monkeypatch.setattr(mail, "MAIL_SECONDS", 0.3)
    left = asyncio.Event()

    async def serve(reader, writer):
        writer.write(b"220-more follows\r\n")
        await reader.read()
        left.set()
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        settings = Mail("127.0.0.1", server.sockets[0].getsockname()[1], "none", "a@b", ("c@d",))
        with pytest.raises(NotSent, match="did not respond in time"):
            await mail.mail(settings, sample_message("en", "", "attic"))
        await until_async(left.is_set, mail.SEND_SECONDS - 1)


async def test_a_change_of_a_disk_is_reported_before_the_next_check(lone, monkeypatch):
    monkeypatch.setattr(monitor, "DISK_DELAY_SECONDS", 0)
    disk = next(each for each in lone.context.disks if each.role is DiskRole.DATA)
    async with webhook() as hook, in_background(HealthMonitor(lone.context, 3600).run()):
        await lone.do("UpdateAlertSettings", {"webhook": {"url": hook.url}})
        disk.note(DiskEvent.READ_FAILED, "Input/output error")
        await until_async(lambda: hook.got)
    assert told(hook) == [("disk_failing", "begun")]


async def test_a_queued_alert_survives_a_restart_and_is_sent_once(lone, tmp_path):
    async with webhook() as hook:
        watcher, dispatcher = started(lone, tmp_path)
        await lone.do("UpdateAlertSettings", {"webhook": {"url": hook.url}})
        hook.status = 503
        full(lone, 4)
        await watcher.check()
        await dispatcher.save()
        assert "s3cr3t" not in (tmp_path / "alert-queue.json").read_text()
        hook.status, hook.got = 200, []
        for _ in range(2):
            watcher, dispatcher = started(lone, tmp_path)
            assert await watcher.check() == []
            await dispatcher.save()
    assert told(hook) == [("disk_full", "begun")]
    assert not list(tmp_path.glob("alert-*"))


@pytest.mark.parametrize("remedy", ["test", "change", "remove", "next alert"])
async def test_a_channel_that_rejects_is_a_problem_until_it_is_remedied(lone, tmp_path, remedy):
    async with webhook() as hook, mail_server() as (port, letters):
        watcher, dispatcher = started(lone, tmp_path)
        await lone.do("UpdateAlertSettings", {"webhook": {"url": hook.url}, "mail": by_mail(port)})
        hook.status = 403
        full(lone, 4)
        await watcher.check()
        await watcher.check()
        await dispatcher.save()
        watcher, dispatcher = started(lone, tmp_path)
        assert await watcher.check() == []
        problem = (await troubles(lone))["webhook_failed"]
        assert problem["detail"]["reason"] == "127.0.0.1 responded with HTTP status 403."
        assert [each["name"] for each in problem["actions"]] == ["check_webhook"]
        assert len(letters) == 2 and "Webhook alerts from attic are not" in letters[1]
        assert told(hook) == [("disk_full", "begun")]
        hook.status = 200
        if remedy == "test":
            await lone.do("SendTestAlert")
        elif remedy == "next alert":
            full(lone, 50)
            await watcher.check()
        else:
            new = {"remove": True} if remedy == "remove" else {"url": f"{hook.url}/new"}
            await lone.do("UpdateAlertSettings", {"webhook": new})
        assert "webhook_failed" not in await troubles(lone)
        await watcher.check()
        await dispatcher.save()
        assert "The problem with webhook alerts on attic has cleared" in letters[-1]
        assert told(hook).count(("disk_full", "begun")) == 1 + (remedy != "remove")


async def test_a_test_alert_makes_a_failing_peer_try_again(lone):
    async with webhook() as hook:
        await lone.do("UpdateAlertSettings", {"webhook": {"url": hook.url}})
        before = destinations(lone.context).revision("webhook")
        await lone.do("SendTestAlert")
        assert destinations(lone.context).revision("webhook") == before
        about = HealthCondition(FAILURE_KINDS["webhook"], "ab" * 32)
        await EventLog(lone.context.settings, about.node).add(
            [HealthEvent(1, Transition.BEGUN, about)]
        )
        await lone.do("SendTestAlert")
        assert destinations(lone.context).revision("webhook") != before


def test_rejected_alerts_go_before_a_new_one_and_do_not_delay_it():
    about = HealthCondition(START_FAILED, "a")
    first, second, third, last = (HealthEvent(n, Transition.BEGUN, about) for n in range(4))
    outbox = Outbox()
    outbox.configure("on")
    outbox.add([first, second], 0)
    for event in (first, second):
        outbox.failed(event, "403", 0, is_permanent=True)
    outbox.add([third], 600)
    for event in (first, third):
        assert outbox.due(600) is event
        outbox.failed(event, "403", 600, is_permanent=True)
    assert outbox.due(6000) is None and outbox.problem == "403"
    outbox.add([last], 6000)
    for event in (first, second, third, last):
        assert outbox.due(6000) is event
        outbox.sent(event)
    assert outbox.pack() is None


def test_repeated_failures_are_a_problem_and_a_wrong_clock_drops_no_alert():
    event = HealthEvent(1, Transition.BEGUN, HealthCondition(DISK_FULL, "a"))
    outbox = Outbox()
    outbox.configure("on")
    outbox.add([event], 0)
    for attempt in range(FAILURES_MAX):
        assert outbox.problem is None and outbox.due(attempt * 600) is event
        outbox.failed(event, "no route", attempt * 600, is_permanent=False)
    assert outbox.problem == "no route"
    outbox.add([replace(event, at_ms=2)], 1800)
    assert outbox.due(1859) is None and outbox.due(1860) is event
