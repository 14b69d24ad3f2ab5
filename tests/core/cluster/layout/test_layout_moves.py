"""Tests that rows move with the layout, and that acknowledged writes stay readable throughout."""

from __future__ import annotations

import asyncio
import contextlib
import random
from collections.abc import AsyncIterator
from typing import Final

import pytest

from garage_lite.core.errors import InvalidArgument, Unavailable
from garage_lite.core.layout.roles import NodeRole
from garage_lite.core.limits import GIB
from garage_lite.core.model.objects import VersionKind
from garage_lite.core.model.rowkeys import Table, object_prefix
from garage_lite.core.quorum import Consistency
from tests.core.cluster.replicas import Replicas
from tests.core.cluster.sync.sample_rows import bucket_in, reference, version
from tests.core.cluster.syncing import Syncing
from tests.sim.harness.loop import run

PARTITIONS: Final = (7, 8, 100, 255)


class Clients:
    """Clients that write and read object keys through random nodes, and record which writes were
    acknowledged."""

    def __init__(self, w: Syncing, nodes: list[int], seed: int) -> None:
        self.w = w
        self.nodes = nodes
        self.at = 0
        self.written: dict[tuple[int, str], bytes] = {}
        """Newest acknowledged row of each key."""
        self.failed = 0
        self._random = random.Random(seed)

    async def write(self) -> None:
        where, key = self._random.choice(PARTITIONS), f"k{self._random.randrange(20)}"
        self.at += 1
        at = self.w.members[0].clock.now_us() - 1_700_000_000_000_000 + self.at
        kind = self._random.choice(
            [VersionKind.INLINE, VersionKind.INLINE, VersionKind.DELETE_MARKER]
        )
        rows = version(key, at, where=where, kind=kind)
        try:
            await self.w[self._random.choice(self.nodes)].write(rows)
        except Unavailable:
            self.failed += 1
            return
        self.written[where, key] = min(rows[0].key, self.written.get((where, key), b"\xff"))

    async def read(self) -> None:
        if not self.written:
            return
        (where, key), newest = self._random.choice(list(self.written.items()))
        prefix = object_prefix(bucket_in(where), key.encode())
        try:
            rows = await self.w[self._random.choice(self.nodes)].versions(prefix)
        except Unavailable:
            self.failed += 1
            return
        assert rows, f"{key} is gone"
        assert rows[0][0] <= newest, f"{key} is older than what was acknowledged"

    async def work(self) -> None:
        while True:
            await asyncio.gather(self.write(), self.read())
            await asyncio.sleep(self._random.uniform(0, 0.3))

    @contextlib.asynccontextmanager
    async def busy(self) -> AsyncIterator[None]:
        await asyncio.sleep(1)  # wait until all nodes have exchanged hellos
        task = asyncio.create_task(self.work())
        try:
            yield
        finally:
            done = task.done()
            task.cancel()
            results = await asyncio.gather(task, return_exceptions=True)
            if done and results[0] is not None:
                raise results[0]

    async def check_all(self) -> None:
        for where, key in list(self.written):
            prefix = object_prefix(bucket_in(where), key.encode())
            for node in self.nodes:
                rows = await self.w[node].versions(prefix)
                assert rows and rows[0][0] <= self.written[where, key]


def owned(w: Syncing, node: int) -> list[bytes]:
    """Return the keys of the node's partitioned rows, which excludes the catalog."""
    return [key for key in w.rows(node) if key[0] >= Table.OBJECT]


@pytest.mark.parametrize("seed", range(2))
def test_i13_i20_what_was_acknowledged_is_read_while_one_node_becomes_two_and_three(
    seed: int,
) -> None:
    async def main() -> None:
        async with Syncing(3, copies=1, holding=1) as w:
            clients = Clients(w, [0], seed)
            async with clients.busy():
                await w.rounds(seconds=20)
                await w.lay_out(0, 1, copies=2)
                await w.until(lambda: w.settled(2))
                clients.nodes = [0, 1]
                await w.lay_out(0, 1, 2, copies=3, by=1)
                await w.until(lambda: w.settled(3))
                clients.nodes = [0, 1, 2]
                await w.rounds(seconds=20)
            await clients.check_all()
            assert clients.failed == 0
            await w.until(lambda: not w.differing())

    run(main(), seed)


@pytest.mark.parametrize("seed", range(2))
def test_i13_i20_what_was_acknowledged_is_read_while_a_node_is_replaced(seed: int) -> None:
    async def main() -> None:
        async with Syncing(4, copies=3, holding=3) as w:
            clients = Clients(w, [0, 1], seed)
            async with clients.busy():
                await w.rounds(seconds=20)
                await w.lay_out(0, 1, 3, copies=3)
                await w.until(lambda: w.settled(2))
                clients.nodes = [0, 1, 3]
                await w.rounds(seconds=30)
            await clients.check_all()
            assert clients.failed == 0
            await w.until(lambda: not owned(w, 2), seconds=2000)

    run(main(), seed)


@pytest.mark.parametrize("dead", [2, 3])
def test_i22_a_dead_node_of_the_old_or_the_new_layout_stops_no_change(dead: int) -> None:
    async def main() -> None:
        async with Syncing(4, copies=3, holding=3) as w:
            clients = Clients(w, [0, 1], 1)
            await asyncio.sleep(1)
            for _ in range(20):
                await clients.write()
            await w.rounds(seconds=20)
            await w.stop(dead)
            await w.lay_out(0, 1, 3, copies=3)
            alive = [member.cluster.node for member in w.up()]
            history = w.members[0].layout.history
            await w.members[0].layout.merge(history.skipping_dead(2, alive, False))
            await w.until(lambda: read_version(w) == 2)
            assert clients.failed == 0
            await clients.check_all()

    run(main())


def read_version(w: Syncing) -> int:
    readers = w.members[0].layout.lookup.read_set(7)
    assert readers is not None
    return readers.version


def test_a_node_that_was_retired_never_pushes_what_it_had() -> None:
    async def main() -> None:
        async with Syncing(3, copies=2, holding=2) as w:
            for node in (0, 1):
                await w.plant(node, *version("k", 1), reference(1))
            await w.rounds(seconds=20)
            await w.lay_out(0, 2, copies=2)
            await w.until(lambda: w.settled(2) and not owned(w, 1), seconds=2000)
            old = version("old", 2)
            await w.plant(1, *old)
            w.workers[1].sync_all_now()
            await w.rounds(seconds=60)
            assert old[0].key not in {**w.rows(0), **w.rows(2)}
            assert not owned(w, 1)

    run(main())


UNSURE: Final = [Consistency.DEGRADED, Consistency.DANGEROUS]


@pytest.mark.parametrize("mode", UNSURE)
def test_rows_move_in_every_consistency_mode(mode: Consistency) -> None:
    async def main() -> None:
        async with Syncing(4, copies=3, holding=3, mode=mode) as w:
            written = version("k", 1)
            await w.plant(0, *written, reference(1))
            await w.rounds(seconds=20)
            await w.lay_out(1, 2, 3, copies=3)
            await w.until(lambda: w.settled(2) and not owned(w, 0), seconds=2000)
            for node in (1, 2, 3):
                assert {written[0].key, reference(1).key} <= set(owned(w, node))

    run(main())


@pytest.mark.parametrize("mode", UNSURE)
def test_a_node_that_alone_has_a_write_gives_it_to_the_holders_before_it_drops_it(
    mode: Consistency,
) -> None:
    async def main() -> None:
        async with Syncing(4, copies=3, holding=3, mode=mode) as w:
            written = version("k", 1)
            await w.plant(0, *written)
            w.cut(0)
            await w.lay_out(1, 2, 3, copies=3, by=1)
            alive = [member.cluster.node for member in w.members[1:]]
            history = w.members[1].layout.history
            await w.members[1].layout.merge(history.skipping_dead(2, alive, False))
            settled = [member.layout for member in w.members[1:]]
            await w.until(lambda: all(one.history.read_version() == 2 for one in settled), 1, 2, 3)
            assert not owned(w, 1)
            w.heal()
            await w.until(lambda: w.settled(2) and not owned(w, 0), seconds=2000)
            for node in (1, 2, 3):
                assert owned(w, node) == [row.key for row in written]

    run(main())


def test_a_question_that_comes_after_the_rows_have_moved_is_asked_again() -> None:
    """A read is retried if it arrives after the other nodes have switched to the new replicas and
    the old replica has dropped the rows."""

    async def main() -> None:
        async with Replicas(6, copies=3, holding=3) as w:
            await w.move_to(3, 4, 5)
            between = w.members[5].layout.history
            rows = version("k", 1)
            await w[0].write(rows)
            await asyncio.sleep(1)
            await w.finish_moving()
            for number in (0, 1, 2):
                await w.members[number].store.commit([(row.key, None) for row in rows])
            await w.forget_layout(5, between)
            assert await w[5].versions(object_prefix(bucket_in(7), b"k")) == [tuple(rows[0])]
            await w.forget_layout(5, between)
            assert await w[5].get(rows[1].key) == b"abc"

    run(main())


def test_a_lone_node_ends_a_change_of_its_layout() -> None:
    async def main() -> None:
        async with Syncing(2, copies=1, holding=1) as w:
            await w.lay_out(0, copies=1)
            await w.until(lambda: w.settled(2), seconds=30)

    run(main())


def test_nodes_of_two_layouts_with_one_number_refuse_each_other(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async def main() -> None:
        async with Syncing(3) as w:
            await asyncio.gather(w.lay_out(0, 1, copies=2), w.lay_out(2, copies=1, by=2))
            await asyncio.sleep(1)
            layouts = [member.layout for member in w.members]
            assert [len(layout.forked_peers) for layout in layouts] == [1, 1, 2]
            assert len([line for line in caplog.messages if "Two different" in line]) == 3
            lost = version("theirs", 1)
            with pytest.raises(Unavailable, match="Two different cluster layouts"):
                await w[2].write(lost)
            with pytest.raises(Unavailable, match="Two different cluster layouts"):
                await w[2].versions(lost[0].key)
            assert not any(w.members[node].holds(lost[0].key) for node in (0, 1))
            await w[0].write(version("ours", 1))
            await layouts[0].stage({w.members[2].cluster.node: NodeRole("c", GIB)})
            with pytest.raises(InvalidArgument, match="Two different cluster layouts"):
                await layouts[0].apply(3)
            await layouts[0].revert()
            await w.until(lambda: layouts[0].history.read_version() == 2)
            await layouts[0].skip_dead(
                2, layouts[0].history.current.roles, allow_missing_data=False
            )
            await w.until(lambda: layouts[0].history.floor == 2)
            await w.lay_out(0, 1, copies=2)
            await w.rounds()
            assert [layout.history.current.number for layout in layouts] == [3, 3, 2]
            assert [len(layout.forked_peers) for layout in layouts] == [1, 1, 2]
            assert [member.holds(lost[0].key) is not None for member in w.members] == [0, 0, 1]

    run(main())
