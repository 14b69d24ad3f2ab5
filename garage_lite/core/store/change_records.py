"""Reads and writes the settings of core/model/changes/record.py.

What a node counts is first kept in memory, and shared about once a second. No request waits for
that, so a full disk or a missing quorum only delays it.
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter, deque
from collections.abc import Callable, Collection
from dataclasses import replace
from typing import Any, Final

from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.errors import GarageLiteError
from garage_lite.core.ids import BucketId, NodeId
from garage_lite.core.model.changes.bursts import Burst
from garage_lite.core.model.changes.counting import BurstCounter
from garage_lite.core.model.changes.record import DECISIONS_MAX, PREFIX, Decision, Record
from garage_lite.core.model.counters import Counters
from garage_lite.core.model.lifecycle import DAY_MS
from garage_lite.core.model.mass_changes import alerts_of
from garage_lite.core.model.rowkeys import counter_row
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.store.settings import SharedSettings

log = logging.getLogger(__name__)

_GATHER_SECONDS: Final = 0.2
"""More files usually follow the first."""
_PAUSE_SECONDS: Final = 0.8
_FULL_DISK_PAUSE_SECONDS: Final = 300
"""On a full disk, these writes must not use up the owner's reserve."""
_WRITE_SECONDS: Final = 60


class Snapshot:
    """One state of all nodes' settings, and what follows from it."""

    def __init__(self, settings: dict[str, Any], own_name: str) -> None:
        self.settings = settings
        self.own = Record.decode(settings.get(own_name, {}))
        self.shared = Record.of_all(settings)
        self.alerts = alerts_of(self.shared.unanswered())
        self.alerted_ids = {id_ for alert in self.alerts for id_ in alert.ids}
        self.by_bucket: dict[str, dict[str, Burst]] = {}
        for burst in self.shared.unanswered():
            self.by_bucket.setdefault(burst.bucket, {})[burst.id] = burst


class ChangeRecords:
    def __init__(self, tables: TableCoordinator, catalog: CatalogCache, node: NodeId) -> None:
        self._tables = tables
        self._catalog = catalog
        self._name = PREFIX + node.hex()[:16]
        self._snapshot = Snapshot({}, self._name)
        self.counter = BurstCounter()
        self._returned: dict[str, int] = {}
        """This node's totals that are not shared yet. Writing one twice does no harm."""
        self._undone: deque[Decision] = deque(maxlen=DECISIONS_MAX)
        self.on_return: Callable[[str], None] = lambda bucket: None
        """Called when the last missing file of an alert in this bucket may have come back."""
        self._changed = asyncio.Event()
        self._writing = asyncio.Lock()

    def snapshot(self) -> Snapshot:
        """Return the stored state. It is decoded only when a setting has changed."""
        settings = self._catalog.settings(PREFIX)
        if settings != self._snapshot.settings:
            before = self._snapshot.shared
            self._snapshot = Snapshot(settings, self._name)
            after = self._snapshot.shared
            if closed := (after.answered - before.answered) | (after.back - before.back):
                self.counter.close(closed)
        self._snapshot.settings = settings  # The same objects are quick to compare.
        return self._snapshot

    # --- reads that include what is not shared yet

    def bursts_in(self, bucket: str) -> Collection[Burst]:
        """Return the unanswered bursts of a bucket."""
        found = dict(self.snapshot().by_bucket.get(bucket, {}))
        for burst in self.counter.unshared.values():
            if burst.bucket == bucket:
                found[burst.id] = burst
        return found.values()

    def returned(self, burst: Burst) -> int:
        """Return how many files have come back through all nodes, as of the last snapshot."""
        stored = self._snapshot
        elsewhere = stored.shared.returned[burst.id] - stored.own.returned[burst.id]
        return elsewhere + self._returned_here(burst)

    def _returned_here(self, burst: Burst) -> int:
        return self._returned.get(burst.id, self._snapshot.own.returned[burst.id])

    def undone(self) -> list[Decision]:
        return list(dict.fromkeys([*self.snapshot().shared.undone, *self._undone]))

    # --- additions that are shared later

    def add_loss(self, change: Burst, names: Collection[bytes]) -> None:
        self.snapshot()  # An answer may have closed the author's burst.
        self.counter.count(change, names)
        self._changed.set()

    def add_returned(self, burst: Burst, files: int) -> None:
        self._returned[burst.id] = self._returned_here(burst) + files
        self._changed.set()

    def add_undone(self, decision: Decision) -> None:
        self._undone.append(decision)
        self._changed.set()

    @property
    def _has_unshared(self) -> bool:
        return bool(self.counter.unshared or self._returned or self._undone)

    # --- writes

    async def run(self) -> None:
        while await self._changed.wait():
            await asyncio.sleep(_GATHER_SECONDS)
            await self.share(_WRITE_SECONDS)
            is_full = self._tables.replica.is_low
            await asyncio.sleep(_FULL_DISK_PAUSE_SECONDS if is_full else _PAUSE_SECONDS)

    async def share(self, seconds: float = 2) -> None:
        """Wait until all nodes know what this one has counted. `run` repeats a failure."""
        self._changed.clear()
        try:
            if self._has_unshared:
                await asyncio.wait_for(self._write_unshared(), seconds)
        except (GarageLiteError, TimeoutError) as error:
            log.debug("The count of changed files is saved later: %r", error)
        finally:
            if self._has_unshared:
                self._changed.set()

    async def write(self, addition: Record) -> None:
        """Store a decision on all nodes now. Raises like `SharedSettings.set`."""
        async with self._writing:
            await self._catalog.ensure_fresh()
            stored = self.snapshot()
            await self._store(stored.own.plus(addition).trimmed(stored.shared, set()))

    async def _write_unshared(self) -> None:
        async with self._writing:
            await self._catalog.ensure_fresh()
            stored = self.snapshot()
            bursts = list(self.counter.unshared.values())
            returned = dict(self._returned)
            undone = tuple(self._undone)

            sized = {each.id: await self._with_bucket_size(each, stored) for each in bursts}
            own = stored.own.plus(Record(bursts=sized, undone=undone))
            own = replace(own, returned=Counter({**own.returned, **returned}))
            await self._store(own.trimmed(stored.shared, _outdated(stored, bursts)))

            self.counter.mark_shared(bursts)
            self._returned = {at: n for at, n in self._returned.items() if n != returned.get(at)}
            self._undone = deque((e for e in self._undone if e not in undone), DECISIONS_MAX)
            # Only now may the alert exist, or the counts of several nodes add up.
            for alert in self._snapshot.alerts:
                if not alert.ids.isdisjoint(returned):
                    self.on_return(alert.change.bucket)

    async def _store(self, own: Record) -> None:
        await SharedSettings(self._tables, self._catalog).set(self._name, own.encode())
        self.snapshot()

    async def _with_bucket_size(self, burst: Burst, stored: Snapshot) -> Burst:
        if burst.id in stored.alerted_ids:  # New files must not lift the threshold above it.
            return burst._replace(files=stored.shared.bursts[burst.id].files)
        row = await self._tables.get(counter_row(BucketId(bytes.fromhex(burst.bucket))))
        files = Counters.decode(row).objects if row else 0
        return burst._replace(files=files + burst.deleted)


def _outdated(stored: Snapshot, new: Collection[Burst]) -> set[str]:
    """Return the ids of this node's bursts that are too old to become part of an alert."""
    oldest_ms = min((each.first_ms for each in new), default=0) - DAY_MS
    old = {each.id for each in stored.own.bursts.values() if each.last_ms <= oldest_ms}
    return old - stored.alerted_ids
