"""Runs one workload with one seed: starts a cluster and clients, injects faults, then runs
checks.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from typing import Final

from garage_lite.core.model.buckets import Bucket
from garage_lite.node import Node
from tests.sim.harness import faults
from tests.sim.harness.bounds import EVERY_TURNS, Watch
from tests.sim.harness.clients import Client, Journal, WrongContent
from tests.sim.harness.cluster import Cluster
from tests.sim.harness.convergence import alike, broken_indexes
from tests.sim.harness.faults import FaultInjector, Trouble
from tests.sim.harness.history import printed
from tests.sim.harness.loop import SimLoop, collecting_afterwards, run
from tests.sim.harness.network import LinkConditions

BUCKET: Final = "photos"
ALIKE_EVERY: Final = 4
"""One run in this many waits for the replicas to converge, which can take as long as the run."""


class Violation(AssertionError):
    """A guarantee of the cluster was violated."""


@dataclass
class Run:
    """The state of one run, which is passed to the workload."""

    cluster: Cluster
    bucket: Bucket
    journal: Journal
    random: random.Random
    wrong: list[str] = field(default_factory=list)
    """Violations that the workload itself found."""
    seen: list[str] = field(default_factory=list)
    """Notable events to include in the failure report."""
    last_checks: list[Callable[[], Awaitable[None]]] = field(default_factory=list)
    """Checks that the workload has left for the time after the last fault."""
    watch: Watch = field(init=False)
    link_conditions: LinkConditions = field(init=False)
    """Network conditions while the clients run. The network is reset before the checks."""

    def __post_init__(self) -> None:
        self.link_conditions = self.cluster.network.link_conditions
        self.watch = Watch(self.cluster)
        self.cluster.loop.observe(self.watch.look, EVERY_TURNS)

    def client(self, name: str, home: int | None = None) -> Client:
        return Client(name, self.cluster, self.bucket, self.journal, home)

    async def together(self, *works: Awaitable[object]) -> None:
        """Run all of `works` concurrently, and propagate the first exception."""
        tasks = [asyncio.ensure_future(work) for work in works]
        try:
            await asyncio.gather(*tasks)
        finally:
            for task in tasks:
                task.cancel()


@dataclass(frozen=True)
class Workload:
    """Definition of a workload: what clients do (`drive`), the faults to inject, and the checks."""

    drive: Callable[[Run], Awaitable[None]]
    checks: Sequence[Callable[[Run], Sequence[str]]]
    troubles: Sequence[Trouble] = faults.ALL
    rest: Callable[[Run], Awaitable[None]] | None = None
    """Called after the last fault has ended. It appends violations to `run.wrong`."""
    nodes: tuple[int, ...] = (3, 3, 3, 3, 4, 5)
    copies: tuple[int, ...] = (3,)
    spare: int = 0
    """Number of extra nodes that initially have no role."""
    calm: float = 0.2
    """Probability of a run without any faults."""
    seeds: int = 200
    """Number of seeds with CLUSTER_SEEDS=all. tests/sim/workloads/seeds.py has the default."""
    turn_seconds: tuple[float, ...] = ()
    """Values for `SimLoop.turn_seconds`; each run picks one. If empty, CPUs are infinitely fast."""
    modes: tuple[str, ...] = ("consistent",)
    """Values for `consistency_mode`, which the seeds take in turn."""


class _UnexpectedErrors(logging.Handler):
    """A log handler that collects unexpected exceptions from workers and RPC handlers.

    A node logs these and continues, and a quorum or a retry hides them from all clients.
    """

    def __init__(self) -> None:
        super().__init__(logging.ERROR)
        self.found: list[BaseException] = []

    def emit(self, record: logging.LogRecord) -> None:
        if record.exc_info and record.exc_info[1] is not None:
            self.found.append(record.exc_info[1])


async def _begin(workload: Workload, seed: int, loop: SimLoop) -> Run:
    chance = random.Random(f"world {seed}")
    nodes, copies = chance.choice(workload.nodes), chance.choice(workload.copies)
    mode = workload.modes[seed % len(workload.modes)]
    cluster = Cluster(loop, seed, max(nodes, copies), copies, spare=workload.spare, mode=mode)
    for node in cluster.nodes:
        node.clock.skew_us = int(chance.choice((0, 0, 1e3, 1e5, 5e6)) * chance.uniform(-1, 1))
    _vary_disks(cluster, with_trials=bool(workload.troubles))
    await cluster.start()

    async def create(node: Node) -> None:
        await node.buckets.create(global_alias=BUCKET)

    await cluster.nodes[0].run(create)
    bucket = _bucket(cluster.nodes[0].running)
    assert bucket is not None
    holders = cluster.nodes[: max(nodes, copies)]
    await cluster.until(lambda: all(_bucket(node.running) == bucket for node in holders))
    cluster.network.link_conditions = faults.link_conditions(seed, fair=not workload.troubles)
    if workload.turn_seconds:
        loop.turn_seconds = chance.choice(workload.turn_seconds)
    return Run(cluster, bucket, Journal(), chance)


def _vary_disks(cluster: Cluster, *, with_trials: bool) -> None:
    """Give some nodes a file system without holes, and let some begin on trial."""
    chance = random.Random(f"disks {cluster.seed}")
    for node in cluster.nodes:
        node.files.has_holes = chance.random() < 0.7
        if with_trials and chance.random() < 0.25:
            node.is_on_trial = True
            cluster.loop.call_later(chance.uniform(1, 12), node.finish_update)


def _bucket(node: Node | None) -> Bucket | None:
    names = {} if node is None else {b.id: b for b in node.catalog.buckets()}
    return next(iter(names.values()), None)


async def _work(workload: Workload, seed: int, runs: list[tuple[Run, FaultInjector]]) -> None:
    loop = asyncio.get_running_loop()
    assert isinstance(loop, SimLoop)
    run = await _begin(workload, seed, loop)
    maker = FaultInjector(run.cluster, random.Random(f"trouble {seed}"), workload.troubles)
    runs.append((run, maker))
    calm = run.random.random() < workload.calm or not workload.troubles
    making = None if calm else asyncio.create_task(maker.work())
    driving = asyncio.ensure_future(workload.drive(run))
    try:
        waits = [driving] if making is None else [driving, making]
        await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
        if making is not None and making.done():
            making.result()
        await driving
        maker.enough = True
        if making is not None:
            await making
    finally:
        driving.cancel()
    await run.cluster.mend()
    for check in run.last_checks:
        await check()
    if workload.rest is not None:
        await workload.rest(run)
    if seed % ALIKE_EVERY == 0 and not run.wrong:
        await alike(run)
    run.wrong += broken_indexes(run)


def simulate(workload: Workload, seed: int) -> None:
    """Run `workload` with `seed`.

    Raises Violation, which includes the history, or any unexpected exception from the nodes.
    """
    with collecting_afterwards():
        _simulate(workload, seed)


def _simulate(workload: Workload, seed: int) -> None:
    runs: list[tuple[Run, FaultInjector]] = []
    slips, log = _UnexpectedErrors(), logging.getLogger("garage_lite")

    async def work() -> None:
        loop = asyncio.get_running_loop()
        assert isinstance(loop, SimLoop)
        loop.unforeseen = slips.found
        log.addHandler(slips)
        try:
            await _work(workload, seed, runs)
        finally:
            log.removeHandler(slips)  # before killed processes are resumed for cancellation

    # An unexpected exception takes precedence, because any other failure may only be its effect.
    try:
        run(work(), seed)
    except Exception as error:
        if slips.found:
            raise slips.found[0] from slips.found[0].__cause__
        if isinstance(error, WrongContent | TimeoutError):
            raise Violation(f"{error!r}\n{_story(runs)}") from error
        raise
    if slips.found:
        raise slips.found[0]
    made, _ = runs[0]
    wrong = [*made.wrong, *made.cluster.network.damaged]
    wrong += sorted(made.watch.over.values())
    wrong += [line for check in workload.checks for line in check(made)]
    wrong += [str(op) for op in made.journal.operations if "NotImplemented" in op.note]
    if wrong:
        raise Violation("\n".join([*wrong, _story(runs)]))


def _story(runs: list[tuple[Run, FaultInjector]]) -> str:
    if not runs:
        return "it never began"
    run, maker = runs[0]
    told = ["troubles:", *maker.made, *run.seen, "all operations:"]
    return "\n".join([*told, printed(run.journal.operations)])
