"""A memory budget shared by all request and response bodies, which slow clients cannot monopolize.

When the first bytes of a block arrive, the stream reserves memory for the rest of the block.
Reservations are granted in FIFO order. Fast clients then fill whole blocks, while the others are
held back by TCP backpressure.

A stream may not keep memory indefinitely while it waits for its client. Once other streams have
waited for `reclaim_after_s`, slow streams lose the unused part of their reservations. If that is
not enough, the largest must release what they hold: an upload stores a shorter block, and a
download drops its block and fetches it again later. All memory is thus either in flight to disk or
reclaimable, so no number of streams can deadlock.

Streams that have been completely idle for that long, such as a paused video, release their memory
as soon as any stream waits. Enough is reclaimed from them at once to satisfy all waiters.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Sequence
from itertools import accumulate
from typing import Final, NamedTuple

PATIENCE_S: Final = 0.5
"""How long a stream may spend on one block while other streams wait for memory."""


class _Waiter(NamedTuple):
    hold: Hold
    chunk: int
    room: int
    since: float
    granted: asyncio.Future[None]

    def amount(self, total: int, *, modest: bool) -> int:
        """Return the free bytes needed for the rest of the block or, if `minimal`, only for the
        pending chunk."""
        used = self.hold.used
        goal = used + self.chunk if modest else min(used + self.room, total)
        return max(goal, used + self.chunk) - self.hold.reserved


class Hold:
    """One stream's share of the budget. Created by `MemoryBudget.reservation`, and must be
    closed."""

    __slots__ = ("_budget", "let_go", "moved_at", "reserved", "since", "used")

    def __init__(self, budget: Budget, let_go: Callable[[], None]) -> None:
        self._budget = budget
        self.let_go = let_go
        """Callback that makes the stream release, now or soon, the memory of its unfinished
        block."""
        self.reserved = 0
        self.used = 0
        self.since = 0.0
        """Event loop time at which the current reservation began."""
        self.moved_at = 0.0

    def moves(self) -> None:
        """Record activity: the client has sent or received data, or has just become able to."""
        self.moved_at = asyncio.get_running_loop().time()

    async def take(self, chunk: int, room: int) -> None:
        """Account for `chunk` more bytes, reserving up to `room` (the rest of the block) at once.

        Waits in FIFO order if too little memory is free. A request larger than the whole budget is
        capped to the budget.
        """
        self.moves()
        await self._budget.grant(self, chunk, max(chunk, room))

    def try_take(self, chunk: int) -> bool:
        """Like `acquire`, but return False instead of waiting or overtaking a waiter."""
        return self._budget.grant_now(self, chunk, chunk)

    def leave(self, size: int) -> int:
        """Detach `size` bytes that are being stored and no longer belong to the stream.

        Return the amount to pass to `MemoryBudget.release_detached` once they are stored.
        """
        amount = min(size, self.reserved)
        self.reserved -= amount
        self.used = min(max(0, self.used - size), self.reserved)
        self.since = asyncio.get_running_loop().time()
        self._budget.leaving += amount
        return amount

    def trim(self) -> None:
        """Release the memory that is reserved but unused."""
        excess = self.reserved - self.used
        self.reserved = self.used
        if excess:
            self._budget.release(excess)

    def drop(self) -> None:
        """Release all memory at once. The reservation can be used again."""
        self.used = 0
        self.trim()

    def close(self) -> None:
        self.drop()
        self._budget.forget(self)
        # break the reference cycle with the stream, which only the garbage collector would free
        self.let_go = _holds_nothing


def _holds_nothing() -> None:
    """Do nothing. A closed reservation has no memory to release."""


class Budget:
    """A budget of `total` bytes, shared by all reservations."""

    def __init__(self, total: int, patience_s: float = PATIENCE_S) -> None:
        self.total = total
        self.free = total
        self.leaving = 0
        """Bytes in flight to disk. They will be released without being reclaimed."""
        self._patience_s = patience_s
        self._holds: set[Hold] = set()
        self._waiters: deque[_Waiter] = deque()
        self._timer: asyncio.TimerHandle | None = None
        self._serving = False

    def hold(self, let_go: Callable[[], None]) -> Hold:
        hold = Hold(self, let_go)
        self._holds.add(hold)
        return hold

    @property
    def holds(self) -> int:
        """Number of open reservations."""
        return len(self._holds)

    def forget(self, hold: Hold) -> None:
        self._holds.discard(hold)

    def grant_now(self, hold: Hold, chunk: int, room: int) -> bool:
        """Grant the request if it is already reserved, or if all of it is free and no stream is
        waiting."""
        chunk = min(chunk, self.total)
        if hold.used + chunk > hold.reserved:
            more = min(hold.used + room, self.total) - hold.reserved
            if self._waiters or self.free < more or more <= 0:
                return False
            self._reserve(hold, more)
        hold.used += chunk
        return True

    async def grant(self, hold: Hold, chunk: int, room: int) -> None:
        if self.grant_now(hold, chunk, room):
            return
        loop = asyncio.get_running_loop()
        chunk = min(chunk, self.total)
        waiter = _Waiter(hold, chunk, room, loop.time(), loop.create_future())
        self._waiters.append(waiter)
        if self._timer is None:
            self._timer = loop.call_later(self._patience_s, self._lose_patience)
        self._serve()
        self._take_from_still()
        try:
            await waiter.granted
        except asyncio.CancelledError:
            if waiter in self._waiters:
                self._waiters.remove(waiter)
            self._serve()
            raise

    def give(self, amount: int) -> None:
        """Release the amount returned by `Reservation.detach`, after its data has been stored."""
        self.leaving -= amount
        self.release(amount)

    def release(self, amount: int) -> None:
        self.free += amount
        self._serve()

    def _reserve(self, hold: Hold, amount: int) -> None:
        hold.moves()
        if not hold.reserved:
            hold.since = hold.moved_at
        hold.reserved += amount
        self.free -= amount

    def _serve(self, slow: Sequence[Hold] = ()) -> None:
        """Grant memory to waiters, and reclaim memory if they cannot proceed.

        Memory is reclaimed from the `slow` reservations, or from the waiters themselves if no other
        stream could ever release any.
        """
        if self._serving:
            return
        self._serving = True
        try:
            self._grant_waiting(modest=bool(slow))
            if self._waiters and (slow or self._stuck()):
                self._take_back(slow or list(self._holds))
        finally:
            self._serving = False

    def _grant_waiting(self, modest: bool) -> None:
        """Grant memory to waiters in FIFO order.

        If `minimal` is true and the first waiter's whole block does not fit, it gets memory for its
        pending chunk only.
        """
        while self._waiters:
            waiter = self._waiters[0]
            amount = waiter.amount(self.total, modest=False)
            if self.free < amount and modest:
                amount = waiter.amount(self.total, modest=True)
            if self.free < amount:
                return
            modest = False
            self._waiters.popleft()
            self._reserve(waiter.hold, amount)
            waiter.hold.used += waiter.chunk
            if not waiter.granted.done():
                waiter.granted.set_result(None)

    def _stuck(self) -> bool:
        """Return whether all memory is held by streams that are waiting for more."""
        if self.leaving:
            return False
        waiting = {waiter.hold for waiter in self._waiters}
        return all(hold in waiting for hold in self._holds if hold.reserved)

    def _take_back(self, holds: Sequence[Hold]) -> None:
        for hold in holds:
            hold.trim()
        self._grant_waiting(modest=True)
        if not self._waiters:
            return
        needed = self._waiters[0].amount(self.total, modest=True)
        for hold in sorted(holds, key=lambda hold: hold.used, reverse=True):
            if self.free + self.leaving >= needed:
                return
            hold.let_go()

    def _take_from_still(self) -> None:
        """Reclaim as much as all waiters need from idle streams, largest first."""
        before = asyncio.get_running_loop().time() - self._patience_s
        still = {hold for hold in self._holds if hold.reserved and hold.moved_at <= before}
        if still:
            still -= {waiter.hold for waiter in self._waiters}
        for hold in sorted(still, key=lambda hold: (-hold.used, hold.moved_at)):
            needed = (waiter.amount(self.total, modest=False) for waiter in self._waiters)
            if all(total <= self.free + self.leaving for total in accumulate(needed)):
                return
            hold.trim()
            if self._waiters:
                hold.let_go()

    def _lose_patience(self) -> None:
        """Reclaim memory from slow streams if the first waiter has waited long enough."""
        loop = asyncio.get_running_loop()
        now = loop.time()
        self._timer = None
        self._take_from_still()
        if self._waiters and now - self._waiters[0].since >= self._patience_s:
            self._serve([hold for hold in self._holds if now - hold.since >= self._patience_s])
        if self._waiters:
            self._timer = loop.call_later(self._patience_s / 2, self._lose_patience)
