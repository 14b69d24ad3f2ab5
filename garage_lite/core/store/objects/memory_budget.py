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

A stream that has paused with almost none of its reservation used loses the unused part much sooner.
Otherwise a few dozen slow uploads would keep the whole budget reserved and empty.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from itertools import accumulate
from typing import Final, NamedTuple
from weakref import ref

RECLAIM_AFTER_S: Final = 0.5
"""How long a stream may spend on one block while other streams wait for memory."""
_RETURNING_WAITERS_MAX: Final = 8
"""Places in the queue for streams that lost their memory for being slow."""
_TRIM_DIVISOR: Final = 16
"""A stream that has filled less than this fraction (1/n) of its latest grant may pause for the same
fraction of `reclaim_after_s`."""
_TRIM_ITERATIONS: Final = 4
"""A stream whose bytes have arrived takes them within this many iterations of the event loop. On a
busy node that is longer than the pause, and trimming it would lead to short blocks."""

task_reservation: Final[ContextVar[ref[Reservation] | None]] = ContextVar("memory", default=None)
"""The reservation that the current task is filling. Its connection may receive that much."""


class _Waiter(NamedTuple):
    reservation: Reservation
    chunk: int
    room: int
    since: float
    granted: asyncio.Future[None]

    def amount(self, total: int, *, minimal: bool) -> int:
        """Return the free bytes needed for the rest of the block or, if `minimal`, only for the
        pending chunk."""
        used, chunk = self.reservation.used, min(self.chunk, total)
        goal = used + chunk if minimal else min(used + self.room, total)
        return max(goal, used + chunk) - self.reservation.reserved


class Reservation:
    """One stream's share of the budget. Created by `MemoryBudget.reservation`, and must be
    closed."""

    def __init__(self, budget: MemoryBudget, let_go: Callable[[], None]) -> None:
        self._budget = budget
        self.let_go = let_go
        """Callback that makes the stream release, now or soon, the memory of its unfinished
        block."""
        self.reserved = 0
        self.used = 0
        self.used_before = 0
        """The value of `used` before the latest grant."""
        self.since = 0.0
        """Event loop time at which the current reservation began."""
        self.moved_at = 0.0

    def touch(self) -> None:
        """Record activity: the client has sent or received data, or has just become able to."""
        self.moved_at = asyncio.get_running_loop().time()

    async def acquire(self, chunk: int, room: int) -> None:
        """Account for `chunk` more bytes, reserving up to `room` (the rest of the block) at once.

        Waits in FIFO order if too little memory is free. A request larger than the whole budget is
        capped to the budget.
        """
        self.touch()
        task_reservation.set(ref(self))
        await self._budget.grant(self, chunk, max(chunk, room))

    async def acquire_again(self, size: int) -> None:
        """Like `acquire`, for a stream that had to release these bytes because it was slow."""
        await self._budget.grant_again(self, size)

    def try_acquire(self, chunk: int) -> bool:
        """Like `acquire`, but return False instead of waiting or overtaking a waiter."""
        return self._budget.grant_now(self, chunk, chunk)

    def detach(self, size: int) -> int:
        """Detach `size` bytes that are being stored and no longer belong to the stream.

        Return the amount to pass to `MemoryBudget.release_detached` once they are stored.
        """
        amount = min(size, self.reserved)
        self.reserved -= amount
        self.used = min(max(0, self.used - size), self.reserved)
        self.since = asyncio.get_running_loop().time()
        self._budget.detached += amount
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
        self._budget.unregister(self)
        # break the reference cycle with the stream, which only the garbage collector would free
        self.let_go = _release_nothing


def _release_nothing() -> None:
    """Do nothing. A closed reservation has no memory to release."""


class MemoryBudget:
    """A budget of `total` bytes, shared by all reservations."""

    def __init__(self, total: int, reclaim_after_s: float = RECLAIM_AFTER_S) -> None:
        self.total = total
        self.free = total
        self.detached = 0
        """Bytes in flight to disk. They will be released without being reclaimed."""
        self._reclaim_after_s = reclaim_after_s
        self._reservations: dict[Reservation, None] = {}
        """In the order of their opening, so that ties do not depend on addresses in memory."""
        self.reservation_count = 0
        """Number of open reservations. It is no property, because each sent piece reads it."""
        self._waiters: deque[_Waiter] = deque()
        self._timer: asyncio.TimerHandle | None = None
        self._returning = asyncio.Semaphore(_RETURNING_WAITERS_MAX)
        self._held_back = 0
        """Number of streams that are waiting for `_returning`."""
        self._trim_timer: asyncio.TimerHandle | None = None
        self._serving = False
        self._wanted = self._lent = self._keep = 0

    @contextmanager
    def lending(self, amount: int, keep: int) -> Iterator[None]:
        """Make `total` smaller for the sake of other work, but not smaller than `keep`.

        Memory that streams hold is taken when they release it, so nothing waits for this.
        """
        self._wanted += amount
        self._keep = keep
        self.release(0)
        try:
            yield
        finally:
            self._wanted -= amount
            self.release(0)

    def _lend(self) -> None:
        change = min(self._wanted - self._lent, self.free, max(0, self.total - self._keep))
        self._lent += change
        self.total -= change
        self.free -= change

    def reservation(self, let_go: Callable[[], None]) -> Reservation:
        reservation = Reservation(self, let_go)
        self._reservations[reservation] = None
        self.reservation_count = len(self._reservations)
        return reservation

    @property
    def fair_share(self) -> int:
        """Bytes that every open stream can hold at once while leaving as much for a new one."""
        return self.total // (len(self._reservations) + 1)

    @property
    def waiter_count(self) -> int:
        """Number of streams that are waiting for memory."""
        return len(self._waiters) + self._held_back

    def unregister(self, reservation: Reservation) -> None:
        self._reservations.pop(reservation, None)
        self.reservation_count = len(self._reservations)

    def grant_now(self, reservation: Reservation, chunk: int, room: int) -> bool:
        """Grant the request if it is already reserved, or if all of it is free and no stream is
        waiting."""
        chunk = min(chunk, self.total)
        if reservation.used + chunk > reservation.reserved:
            more = min(reservation.used + room, self.total) - reservation.reserved
            if self._waiters or self.free < more or more <= 0:
                return False
            self._reserve(reservation, more)
        reservation.used += chunk
        return True

    async def grant(self, reservation: Reservation, chunk: int, room: int) -> None:
        if self.grant_now(reservation, chunk, room):
            return
        loop = asyncio.get_running_loop()
        chunk = min(chunk, self.total)
        waiter = _Waiter(reservation, chunk, room, loop.time(), loop.create_future())
        self._waiters.append(waiter)
        if self._timer is None:
            self._timer = loop.call_later(self._reclaim_after_s, self._on_reclaim_timer)
        self._schedule_trim()
        self._serve()
        self._reclaim_from_idle()
        try:
            await waiter.granted
        except asyncio.CancelledError:
            if waiter in self._waiters:
                self._waiters.remove(waiter)
            self._serve()
            raise

    async def grant_again(self, reservation: Reservation, size: int) -> None:
        """Queue only a few slow streams at a time, so that others never wait behind hundreds."""
        self._held_back += 1
        try:
            await self._returning.acquire()
        finally:
            self._held_back -= 1
        try:
            await reservation.acquire(size, size)
        finally:
            self._returning.release()

    def try_detach(self, size: int) -> bool:
        """Take memory for bytes that are stored at once, if it is free and no stream is waiting."""
        if self._waiters or self.free < size:
            return False
        self.free -= size
        self.detached += size
        return True

    def release_detached(self, amount: int) -> None:
        """Release the amount of `Reservation.detach` or `try_detach`, once its data is stored."""
        self.detached -= amount
        self.release(amount)

    def release(self, amount: int) -> None:
        self.free += amount
        if self._wanted != self._lent:
            self._lend()
        self._serve()

    def _reserve(self, reservation: Reservation, amount: int) -> None:
        reservation.touch()
        if not reservation.reserved:
            reservation.since = reservation.moved_at
        reservation.used_before = reservation.used
        reservation.reserved += amount
        self.free -= amount

    def _serve(self, slow: Sequence[Reservation] = ()) -> None:
        """Grant memory to waiters, and reclaim memory if they cannot proceed.

        Memory is reclaimed from the `slow` reservations, or from the waiters themselves if no other
        stream could ever release any.
        """
        if self._serving:
            return
        self._serving = True
        try:
            self._grant_waiting(minimal=bool(slow))
            if self._waiters and (slow or self._is_deadlocked()):
                self._reclaim(slow or list(self._reservations))
        finally:
            self._serving = False

    def _grant_waiting(self, minimal: bool) -> None:
        """Grant memory to waiters in FIFO order.

        If `minimal` is true and the first waiter's whole block will not fit even after the writes
        in flight, it gets memory for its pending chunk only.
        """
        while self._waiters:
            waiter = self._waiters[0]
            amount = waiter.amount(self.total, minimal=False)
            if self.free + self.detached < amount and minimal:
                amount = waiter.amount(self.total, minimal=True)
            if self.free < amount:
                return
            minimal = False
            self._waiters.popleft()
            self._reserve(waiter.reservation, amount)
            waiter.reservation.used += min(waiter.chunk, self.total)
            if not waiter.granted.done():
                waiter.granted.set_result(None)

    def _is_deadlocked(self) -> bool:
        """Return whether all memory is held by streams that are waiting for more."""
        if self.detached:
            return False
        waiting = {waiter.reservation for waiter in self._waiters}
        return all(
            reservation in waiting for reservation in self._reservations if reservation.reserved
        )

    def _reclaim(self, reservations: Sequence[Reservation]) -> None:
        for reservation in reservations:
            reservation.trim()
        self._grant_waiting(minimal=True)
        if not self._waiters:
            return
        # With room for less than a block, the waiters would keep filling the budget with chunks.
        needed = self._waiters[0].amount(self.total, minimal=False)
        for reservation in sorted(
            reservations, key=lambda reservation: reservation.used, reverse=True
        ):
            if self.free + self.detached >= needed:
                return
            reservation.let_go()

    def _reclaim_from_idle(self) -> None:
        """Reclaim as much as all waiters need from idle streams, largest first."""
        before = asyncio.get_running_loop().time() - self._reclaim_after_s
        idle = [
            reservation
            for reservation in self._reservations
            if reservation.reserved and reservation.moved_at <= before
        ]
        if idle:
            waiting = {waiter.reservation for waiter in self._waiters}
            idle = [reservation for reservation in idle if reservation not in waiting]
        for reservation in sorted(
            idle, key=lambda reservation: (-reservation.used, reservation.moved_at)
        ):
            needed = (waiter.amount(self.total, minimal=False) for waiter in self._waiters)
            if all(total <= self.free + self.detached for total in accumulate(needed)):
                return
            reservation.trim()
            if self._waiters:
                reservation.let_go()

    def _schedule_trim(self) -> None:
        if self._waiters and self._trim_timer is None:
            self._trim_timer = asyncio.get_running_loop().call_later(
                self._reclaim_after_s / _TRIM_DIVISOR, self._on_trim_timer
            )

    def _on_trim_timer(self) -> None:
        before = asyncio.get_running_loop().time() - self._reclaim_after_s / _TRIM_DIVISOR
        self._trim_paused(before, _TRIM_ITERATIONS)

    def _trim_paused(self, before: float, iterations: int) -> None:
        """Release the unused memory of paused streams that have hardly used their latest grant."""
        if iterations:
            asyncio.get_running_loop().call_soon(self._trim_paused, before, iterations - 1)
            return
        self._trim_timer = None
        paused = [
            one
            for one in self._reservations
            if one.reserved > one.used
            and one.moved_at <= before
            and 0 <= (one.used - one.used_before) * _TRIM_DIVISOR < one.reserved - one.used_before
        ]
        for reservation in sorted(paused, key=lambda reservation: reservation.moved_at):
            if self._waiters:
                reservation.trim()
        self._schedule_trim()

    def _on_reclaim_timer(self) -> None:
        """Reclaim memory from slow streams if the first waiter has waited long enough."""
        loop = asyncio.get_running_loop()
        now = loop.time()
        self._timer = None
        self._reclaim_from_idle()
        if self._waiters and now - self._waiters[0].since >= self._reclaim_after_s:
            self._serve(
                [
                    reservation
                    for reservation in self._reservations
                    if now - reservation.since >= self._reclaim_after_s
                ]
            )
        if self._waiters:
            self._timer = loop.call_later(self._reclaim_after_s / 2, self._on_reclaim_timer)
