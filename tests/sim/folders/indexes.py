"""Compares the answers of the file index with those of a scan, after each step of a story.

The indexes are built while the buckets are empty, and must last through every crash. They are
asked before anything scans, because a scan repairs a replica that is behind.
"""

from __future__ import annotations

import asyncio
import random
from collections import Counter
from collections.abc import Collection, Iterator
from typing import Any, Final, NamedTuple

from garage_lite.core.model.ordering import Order
from tests.sim import index
from tests.sim.folders.model import ADMIN, BUCKETS, MEMBERS, Model, Place
from tests.sim.harness.cluster import SimNode
from tests.sim.index import BIN, ENTRIES, ORDERS, SIZE, USAGE, Answer, Question
lazy from tests.sim.folders.simulated import Simulated

EVERY_FILE: Final = "txt"
WORDS: Final = ("a", "E", "1 txt", "a/", "b/2")
"""They match folders, with and without accents, some files, and paths."""


class Screen(NamedTuple):
    who: str
    kind: str
    folder: Place
    words: str = ""
    order: Order = ORDERS[0]


def screens(model: Model, folders: Collection[Place], chance: random.Random) -> Iterator[Screen]:
    """Yield what to compare: all files and totals of each bucket, every order of one of its
    folders, and a member's view. One member a bucket is enough, because the steps are many."""
    for bucket in BUCKETS:
        top = Place(bucket, "")
        folder = chance.choice(sorted({top, *(f for f in folders if f.bucket == bucket)}))
        yield Screen(ADMIN, USAGE, top)
        yield from (Screen(ADMIN, ENTRIES, folder, "", order) for order in ORDERS)
        grants = sorted(each for each in model.grants if each[1].bucket == bucket)
        member, own = chance.choice(grants or [(MEMBERS[0], folder)])
        for who, place in ((ADMIN, folder), (member, own)):
            yield Screen(who, ENTRIES, top, EVERY_FILE, chance.choice(ORDERS))
            yield Screen(who, BIN, top)
            yield Screen(who, SIZE, chance.choice((top, place)))
            yield Screen(who, ENTRIES, place, chance.choice(("", *WORDS)), chance.choice(ORDERS))
            yield Screen(who, BIN, place, chance.choice(("", *WORDS)))


class Indexes:
    def __init__(self, driver: Simulated, builds: Any) -> None:
        """`builds` is that of `counted_builds`."""
        self._driver, self._cluster, self._builds = driver, driver.cluster, builds
        self._random = random.Random(f"indexes {driver.cluster.seed}")
        self._buckets: dict[str, Any] = {}
        self.times_behind = 0
        """How often a replica that had missed changes took part in a comparison."""

    async def build(self) -> None:
        machine = self._driver.machine
        assert machine.running is not None
        self._buckets = {name: machine.running.catalog.resolve(name) for name in BUCKETS}
        await machine.run(index.ask_all, [Question(SIZE, one) for one in self._buckets.values()])
        await asyncio.sleep(1)
        self._builds.reset_mock()

    async def compare(self, model: Model, folders: Collection[Place], remembered: Any) -> None:
        """`remembered` wraps a listing, so that it reads each page once."""
        questions = [
            Question(kind, self._buckets[at.bucket], at.name.encode(), *more, principal)
            for who, kind, at, *more in screens(model, folders, self._random)
            for principal in [self._driver.principals[who]]
        ]
        down = [each for each in self._cluster.nodes if not each.is_up]
        if down and self._random.random() < 0.5:
            rounds = await self._ask_behind(down[0], questions)
        else:
            rounds = [await self._ask(self._random.choice(self._cluster.up()), questions)]
        scanned = await self._driver.machine.run(
            lambda node: index.ask_all(node, questions, scans=remembered(node.listing))
        )
        for found in rounds:
            index.assert_same(questions, found, scanned)
        for machine in self._cluster.up():
            for bucket in self._buckets.values():
                index.assert_follows_objects(machine, bucket.id)
        assert not self._builds.called, "an index was built again"

    async def _ask(self, machine: SimNode, questions: list[Question]) -> list[Answer]:
        agree = self._most_alike() > len(self._cluster.nodes) // 2
        found = await machine.run(index.ask_all, questions)
        index.assert_indexed(questions, found, agree=agree)
        return found

    def _most_alike(self) -> int:
        """Return the size of the largest group of running nodes that have the same index rows."""
        return max(Counter(map(self._contents, self._cluster.up())).values())

    def _contents(self, machine: SimNode) -> str:
        return repr([index.index_rows(machine, each.id) for each in self._buckets.values()])

    async def _ask_behind(self, late: SimNode, questions: list[Question]) -> list[list[Answer]]:
        """Ask a node that was down before it catches up, with both others and then with one.
        The other stays down in its place."""
        driver, cluster = self._driver, self._cluster
        (third,) = (each for each in cluster.up() if each is not driver.machine)
        driver.tell("node", late.number, "starts behind, and node", third.number, "goes down")
        syncing = cluster.network.hold(lambda _, endpoint, __: endpoint == "sync/rows")
        await late.start()
        await driver.until_serving()
        rounds = [await self._ask(late, questions)]
        third.kill(power=False)
        await driver.until_serving()
        self.times_behind += self._most_alike() == 1
        rounds.append(await self._ask(late, questions))
        syncing.let_go()
        return rounds
