"""Tests that alerts and the heartbeat go on by themselves after an outage of their server."""

import asyncio
import json
from contextlib import asynccontextmanager
from types import SimpleNamespace
from unittest.mock import AsyncMock
from urllib.parse import urlsplit

import pytest

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.health.conditions import DISK_FULL, conditions
from garage_lite.core.health.events import HealthEvent, Transition
from garage_lite.core.health.kinds import DECLARED, OUTAGE_SECONDS, HealthCondition
from garage_lite.core.tasks import in_background
from garage_lite.core.workers.runtime.lazy import Lazy
from garage_lite.services.alerts import service as alert_service
from garage_lite.services.alerts.destinations import Destinations
from garage_lite.services.alerts.dispatcher import Dispatcher
from garage_lite.services.alerts.outbox import UNSENT_MAX, Outbox
from tests.core.health.services import loaded, observing
from tests.core.tables_on_disk import TurnedClock
from tests.outgoing.outages import BUG, FAILURES, outage
from tests.services.transfer.proxy import FaultyProxy, respond
from tests.support.waiting import until_async
from tests.web.admin.conftest import lone
from tests.web.admin.health.receivers import LETTER, webhook
from tests.web.admin.health.ticking import after, started

__all__ = ["lone"]

DAY = 24 * 60


def event(at_ms=0, turn=Transition.BEGUN, kind=DECLARED["mirror_behind"]):
    detail = {"name": "attic", "targets": "m", "reason": "No."}
    return HealthEvent(at_ms, turn, HealthCondition(kind, "a", detail))


class Box:
    def __init__(self, directory, **channels):
        self.directory, self.clock = directory, TurnedClock()
        self.destinations = Destinations(channels)
        self._start()

    def _start(self):
        self.dispatcher = Dispatcher(self.clock)
        self.dispatcher.load(LocalFiles(), str(self.directory), keeps_channels=False)
        self.dispatcher.configure(self.destinations)

    async def restart(self):
        await self.dispatcher.save()
        self._start()

    async def alert(self):
        self.dispatcher.add(announce=[event(self.clock.now_ms())], record=[])
        await self.after(0)

    async def after(self, *minutes):
        for each in minutes:
            self.clock.us += each * 60_000_000
            await self.dispatcher.deliver()
        await self.dispatcher.save()


@pytest.fixture
async def hook():
    async with webhook() as found, FaultyProxy(urlsplit(found.url).port) as found.proxy:
        yield found


@pytest.mark.tier("slow")
@pytest.mark.parametrize("name", FAILURES | BUG)
async def test_a_webhook_gets_its_alert_after_weeks_of_an_outage(hook, tmp_path, name):
    box = Box(tmp_path, webhook={"url": hook.proxy.url})
    with outage(hook.proxy, (FAILURES | BUG)[name]):
        await box.alert()
        await box.after(*[10] * 36)
        assert box.dispatcher.failures() and len(hook.proxy.requests) <= 18
        assert not name.isdigit() or name in box.dispatcher.failures()[0][1]
        await box.restart()
        await box.after(7 * DAY, 7 * DAY, 7 * DAY)
        assert box.dispatcher.failures()
    await box.after(60, 60)
    assert len(hook.got) == 1 and not box.dispatcher.failures()


async def test_retry_after_holds_back_new_alerts_too(hook, tmp_path):
    box = Box(tmp_path, webhook={"url": hook.proxy.url})
    hook.proxy.inject(respond(429, headers={"Retry-After": "1200"}))
    await box.alert()
    await box.alert()
    await box.after(19)
    assert not hook.got
    await box.after(1)
    assert len(hook.got) == 2


async def test_an_alert_that_0_2_0_stored_as_rejected_is_sent(hook, tmp_path):
    channels = {"webhook": {"url": hook.url}}
    queue = [Destinations(channels).revision("webhook"), "404", [], [event().pack()]]
    (tmp_path / "alert-queue.json").write_text(json.dumps({"webhook": queue}))
    box = Box(tmp_path, **channels)
    await box.after(0)
    assert len(hook.got) == 1 and not box.dispatcher.failures()


@asynccontextmanager
async def mail_server():
    """`replies` replaces the reply to the lines that start with each key."""
    state = SimpleNamespace(replies={}, delivered=[], connections=0)

    async def serve(reader, writer):
        def reply(line, usual):
            text = next((v for k, v in state.replies.items() if line.startswith(k)), usual)
            writer.write(f"{text}\r\n".encode())
            return text == usual

        state.connections, to = state.connections + 1, []
        reply("greeting", "220 here")
        while (line := (await reader.readline()).decode().lower()) and line[:4] != "quit":
            usual = {"ehlo": "250-here\r\n250 AUTH PLAIN", "auth": "235 ok", "data": "354 go on"}
            is_accepted = reply(line, usual.get(line[:4], "250 ok"))
            if is_accepted and line.startswith("rcpt"):
                to.append(line[9])
            elif is_accepted and line.startswith("data"):
                await reader.readuntil(b"\r\n.\r\n")
                state.delivered += to if reply("end", "250 ok") else []
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        port = server.sockets[0].getsockname()[1]
        state.settings = {**LETTER, "port": port, "to": ["a@x", "b@x"], "user": "u"}
        yield state


STAGES = ("greeting", "ehlo", "auth", "mail", "rcpt", "data", "end")


@pytest.mark.tier("slow")
@pytest.mark.parametrize(
    ("stage", "reply", "is_final"),
    [
        *((stage, reply, False) for stage in STAGES for reply in ("421 closing", "451 later")),
        *((stage, "554 no", stage not in ("greeting", "ehlo")) for stage in STAGES),
        ("greeting", "<html>", False),
        ("greeting", "220 " + "x" * 9000, False),
        ("rcpt", "552 too many", False),
        ("rcpt", "550 5.2.2 mailbox full", False),
        ("end", "550 5.4.5 daily limit", False),
    ],
    ids=lambda value: str(value)[:20],
)
async def test_only_a_final_refusal_of_mail_waits_for_the_owner(tmp_path, stage, reply, is_final):
    async with mail_server() as server:
        box, server.replies = Box(tmp_path, mail=server.settings), {stage: reply}
        await box.alert()
        await box.after(10, 10, 10, 10)
        await box.restart()
        await box.after(21 * DAY)
        assert box.dispatcher.failures() and (server.connections == 1) == is_final
        server.replies = {}
        await box.after(60, 60)
        if is_final:
            assert not server.delivered
            box.dispatcher.note_test("mail", None)
            await box.after(0)
        assert server.delivered == ["a", "b"] and not box.dispatcher.failures()


@pytest.mark.tier("medium")
async def test_a_deferred_recipient_gets_each_alert_later_and_delays_no_other(tmp_path):
    async with mail_server() as server:
        box, server.replies = Box(tmp_path, mail=server.settings), {"rcpt to:<b": "450 later"}
        await box.alert()
        await box.after(15)
        await box.alert()
        await box.after(0)
        assert server.delivered == ["a", "a"] and box.dispatcher.failures()
        server.replies = {}
        await box.after(60)
        assert server.delivered == ["a", "a", "b", "b"] and not box.dispatcher.failures()


def attempts(outbox, minutes, is_accepted):
    """Return the alerts that are tried in a range of minutes."""
    tried = []
    for now_s in (60 * each for each in minutes):
        while (due := outbox.due(now_s)) is not None:
            tried.append(due)
            if is_accepted(due):
                outbox.sent(due)
            else:
                outbox.failed(due, "no", now_s, is_permanent=False, is_rejected=True)
    return tried


def test_an_alert_that_alone_is_rejected_blocks_no_other_and_is_no_lasting_problem():
    outbox, bad, good = Outbox(), event(1), event(2, kind=DISK_FULL)
    outbox.configure("on")
    outbox.add([bad, good], 0)
    assert attempts(outbox, range(60), lambda _: False).count(good) == 3
    stored = outbox.pack()
    assert attempts(outbox, range(60, 120), lambda _: False) and outbox.pack() == stored
    assert attempts(outbox, range(120, 600), lambda each: each is good) == [bad, good, bad]
    assert outbox.problem is None


def test_a_flapping_problem_displaces_no_alert_about_a_lasting_one():
    outbox, lasting = Outbox(), event(kind=DISK_FULL)
    flapping = [event(n, list(Transition)[n % 2]) for n in range(2 * UNSENT_MAX)]
    outbox.configure("on")
    outbox.add([lasting, *flapping], 0)
    attempts(outbox, [0], lambda _: False)
    assert attempts(outbox, [21 * DAY], bool) == [lasting, flapping[-1]]


@pytest.mark.tier("slow")
@pytest.mark.parametrize("name", FAILURES | BUG)
async def test_the_heartbeat_goes_on_after_an_outage(lone, hook, name):
    await lone.do("UpdateAlertSettings", {"heartbeat": {"url": hook.proxy.url}})
    service = started(lone)
    with outage(hook.proxy, (FAILURES | BUG)[name]):
        for _ in range(5):
            await after(86_400, lone, service)
        assert service.failures()
    hook.proxy.inject(respond(200, b"OK"))
    await after(300, lone, service)
    assert not service.failures()


async def test_an_unexpected_error_does_not_end_the_sending(lone, monkeypatch):
    monkeypatch.setattr(alert_service, "FOLLOW_SECONDS", 0.001)
    monkeypatch.setattr(alert_service, "AFTER_ERROR_SECONDS", 0)
    service, ticks = started(lone), []

    def tick():
        ticks.append(1)
        if len(ticks) == 1:
            raise RuntimeError("can't start new thread")

    monkeypatch.setattr(service, "tick", tick)
    async with in_background(service.run(bool)):
        await until_async(lambda: len(ticks) > 1)


@pytest.mark.parametrize("kind", [DECLARED["router_port_closed"], DECLARED["import_waiting"]])
def test_a_wait_is_a_problem_after_an_hour_and_stays_one_after_a_restart(kind):
    def found(seconds, *open_keys):
        job = loaded(outage=(seconds, "No."))
        seen = observing(imports=job, router_port=job.loaded)
        return [each for each in conditions(seen, open_keys) if each.kind is kind]

    (problem,) = found(OUTAGE_SECONDS)
    assert not found(OUTAGE_SECONDS - 1) and found(0, problem.key) == [problem]


@pytest.mark.parametrize("field", ["auto_update", "folder_jobs", "friends", "imports"])
async def test_a_service_that_could_not_start_is_a_problem_until_it_has(field):
    load = AsyncMock(side_effect=[OSError("Denied"), object()])
    service = Lazy(load, lambda: True)
    async with service.running(AsyncMock()):
        (problem,) = conditions(observing(**{field: service}))
        assert (problem.kind.name, problem.detail["reason"]) == ("service_not_started", "Denied")
        await service.get()
        service.loaded = None  # The stand-in has no conditions of its own.
        assert not conditions(observing(**{field: service}))
