"""Keeps a box off or cut off for days to a year, while files, settings and boxes change."""

from __future__ import annotations

import asyncio

from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.rowkeys import Table, in_bucket, table_of, timestamp_of
from garage_lite.core.table.tombstones import is_tombstone_row
from garage_lite.core.workers.table.tombstone_gc import POLL_SECONDS
from tests.sim.harness.convergence import alike, raw_rows
from tests.sim.harness.history import Outcome
from tests.sim.harness.loop import fast_forward
from tests.sim.harness.simulation import Workload, simulate
from tests.sim.workloads.operator import Operator
from tests.sim.workloads.owner import Owner, members, wait_days

DAY_US = 86_400_000_000
DAYS = (2, 11, 30, 100, 365)


def play(drive, spare=0):
    """Run a scripted case on three boxes."""
    simulate(Workload(drive, (), (), nodes=(3,), spare=spare), 1)


async def pass_days(run, days):
    """Move all clocks on, and let each node's tombstone worker look once."""
    for node in run.cluster.nodes:
        node.clock.skew_us += int(days * DAY_US)
    await fast_forward(POLL_SECONDS + 10)


class Household:
    """The files that the owner has stored and deleted. Every request must succeed."""

    def __init__(self, run):
        self.run = run
        self.files = {}
        """The value of each key, or None if it was deleted."""

    def require(self, operation):
        if operation.outcome is not Outcome.OK:
            self.run.wrong.append(f"failed: {operation}")
        return operation

    def kept(self):
        return [key for key, value in self.files.items() if value is not None]

    async def store(self, at, count):
        client = self.run.client(f"at {at}", at)
        for _ in range(count):
            key = f"file {self.run.random.randrange(2 * len(self.files) + 1)}"
            if self.run.random.random() < 0.2:
                value = self.run.journal.value()
                upload, etag = await client.begin_upload(key, value)
                written = await client.complete(key, upload, etag, value)
            else:
                written = await client.put(key)
            self.files[key] = self.require(written).value

    async def delete(self, at, count):
        for key in self.run.random.sample(self.kept(), min(count, len(self.kept()) - 1)):
            self.require(await self.run.client(f"at {at}", at).delete(key))
            self.files[key] = None

    async def read_for(self, seconds, numbers):
        end = self.run.cluster.loop.time() + seconds
        while self.run.cluster.loop.time() < end:
            await self._read(self.run.random.choice(numbers), self.run.random.choice([*self.files]))
            await asyncio.sleep(0.2)

    async def check(self):
        """Check the listing and every file through each serving node."""
        for node in self.run.cluster.serving():
            listed = self.require(await self.run.client("check", node.number).listing()).found
            if listed is not None and (differing := listed ^ set(self.kept())):
                self.run.wrong.append(f"node {node.number} lists wrongly: {sorted(differing)}")
            for key in self.files:
                await self._read(node.number, key)

    async def _read(self, at, key):
        read = self.require(await self.run.client(f"at {at}", at).get(key))
        if read.outcome is Outcome.OK and read.found != self.files[key]:
            self.run.wrong.append(f"{key} should be {self.files[key]}: {read}")


def tombstones(node):
    rows = raw_rows(node.running, bytes((Table.OBJECT,)), bytes((Table.CASCADE,)))
    return [row[0] for row in rows.items() if is_tombstone_row(*row) and not _is_listed(*row)]


def _is_listed(key, value):
    """Return whether clients see a row, as they do the delete markers of a versioned bucket."""
    if table_of(key) != Table.OBJECT:
        return False
    version = ObjectVersion.decode(timestamp_of(key), value)
    return not (version.removed or version.is_tombstone)


async def _restart(run, node):
    if run.random.random() < 0.5:
        await node.stop()
    else:
        node.kill(power=True)
    await node.start()
    await asyncio.sleep(20)


async def _stay_away(run, home, owner, away, others):
    chance, cluster = run.random, run.cluster
    await home.store(away.number, 2)  # It leaves with tombstones of its own.
    await home.delete(away.number, 1)
    cluster.isolate([away.number])
    if chance.random() < 0.5:
        away.kill(power=True)
    days = chance.choice(DAYS)
    run.seen.append(f"node {away.number} is {'cut off' if away.is_up else 'off'} for {days} days")
    for _ in range(2):
        await home.delete(chance.choice(others), 3)
        await home.store(chance.choice(others), 3)
        await owner.work([cluster.nodes[number] for number in others])
        await pass_days(run, days / 2)
        if chance.random() < 0.5:
            await _restart(run, chance.choice(cluster.up()))
    if not away.is_up and chance.random() < 0.5:  # It is switched on before its link works.
        await away.start()
        await pass_days(run, 0.2)


async def a_box_is_away(run):
    chance, cluster = run.random, run.cluster
    numbers = [node.number for node in cluster.nodes[:-1]]
    if chance.random() < 0.5:
        await cluster.nodes[-1].stop()  # There is no spare box.
    home, owner = Household(run), await Owner.begin(run)
    operator = Operator(run, in_console=chance.random() < 0.5, on_risk=owner.report_loss)
    await home.store(0, 12)
    away = cluster.nodes[chance.choice(numbers)]
    others = [number for number in numbers if number != away.number]
    await _stay_away(run, home, owner, away, others)
    lost = chance.choice((None, None, away.number, *others))
    if lost is None or chance.random() < 0.3:
        cluster.network.heal()
        if not away.is_up:
            await away.start()
        await home.read_for(chance.choice((0.5, 3, 10)), others)
    if lost is not None:
        run.seen.append(f"node {lost} is lost")
        cluster.nodes[lost].kill(power=True)
        operator.lost.add(lost)
        if not away.is_up and chance.random() < 0.3:  # Nobody can reach its home for now.
            operator.lost.add(away.number)
        await asyncio.sleep(30)
    await operator.follow_advice(chance.choice([n for n in others if n != lost]))
    await home.check()
    await owner.check()
    for _ in range(3):
        await pass_days(run, 1.2)
    for node in cluster.up():
        if node.running.workers.losses.tracker.last_recovery:
            run.wrong.append(f"node {node.number} has recovered, although it had lost nothing")
        if left := tombstones(node):
            run.wrong.append(f"node {node.number} still has {len(left)} tombstones")
    await owner.reuse_deleted_names(members(run))

    async def check_with_all_nodes():
        """A box that was removed may be switched on after all."""
        await alike(run)
        await asyncio.sleep(30)
        await home.check()
        await owner.check()

    run.last_checks.append(check_with_all_nodes)


async def rules_change_during_an_absence(run):
    """Keep the box that applies a bucket's rules away, briefly enough that it trusts its clock."""
    chance, cluster = run.random, run.cluster
    owner = await Owner.begin(run)
    rows = in_bucket(Table.OBJECT, chance.choice((owner.plain, owner.bin, owner.bin)).id)
    away = next(node for node in cluster.nodes if node.running.tables.is_first_replica(rows))
    others = [node for node in cluster.nodes if node is not away]
    await owner.cut_off_during_request(away)
    if chance.random() < 0.5:
        away.kill(power=True)
    run.seen.append(f"node {away.number} is {'cut off' if away.is_up else 'off'}")
    await owner.work(others)
    await wait_days(chance.choice((2, 5, 5)))
    await owner.work(others)
    if not away.is_up and chance.random() < 0.5:  # It is switched on before its link works.
        await away.start()
        await asyncio.sleep(10)
    await cluster.mend()
    await fast_forward(100)
    await owner.check()
    await owner.work_for_days(cluster.nodes)
    await owner.check()
