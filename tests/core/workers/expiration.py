"""A lifecycle worker on a node's real store, with a clock that the test controls."""

from __future__ import annotations

from typing import Any, cast

from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.model.lifecycle import DAY_MS, Calendar, LifecycleRule, build_document
from garage_lite.core.model.trusted_days import NEVER, TrustedDays
from garage_lite.core.store.objects.service import Objects
from garage_lite.core.workers.lifecycle import LifecycleWorker
from garage_lite.core.workers.lifecycle_scan import LifecycleServices
from garage_lite.core.workers.runtime.runner import WorkerState
from tests.web.world import S3World

DAY_S = DAY_MS // 1000


def rule(**fields: Any) -> LifecycleRule:
    return cast(LifecycleRule, {"enabled": True, **fields})


class Memory:
    """Node state that is lost on restart."""

    def __init__(self) -> None:
        self.rows: dict[str, bytes] = {}

    def get(self, name: str) -> bytes | None:
        return self.rows.get(name)

    async def set(self, name: str, value: bytes | None) -> None:
        self.rows[name] = value or b""


class Expiring(S3World):
    """A node with one bucket, and a lifecycle worker whose clock is `days` days ahead."""

    worker: LifecycleWorker
    clock_is_trusted = True

    async def __aenter__(self) -> Expiring:
        await super().__aenter__()
        assert (await self.call("PUT", "/bucket")).status == 200
        self.days = 0
        self.restart()
        return self

    def restart(self, objects: Objects | None = None) -> None:
        store = LifecycleServices(self.tables, objects or self.objects, self.uploads)
        self.worker = LifecycleWorker(
            store, self.names, self.state, Calendar(), self.clock, self.wall_us
        )

    def wall_us(self) -> int | None:
        return self.clock.now_us() + self.days * DAY_MS * 1000 if self.clock_is_trusted else None

    @property
    def settings(self) -> Bucket:
        return self.names.resolve("bucket")

    async def rules(self, *rules: LifecycleRule) -> None:
        await self.buckets.configure(self.settings.id, {"lifecycle": build_document(rules)})

    async def switch(self, state: Versioning) -> None:
        await self.buckets.set_versioning(self.settings.id, state)

    async def fill(self, *names: str, body: bytes = b"x") -> None:
        for name in names:
            assert (await self.call("PUT", f"/bucket/{name}", body=body)).status == 200

    async def later(self, days: int) -> None:
        """Advance the clock by `days` without triggering jump detection, and complete a run."""
        self.pass_days(days)
        await self.run()

    def pass_days(self, days: int) -> None:
        """Advance the clock, and let the worker forget what it showed before."""
        self.days += days
        self.worker._days, self.worker._offset_us = TrustedDays(None, NEVER, DAY_MS), None

    async def run(self) -> None:
        for _ in range(1000):
            if (await self.worker.work()).state is WorkerState.IDLE:
                return
        raise AssertionError("it does not end")

    async def listed(self) -> list[str]:
        root = (await self.call("GET", "/bucket")).xml("ListBucketResult")
        return [entry.value("Key") or "" for entry in root.all("Contents")]

    async def all_versions(self) -> list[str]:
        """Return `key` for each version and `-key` for each delete marker, newest first per key."""
        root = (await self.call("GET", "/bucket", "versions=")).xml("ListVersionsResult")
        return [
            ("-" if entry.name == "DeleteMarker" else "") + (entry.value("Key") or "")
            for entry in root.children
            if entry.name in ("Version", "DeleteMarker")
        ]
