"""Password hashing with Argon2id (RFC 9106). Each guess costs an attacker 12 MiB and CPU time.

Hashes are computed one at a time, in a thread. Their memory is charged to the budget for request
bodies, so a node's memory use does not grow with the number of callers. This module does not know
what it hashes.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
import threading
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from typing import Final

from nacl.exceptions import CryptoError
from nacl.pwhash import argon2id

from garage_lite.core.errors import StorageFailed, TooBusy
from garage_lite.core.heap import give_back_free_memory
from garage_lite.core.limits import KIB, MIB, SLOW_HASH_BYTES, SLOW_HASHES_MAX
from garage_lite.core.store.objects.memory_budget import MemoryBudget
from garage_lite.core.tasks import TaskSet

NEW_HASH_BYTES: Final = 12 * MIB
"""Earlier releases made hashes with SLOW_HASH_BYTES, which did not always fit the memory budget of
a busy node. Those stay valid. A new hash has 50% more passes, so that both take the same
time, and the time of a login does not tell whether an account exists."""
PASSES: Final = 3
PASSES_MAX: Final = 8
_PHC_FORMAT: Final = re.compile(
    r"\$argon2id\$v=19\$m=(\d{1,9}),t=(\d{1,4}),p=1\$[A-Za-z0-9+/$]{1,90}"
)
_HASHING: Final = threading.Lock()
_PREPARATIONS: Final[list[Callable[[], Awaitable[None]]]] = []


@contextlib.contextmanager
def before_each_hash(prepare: Callable[[], Awaitable[None]]) -> Iterator[None]:
    """Within the block, every PasswordHasher awaits `prepare` once a hash has its reservation."""
    _PREPARATIONS.append(prepare)
    try:
        yield
    finally:
        _PREPARATIONS.remove(prepare)


def one_at_a_time[T](work: Callable[[], T]) -> T:
    """Run a slow hash in this thread, once no other thread of the process is running one.

    libsodium maps new memory for it, so it cannot reuse what transfers have left free in the heap.
    """
    with _HASHING:
        give_back_free_memory()
        return work()


def between_slow_hashes[T](work: Callable[[], T]) -> T:
    """Run brief `work` in this thread while no slow hash runs. It is for large allocations, which
    would take back the memory that the heap has returned for the hash."""
    with _HASHING:
        return work()


def is_hashing() -> bool:
    return _HASHING.locked()


class PasswordHasher:
    """Creates and verifies hashes in PHC string format. Both operations raise TooBusy if too many
    are queued."""

    def __init__(self, budget: MemoryBudget) -> None:
        self._budget = budget
        self._lock = asyncio.Lock()
        self._running = TaskSet()

    async def make(self, secret: bytes, passes: int = PASSES) -> str:
        """Hash `secret` with a fresh salt."""
        return await self._run_queued(partial(_made, secret, passes))

    async def matches(self, secret: bytes, hashed: str) -> bool:
        """Return whether `hashed` is a hash of `secret`.

        Raises StorageFailed if the hash is malformed or its cost exceeds this node's limits. A row
        from another node must not determine how much memory is used.
        """
        form = _PHC_FORMAT.fullmatch(hashed)
        if form is None or int(form[1]) * KIB > SLOW_HASH_BYTES or int(form[2]) > PASSES_MAX:
            raise StorageFailed("a token's hash has a format that this version does not support")
        return await self._run_queued(partial(_matches, secret, hashed))

    async def run[T](self, work: Callable[[], T]) -> T:
        """Run `work` in the hashing queue and return its result. It may use at most SLOW_HASH_BYTES
        of memory."""
        return await self._run_queued(work)

    async def _run_queued[T](self, work: Callable[[], T]) -> T:
        if len(self._running) >= SLOW_HASHES_MAX:
            raise TooBusy
        task = self._running.spawn(self._within_budget(work))
        # The caller may be cancelled. The thread keeps running, so its memory must stay reserved.
        return await asyncio.shield(task)

    async def _within_budget[T](self, work: Callable[[], T]) -> T:
        async with self._lock:
            reservation = self._budget.reservation(lambda: None)
            try:
                await reservation.acquire(SLOW_HASH_BYTES, SLOW_HASH_BYTES)
                borrowed = reservation.detach(SLOW_HASH_BYTES)
            finally:
                reservation.close()
            try:
                for prepare in tuple(_PREPARATIONS):
                    await prepare()
                return await asyncio.to_thread(one_at_a_time, work)
            finally:
                self._budget.release_detached(borrowed)


def _made(secret: bytes, passes: int) -> str:
    return argon2id.str(secret, passes, NEW_HASH_BYTES).decode("ascii")


def _matches(secret: bytes, hashed: str) -> bool:
    try:
        return bool(argon2id.verify(hashed.encode("ascii"), secret))
    except CryptoError:
        return False
