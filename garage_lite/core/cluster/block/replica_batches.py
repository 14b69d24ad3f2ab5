"""The blocks that a replica has staged for coordinators, and commits together.

    block/commit  [layout version, [ticket, ...], [ticket, ...]] -> [whether it is durable, ...]

A ticket names one staged put (see service.py). The response answers the first list. The second
names the puts that are still in transit, which the replica awaits first.

A commit covers all staged blocks, whichever uploads they belong to. The replica also commits by
itself when many are staged or no request comes. An unknown ticket, as after a restart, is reported
as not durable.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from garage_lite.core.block.format import StoredBlock
from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.cluster.block.staging import StagedBatch, commit_batches
from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.errors import GarageLiteError, Unavailable
from garage_lite.core.ids import BlockHash
from garage_lite.core.limits import REPLICA_STAGED_BLOCKS
from garage_lite.core.table.schema import Update
from garage_lite.core.tasks import TaskSet

log = logging.getLogger(__name__)

COMMIT_AFTER_SECONDS: Final = 5.0
"""How long staged blocks wait for a request. They delay layout changes and the sealing of packs."""
ARRIVAL_SECONDS: Final = 60.0
WAITING_MAX: Final = 32
"""Maximum number of requests that wait for blocks. Each occupies an RPC slot."""
TICKETS_MAX: Final = 1024
"""Number of recent puts whose outcome is remembered, about 150 bytes each."""


class ReplicaBatches:
    """The staged blocks of one node."""

    def __init__(
        self, store: BlockStore, layout: ClusterLayout, on_stored: Callable[[], None]
    ) -> None:
        self._store = store
        self._layout = layout
        self._on_stored = on_stored
        self._staged: list[tuple[bytes, StagedBatch]] = []
        self._is_durable: dict[bytes, bool] = {}
        """By ticket, in the order of arrival."""
        self._committing = asyncio.Lock()
        self._arrived = asyncio.Event()
        self._waiting = 0
        self._timer: asyncio.TimerHandle | None = None
        self._commits = TaskSet(partial(log.warning, "staged blocks were not stored: %s"))

    async def stage(
        self,
        ticket: bytes,
        block: BlockHash,
        stored: StoredBlock,
        rows: Sequence[Update],
        *,
        verify: bool,
    ) -> None:
        """Append a block and keep its rows. The caller must not be cancelled.

        Raises BlockCorrupt, DiskFull or StorageFailed.
        """
        batch = StagedBatch(self._store, self._layout)
        try:
            await batch.add_stored(block, stored, rows, verify=verify)
            while len(self._staged) >= REPLICA_STAGED_BLOCKS:
                await asyncio.wait([self._start_commit()])
        except BaseException:
            batch.close()
            raise
        self._staged.append((ticket, batch))
        self._is_durable[ticket] = False
        if len(self._is_durable) > TICKETS_MAX:
            del self._is_durable[next(iter(self._is_durable))]
        self._arrived.set()
        self._arrived.clear()
        if self._timer is None:
            loop = asyncio.get_running_loop()
            self._timer = loop.call_later(COMMIT_AFTER_SECONDS, self._start_commit)

    async def commit(self, tickets: Sequence[bytes], awaited: Sequence[bytes] = ()) -> list[bool]:
        """Return for each ticket whether its block and rows are durable, after making them so.

        Raises DiskFull, StorageFailed or Unavailable.
        """
        if awaited:
            await self._wait_for(awaited)
        task = self._commits.spawn(self._commit_any_of(tickets))
        await asyncio.wait([task])  # Other uploads depend on it, so it is never cancelled.
        task.result()
        return [self._is_durable.get(ticket, False) for ticket in tickets]

    async def close(self) -> None:
        """Commit what is staged."""
        self._start_commit()
        await self._commits.wait()

    async def _wait_for(self, tickets: Sequence[bytes]) -> None:
        if self._waiting >= WAITING_MAX:
            raise Unavailable("too many writes are waiting for their blocks")
        self._waiting += 1
        try:
            async with asyncio.timeout(ARRIVAL_SECONDS):
                for ticket in tickets:
                    while ticket not in self._is_durable:
                        await self._arrived.wait()
        except TimeoutError as error:
            raise Unavailable("the blocks of a write did not arrive") from error
        finally:
            self._waiting -= 1

    def _start_commit(self) -> asyncio.Task[None]:
        return self._commits.spawn(self._commit_any_of([ticket for ticket, _ in self._staged]))

    async def _commit_any_of(self, tickets: Sequence[bytes]) -> None:
        """Wait for earlier commits. If one of the tickets is then still staged, commit all."""
        async with self._committing:
            if set(tickets).isdisjoint(ticket for ticket, _ in self._staged):
                return
            if self._timer is not None:
                self._timer.cancel()
            staged, self._staged, self._timer = self._staged, [], None
            batches = [batch for _, batch in staged]
            try:
                async with self._store.locks.hold(*(batch.blocks[0] for batch in batches)):
                    await commit_batches(self._store, batches, ())
            finally:
                for batch in batches:
                    batch.close()
            self._is_durable.update((ticket, True) for ticket, _ in staged)
            self._on_stored()
        try:
            for batch in batches:
                await batch.queue_unreferenced()  # An abort may have overtaken the references.
        except GarageLiteError as error:
            log.warning("blocks of a failed upload are left to the scrub: %s", error)
