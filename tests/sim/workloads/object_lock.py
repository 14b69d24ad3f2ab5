"""Workloads that race locks against everything that removes a version.

Every lock here outlasts the run. Once it is acknowledged, no deletion of its version may have been
acknowledged, before or after, and every later read must find the version with at least that lock.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from typing import Final

from garage_lite.core.cluster.table.paxos_acceptor import ACCEPT, LEARN, PREPARE
from garage_lite.core.cluster.table.service import WRITE
from garage_lite.core.errors import GarageLiteError, NotFound
from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.model.object_lock.configuration import LockMode, may_hold_locks
from garage_lite.core.model.object_lock.retention import Retention, lock_of
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.store.objects.requests import WriteCondition
from garage_lite.core.workers.lifecycle_scan import LifecycleServices, remove_noncurrent
from garage_lite.node import Node
from tests.sim.harness.cluster import NodeDied
from tests.sim.harness.faults import DAY_US
from tests.sim.harness.loop import SimClock
from tests.sim.harness.simulation import BUCKET, Run
from tests.sim.workloads.directed import holding
from tests.sim.workloads.versioning import KEY, SPREAD_SECONDS, _Scene, put_small, replace_holder
from tests.support.objects import Bytes, put

HOUR_MS: Final = 3_600_000
VERSIONS: Final = 9
"""Enough that most lie below the rows that every read and every promise contains."""
TRIES_MAX: Final = 40
Verb = Callable[[Node, ObjectVersion], Awaitable[None]]


class _Locks:
    """The versions of one key, and what clients were told about them."""

    def __init__(self, run: Run) -> None:
        self.run = run
        self.versions: list[ObjectVersion] = []
        self.stale = run.bucket
        """The bucket as it was before the lock."""
        self.until: dict[str, int] = {}
        self.held: set[str] = set()
        self.deleted: set[str] = set()
        run.last_checks.append(self.check)

    async def attempt(
        self, work: Callable[[Node], Awaitable[object]], at: int | None = None
    ) -> bool:
        nodes = self.run.cluster.nodes
        try:
            await (self.run.random.choice(nodes) if at is None else nodes[at]).run(work)
        except NodeDied, GarageLiteError:
            return False
        return True

    async def insist(self, work: Callable[[Node], Awaitable[object]]) -> bool:
        for _ in range(TRIES_MAX):
            if await self.attempt(work):
                return True
            await asyncio.sleep(1)
        return False

    async def do(self, verb: Verb, version: ObjectVersion, at: int | None = None) -> bool:
        is_done = await self.attempt(lambda node: verb(node, version), at)
        self.run.seen.append(f"{verb.__name__} {version.version_id}: {is_done}")
        return is_done

    async def fill(self) -> None:
        await self.insist(self.put)  # the null version
        bucket = self.run.bucket.id
        await self.insist(lambda node: node.buckets.set_versioning(bucket, Versioning.ENABLED))
        for _ in range(VERSIONS):
            await self.insist(self.put)

    async def put(self, node: Node, guard: WriteCondition | None = None) -> None:
        bucket = await node.catalog.find(BUCKET)
        if not may_hold_locks(bucket):
            self.stale = bucket
        body = Bytes(self.run.random.randbytes(self.run.random.choice((20, 20, 9000))))
        version = await put(node, bucket, KEY, body, guard=guard)
        self.versions.append(version)

    async def enable(self, node: Node) -> None:
        await node.buckets.set_object_lock(self.run.bucket.id, None)

    async def retain(self, node: Node, version: ObjectVersion) -> None:
        """Ask for a random date, which may try to shorten the retention."""
        until_ms = SimClock().now_ms() + self.run.random.randrange(2, 20) * HOUR_MS
        retention, name = Retention(LockMode.COMPLIANCE, until_ms), version.version_id
        await node.objects.set_retention(await _bucket(node), KEY, name, retention, bypass=True)
        self.until[name] = max(until_ms, self.until.get(name, 0))

    async def retain_briefly(self, node: Node, version: ObjectVersion) -> None:
        retention = Retention(LockMode.COMPLIANCE, SimClock().now_ms() + 1000)
        await node.objects.set_retention(await _bucket(node), KEY, version.version_id, retention)

    async def hold(self, node: Node, version: ObjectVersion) -> None:
        await node.objects.set_legal_hold(await _bucket(node), KEY, version.version_id, True)
        self.held.add(version.version_id)

    async def delete(self, node: Node, version: ObjectVersion) -> None:
        await node.objects.delete(await _bucket(node), KEY, version.version_id, bypass=True)
        self.deleted.add(version.version_id)

    async def delete_with_stale_row(self, node: Node, version: ObjectVersion) -> None:
        condition = self.run.random.choice((None, None, WriteCondition(if_match="*")))
        await node.objects.delete(self.stale, KEY, version.version_id, condition)
        self.deleted.add(version.version_id)

    async def expire(self, node: Node, version: ObjectVersion) -> None:
        store = LifecycleServices(node.tables, node.objects, node.uploads)
        bucket = self.run.random.choice((self.stale, await _bucket(node)))
        found = await node.objects.head(bucket.id, KEY, version.version_id)
        if await remove_noncurrent(store, bucket, KEY, [found]):
            self.deleted.add(version.version_id)

    async def tag(self, node: Node, version: ObjectVersion) -> None:
        await node.objects.set_attribute(self.stale.id, KEY, version.version_id, "tags", [])

    async def put_if(self, node: Node, version: ObjectVersion) -> None:
        await self.put(node, WriteCondition(if_match="*"))

    async def read(self, node: Node, version: ObjectVersion) -> None:
        name, wrong = version.version_id, self.run.wrong
        until_ms, is_held = self.until.get(name, 0), name in self.held
        if not (until_ms or is_held):
            return
        try:
            found = await node.objects.head(self.stale.id, KEY, name)
        except NotFound:
            wrong.append(f"the locked version {name} is gone")
            return
        retention, hold = lock_of(found.attributes)
        if (retention.until_ms if retention else 0) < until_ms or (is_held and not hold):
            wrong.append(f"the lock of {name} has shrunk")
        stream = await node.objects.read(self.stale.id, found, 0, found.size)
        assert sum([len(piece) async for piece in stream]) == found.size

    async def check(self) -> None:
        await asyncio.sleep(SPREAD_SECONDS)
        locked = self.held | self.until.keys()
        self.run.wrong += [f"{name} was locked and deleted" for name in locked & self.deleted]
        for version in self.versions:
            if version.version_id in locked and not await self.insist(
                lambda node, version=version: self.read(node, version)
            ):
                self.run.wrong.append(f"the locked version {version.version_id} can't be read")


async def _bucket(node: Node) -> Bucket:
    return await node.catalog.find(BUCKET)


async def races(run: Run) -> None:
    """Enable the lock during a deletion, then race three requests for each version in turn."""
    locks, chance = _Locks(run), run.random
    await locks.fill()
    if not locks.versions:
        return
    await run.together(
        locks.insist(locks.enable), locks.do(locks.delete, chance.choice(locks.versions))
    )

    async def soon(verb: Verb, version: ObjectVersion) -> None:
        await asyncio.sleep(chance.choice((0, 0.02, 0.5, 2)) * chance.random())
        await locks.do(verb, version)
        await locks.do(locks.read, version)

    protections = (locks.retain, locks.retain, locks.hold, locks.retain_briefly)
    removals = (locks.delete, locks.delete, locks.delete_with_stale_row, locks.expire)
    others = (locks.retain, locks.retain, locks.tag, locks.put_if, locks.delete)
    for version in chance.choices(locks.versions, k=VERSIONS + 3):
        verbs = map(chance.choice, (protections, removals, others))
        await run.together(*(soon(verb, version) for verb in verbs))


async def _prepared(run: Run) -> tuple[_Locks, ObjectVersion]:
    """Return a bucket with the lock, and an old version that every replica has."""
    locks = _Locks(run)
    await locks.fill()
    assert await locks.insist(locks.enable)
    await asyncio.sleep(5)
    return locks, locks.versions[1]


async def an_update_is_overwritten(run: Run) -> None:
    """Only node 0 learns a retention, and another proposal replaces it on node 1."""
    locks, version = await _prepared(run)
    holds = [holding(run, endpoint, [0, 1, 2]) for endpoint in (LEARN, WRITE, "sync/")]
    holds.append(holding(run, ACCEPT, [2], [0]))
    assert await locks.do(locks.retain, version, 0)
    holds += [holding(run, PREPARE, [1], [2]), holding(run, ACCEPT, [0], [2])]
    await locks.do(locks.put_if, version, 2)
    run.cluster.isolate([0])
    for hold in holds:
        hold.stops = lambda *_: False
    await locks.do(locks.delete, version, 2)
    for hold in holds:
        hold.let_go()


async def clocks_are_set_forward(run: Run) -> None:
    """One node starts with a clock two days ahead, and then the others step forward too."""
    locks, version = await _prepared(run)
    assert await locks.do(locks.retain, version)
    first, *others = run.cluster.nodes
    await first.stop()
    first.clock.skew_us += 2 * DAY_US
    await first.start()
    await run.cluster.mend()
    for stepping in ([], others):
        for node in stepping:
            node.clock.skew_us += 2 * DAY_US
        for verb in (locks.expire, locks.delete):
            await locks.do(verb, version, first.number)
    for node in run.cluster.nodes:
        node.clock.skew_us -= 2 * DAY_US


async def a_retention_ends(run: Run) -> None:
    """A version can be deleted after its date, also while a node is down."""
    locks, version = await _prepared(run)
    retention = Retention(LockMode.COMPLIANCE, SimClock().now_ms() + 30_000)

    async def retain(node: Node) -> None:
        await node.objects.set_retention(await _bucket(node), KEY, version.version_id, retention)

    assert await locks.attempt(retain)
    run.cluster.nodes[2].kill(power=True)
    if await locks.do(locks.delete, version, 0):
        run.wrong.append("the version was deleted before its date")
    await asyncio.sleep(40)
    if not await locks.do(locks.delete, version, 0):
        run.wrong.append("the version can't be deleted after its date")


async def an_overwrite_is_in_flight(run: Run) -> None:
    """The lock is enabled on an unversioned bucket while one node has a newer null version."""
    locks, scene = _Locks(run), _Scene(run)
    await locks.insist(locks.put)
    await asyncio.sleep(5)
    pushes = holding(run, "sync/", [0, 1, 2], [scene.holder.number])
    writing = await scene.write_at_holder(put_small)
    scene.hold_no_more()
    pushes.stops = lambda *_: False
    assert await locks.attempt(locks.enable, scene.first.number)
    if await locks.do(locks.hold, locks.versions[0], scene.first.number):
        await scene.remember()
    scene.deliver()
    pushes.let_go()
    await writing
    await scene.check()


async def a_deletion_is_interrupted(run: Run) -> None:
    """A deletion from before the lock is on one node, which is up, down, or then replaced."""
    locks, scene = _Locks(run), _Scene(run)
    await locks.fill()
    await asyncio.sleep(5)
    version, how = locks.versions[1], run.cluster.seed % 3
    pushes = holding(run, "sync/", [0, 1, 2], [scene.holder.number])

    async def delete(node: Node, bucket: Bucket) -> None:
        await locks.delete(node, version)

    writing = await scene.write_at_holder(delete)
    if how == 1:
        scene.holder.kill(power=False)
    elif how == 2:
        run.cluster.isolate([scene.holder.number])
    scene.hold_no_more()
    pushes.stops = lambda *_: False
    if how == 2:
        await replace_holder(scene)
    if await locks.attempt(locks.enable, scene.first.number):
        await locks.do(locks.retain, version, scene.first.number)
    scene.deliver()
    pushes.let_go()
    with contextlib.suppress(NodeDied):
        await writing
