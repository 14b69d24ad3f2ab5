"""Faults that are injected into a cluster while clients run, one at a time, as chosen by the seed.

Every fault leaves a majority of each partition's replicas with the data that they acknowledged.
Machines may lose power and unsynced writes. At most one machine loses its disk or returns with an
older one, and only after its data is stored elsewhere.
"""

from __future__ import annotations

import asyncio
import errno
import random
from collections.abc import Callable, Coroutine, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from garage_lite.core.errors import GarageLiteError
from tests.sim.harness.blocks import rot, stored_blocks
from tests.sim.harness.cluster import Cluster, NodeDied, SimNode
from tests.sim.harness.network import LinkConditions

DAY_US: Final = 86_400_000_000

Trouble = Callable[["FaultInjector"], Coroutine[Any, Any, None]]


def link_conditions(seed: int, *, fair: bool) -> LinkConditions:
    """Return the network conditions of a run, which are usually good and sometimes unreliable."""
    chance = random.Random(f"weather {seed}")
    foul = chance.random() < 0.4 and not fair
    return LinkConditions(
        delay=chance.choice((0.0005, 0.01, 0.1)),
        jitter=chance.choice((0.0005, 0.01, 0.1)),
        retransmission=0.02 if foul else 0.0,
        slow_call=chance.choice((0.0, 0.05)) if foul else 0.0,
        slow_seconds=chance.choice((0.5, 4.0)),
        lost_call=chance.choice((0.0, 0.03)) if foul else 0.0,
        patience=chance.choice((2.0, 8.0)),
        repeated_call=chance.choice((0.0, 0.1)) if foul else 0.0,
    )


@dataclass
class FaultInjector:
    """A task that injects random faults until `enough` is set."""

    cluster: Cluster
    random: random.Random
    troubles: Sequence[Trouble]
    pause: tuple[float, float] = (0.05, 1.5)
    enough: bool = False
    has_lost: bool = False
    """Whether a disk has already been lost."""
    rotten: set[str] = field(default_factory=set)
    """Blocks that already have corrupt copies. Their last good copy must not be corrupted."""
    made: list[str] = field(default_factory=list)

    async def work(self) -> None:
        while not self.enough:
            await asyncio.sleep(self.random.uniform(*self.pause))
            trouble = self.random.choice(self.troubles)
            self.made.append(f"{self.cluster.loop.time():.3f} {trouble.__name__}")
            await trouble(self)

    def some(self) -> int:
        return self.random.randrange(len(self.cluster.nodes))

    def less_than_copies(self) -> list[SimNode]:
        """Pick at least one node, but not all replicas of a row."""
        most = max(1, self.cluster.copies - 1)
        return self.random.sample(self.cluster.nodes, self.random.randint(1, most))

    async def last(self) -> None:
        """Sleep for the duration of a fault, often shorter than a deadline and sometimes longer."""
        await asyncio.sleep(self.random.choice((0.05, 0.5, 3.0, 12.0)) * self.random.random())


async def partition(maker: FaultInjector) -> None:
    numbers = list(range(len(maker.cluster.nodes)))
    maker.random.shuffle(numbers)
    maker.cluster.isolate(numbers[: maker.random.randint(1, max(1, len(numbers) - 1))])
    await maker.last()
    maker.cluster.network.heal()


async def one_way(maker: FaultInjector) -> None:
    node, others = maker.some(), list(range(len(maker.cluster.nodes)))
    others.remove(node)
    sides = [maker.cluster.ids([node]), maker.cluster.ids(others)]
    maker.random.shuffle(sides)
    maker.cluster.network.cut(*sides)
    await maker.last()
    maker.cluster.network.heal()


async def broken_links(maker: FaultInjector) -> None:
    for _ in range(maker.random.randint(1, 4)):
        one, other = maker.cluster.ids(maker.random.sample(range(len(maker.cluster.nodes)), 2))
        maker.cluster.network.drop(one, other)


async def frozen(maker: FaultInjector) -> None:
    maker.cluster.freeze(maker.some())
    await maker.last()
    maker.cluster.thaw()


async def slow_node(maker: FaultInjector) -> None:
    node = maker.cluster.nodes[maker.some()].id
    maker.cluster.network.slowness[node] = maker.random.choice((0.1, 1.0, 5.0))
    await maker.last()
    maker.cluster.network.slowness.clear()


async def killed(maker: FaultInjector) -> None:
    node = maker.cluster.nodes[maker.some()]
    node.kill(power=maker.random.random() < 0.6, keep=maker.random.choice((0.0, 0.5, 1.0)))
    await maker.last()
    await node.start()


async def power_cut(maker: FaultInjector) -> None:
    """Cut the power of all nodes at once, then restart them one by one."""
    maker.cluster.cut_power(maker.random.choice((0.0, 0.5, 1.0)))
    for number in maker.random.sample(range(len(maker.cluster.nodes)), len(maker.cluster.nodes)):
        await asyncio.sleep(maker.random.uniform(0, 2))
        await maker.cluster.nodes[number].start()


async def restarted(maker: FaultInjector) -> None:
    node = maker.cluster.nodes[maker.some()]
    if node.is_up and node.process is not None and not node.process.frozen:
        await node.stop()
        await maker.last()
        await node.start()


async def clock_jump(maker: FaultInjector) -> None:
    """Shift the clock of one node by milliseconds to seconds."""
    clock = maker.cluster.nodes[maker.some()].clock
    clock.skew_us += int(maker.random.choice((1e3, 1e5, 3e6, 6e7)) * maker.random.uniform(-1, 1))


async def clock_leap(maker: FaultInjector) -> None:
    """Shift the clock of one node by a day, then set it back."""
    clock = maker.cluster.nodes[maker.some()].clock
    before = clock.skew_us
    clock.skew_us += maker.random.choice((-DAY_US, DAY_US))
    await maker.last()
    clock.skew_us = before


async def full_disk(maker: FaultInjector) -> None:
    """Make block writes fail with ENOSPC on some nodes."""

    def fault(call: str, path: str) -> int:
        return errno.ENOSPC if call == "write" and "/data/" in path else 0

    nodes = maker.less_than_copies()
    for node in nodes:
        node.files.fail_if(fault)
    await maker.last()
    for node in nodes:
        node.files.fail_if(None)


async def failing_disk(maker: FaultInjector) -> None:
    """Make one write fail on each of some nodes, then restart them.

    A node stops itself if the failed write was to its WAL.
    """
    nodes = maker.less_than_copies()
    for node in nodes:
        node.files.fail_nth(maker.random.randrange(30), errno.EIO, only="write")
    await maker.last()
    for node in nodes:
        node.files.fail_if(None)
        node.kill(power=False)
    await maker.last()
    for node in nodes:
        await node.start()


async def emptied(maker: FaultInjector) -> None:
    """Wipe the disk of one machine. At most one disk is lost per run."""
    if maker.has_lost:
        return
    maker.has_lost = True
    node = maker.cluster.nodes[maker.some()]
    node.kill(power=True)
    maker.cluster.empty(node.number)
    await maker.last()
    await node.start()


async def restored(maker: FaultInjector) -> None:
    """Restore the disk of one machine to an earlier state. At most one disk is lost per run."""
    if maker.has_lost:
        return
    maker.has_lost = True
    node = maker.cluster.nodes[maker.some()]
    older = node.files.crash(maker.random, 1.0)
    await maker.last()
    node.kill(power=True)
    maker.cluster.restore(node.number, older)
    await node.start()


async def damaged_metadata(maker: FaultInjector) -> None:
    """Flip bits in the metadata files of a stopped machine. At most one disk is lost per run."""
    if maker.has_lost:
        return
    maker.has_lost = True
    node = maker.cluster.nodes[maker.some()]
    node.kill(power=False)
    node.has_damaged_metadata = True
    for path in node.files.paths():
        name = path.rsplit("/", 1)[1]
        size = node.files.file_size(path)
        if "/metalog/" in path and name.startswith(("log-", "segment-", "parity-")) and size:
            for _ in range(maker.random.randrange(3)):
                node.files.rot(path, maker.random.randrange(min(size, 20_000)))
    await node.start()


async def rotten_copies(maker: FaultInjector) -> None:
    """Corrupt one block on all of its replicas but one."""
    nodes = maker.random.sample(maker.cluster.nodes, len(maker.cluster.nodes))
    stored = {node: stored_blocks(node) for node in nodes}
    names = sorted({name for blocks in stored.values() for name in blocks} - maker.rotten)
    if not names:
        return
    name = maker.random.choice(names)
    maker.rotten.add(name)
    holders = [node for node in nodes if name in stored[node]]
    for node in holders[1 : maker.cluster.copies]:
        rot(node, stored[node][name], maker.random)


async def rotten_block(maker: FaultInjector) -> None:
    """Flip one bit of one block on one node."""
    node = maker.cluster.nodes[0]
    if blocks := list(stored_blocks(node).values()):
        rot(node, maker.random.choice(blocks), maker.random)


async def new_layout(maker: FaultInjector) -> None:
    """Add or remove roles at random, keeping at least as many nodes as the replication factor."""
    cluster = maker.cluster
    numbers = list(range(len(cluster.nodes)))
    chosen = set(maker.random.sample(numbers, maker.random.randint(cluster.copies, len(numbers))))
    try:
        await cluster.change_layout(maker.some(), chosen)
    except (GarageLiteError, NodeDied) as error:
        maker.made.append(f"refused: {error}")


async def one_copy_more(maker: FaultInjector) -> None:
    """Raise the replication factor, first in every configuration and then in the layout."""
    if maker.cluster.copies < 3:
        await maker.cluster.reconfigure(maker.cluster.copies + 1)
        await new_layout(maker)


NETWORK: Final = (partition, one_way, broken_links, frozen, slow_node)
MACHINES: Final = (killed, killed, power_cut, restarted, failing_disk, full_disk)
CLOCKS: Final = (clock_jump, clock_leap)
LOSSES: Final = (emptied, restored, rotten_block)
ROT: Final = (damaged_metadata, rotten_copies)
LAYOUTS: Final = (new_layout, new_layout, one_copy_more)
ALL: Final = (*NETWORK, *NETWORK, *MACHINES, *CLOCKS)
