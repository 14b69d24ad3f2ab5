"""Tests the alerts of a real appliance whose node does not start. Its waits are shortened."""

import asyncio
import json
import os
import sys

import pytest

from garage_lite.appliance.outages import CRASHES_MAX
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.fs.lock import locked
from garage_lite.services.alerts.destinations import Destinations
from garage_lite.services.alerts.dispatcher import Dispatcher
from garage_lite.system import SystemClock
from tests.e2e.appliance import Appliance
from tests.support.waiting import until_async
from tests.web.admin.health.receivers import webhook

pytestmark = pytest.mark.tier("slow")

HURRIED = """
import sys
from garage_lite import cli
from garage_lite.appliance import alerts, outages
alerts.TICK_SECONDS, outages.FAILED_SECONDS = 0.1, 1
outages.BLOCKED_SECONDS = outages.STEADY_SECONDS = 6
sys.exit(cli.main(sys.argv[1:]))
"""


def unplug(box):
    box.storage.rename(box.directory / "away")
    return lambda: (box.directory / "away").rename(box.storage)


def spoil_config(box):
    text = box.config.read_text()
    box.config.write_text("metadata_dir = [")
    return lambda: box.config.write_text(text)


def lose_config(box):
    text = box.config.read_text()
    box.config.unlink()
    return lambda: box.config.write_text(text)


def hang(box):
    """Opening a named pipe blocks like a disk that hangs after the start has tested it."""
    (key,) = box.storage.glob("*/node_key.pub")
    kept = key.rename(box.directory / "key")
    os.mkfifo(key, 0o600)
    return lambda: kept.replace(key)


@pytest.mark.parametrize(
    ("fault", "kind"),
    [
        (unplug, "start_failed"),
        (spoil_config, "start_failed"),
        (lose_config, "start_failed"),
        (hang, "node_stalled"),
    ],
)
async def test_the_owner_hears_of_an_outage_and_of_its_end(tmp_path, fault, kind):
    box = Appliance(tmp_path)
    box.program = (sys.executable, "-c", HURRIED)
    box._console_answers = lambda: True  # A blocked process does not answer.
    state = tmp_path / "state"

    def events():
        found = json.loads(box.cli("json-api", "ListClusterEvents"))
        return [each["turn"] for each in found if each["kind"] == kind]

    async with webhook() as hook:
        with box.running(lay_out=False, stop=False):
            await until_async(box.code_file.exists)
            box.set_up(finish=True)
            box.cli("json-api", "UpdateAlertSettings", json.dumps({"webhook": {"url": hook.url}}))
            box.stop()
            repair = fault(box)
            box.start()
            await until_async(lambda: hook.got)
            await until_async(lambda: kind in (state / "outage.json").read_text())
            await until_async(lambda: not (state / "alert-queue.json").exists())
            box.kill()
            repair()
            box.start()
            await until_async(lambda: len(hook.got) == 2)
            await until_async(lambda: asyncio.to_thread(events))
            assert events() == ["ended", "begun"]
    told = [json.loads(body)["event"] for _, body in hook.got]
    assert [(each["kind"], each["turn"]) for each in told] == [(kind, "begun"), (kind, "ended")]
    assert told[0]["detail"]["name"] == "home" and "s3cr3t" not in box.log.read_text()


async def test_a_service_that_can_not_get_its_lock_says_so_once(tmp_path):
    """The lock stands for a killed process that still waits for its disk."""
    words = ("-m", "garage_lite", "appliance", "--directory", str(tmp_path))
    environment = os.environ | {"NOTIFY_SOCKET": str(tmp_path / "notify")}
    async with webhook() as hook:
        dispatcher = Dispatcher(SystemClock())
        dispatcher.load(LocalFiles(), str(tmp_path), keeps_channels=True)
        dispatcher.configure(Destinations({"webhook": {"url": hook.url, "plain": True}}))
        dispatcher.save_now()
        with locked(str(tmp_path)):
            for _ in range(CRASHES_MAX + 2):
                process = await asyncio.create_subprocess_exec(
                    sys.executable, *words, env=environment
                )
                assert await process.wait() == 1
    ((_, text),) = hook.got
    assert "has stopped unexpectedly several times" in text
