"""Tests the alerts that an appliance sends from its own directory, with time passed by hand."""

import asyncio
import json
from dataclasses import replace

import pytest
import pytest_asyncio

from garage_lite.appliance.alerts import ApplianceAlerts
from garage_lite.appliance.outages import CRASHES_MAX, Phase
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.health.conditions import BLOCKS_DAMAGED, METADATA_FAILED
from garage_lite.core.health.events import HealthEvent, Transition
from garage_lite.core.health.kinds import HealthCondition
from garage_lite.core.text.message import said
from garage_lite.services.alerts.destinations import Destinations
from garage_lite.system import SystemClock
from tests.disks.faulty_files import FaultyFiles
from tests.web.admin.health.receivers import webhook


class Box:
    """An appliance's directory, and the alerts of its current process."""

    def __init__(self, directory, hook):
        self.directory, self.hook, self.files = directory, hook, FaultyFiles(LocalFiles())
        self.card = self.files.disk(directory)
        channels = {"webhook": {"url": hook.url, "plain": False}}
        self.destinations = Destinations(channels, "fr", "Famille", "ab" * 32, "grenier")

    async def start(self, *, stops_cleanly=False):
        """Replace the process. The new one is watched only by `spend`."""
        self.alerts = ApplianceAlerts(self.files, str(self.directory), SystemClock(), "host")
        stopping = asyncio.Event()
        async with self.alerts.watching(stopping):
            if stops_cleanly:
                stopping.set()
        await self.alerts.flush()

    async def spend(self, seconds, phase, is_responsive=True):
        self.alerts.status = lambda: (
            phase,
            said(t"{'/srv/disk'} is gone. Was its disk unplugged?"),
        )
        self.alerts.tick(seconds, is_responsive=is_responsive)
        await self.alerts.dispatcher.deliver()
        await self.alerts.flush()

    def told(self):
        events = [json.loads(body)["event"] for _, body in self.hook.got]
        return [(each["kind"], each["turn"]) for each in events]

    def recorded(self):
        return [(e.about.kind.name, e.turn.value) for e in self.alerts.dispatcher.unrecorded()]


@pytest_asyncio.fixture
async def box(tmp_path):
    async with webhook() as hook:
        box = Box(tmp_path, hook)
        await box.start()
        box.alerts.dispatcher.configure(box.destinations)
        await box.spend(90, Phase.RUNNING)
        await box.start()
        yield box


@pytest.mark.parametrize(
    ("phase", "is_responsive", "seconds", "kind"),
    [
        (Phase.FAILED, True, 90, "start_failed"),
        (Phase.STARTING, True, 180, "start_slow"),
        (Phase.STARTING, False, 30, "node_stalled"),
        (Phase.RUNNING, False, 30, "node_stalled"),
    ],
)
async def test_an_outage_is_told_once_across_restarts(box, phase, is_responsive, seconds, kind):
    await box.spend(seconds - 1, phase, is_responsive)
    assert box.told() == []
    await box.spend(1, phase, is_responsive)
    assert box.told() == [(kind, "begun")]
    assert json.loads(box.hook.got[0][1])["text"].startswith("[Famille] grenier n")
    for _ in range(CRASHES_MAX + 1):
        await box.start()
        await box.spend(1000, phase, is_responsive)
    await box.spend(2, Phase.RUNNING)
    assert len(box.told()) == (2 if is_responsive else 1)
    await box.spend(90, Phase.RUNNING)
    assert box.told() == box.recorded() == [(kind, "begun"), (kind, "ended")]


async def test_a_late_disk_a_job_and_requested_restarts_cause_no_alert(box):
    await box.spend(60, Phase.FAILED)
    await box.spend(10, Phase.RUNNING)
    for _ in range(CRASHES_MAX + 1):
        await box.start(stops_cleanly=True)
    await box.spend(86_400, Phase.MAINTENANCE)
    await box.spend(60, Phase.STARTING)
    await box.spend(90, Phase.RUNNING)
    assert box.told() == box.recorded() == []


async def test_a_crash_loop_is_told_before_the_next_start(box):
    for _ in range(CRASHES_MAX):
        await box.spend(10, Phase.RUNNING)
        assert box.told() == []
        await box.start()
    assert box.told() == [("node_crashing", "begun")]
    await box.spend(10, Phase.RUNNING)
    await box.start()
    await box.spend(90, Phase.RUNNING)
    assert box.told() == [("node_crashing", "begun"), ("node_crashing", "ended")]


@pytest.mark.parametrize(("minutes_ago", "alerts"), [(1, 1), (60, 3)])
async def test_an_outage_that_a_disk_alert_explains_is_only_recorded(box, minutes_ago, alerts):
    about = HealthCondition(METADATA_FAILED, "ab" * 32)
    event = HealthEvent(SystemClock().now_ms() - minutes_ago * 60_000, Transition.BEGUN, about)
    box.alerts.dispatcher.add(announce=[event], record=[event])
    await box.alerts.flush()
    for phase in (Phase.FAILED, Phase.RUNNING):
        await box.start()
        await box.spend(90, phase)
    assert box.told()[0] == ("metadata_failed", "begun") and len(box.told()) == alerts
    assert box.recorded()[1:] == [("start_failed", "begun"), ("start_failed", "ended")]


async def test_a_message_is_retried_by_the_next_process(box):
    box.hook.status = 503
    await box.alerts.tell(BLOCKS_DAMAGED, count=2)
    await box.spend(0, Phase.STARTING)
    box.hook.status, box.hook.got = 200, []
    await box.start()
    await box.spend(0, Phase.STARTING)
    assert box.told() == box.recorded() == [("blocks_damaged", "noticed")]


async def test_a_read_only_card_stops_no_alert_and_is_written_later(box):
    box.card.is_read_only = True
    await box.spend(90, Phase.FAILED)
    box.card.recover()
    await box.spend(2, Phase.FAILED)
    await box.start()
    await box.spend(90, Phase.FAILED)
    assert box.told() == [("start_failed", "begun")]


@pytest.mark.parametrize("content", ["", "[1]", '{"starts": "x", "outage": 1, "webhook": [1]}'])
async def test_damaged_state_files_stop_no_alert(box, content):
    for name in ("outage.json", "alert-queue.json"):
        (box.directory / name).write_text(content)
    await box.start()
    await box.spend(90, Phase.FAILED)
    assert box.told() == [("start_failed", "begun")]


@pytest.mark.parametrize("is_reset", [False, True])
async def test_the_copy_is_private_and_goes_with_the_channels(box, is_reset):
    assert (box.directory / "alert-channels.json").stat().st_mode & 0o777 == 0o600
    await box.spend(90, Phase.RUNNING)
    calls = box.card.device_calls
    box.alerts.dispatcher.configure(box.destinations)
    await box.spend(3600, Phase.RUNNING)
    assert box.card.device_calls == calls
    if not is_reset:
        box.alerts.dispatcher.configure(replace(box.destinations, channels={}))
    await box.spend(2, Phase.NOT_SET_UP if is_reset else Phase.RUNNING)
    assert list(box.directory.iterdir()) == []
