"""Low voltage is read from a simulated sysfs, and causes one alert however often it returns."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from pathlib import Path
from unittest.mock import patch

import pytest

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.health.conditions import NodeObservation, Observations, conditions
from garage_lite.core.health.events import HealthEvent, Transition, new_events, still_open
from garage_lite.core.tasks import in_background
from garage_lite.core.workers.runtime.job_files import JobFiles
from garage_lite.server.undervoltage import VoltageWatcher
from garage_lite.web.admin.handlers.event_messages import sentence_of
from tests.disks.machine import HandClock
from tests.support.waiting import until_async

DAY = 24 * 3600
ALARM = "class/hwmon/hwmon1/in0_lcrit_alarm"
THROTTLED = "devices/platform/soc/soc:firmware/get_throttled"
RESET = "firmware/devicetree/base/chosen/power/power_reset"


class Board:
    def __init__(self, sysfs: Path) -> None:
        self.sysfs, self.clock = sysfs, HandClock()
        self.events: list[HealthEvent] = []
        self.restart()

    def restart(self) -> None:
        state = JobFiles(LocalFiles(), str(self.sysfs / "state"))
        self.watcher = VoltageWatcher(LocalFiles(), self.clock, state, str(self.sysfs))
        self.started_s = self.clock.seconds

    @contextlib.asynccontextmanager
    async def running(self, boot_id: str, *, stops: bool = True) -> AsyncIterator[None]:
        """Run a node after this start of the machine. Unless it `stops`, it writes nothing more."""
        self.show("../proc/sys/kernel/random/boot_id", boot_id.encode())
        self.restart()
        record = self.sysfs / "state/acknowledged.json"
        with patch.object(self.watcher, "check", wraps=self.watcher.check) as check:
            async with in_background(self.watcher.run()):
                await until_async(lambda: check.called)
                yield
                kept = None if stops else record.read_bytes()
        if kept:
            record.write_bytes(kept)

    async def turns(self) -> list[Transition]:
        return await asyncio.to_thread(self.after, 60)

    def show(self, name: str, content: bytes) -> None:
        (self.sysfs / name).parent.mkdir(parents=True, exist_ok=True)
        (self.sysfs / name).write_bytes(content)

    def after(self, seconds: float) -> list[Transition]:
        """Return the new events."""
        self.clock.seconds += seconds
        self.watcher.check()
        seen = Observations(
            "a",
            self.clock.seconds - self.started_s,
            (NodeObservation("a", "attic", True),),
            seconds_since_undervoltage=self.watcher.seconds_since_low(),
        )
        found = conditions(seen, set(still_open(self.events)))
        new = new_events(found, self.events, self.clock.now_ms(), seen)
        self.events += new
        return [each.turn for each in new]


@pytest.mark.parametrize(
    ("sensor", "low", "right"), [(ALARM, b"1\n", b"0\n"), (THROTTLED, b"50005\n", b"50000\n")]
)
def test_a_drop_every_night_is_one_problem(
    sensor: str, low: bytes, right: bytes, tmp_path: Path
) -> None:
    board = Board(tmp_path)
    assert board.after(1) == []  # The driver may be loaded later.
    if sensor == ALARM:
        board.show("class/hwmon/hwmon1/name", b"rpi_volt\n")
    for night in range(5):
        board.show(sensor, low)
        assert board.after(DAY / 2) == ([] if night else [Transition.BEGUN])
        board.show(sensor, right)
        assert board.after(DAY / 2) == []
    board.show(sensor, b"0\n")
    board.restart()
    assert board.after(2 * DAY) == []
    assert board.after(DAY) == [Transition.ENDED]
    assert sentence_of(board.events[0], "en") == "The supply voltage of attic has been too low."
    assert "trois jours" in sentence_of(board.events[1], "fr")


def test_a_drop_between_two_readings_counts_once(tmp_path: Path) -> None:
    board = Board(tmp_path)
    board.show(THROTTLED, b"50000\n")
    assert board.after(1) == [Transition.BEGUN]
    assert board.after(3 * DAY) == [Transition.ENDED]


def test_a_pi_5_that_was_switched_off_says_so_until_it_is_unplugged(tmp_path: Path) -> None:
    board = Board(tmp_path)
    board.show(RESET, b"\0\0\0\2")
    assert board.after(1) == [Transition.BEGUN] and board.after(30 * DAY) == []
    board.show(RESET, bytes(4))
    board.restart()
    assert board.after(3 * DAY) == [Transition.ENDED]


def test_other_alarms_are_not_low_voltage(tmp_path: Path) -> None:
    board = Board(tmp_path)
    board.show("class/hwmon/hwmon1/name", b"nct6775\n")
    board.show(ALARM, b"1\n")
    board.show(RESET, b"\0\0\0\x14")  # heat, and the watchdog
    for content in (b"e000e\n", b"", b"error"):
        board.show(THROTTLED, content)
        assert board.after(1) == []


@pytest.fixture
def pi_5(tmp_path: Path) -> Board:
    board = Board(tmp_path / "sys")
    board.show(RESET, b"\0\0\0\2")
    return board


async def test_an_acknowledged_reset_is_reported_again_only_after_the_power_was_lost(pi_5) -> None:
    async with pi_5.running("first", stops=False):
        assert await pi_5.turns() == [Transition.BEGUN]
        await pi_5.watcher.acknowledge()
    async with pi_5.running("first"):  # Only the node was killed.
        assert await pi_5.turns() == [Transition.ENDED]
    async with pi_5.running("second", stops=False):
        assert await pi_5.turns() == []
    async with pi_5.running("third"):
        assert await pi_5.turns() == [Transition.BEGUN]
    async with pi_5.running("fourth"):
        assert await pi_5.turns() == []


@pytest.mark.parametrize("is_damaged", [False, True])
async def test_a_cleared_bit_or_a_damaged_record_ends_the_acknowledgement(pi_5, is_damaged) -> None:
    async with pi_5.running("first"):
        await pi_5.turns()
        await pi_5.watcher.acknowledge()
        assert await pi_5.turns() == [Transition.ENDED]
    if is_damaged:
        pi_5.show("state/acknowledged.json", b"[1")
    else:
        pi_5.show(RESET, bytes(4))
        async with pi_5.running("second"):
            assert await pi_5.turns() == []
        pi_5.show(RESET, b"\0\0\0\2")
    async with pi_5.running("third"):
        assert await pi_5.turns() == [Transition.BEGUN]


@pytest.mark.parametrize("boot_id", ["first", "second"])
async def test_a_drop_after_an_acknowledged_one_is_reported(boot_id: str, tmp_path: Path) -> None:
    board = Board(tmp_path / "sys")
    board.show(THROTTLED, b"50000\n")
    async with board.running("first"):
        assert await board.turns() == [Transition.BEGUN]
        await board.watcher.acknowledge()
        assert await board.turns() == [Transition.ENDED]
    async with board.running(boot_id):
        if boot_id == "first":  # The firmware remembers a drop until the machine restarts.
            assert await board.turns() == []
            board.show(THROTTLED, b"50005\n")
        assert await board.turns() == [Transition.BEGUN]
    assert not (board.sysfs / "state/acknowledged.json").exists()
