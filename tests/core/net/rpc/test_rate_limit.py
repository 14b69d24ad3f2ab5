"""Tests what is sent on the links when there is more to send than bandwidth allows."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncIterator
from typing import Any, cast

import pytest

from garage_lite.core.cluster.block.sender import BlockSender
from garage_lite.core.limits import KIB, MIB
from garage_lite.core.net.rpc.rate_limit import STREAMED_BYTES_MAX, UplinkLimiter
from garage_lite.core.net.rpc.session import Session
from garage_lite.core.net.rpc.transport import Link
from garage_lite.core.wire.frames import WIDE_BODY_BYTES_MAX
from garage_lite.core.wire.mux import ReceiveBudget
from garage_lite.core.wire.send_queue import BULK, NORMAL, URGENT
from garage_lite.core.workers.runtime.variables import PEER_BANDWIDTH_MIN
from tests.core.blocks_on_disk import noise
from tests.core.cluster.block.block_cluster import block_cluster
from tests.sim.harness.loop import run
from tests.sim.harness.network import SimPeers


class Line:
    """A fake link that records each frame and its time, with a session that uses `uplink`."""

    def __init__(self, uplink: UplinkLimiter | None = None, *, writable: bool = True) -> None:
        self.writable = writable
        self.body_bytes_max = WIDE_BODY_BYTES_MAX
        self.closed: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.sent: list[tuple[float, bytes]] = []
        self.session = Session(cast(Link, self), True, {}, ReceiveBudget(MIB, 64 * MIB))
        self.session.uplink = uplink or self.session.uplink
        self.calls: list[asyncio.Task[Any]] = []

    def send(self, body: bytes) -> None:
        self.sent.append((asyncio.get_running_loop().time(), body))

    @property
    def total(self) -> int:
        return sum(len(body) for _, body in self.sent)

    def call(self, name: str, priority: int, payload: bytes = b"", stream: Any = None) -> None:
        call = self.session.call(name, payload, timeout=1e6, priority=priority, stream=stream)
        self.calls.append(asyncio.create_task(call))

    def when(self, name: str) -> float:
        """Return the time at which the frame that contains the named call was sent."""
        return next(time for time, body in self.sent if name.encode() in body)


async def blocks(taken: Counter[int], number: int) -> AsyncIterator[bytes]:
    """Yield a stream of 1 MiB, and count the consumed pieces in `taken`."""
    for _ in range(MIB // (64 * KIB)):
        taken[number] += 1
        yield bytes(64 * KIB)


def test_all_links_together_keep_to_the_rate() -> None:
    async def scenario() -> None:
        uplink = UplinkLimiter()
        uplink.rate = lambda: 100_000
        lines = [Line(uplink) for _ in range(3)]
        for line in lines:
            line.call("block", BULK, stream=blocks(Counter(), 0))
        for second in range(1, 31):
            await asyncio.sleep(1)
            assert abs(sum(line.total for line in lines) - 100_000 * second) <= 50_000
        shares = [line.total for line in lines]
        assert max(shares) - min(shares) <= 50_000
        uplink.rate = lambda: 0
        await asyncio.sleep(1.1)
        assert all(line.total > MIB for line in lines), "the limit was lifted, and nothing is stuck"

    run(scenario())


def test_priorities_hold_under_a_limit_and_what_is_urgent_never_waits() -> None:
    async def scenario() -> None:
        uplink = UplinkLimiter()
        uplink.rate = lambda: 20_000
        busy, other = Line(uplink), Line(uplink)
        for _ in range(3):
            busy.call("block", BULK, stream=blocks(Counter(), 0))
        await asyncio.sleep(10)
        now = asyncio.get_running_loop().time()
        for line in (busy, other):
            line.call("a ping", URGENT)
            line.call("a row", NORMAL)
        await asyncio.sleep(5)
        for line in (busy, other):
            assert line.when("a ping") - now < 0.001
            assert 0 < line.when("a row") - now < 1, "after the frame under way, before all others"
        spent = busy.total + other.total
        assert spent <= 15 * 20_000 + 20_000, (
            "what did not wait was counted, and took nothing along"
        )

    for seed in range(5):
        run(scenario(), seed)


@pytest.mark.tier("medium")
@pytest.mark.parametrize(("count", "times", "copies"), [(3, 1, 2), (16, 2, 2), (3, 1, 1)])
def test_blocks_get_through_at_the_least_rate_that_may_be_set(count, times, copies, monkeypatch):
    """Also checks more concurrent blocks at a slightly higher rate. One copy means forwarding."""
    if copies == 2:
        monkeypatch.setattr(BlockSender, "may_forward", lambda *_: False)

    async def scenario() -> None:
        async with block_cluster() as world:
            uplink = UplinkLimiter()
            uplink.rate = lambda: times * PEER_BANDWIDTH_MIN
            peers = world.node(0).cluster.peers
            assert isinstance(peers, SimPeers)
            for link in peers.links.values():
                assert link.session is not None
                link.session.uplink = uplink
            start = world.loop.time()
            await asyncio.gather(*(world.put(0, noise(n, MIB), n) for n in range(count)))
            assert world.loop.time() - start > 7 * copies * count / times

    run(scenario())


async def test_small_messages_of_one_moment_share_a_frame() -> None:
    line = Line()
    for number in range(50):
        line.call(f"row {number}", NORMAL)
    for _ in range(5):
        await asyncio.sleep(0)
    assert len(line.sent) == 1
    assert b"row 0" in line.sent[0][1] and b"row 49" in line.sent[0][1]


async def test_blocks_that_wait_for_a_slow_line_take_turns() -> None:
    line, taken = Line(writable=False), Counter[int]()
    for number in range(3):
        line.call("block", BULK, stream=blocks(taken, number))
    for _ in range(200):
        await asyncio.sleep(0)
    while line.session._outbox.queued_bytes:
        line.session._outbox.next_body(64 * KIB)
        line.session._room.set()
        for _ in range(5):
            await asyncio.sleep(0)
        assert abs(taken[1] - taken[2]) <= 1, taken
    assert taken.total() == 3 * MIB // (64 * KIB)


async def test_a_small_message_does_not_wait_until_blocks_have_made_room() -> None:
    line = Line(writable=False)
    for number in range(3):
        line.call("block", BULK, stream=blocks(Counter(), number))
    for _ in range(200):
        await asyncio.sleep(0)
    assert line.session._outbox.queued_bytes >= STREAMED_BYTES_MAX
    line.call("a row", NORMAL)
    for _ in range(5):
        await asyncio.sleep(0)
    assert b"a row" in line.session._outbox.next_body()
