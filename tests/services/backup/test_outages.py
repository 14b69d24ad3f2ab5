"""Reads that wait while a destination can't be reached."""

import asyncio

import pytest

from garage_lite.services.backup.backends.waiting import LONGEST_PAUSE_SECONDS, WaitingBackend
from garage_lite.services.backup.location import Waiting
from garage_lite.services.backup.repository.backend import (
    BackupFailed,
    DestinationUnreachable,
    NotRecognized,
    ReadRefused,
)
from tests.services.backup.packs import Offsite
from tests.services.backup.round_trip import simulated

WEEK_SECONDS = 7 * 86_400


class Unreliable(Offsite):
    """`fail` receives the name of each file that is read or listed, and may raise."""

    def __init__(self, **content):
        super().__init__()
        self.content.update(content)
        self.fail = lambda name: None

    def fail_for(self, seconds, error=None, only=None):
        time = asyncio.get_running_loop().time
        end = time() + seconds

        def fail(name):
            if time() < end and only in (None, name):
                raise error or DestinationUnreachable("The link is down.")

        self.fail = fail

    async def read(self, name, offset, length):
        self.fail(name)
        return await super().read(name, offset, length)

    async def files(self, directory):
        async for batch in super().files(directory):
            for file in batch:
                self.fail(file[0])
                yield [file]


async def answered():
    place, told = Unreliable(a=b"one", b=b"two"), []
    backend = WaitingBackend(place, Waiting(told.append))
    assert await backend.read("a", 0, 9) == b"one"
    return place, backend, told


@pytest.mark.parametrize("kind", [DestinationUnreachable, ReadRefused])
@simulated
async def test_a_read_outlasts_an_outage_and_says_why_it_waits(kind):
    place, backend, told = await answered()
    place.fail_for(3600, kind("It is down."))
    async with asyncio.timeout(3601 + LONGEST_PAUSE_SECONDS):
        assert await backend.read("b", 0, 9) == b"two"
    assert told == ["It is down.", ""]


@simulated
async def test_only_a_job_that_continues_waits_at_the_start():
    place = Unreliable(a=b"one")
    place.fail_for(100)
    with pytest.raises(DestinationUnreachable):
        await WaitingBackend(place, Waiting(print)).read("a", 0, 9)
    assert await WaitingBackend(place, Waiting(print, from_start=True)).read("a", 0, 9) == b"one"


@pytest.mark.parametrize(("error", "seconds"), [(BackupFailed, 0.1), (NotRecognized, 20)])
@simulated
async def test_an_error_that_lasts_ends_the_wait(error, seconds):
    place, backend, _ = await answered()
    place.fail_for(WEEK_SECONDS, error("No."))
    with pytest.raises(error):
        async with asyncio.timeout(seconds):
            await backend.read("b", 0, 9)


@simulated
async def test_a_file_that_the_destination_cannot_read_counts_as_damaged():
    place, backend, told = await answered()
    place.fail_for(WEEK_SECONDS, ReadRefused("Its disk fails."), only="b")
    async with asyncio.timeout(60):
        assert await backend.read("b", 0, 9) == b""
    async with asyncio.timeout(0.1):
        assert await backend.read("b", 1, 2) == b""
    assert told[-1] == ""


@simulated
async def test_a_listing_outlasts_an_outage():
    place, backend, _ = await answered()
    place.content |= {"d/1": b"", "d/2": b""}
    place.fail_for(100, only="d/2")
    assert {name async for batch in backend.files("d") for name, _ in batch} == {"d/1", "d/2"}


@simulated
async def test_a_disk_that_has_dropped_out_or_was_swapped_has_lost_no_file():
    place, backend, told = await answered()
    place.is_offsite = backend.is_offsite = False
    assert await backend.read("lost", 0, 9) is None and not told
    content, place.content = place.content, {}
    asyncio.get_running_loop().call_later(100, place.content.update, content)
    assert await backend.read("b", 0, 9) == b"two" and "same disk" in told[0]
