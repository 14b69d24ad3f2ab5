"""A run is compared with the destination's free space before it sends data."""

import asyncio
import random

import pytest

from garage_lite.core.health.backups import ScheduleOptions
from garage_lite.services.backup.create import run
from garage_lite.services.backup.repository.backend import DestinationFull
from garage_lite.services.backup.repository.retention import Retention
from garage_lite.services.backup.schedule.sizes import space_factor
from tests.services.backup.round_trip import simulated
from tests.services.backup.schedules import DAY, HOUR, run_all, serving
from tests.services.backup.world import BLOCK_BYTES, FOLDER, SimHost, content


def small_disk(monkeypatch, host, size):
    def free_bytes(path, real=host.files.free_bytes):
        used = sum(map(host.files.file_size, packs(host)))
        return size - used if path.startswith("/usb") else real(path)

    monkeypatch.setattr(host.files, "free_bytes", free_bytes)


def packs(host):
    return [path for path in host.files.paths() if path.startswith(f"{FOLDER}/packs/")]


def text(blocks):
    return b"".join((b"%8d" % number) * (BLOCK_BYTES // 8) for number in range(blocks))


@pytest.mark.tier("medium")
@simulated
async def test_a_disk_that_is_too_small_is_never_filled(monkeypatch):
    host = SimHost()
    small_disk(monkeypatch, host, 20 * BLOCK_BYTES)
    async with serving(host) as (node, service):
        await node.put(a=content(1, 30), b=text(40))
        await service.set_schedule(FOLDER, DAY, False, ScheduleOptions())
        assert service.record.schedule.shortage == (70 * BLOCK_BYTES, 20 * BLOCK_BYTES)
        await asyncio.sleep(60)
        message = service.record.schedule.failure.message
        assert (
            "81.9 kB are free" in message and "at least 12" in message and "--leave-out" in message
        )
        assert not packs(host)
        await node.delete("a")
        await run_all(service)
        assert service.record.schedule.failure is None, "the compressed text fits"
        assert service.record.schedule.shortage == ()


@pytest.mark.tier("medium")
@pytest.mark.parametrize("sample", [16, 128])
@simulated
async def test_blocks_of_unknown_size_are_sampled(monkeypatch, sample):
    monkeypatch.setattr(run, "stored_size_in", lambda position: None)
    monkeypatch.setattr(run, "SAMPLE_BLOCKS", sample)
    host = SimHost()
    small_disk(monkeypatch, host, 8 * BLOCK_BYTES)
    async with host.running() as node:
        await node.put(a=text(30))
        await node.back_up()
        await node.put(b=content(1, 30))
        with pytest.raises(DestinationFull, match="needs at least"):
            await node.back_up()


@pytest.mark.parametrize("compressible", [0, 0.01, 0.05, 0.5, 0.95])
def test_a_sample_does_not_overestimate(compressible):
    chance = random.Random(1)
    for _ in range(20):
        sample = [float(chance.random() >= compressible) for _ in range(run.SAMPLE_BLOCKS)]
        assert 0.7 - compressible - 0.1 < run.lowest_mean(sample) <= 1 - compressible


def test_the_advice_follows_the_history():
    assert space_factor(Retention(), DAY) == space_factor(Retention(), HOUR) == 3.2
    assert space_factor(Retention(1, 0, 0, 0), DAY) == 1.5
    # 100 MB of which 2 % changed each day took 316 MB with this policy.
    assert space_factor(Retention(monthly=1), DAY, change=0.02) == 3.4
