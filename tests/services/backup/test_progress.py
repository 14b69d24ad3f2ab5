"""What a job shows while its packs are on their way, and what the status says of waiting jobs."""

import asyncio
from itertools import accumulate, pairwise

import pytest

from garage_lite.cli.local.backup_schedule import _state_rows
from garage_lite.core.health.backups import Progress
from garage_lite.core.limits import BACKUP_JOBS_MAX, MIB
from garage_lite.services.backup.check.verify import verify
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.read_progress import counting_reads
from garage_lite.services.backup.repository import pack
from garage_lite.services.backup.repository.backend import ROOT, BackupFailed
from garage_lite.services.backup.repository.traffic import Transfer, observing
from garage_lite.services.backup.schedule.priorities import Claim, Kind, Obstacle, obstacle_of
from garage_lite.services.backup.time_left import Meter
from tests.services.backup.round_trip import simulated
from tests.services.backup.schedules import (
    DAY,
    FRIEND,
    GENERATED,
    Box,
    fast_key_derivation,  # noqa: F401
    serving,
)
from tests.services.backup.world import BLOCK_BYTES, FOLDER, SimHost, content

PACK = pack.path_of(pack.Kind.DATA, bytes(32))


class Reports(list):
    def __call__(self, progress):
        self.append((asyncio.get_running_loop().time(), progress))

    def assert_even(self, phase):
        """The bytes grow at least every two seconds, and the counts follow them."""
        seen = [(at, each) for at, each in self if each.phase == phase and each.total_size]
        moves = [at for (_, old), (at, new) in pairwise(seen) if new.size > old.size]
        assert moves[-1] - moves[0] > 20
        assert max(b - a for a, b in pairwise([seen[0][0], *moves])) <= 2
        assert all(old.size <= new.size for (_, old), (_, new) in pairwise(seen))
        assert all(abs(100 * each.done / each.total - each.percent) < 12 for _, each in seen)
        assert seen[-1][1].percent == 100 and seen[-1][1].done == seen[-1][1].total


@pytest.mark.tier("medium")
@simulated
async def test_a_limited_run_and_verification_advance_within_a_pack():
    host, reports = SimHost(), Reports()
    location = Location(FOLDER, bandwidth="32K")
    async with host.running() as node:
        await node.put(a=content(1, 1_000_000 // BLOCK_BYTES))
        await node.back_up(reports, location)
    reports.assert_even("blocks")
    await verify(host, location, reports)
    reports.assert_even("verify")


@pytest.mark.tier("medium")
@simulated
async def test_a_resumed_first_backup_shows_its_share_of_the_whole(monkeypatch):
    def interrupt(progress):
        if progress.phase == "blocks" and progress.done >= 20:
            raise BackupFailed("the link is down")

    monkeypatch.setitem(pack.TARGET_BYTES, pack.Kind.DATA, 2 * BLOCK_BYTES)
    host, reports = SimHost(), Reports()
    async with host.running() as node:
        await node.put(a=content(1, 48))
        with pytest.raises(BackupFailed):
            await node.back_up(interrupt)
        copied = (await node.back_up(reports)).copied_blocks
    first = next(each for _, each in reports if each.phase == "blocks")
    assert (first.done, first.total) == (48 - copied, 48) and 45 < first.percent < 75


def test_a_repeated_transfer_and_a_root_add_no_bytes():
    seen = []
    with observing(seen.append):
        transfer = Transfer(PACK)
        for size in (10, 30, 10, 40):
            transfer.reach(size)
        Transfer(ROOT).reach(5)
    transfer.reach(50)
    assert seen == [10, 20, 0, 10]


def test_the_overhead_of_reads_does_not_add_up():
    seen = []
    with counting_reads(seen.append) as report:
        for number in range(500):
            report(Progress("restore", size=2 * MIB * number, total_size=1000 * MIB))
            Transfer(PACK).reach(2 * MIB + 65_536)
    assert max(each.pending_size for each in seen) < 3 * MIB and seen[-1].percent == 99


def test_the_time_left_appears_soon_after_a_burst_and_stays_through_jitter():
    rates = [100, 1200, *[100] * 13, *[20, 30, 10, 0, 0, 40, 250, 180, 100, 300, 150, 120] * 10]
    meter, estimates = Meter(Progress("blocks")), []
    for second, size in enumerate(accumulate(rates)):
        meter.update(Progress("blocks", size=1000 * size, total_size=10**8), second)
        estimates.append(meter.at(second).seconds_left)
    assert all(each and 650 < each < 1500 for each in estimates[14:])


@pytest.mark.tier("medium")
@simulated
async def test_a_slow_transfer_is_not_stalled_and_puts_off_no_alert_until_it_arrives():
    class Slow(Box):
        async def write(self, name, buffers):
            transfer = Transfer(name)
            for size in range(1000 * name.startswith("packs/")):
                transfer.reach(size)
                await asyncio.sleep(1)
            await super().write(name, buffers)

    host = SimHost()
    async with serving(host, Slow()) as (node, service):
        await node.put(a=content(1))
        await service.set_schedule(FRIEND, DAY, False, GENERATED)
        await asyncio.sleep(200)
        runner = service.dispatcher.runner(FRIEND)
        assert not runner.active.is_stalled(host.clock.monotonic_us() / 1e6)
        assert runner.progress.size > 100 and service.record.find(FRIEND).progressed_ms is None


def rows(**state):
    empty = {"lastGood": None, "lastError": None, "progress": None, "isOverdue": False}
    destination = {"pausedAt": None, "restoreProgress": None} | state
    return dict(_state_rows(empty | state, destination, None)[2:])


def test_only_a_job_that_something_keeps_from_starting_is_said_to_wait():
    check = Claim(Kind.CHECK, FRIEND, 0)
    runs = [Claim(Kind.RUN, f"/{number}", 0) for number in range(BACKUP_JOBS_MAX)]
    assert obstacle_of(check, runs[1:], 1) is None
    assert obstacle_of(check, runs, 1) is Obstacle.OTHER_DESTINATIONS
    assert obstacle_of(check, [Claim(Kind.RESTORE, "https://a/b", 0)], 1) is Obstacle.RESTORE
    assert obstacle_of(check, [Claim(Kind.COMMAND, FRIEND, 0)], 1) is Obstacle.COMMAND
    assert obstacle_of(check, [Claim(Kind.HEALING, FRIEND, 0)], 1) is Obstacle.HEALING
    assert rows(state="waiting", isRunning=True, waiting=None) == {}
    assert rows(state="waiting", isRunning=True, waiting={"job": "check", "reason": "restore"}) == {
        "Waiting:": "the daily check, because a file restore goes first"
    }
