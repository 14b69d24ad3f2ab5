"""Tests that parts which are sent at once are stored one after another, and never wait for long."""

import asyncio
import itertools

import pytest

from garage_lite.core.errors import BadDigest
from garage_lite.core.limits import MIB
from garage_lite.core.store.multipart.turns import PartTurns
from tests.core.blocks_on_disk import named
from tests.core.store.multipart.uploads import create, store_part
from tests.core.store.world import BLOCK, pattern
from tests.sim.harness.loop import run
from tests.support.objects import Bytes

UPLOAD, CHUNKS = bytes(16), 32


class Link:
    """The body of a part of 8 MiB, whose client sends `rate` bytes a second."""

    def __init__(self, rate):
        self.chunks_left, self.seconds = CHUNKS, MIB / 4 / rate

    async def read(self):
        if not self.chunks_left:
            return b""
        self.chunks_left -= 1
        await asyncio.sleep(self.seconds)
        return bytes(MIB // 4)


def starts(*rates, storing=0.0, syncing=0.0, uploads=None):
    """Return when the parts begin. The node takes `storing` seconds for each chunk."""
    turns = PartTurns()

    async def receive(rate, upload):
        time = asyncio.get_running_loop().time
        sent = time()
        async with turns.in_turn(upload, Link(rate)) as body:
            began = time()
            for _ in range(CHUNKS):
                assert await body.read()
                await asyncio.sleep(storing)
            assert not await body.read()
            await asyncio.sleep(syncing)
        return began - sent

    async def receive_all():
        return await asyncio.gather(
            *map(receive, rates, uploads or [UPLOAD] * len(rates), strict=True)
        )

    found = run(receive_all())
    assert not turns._locks
    return sorted(found)


def test_a_part_begins_with_the_last_byte_of_the_one_before():
    assert starts(*[32 * MIB] * 3, syncing=1) == pytest.approx([0, 0.25, 0.5], abs=0.01)


def test_other_uploads_do_not_wait():
    assert starts(32 * MIB, 32 * MIB, uploads=[b"a" * 16, b"b" * 16]) == [0, 0]


@pytest.mark.parametrize("rate", [1000, 1_250_000, 6_250_000, 12_500_000])
def test_a_slow_client_soon_lets_the_next_part_begin(rate):
    assert starts(rate, rate)[1] <= 0.2


def test_a_client_that_stops_after_a_fast_start_lets_the_next_part_begin():
    async def test():
        turns, link, time = PartTurns(), Link(1000 * MIB), asyncio.get_running_loop().time
        async with turns.in_turn(UPLOAD, link) as body:
            for _ in range(CHUNKS - 1):
                await body.read()
            link.seconds, stopped = 60, time()
            reading = asyncio.create_task(body.read())
            async with turns.in_turn(UPLOAD, Link(MIB)):
                assert time() - stopped == pytest.approx(0.1, abs=0.01)
            await reading

    run(test())


def test_a_slow_disk_keeps_the_order_and_a_hung_one_holds_no_part_for_long():
    assert starts(*[1000 * MIB] * 2, storing=0.1)[1] == pytest.approx(3.2, abs=0.05)
    assert starts(*[1000 * MIB] * 3, storing=30) == pytest.approx([0, 5, 5], abs=0.01)


async def test_the_blocks_of_parts_that_are_sent_at_once_stay_together(w, monkeypatch):
    monkeypatch.setattr("garage_lite.core.store.multipart.turns.PAUSE_SECONDS_MAX", 60)
    upload, parts = await create(w), [pattern(60 * BLOCK, seed) for seed in range(4)]
    await asyncio.gather(*(store_part(w, upload, n, part) for n, part in enumerate(parts, 1)))
    blocks = [part[at : at + BLOCK] for part in parts for at in range(0, len(part), BLOCK)]
    places = [w.files.index.location(named(block)) for block in blocks]
    jumps = sum(one.end != following.offset for one, following in itertools.pairwise(places))
    assert jumps <= 24, "only near the ends of the parts, and not after each batch of four"


async def test_a_part_that_fails_or_is_cancelled_passes_its_turn_on(w, monkeypatch):
    monkeypatch.setattr("garage_lite.core.store.multipart.turns.WAIT_SECONDS_MAX", 3600)
    monkeypatch.setattr("garage_lite.core.store.multipart.turns.PAUSE_SECONDS_MAX", 3600)
    upload, stalled, content = await create(w), Bytes(bytes(BLOCK)), pattern(3 * BLOCK)
    stalled.read = asyncio.Event().wait
    bodies = [stalled, Bytes(content), Bytes(content, expected={"MD5": bytes(16)}), Bytes(content)]
    parts = [asyncio.create_task(store_part(w, upload, n, b)) for n, b in enumerate(bodies, 1)]
    await asyncio.sleep(0.05)
    assert not any(body.asked for body in bodies)
    parts[1].cancel()
    parts[0].cancel()
    assert (await parts[3]).size == len(content)
    with pytest.raises(BadDigest):
        await parts[2]
