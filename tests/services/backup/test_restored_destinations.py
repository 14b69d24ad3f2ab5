"""A restore says which backup destinations it brings back, and a new one soon is among them."""

import asyncio
import re
from functools import partial
from unittest.mock import Mock

import pytest

from garage_lite.core.health.backups import BackupRecord, BackupSchedule, ScheduleOptions
from garage_lite.web.console.wizard import restore
from garage_lite.web.i18n import translate
from tests.services.backup.round_trip import simulated
from tests.services.backup.schedules import (
    DAY,
    FRIEND,
    GENERATED,
    HOUR,
    Box,
    fast_key_derivation,  # noqa: F401
    run_all,
    serving,
)
from tests.services.backup.world import FOLDER, SimHost, content

pytestmark = pytest.mark.tier("medium")


async def notes(host):
    return " ".join((await host.new_machine().restore()).plan.notes)


@simulated
async def test_a_restore_says_that_no_destination_came_back():
    host = SimHost()
    async with host.running() as node:
        await node.back_up()
    assert "came back: none. Destinations and friends that were added after" in await notes(host)


@pytest.mark.parametrize("is_paused", [False, True])
@simulated
async def test_the_other_destinations_learn_of_a_new_one_unless_they_are_paused(is_paused):
    host = SimHost()
    async with serving(host, Box()) as (node, service):
        await node.put(a=content(1))
        await service.set_schedule(FOLDER, DAY, False, ScheduleOptions())
        await run_all(service)
        await service.set_paused(FOLDER, is_paused)
        await service.set_schedule(FRIEND, DAY, False, GENERATED)
        await asyncio.sleep(HOUR / 10)
    places = FOLDER if is_paused else f"{FOLDER}, {FRIEND}"
    assert f"came back: {places}. " in await notes(host)


def test_the_wizard_names_each_kind_of_destination_as_text():
    ctx, places = Mock(t=partial(translate, "en")), ("/usb/<b>", "https://s3.example/a", FRIEND)
    schedules = tuple(BackupSchedule(each, DAY, 0) for each in places)
    ctx.console.node.admin.services.backups.record = BackupRecord(schedules)
    assert re.findall("<li>(.*?)</li>", restore._destinations(ctx)) == [
        "Disk or folder /usb/&lt;b&gt;",
        "S3 server https://s3.example/a",
        "Friend: paul",
    ]
