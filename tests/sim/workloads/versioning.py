"""Scenarios in which versioning is enabled while an unacknowledged write is on one node or in
flight.

Every version that a client can list once the change is acknowledged must stay as it is.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from typing import Final

from garage_lite.core.cluster.table.paxos_acceptor import ACCEPT
from garage_lite.core.cluster.table.service import WRITE
from garage_lite.core.errors import GarageLiteError, Unavailable
from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.model.rowkeys import Table
from garage_lite.core.store.copy import CopyRequest, CopySource
from garage_lite.core.store.objects.delete import DeleteKey
from garage_lite.core.store.objects.requests import WriteCondition
from garage_lite.core.workers.lifecycle_scan import expire_current
from garage_lite.node import Node
from tests.sim.harness.cluster import NodeDied, SimNode
from tests.sim.harness.network import Hold
from tests.sim.harness.simulation import BUCKET, Run
from tests.sim.workloads.directed import holding, met
from tests.sim.workloads.pairs import NODES
from tests.support.objects import Bytes, put, put_multipart

KEY: Final = b"key"
SPARE: Final = 3
WRITES_MAX: Final = 30
SPREAD_SECONDS: Final = 60.0
"""Long enough for a node that has returned to sync its rows and settle its proposals."""
Verb = Callable[[Node, Bucket], Awaitable[None]]


async def put_small(node: Node, bucket: Bucket) -> None:
    await put(node, bucket, KEY, b"new")


async def put_big(node: Node, bucket: Bucket) -> None:
    await put(node, bucket, KEY, bytes(50_000))


async def put_if(node: Node, bucket: Bucket) -> None:
    version = await node.objects.head(bucket.id, KEY)
    guard = WriteCondition(if_match=f'"{version.etag_text}"')
    await put(node, bucket, KEY, b"new", guard=guard)


async def copy(node: Node, bucket: Bucket) -> None:
    await node.copies.copy_object(
        CopyRequest(CopySource(bucket.id, b"other", authorize=None), bucket, KEY)
    )


async def complete(node: Node, bucket: Bucket) -> None:
    await put_multipart(node, bucket, KEY, bytes(50_000), initiator="GK1")


async def delete(node: Node, bucket: Bucket) -> None:
    await node.objects.delete(bucket, KEY)


async def delete_if(node: Node, bucket: Bucket) -> None:
    version = await node.objects.head(bucket.id, KEY)
    condition = WriteCondition(if_match=f'"{version.etag_text}"')
    (result,) = await node.objects.delete_many(bucket, [DeleteKey(KEY, condition=condition)])
    if isinstance(result, Exception):
        raise result


async def expire(node: Node, bucket: Bucket) -> None:
    await expire_current(node.objects, bucket, [(KEY, await node.objects.head(bucket.id, KEY))])


VERBS: Final = (put_small, put_big, put_if, copy, complete, delete, delete_if, expire)


class _Scene:
    """Three replicas. Only `holder` receives the write that it coordinates."""

    def __init__(self, run: Run) -> None:
        self.run = run
        self.cluster = run.cluster
        self.holder, self.first, self.second = (
            run.cluster.nodes[number] for number in run.random.sample(NODES, 3)
        )
        self.holds: list[Hold] = []
        self.kept: dict[str, bytes | None] = {}

    async def begin(self, *, filled: bool) -> None:
        if self.run.random.random() < 0.5:
            await self.set_versioning(Versioning.SUSPENDED)
        for key in (KEY, b"other") if filled else ():
            await self.put(key)
        await asyncio.sleep(2)

    async def put(self, key: bytes, guard: WriteCondition | None = None) -> None:
        body = Bytes(self.run.random.randbytes(self.run.random.choice((20, 9000))))

        async def work(node: Node) -> None:
            bucket = await node.catalog.find(BUCKET)
            await put(node, bucket, key, body, guard=guard)

        await self.first.run(work)

    async def set_versioning(self, state: Versioning) -> None:
        await self.first.run(lambda node: node.buckets.set_versioning(self.run.bucket.id, state))

    async def write_at_holder(self, verb: Verb) -> asyncio.Task[None]:
        """Start a write, and return once its final messages to the other replicas are held."""
        self.run.seen.append(f"{verb.__name__} at node {self.holder.number}")
        others, by = [self.first.number, self.second.number], [self.holder.number]
        self.holds = [
            holding(self.run, WRITE, others, by, Table.OBJECT),
            holding(self.run, ACCEPT, others, by),
        ]

        async def work(node: Node) -> None:
            await verb(node, await node.catalog.find(BUCKET))

        async def write() -> None:
            with contextlib.suppress(NodeDied, GarageLiteError):
                await self.holder.run(work)

        writing = asyncio.create_task(write())
        waits = [asyncio.create_task(met(hold)) for hold in self.holds]
        await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
        for wait in waits:
            wait.cancel()
        await asyncio.sleep(0.2)
        return writing

    def hold_no_more(self) -> None:
        """Let further calls pass. Those that are held already stay in flight."""
        for hold in self.holds:
            hold.stops = lambda *_: False

    def deliver(self) -> None:
        for hold in self.holds:
            hold.let_go()

    async def is_enabled(self) -> bool:
        """Try to enable versioning. A refusal must name the holder."""
        try:
            await self.set_versioning(Versioning.ENABLED)
        except Unavailable as refusal:
            if self.holder.id.hex()[:16] not in str(refusal):
                self.run.wrong.append(f"the refusal does not name the node: {refusal}")
            return False
        return True

    async def versions(self, at: SimNode) -> dict[str, bytes | None]:
        """Return the content of each version of the key. That of a delete marker is None."""

        async def read(node: Node) -> dict[str, bytes | None]:
            bucket, found = self.run.bucket.id, {}
            for entry in (await node.listing.versions(bucket, prefix=KEY)).entries:
                found[entry.version_id] = None
                if not entry.is_marker:
                    version = await node.objects.head(bucket, KEY, entry.version_id)
                    stream = await node.objects.read(bucket, version, 0, version.size)
                    found[entry.version_id] = b"".join([piece async for piece in stream])
            return found

        return await at.run(read)

    async def remember(self, guard: WriteCondition | None = None) -> None:
        """List the versions, and perhaps add one."""
        self.kept = await self.versions(self.second)
        if guard is not None or self.run.random.random() < 0.5:
            await self.put(KEY, guard)
            self.kept = await self.versions(self.second) | self.kept

    async def check(self) -> None:
        await asyncio.sleep(SPREAD_SECONDS)
        for node in self.cluster.serving():
            found = await self.versions(node)
            self.run.wrong += [
                f"version {version_id} is gone or changed at node {node.number}"
                for version_id, content in self.kept.items()
                if version_id not in found or found[version_id] != content
            ]


def _verb(run: Run) -> Verb:
    return VERBS[run.cluster.seed % len(VERBS)]


async def the_holder_is_down(run: Run) -> None:
    """Enable versioning while the holder is down, or just after it has returned."""
    scene = _Scene(run)
    await scene.begin(filled=True)
    writing = await scene.write_at_holder(_verb(run))
    scene.holder.kill(power=False)
    await writing
    if not await scene.is_enabled():
        scene.hold_no_more()
        await run.cluster.mend()
        await scene.set_versioning(Versioning.ENABLED)
    await scene.remember()
    scene.deliver()
    await run.cluster.mend()
    await scene.check()


async def the_write_is_in_flight(run: Run) -> None:
    """Enable versioning while the writer waits for the other replicas, perhaps during a layout
    change."""
    scene = _Scene(run)
    await scene.begin(filled=True)
    writing = await scene.write_at_holder(_verb(run))
    scene.hold_no_more()
    if run.random.random() < 0.3:
        await run.cluster.change_layout(scene.first.number, [*NODES[1:], SPARE])
    await scene.set_versioning(Versioning.ENABLED)
    await scene.remember()
    scene.deliver()
    await writing
    await scene.check()


async def replace_holder(scene: _Scene) -> None:
    """Give the dead holder's role to the spare node, and wait until the change is complete.

    A holder that is still up learns of the change and then dies.
    """
    cluster = scene.cluster
    staying = [scene.first.number, scene.second.number, SPARE]
    await cluster.change_layout(scene.first.number, staying)
    if scene.holder.is_up:
        await cluster.spread_layout()
        scene.holder.kill(power=False)
    await asyncio.sleep(10)

    async def skip_dead(node: Node) -> None:
        if len(node.layout.lookup.versions) > 1:
            await node.workers.dead_nodes.skip(2, allow_missing_data=False)

    await scene.first.run(skip_dead)
    layouts = [node.running.layout for node in cluster.up() if node.running is not None]
    await cluster.until(lambda: all(len(one.lookup.versions) == 1 for one in layouts), 600)


async def the_holder_is_replaced(run: Run) -> None:
    """Remove the dead holder from the layout, enable versioning, and let the holder return."""
    scene, cluster = _Scene(run), run.cluster
    await scene.begin(filled=True)
    writing = await scene.write_at_holder(_verb(run))
    scene.holder.kill(power=False)
    await writing
    await replace_holder(scene)
    await scene.set_versioning(Versioning.ENABLED)
    await scene.remember()
    scene.deliver()
    await cluster.mend()
    await scene.check()


async def the_bucket_is_new(run: Run) -> None:
    """Enable versioning on an empty bucket while the holder is down, and then create the key."""
    scene = _Scene(run)
    await scene.begin(filled=False)
    verbs = (put_small, put_big, complete, delete)
    writing = await scene.write_at_holder(verbs[run.cluster.seed % len(verbs)])
    scene.holder.kill(power=False)
    await writing
    await scene.set_versioning(Versioning.ENABLED)
    # A conditional write gets the lowest possible timestamp, which is below the holder's.
    await scene.remember(WriteCondition(if_none_match="*"))
    scene.deliver()
    await run.cluster.mend()
    await scene.check()
    latest, *_ = (await scene.first.run(lambda node: node.listing.versions(run.bucket.id))).entries
    listed = (await scene.first.run(lambda node: node.listing.objects(run.bucket.id))).entries
    if not (listed or latest.is_marker):
        run.wrong.append("the key is hidden by something that is not listed")


async def among_writers(run: Run) -> None:
    """Enable versioning under random faults, while clients make all kinds of writes."""
    scene, chance = _Scene(run), run.random
    is_enabled = False

    async def attempt(work: Callable[[], Awaitable[object]]) -> bool:
        try:
            await work()
        except NodeDied, GarageLiteError:
            await asyncio.sleep(0.5)
            return False
        return True

    async def write(node: Node) -> None:
        bucket = await node.catalog.find(BUCKET)
        await asyncio.sleep(chance.uniform(0, 1))
        await chance.choice((put_small, *VERBS))(node, bucket)

    async def writer() -> None:
        for _ in range(WRITES_MAX):
            if not is_enabled:
                await attempt(lambda: chance.choice(run.cluster.nodes).run(write))

    async def enable() -> None:
        scene.first, scene.second = chance.sample(run.cluster.nodes, 2)
        await scene.set_versioning(Versioning.ENABLED)

    async def operator() -> None:
        nonlocal is_enabled
        await asyncio.sleep(chance.uniform(2, 10))
        for _ in range(WRITES_MAX):
            is_enabled = is_enabled or await attempt(enable)
            if is_enabled and await attempt(scene.remember):
                return

    await attempt(lambda: scene.begin(filled=True))
    await run.together(operator(), writer(), writer(), writer())
    run.last_checks.append(scene.check)
