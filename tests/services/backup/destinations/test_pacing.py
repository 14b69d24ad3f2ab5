"""Reads within bandwidth limits."""

import asyncio
from dataclasses import replace

import pytest

from garage_lite.core.block.pacing import TokenBucket
from garage_lite.core.health.backups import BackupSchedule
from garage_lite.core.tasks import gather_or_cancel, in_background
from garage_lite.services.backup.backends.pacing import paced
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.repository.backend import ROOT
from garage_lite.services.backup.repository.pack import Kind, path_of
from tests.services.backup.round_trip import simulated
from tests.services.backup.world import FOLDER, SimHost, content
from tests.sim.harness.loop import SimClock

PACK = path_of(Kind.DATA, bytes(32))
DATA = content(1, 256)[:1_000_000]
LIMITED = Location("https://example.com/backups", bandwidth="50K")


def now():
    return asyncio.get_running_loop().time()


class Server:
    address, is_offsite = LIMITED.address, True

    def __init__(self):
        self.requests = []

    async def read(self, name, offset, length):
        self.requests.append((now(), length))
        return DATA[offset : offset + length] if name in (PACK, ROOT) else None

    async def write(self, name, buffers):
        pass

    async def files(self, directory):
        for _ in range(3):
            yield [(PACK, 1)] * 1000


async def seconds_of(*work):
    start = now()
    await gather_or_cancel(work)
    return now() - start


def reading(location, server=None, length=1_000_000):
    return paced(server or Server(), location, SimClock()).read(PACK, 0, length)


@simulated
async def test_a_read_is_split_into_even_requests():
    server = Server()
    backend = paced(server, LIMITED, SimClock())
    assert await backend.read(PACK, 7, 2 * len(DATA)) == DATA[7:]
    times, lengths = zip(*server.requests, strict=True)
    assert set(lengths) == {50_000} and times[-1] - times[0] == pytest.approx(19, abs=0.5)
    assert await backend.read(path_of(Kind.INDEX, bytes(32)), 0, len(DATA)) is None
    server.requests.clear()
    assert await backend.read(ROOT, 0, 2 * len(DATA)) == DATA and len(server.requests) == 1


@simulated
async def test_each_direction_has_its_own_allowance_and_listings_count():
    backend = paced(Server(), LIMITED, SimClock())
    both = backend.read(PACK, 0, len(DATA)), backend.write(PACK, [DATA])
    assert await seconds_of(*both) == pytest.approx(20, abs=1.5)
    start = now()
    assert len([batch async for batch in backend.files("packs")]) == 3
    assert now() - start > 10


@simulated
async def test_jobs_share_a_limit_in_turns_and_browsing_goes_first():
    shared = replace(LIMITED, read_bucket=TokenBucket())
    assert await seconds_of(reading(shared), reading(shared)) == pytest.approx(39, abs=1)
    async with in_background(reading(shared)):
        assert 4 < await seconds_of(reading(shared, length=150_000)) < 8
        assert await seconds_of(reading(replace(shared, is_interactive=True))) == 0


@simulated
async def test_the_limit_of_the_node_applies_to_all_its_reads_until_it_is_lifted():
    rate, uplink = 50_000, TokenBucket()
    async with SimHost().running() as running:
        running.service.offsite_limits = [(lambda: rate, uplink)]
        first, second, folder = (
            running.service.location_of(BackupSchedule(address, 0, 0))
            for address in ("https://example.com/a", "friend:b", FOLDER)
        )
    assert await seconds_of(reading(folder)) == 0
    assert await seconds_of(reading(first), reading(second)) == pytest.approx(39, abs=1)
    assert uplink.wait_us(rate, 0) == 0
    task = asyncio.create_task(reading(first))
    await asyncio.sleep(3)
    rate = 0
    assert await seconds_of(asyncio.wait([task])) <= 1 and task.result() == DATA


@pytest.mark.tier("medium")
@simulated
async def test_verifying_and_restoring_keep_to_the_limit():
    host, limited = SimHost(), Location(FOLDER, bandwidth="20K")
    async with host.running() as running:
        await running.put(a=content(1, 50))
        await running.back_up()
    assert 5 < await seconds_of(host.verify(limited)) < 15
    assert 5 < await seconds_of(host.new_machine().restore(path=limited)) < 30
