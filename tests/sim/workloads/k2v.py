"""The K2V workload for a simulated cluster, and the properties that must hold under any fault.

Each value is a number that was never written before, so a read identifies the write that it saw. A
write supersedes the values that the preceding read returned. No other value may disappear.
"""

from __future__ import annotations

import asyncio
import math
from dataclasses import dataclass, field
from typing import Final

from garage_lite.core.model.k2v import Context, Item, SeenMarker, is_newer
from garage_lite.core.store.k2v.polls import RangePollResult
from garage_lite.core.store.k2v.ranges import K2vRange, ResponseReservation
from garage_lite.core.store.k2v.service import Insert, ItemFilter
from garage_lite.node import Node
from tests.sim.harness.clients import Client
from tests.sim.harness.cluster import SimNode
from tests.sim.harness.convergence import SETTLE_SECONDS, unsettled_layouts
from tests.sim.harness.history import Kind as OperationKind
from tests.sim.harness.history import Outcome
from tests.sim.harness.simulation import Run

PARTITION_KEYS: Final = (b"inbox", b"trash")
SORT_KEYS: Final = (b"1", b"2", b"3")
STEPS: Final = 12
PATIENCE_SECONDS: Final = 60
CLIENTS: Final = 3

Name = tuple[bytes, bytes]
Values = frozenset[int | None]


@dataclass
class Done:
    """Record of one write or read of an item."""

    name: Name
    begin: float
    end: float = math.inf
    outcome: Outcome = Outcome.UNKNOWN
    value: int | None = None
    """The value written, or None for a deletion."""
    replaces: Values = frozenset()
    """The values that the writer had read before."""
    found: Values | None = None
    """The values that a read returned."""
    context: Context = field(default_factory=dict)


@dataclass
class Book:
    """The history of all clients of a run."""

    writes: list[Done] = field(default_factory=list)
    reads: list[Done] = field(default_factory=list)
    wrong: list[str] = field(default_factory=list)


class K2vClient(Client):
    """A K2V client that remembers what it has read."""

    def __init__(self, run: Run, name: str, book: Book) -> None:
        super().__init__(name, run.cluster, run.bucket, run.journal)
        self.book = book
        self.known: dict[Name, tuple[Values, Context]] = {}
        self.marker: SeenMarker | None = None
        self.view: dict[bytes, Item] = {}
        """The items that polls of the first partition key have returned to this client."""

    async def write(self, name: Name, *, aware: bool, delete: bool = False) -> None:
        shown, seen = self.known.get(name, (frozenset(), {})) if aware else (frozenset(), {})
        value = None if delete else self.journal.value()
        done = Done(name, self._now(), value=value, replaces=shown)
        self.book.writes.append(done)
        raw = None if value is None else b"%d" % value
        operation = self._begin(OperationKind.PUT, f"k2v {name}", value)

        async def insert(node: Node) -> None:
            await node.k2v.insert(self.bucket.id, [Insert(*name, raw, seen)])

        await self._run(operation, insert)
        done.outcome, done.end = operation.outcome, operation.end

    async def read(self, name: Name, at: SimNode | None = None) -> Done:
        done = Done(name, self._now())
        operation = self._aside(f"read {name}")

        async def read(node: Node) -> Item:
            return await node.k2v.get(self.bucket.id, *name) or Item()

        item = await self._run(operation, read, at)
        self._noted(done, operation.outcome, item)
        return done

    async def page(self) -> None:
        """Read all items of a partition key in one request."""
        partition_key = self.random.choice(PARTITION_KEYS)
        begin, operation = self._now(), self._aside("page")
        backwards = self.random.random() < 0.3

        async def page(node: Node) -> dict[bytes, Item]:
            wanted = K2vRange(reverse=backwards)
            bucket, kind = self.bucket.id, ItemFilter(tombstones=True)
            found = await node.k2v.items(bucket, partition_key, wanted, kind, ResponseReservation())
            return dict(found.entries)

        items = await self._run(operation, page)
        for sort_key in SORT_KEYS if items is not None else ():
            done = Done((partition_key, sort_key), begin)
            self._noted(done, operation.outcome, (items or {}).get(sort_key, Item()))

    def _noted(self, done: Done, outcome: Outcome, item: Item | None) -> None:
        done.outcome, done.end = outcome, self._now()
        if item is not None:
            done.found, done.context = values_of(item), item.context
            self.known[done.name] = done.found, done.context
            self.book.reads.append(done)

    async def poll(self, name: Name) -> None:
        """Poll briefly for an item that is newer than the one last read."""
        _, seen = self.known.get(name, (frozenset(), {}))
        done = Done(name, self._now())

        async def poll(node: Node) -> Item | None:
            return await node.k2v.poll(self.bucket.id, *name, seen, 3.0)

        item = await self._run(self._aside("poll"), poll)
        if item is not None:
            if not item.newer_than(seen):
                self.book.wrong.append(f"{self.name}: a poll of {name} told nothing new")
            self._noted(done, Outcome.OK, item)

    async def follow(self, seconds: float = 1.0, at: SimNode | None = None) -> bool:
        """Poll for changes in the first partition key. Return whether the poll succeeded."""
        marker = self.marker
        operation = self._aside("follow")

        async def poll(node: Node) -> RangePollResult | None:
            bucket = self.bucket.id
            return await node.k2v.poll_range(bucket, PARTITION_KEYS[0], K2vRange(), marker, seconds)

        seen = await self._run(operation, poll, at)
        if seen is not None:
            for sort_key, item in seen.items.items():
                self.view[sort_key] = self.view.get(sort_key, Item()).merge(item)
            self.marker = seen.marker
        return operation.outcome is Outcome.OK

    async def step(self) -> None:
        name = self.random.choice(PARTITION_KEYS), self.random.choice(SORT_KEYS)
        match self.random.randrange(10):
            case 0 | 1:
                await self.read(name)
                await self.write(name, aware=True)
            case 2:
                await self.write(name, aware=True)
            case 3:
                await self.write(name, aware=False)
            case 4:
                await self.write(name, aware=True, delete=True)
            case 5:
                await self.page()
            case 6:
                await self.poll(name)
            case 7 | 8:
                await self.follow()
            case _:
                await self.read(name)


def values_of(item: Item) -> Values:
    return frozenset(None if value is None else int(value) for value in item.values())


class Items:
    """A workload in which clients insert, read, overwrite, delete and poll through any node.

    An instance supports only one run at a time.
    """

    def __init__(self) -> None:
        self._book = Book()
        self._clients: list[K2vClient] = []

    async def drive(self, run: Run) -> None:
        self._book = book = Book()
        self._clients = [K2vClient(run, f"client {number}", book) for number in range(CLIENTS)]

        async def work(client: K2vClient) -> None:
            for _ in range(STEPS):
                await client.step()
                await asyncio.sleep(client.random.choice((0, 0.01, 0.3)) * client.random.random())

        await run.together(*(work(client) for client in self._clients))

    async def rest(self, run: Run) -> None:
        """Read every item through every node, then check the whole history."""
        book = self._book
        last = K2vClient(run, "at rest", book)
        await run.cluster.until(lambda: all(map(_has_its_rows, run.cluster.up())), PATIENCE_SECONDS)
        # Reads skip a new replica until the layout change ends, and it may be the only one that has
        # a failed write.
        await run.cluster.until(lambda: not unsettled_layouts(run), SETTLE_SECONDS)
        for partition_key in PARTITION_KEYS:
            for sort_key in SORT_KEYS:
                await _agree(run, last, (partition_key, sort_key))
        for client in self._clients:
            await _caught_up(run, client, last)
        run.wrong += [*book.wrong, *lost(book), *gone_back(book), *stale(book), *invented(book)]


def _has_its_rows(node: SimNode) -> bool:
    """Return whether the node is running and has finished recovering.

    Until then it serves reads from other replicas, and its own failed writes may appear at any
    moment.
    """
    if node.running is None:
        return False
    workers = node.running.workers
    # After a restart, a node also leaves reads to the others until a peer has confirmed its store.
    return workers._recovering.confirmed and not workers.is_recovering()


async def _agree(run: Run, client: K2vClient, name: Name) -> None:
    """Check that all nodes return the same item.

    A first round of reads through every node spreads the values that only one node had.
    """
    for _ in range(2):
        found = [await _answered(client, name, node) for node in run.cluster.nodes]
    if len({(done.found, tuple(sorted(done.context.items()))) for done in found}) != 1:
        run.wrong.append(f"nodes differ about {name}: {[done.found for done in found]}")


async def _answered(client: K2vClient, name: Name, node: SimNode) -> Done:
    """Read an item through `node`, retrying because the node may still be recovering."""
    for _ in range(PATIENCE_SECONDS):
        done = await client.read(name, node)
        if done.outcome is Outcome.OK:
            break
        await asyncio.sleep(1)
    return done


async def _caught_up(run: Run, client: K2vClient, last: K2vClient) -> None:
    """Check that the merged results of a client's polls equal the final items."""
    node = run.cluster.up()[0]
    while True:
        marker = client.marker
        if not await client.follow(1.0, node):
            run.wrong.append(f"{client.name} can't follow at rest")
            return
        if client.marker == marker:
            break
    for sort_key in SORT_KEYS:
        found, context = last.known[PARTITION_KEYS[0], sort_key]
        told = client.view.get(sort_key, Item())
        if is_newer(context, told.context) or values_of(told) != found:
            run.wrong.append(f"{client.name} was told {told} of {sort_key!r}, there is {found}")


# --- invariants


def lost(book: Book) -> list[str]:
    """Report acknowledged values that are gone although no writer that read them has written
    since."""
    final = {done.name: done.found or frozenset() for done in book.reads}
    return [
        f"lost: {write}"
        for write in book.writes
        if write.outcome is Outcome.OK
        and write.value is not None
        and write.value not in final.get(write.name, frozenset())
        and not _superseded(book, write, math.inf)
    ]


def _superseded(book: Book, write: Done, by: float) -> bool:
    return any(
        write.value in other.replaces
        for other in book.writes
        if other.name == write.name and other.begin < by and other.outcome is not Outcome.FAILED
    )


def stale(book: Book) -> list[str]:
    """Report reads that miss a value that was acknowledged before they began and not superseded."""
    return [
        f"stale: {read} after {write}"
        for read in book.reads
        for write in book.writes
        if write.name == read.name
        and write.outcome is Outcome.OK
        and write.end < read.begin
        and write.value is not None
        and write.value not in (read.found or ())
        and not _superseded(book, write, read.end)
    ]


def gone_back(book: Book) -> list[str]:
    """Report reads that saw an older state than a read that ended before they began."""
    return [
        f"went back: {later} after {earlier}"
        for earlier in book.reads
        for later in book.reads
        if later.name == earlier.name
        and earlier.end < later.begin
        and is_newer(earlier.context, later.context)
    ]


def invented(book: Book) -> list[str]:
    """Report reads that returned a value that was never written."""
    written = {(write.name, write.value) for write in book.writes}
    return [
        f"invented: {read}"
        for read in book.reads
        for value in read.found or ()
        if (read.name, value) not in written
    ]
