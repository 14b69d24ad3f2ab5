"""An owner who changes files, rules, versioning and rights, with a model of each bucket."""

from __future__ import annotations

import asyncio
import random
from contextlib import contextmanager

from tests.sim.harness.checked_bucket import CheckedBucket
from tests.sim.harness.loop import suspend
from tests.sim.harness.version_model import ENABLED, SUSPENDED, Rule

DAY_SECONDS = 86_400
EXPIRING = "tmp/"
LEFT_ALONE = (f"{EXPIRING}kept", f"{EXPIRING}deleted")
"""Keys that get no later request, so that the rules always have something to apply to."""
RULE_DAYS = (None, 1, 3, 365, 365)


def members(run):
    """Return the running nodes that have a role in the newest layout."""
    layouts = [node.running.layout.history.current for node in run.cluster.up()]
    newest = max(layouts, key=lambda layout: layout.number)
    return [node for node in run.cluster.up() if node.id in newest.roles]


async def wait_days(*spans):
    """Let each span of days pass, and the workers run after it. Unlike a step of the wall clocks,
    this does not pause the lifecycle rules."""
    for days in spans:
        await suspend(days * DAY_SECONDS)
        await asyncio.sleep(5)


def _has_all_replicas(nodes):
    """Return whether versioning can be enabled, which needs every replica."""
    history = nodes[0].running.layout.history
    return len(history.active) == 1 and set(history.nodes()) <= {node.id for node in nodes}


class Owner:
    """Uses three buckets: "plain" never has versioning, "bin" has it from the start, and "mixed"
    gets it later. Each request goes to one of `nodes`."""

    def __init__(self, run, buckets):
        self.run = run
        self.random = random.Random(f"owner {run.cluster.seed}")
        self.buckets = self.plain, self.bin, self.mixed = buckets
        self._names = 0

    @classmethod
    async def begin(cls, run):
        """Create the buckets with short rules, files, deleted files and an access key."""
        nodes, buckets = members(run), []
        at = nodes[0]
        for name in ("plain", "bin", "mixed"):
            made = await at.run(lambda node, n: node.buckets.create(global_alias=n), name)
            buckets.append(CheckedBucket(run, name, made))
        owner = cls(run, buckets)
        key = await at.run(lambda node: node.keys.create("member"))
        await owner.bin.set_versioning(at, ENABLED)
        for bucket in buckets:
            await bucket.set_right(at, key.id, is_allowed=True)
            await bucket.set_rule(at, owner._rule(bucket, owner.random.choice((1, 3))))
            for name in LEFT_ALONE:
                await bucket.put(at, name)
            await bucket.delete(at, LEFT_ALONE[1])
            for step in (owner._add,) * 4 + (owner._delete,) * 2:
                await step(bucket, owner.random.choice(nodes))
        await asyncio.sleep(2)
        return owner

    @contextmanager
    def allowing_failures(self):
        before = self.plain.may_fail
        for bucket in self.buckets:
            bucket.may_fail = True
        yield
        for bucket in self.buckets:
            bucket.may_fail = before

    async def work(self, nodes):
        await self.change_settings(nodes)
        await self.change_files(nodes)

    async def work_for_days(self, nodes):
        """Work before and after the tombstones of that work become due."""
        await self.work(nodes)
        await wait_days(1.2, 1.2)
        await self.reuse_deleted_names(nodes)
        await self.change_files(nodes)

    async def change_settings(self, nodes):
        chance = self.random
        for bucket in self.buckets:
            at = chance.choice(nodes)
            if chance.random() < 0.7:
                await bucket.set_rule(at, self._rule(bucket, chance.choice(RULE_DAYS)))
            if bucket is not self.plain and chance.random() < 0.4:
                enables = bucket.model.versioning != ENABLED and _has_all_replicas(nodes)
                await bucket.set_versioning(at, ENABLED if enables else SUSPENDED)
            for key, is_allowed in bucket.rights.items():
                if chance.random() < (0.6 if is_allowed else 0.2):
                    await bucket.set_right(at, key, is_allowed=not is_allowed)

    async def change_files(self, nodes):
        for bucket in self.buckets:
            await bucket.check_listing(self.random.choice(nodes))
            for step in self.random.sample(self._steps(), 5):
                await step(bucket, self.random.choice(nodes))
            await bucket.check_listing(self.random.choice(nodes))

    async def reuse_deleted_names(self, nodes):
        """Give every deleted name of the bucket without versioning to another file."""
        await self.plain.check_listing(self.random.choice(nodes))
        for key in self._keys(self.plain, exists=False):
            at, sources = self.random.choice(nodes), self._keys(self.plain, exists=True)
            if sources and self.random.random() < 0.4:
                await self.plain.rename(at, sources[0], key)
            else:
                await self.plain.put(at, key, if_absent=True)

    async def cut_off_during_request(self, node):
        """Isolate a node while it coordinates a request, whose outcome is then often unknown."""
        cluster = self.run.cluster

        async def cut():
            link = cluster.network.link_conditions
            await asyncio.sleep(self.random.uniform(0, 8) * (link.delay + link.jitter))
            cluster.isolate([node.number])

        step = self.random.choice(self._steps())
        with self.allowing_failures():
            await self.run.together(step(self.random.choice(self.buckets), node), cut())

    async def check(self):
        """Check the listings of all running nodes, and read every version through a member.

        A node without a role may refuse, but must not give a wrong answer.
        """
        nodes = members(self.run)
        for bucket in self.buckets:
            with self.allowing_failures():
                for node in self.run.cluster.up():
                    if node not in nodes:
                        await bucket.check_listing(node)
            listings = [await bucket.check_listing(node) for node in nodes]
            for entry in listings[-1]:
                await bucket.check_content(self.random.choice(nodes), entry)

    # --- losses (see CheckedBucket)

    def note_leaving(self, node):
        for bucket in self.buckets:
            bucket.note_leaving(node)

    def report_loss(self, remaining):
        for bucket in self.buckets:
            bucket.report_loss(remaining)

    def check_only_copies(self, node):
        for bucket in self.buckets:
            bucket.check_only_copies(node, [one for one in members(self.run) if one is not node])

    # --- single requests, which do nothing if no key suits them

    def _steps(self):
        writes = self._add, self._overwrite, self._recreate, self._rename
        return (*writes, self._delete, self._restore, self._purge)

    async def _add(self, bucket, at):
        await bucket.put(at, self._new_name(), if_absent=self.random.random() < 0.3)

    async def _overwrite(self, bucket, at):
        if keys := self._keys(bucket, exists=True):
            await bucket.put(at, keys[0])

    async def _recreate(self, bucket, at):
        if keys := self._keys(bucket, exists=False):
            await bucket.put(at, keys[0], if_absent=True)

    async def _rename(self, bucket, at):
        if keys := self._keys(bucket, exists=True):
            targets = [*self._keys(bucket, exists=False), self._new_name()]
            await bucket.rename(at, keys[0], self.random.choice(targets))

    async def _delete(self, bucket, at):
        if keys := self._keys(bucket, exists=True):
            await bucket.delete(at, keys[0])

    async def _restore(self, bucket, at):
        if keys := [key for key in self._keys(bucket, exists=False) if bucket.model.live(key)]:
            await bucket.restore(at, keys[0])

    async def _purge(self, bucket, at):
        keys = self._keys(bucket, exists=True) + self._keys(bucket, exists=False)
        if versions := [one for key in keys for one in bucket.model.live(key) if one.id]:
            await bucket.purge(at, self.random.choice(versions))

    def _keys(self, bucket, *, exists):
        """Return the keys with or without a current file, in a random order."""
        usable = [key for key in bucket.model.usable_keys() if key not in LEFT_ALONE]
        keys = [key for key in usable if bucket.model.exists(key) == exists]
        return self.random.sample(keys, len(keys))

    def _new_name(self):
        self._names += 1
        return f"{EXPIRING if self.random.random() < 0.3 else 'docs/'}{self._names}"

    def _rule(self, bucket, days):
        if days is None:
            return None
        if bucket is self.plain:
            return Rule(EXPIRING, days=days)
        return Rule(noncurrent_days=days, expired_marker=self.random.random() < 0.5)
