"""A box that is on for a few hours at a time, and whose bucket keeps old versions for 30 days."""

import asyncio
import gc
from dataclasses import replace
from types import SimpleNamespace

from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.lifecycle import build_document
from garage_lite.core.model.rowkeys import Table
from garage_lite.server.admin_context import admin_context
from garage_lite.services.alerts.monitor import HealthMonitor
from garage_lite.web.admin.operations import call
from tests.sim.harness.loop import SimClock
from tests.sim.year.home import BUCKET, Home
from tests.sim.year.model import PHOTO_BYTES
from tests.sim.year.story import DAY, HOUR
from tests.sim.year.wire import Wire

RULE_DAYS = 30
_TO_MORNING = 10 * HOUR
"""The simulated clock starts late in the evening."""
_JUMP_SECONDS = 1200
_NO_MESH = SimpleNamespace(published_addresses=tuple, bound=None)


class BootClock(SimClock):
    """Its monotonic time starts with the machine, so that the time without power does not count."""

    def __init__(self, skew_us):
        self._boot_us = super().monotonic_us()
        super().__init__(skew_us + self._boot_us)

    def monotonic_us(self):
        return super().monotonic_us() - self._boot_us


class PartTimeBox(Home):
    def __init__(self, monkeypatch, seed):
        super().__init__("clara", Wire(monkeypatch), seed)
        self.loop = asyncio.get_running_loop()
        self.day = 0
        self.versions = []
        """The key of each stored version, and the true day on which it was replaced, or None."""
        self.alerts = []
        """The day, the kind and the transition of each health event."""
        self._admin = self._monitor = None

    async def switch_on(self, day, wrong_days=0):
        await asyncio.sleep(day * DAY - self.loop.time())
        self.day, self.host.clock = day, BootClock((wrong_days * DAY + _TO_MORNING) * 10**6)
        await self.start()
        self._admin = replace(admin_context(self.node, _NO_MESH), mesh=None)
        self._admin.services.backups = self.backups
        self._monitor = HealthMonitor(self._admin)

    async def set_up(self):
        await self.switch_on(0)
        rules = build_document(
            [{"enabled": True, "noncurrent_days": RULE_DAYS, "expired_marker": True}]
        )
        await self.run(self.node.buckets.set_versioning(self._bucket.id, Versioning.ENABLED))
        await self.run(self.node.buckets.configure(self._bucket.id, {"lifecycle": rules}))

    @property
    def _bucket(self):
        return self.node.catalog.resolve(BUCKET)

    async def stay_on(self, hours):
        end = self.loop.time() + hours * HOUR
        while (left := end - self.loop.time()) > 0:
            await asyncio.sleep(0.3)
            self.loop.jump_if_quiet(min(left, _JUMP_SECONDS))
        await asyncio.sleep(0.3)
        events = await self.run(self._monitor.check())
        self.alerts += [(self.day, each.about.kind.name, each.turn.value) for each in events]

    async def switch_off(self, *, pulls_plug=False):
        if pulls_plug:
            self.cut_power()
        else:
            await self.stop()
        self.host.files.drop_journal()
        self.loop.renew_turns()
        if self.day % 10 == 0:
            self.loop.forget_idle_executors()
            gc.collect()

    async def change(self, key, *, deletes=False):
        await self.store(key, None if deletes else self.random.randbytes(PHOTO_BYTES))
        for version in self.versions:
            if version == [key, None]:
                version[1] = self.day
        if not deletes:
            self.versions.append([key, None])

    async def troubles(self):
        found = await self.run(call(self._admin, "ListClusterTroubles", None))
        return [each["kind"] for each in found["troubles"]] + found["notices"]

    def rows(self, table):
        batches = self.node.tables.durable().scan(bytes((table,)), bytes((table + 1,)))
        return sum(len(keys) for keys, _ in batches)

    async def stored_versions(self):
        page = await self.run(self.node.listing.versions(self._bucket.id))
        assert page.next is None
        return sum(not each.is_marker for each in page.entries)

    def kept_versions(self, as_of):
        """Return how many versions the rule keeps on a day."""
        return sum(day is None or day + RULE_DAYS >= as_of for _, day in self.versions)

    async def check_nothing_is_early(self):
        assert await self.stored_versions() >= self.kept_versions(self.day), self.day

    async def check_space_is_back(self):
        """Only the current versions are left, in the tables and on the disk."""
        current = sum(day is None for _, day in self.versions)
        assert await self.stored_versions() == self.rows(Table.OBJECT) == current
        assert self.rows(Table.BLOCK_REF) == 3 * current
        for queue in (Table.CASCADE, Table.RESYNC, Table.RESYNC_DUE, Table.TOMBSTONE):
            assert self.rows(queue) == 0, queue
        assert self.node.space.used_bytes <= 2 * (current + 1) * PHOTO_BYTES
        assert await self.troubles() == []
        assert not self.loop.unforeseen
