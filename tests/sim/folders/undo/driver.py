"""Carries out requests, backups and restores on simulated nodes. The first node has the backup."""

from __future__ import annotations

import asyncio
from collections import Counter
from contextlib import aclosing
from typing import Any, Final, NamedTuple

from garage_lite.core.model.accounts import Level
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.lifecycle import bin_document
from garage_lite.core.store.files.principal import Kind, Principal
from garage_lite.core.store.restore_checks import RestorePoint
from garage_lite.core.workers.bucket_jobs import BucketJob, BucketJobs
from garage_lite.core.workers.bucket_restore import RestoreJob
from garage_lite.core.workers.runtime.job import JobState
from garage_lite.node import Node
from garage_lite.services.backup.files.job import NodeFileRestore
from garage_lite.services.backup.files.request import FileRequest
from garage_lite.services.backup.repository.retention import Retention
from tests.services.backup.cluster_world import host_of
from tests.services.backup.file_jobs import jobs_of
from tests.services.backup.world import FOLDER, Running
from tests.sim.folders.model import ADMIN, FAMILY, KEY, Place
from tests.sim.folders.simulated import CLIENT, SECONDS_MAX, accounts_of, on_node, store_of
from tests.sim.folders.survey import content_of
from tests.sim.folders.undo.record import BIN_DAYS, Stored, folder_of
from tests.sim.folders.undo.rules import Restore
from tests.sim.folders.undo.verdict import Report
from tests.sim.folders.unreliable import Unreliable
from tests.sim.harness.loop import suspend

PEOPLE: Final = ("ann", "bob")
OWNERS: Final = {"laptop": "ann", "desktop": "bob", "phone": "bob"}
"""The person to whom each device belongs."""
LINKED: Final = ("shared/", "work/")
"""The folders that have a link."""
DAY: Final = 86_400


class Alert(NamedTuple):
    id: str
    by: str
    folder: str
    before_ms: int
    last_ms: int


class Listing(NamedTuple):
    current: dict[str, Stored]
    stored: frozenset[Stored]
    ids: list[tuple[bytes, str]]
    """Those of all versions and delete markers, with their keys."""

    def files(self) -> dict[str, int]:
        return {path: each.content for path, each in self.current.items()}


class Household(Unreliable):
    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._services: dict[tuple[int, int], tuple[Running, BucketJobs]] = {}
        self._read: dict[tuple[bytes, str], int] = {}
        self._authors: dict[str, str] = {}

    async def set_up(self) -> None:
        await self.machine.run(self._set_up)
        for folder in LINKED:
            assert await self.link("ann", folder.rstrip("/"), Place(FAMILY, folder))

    async def _set_up(self, node: Node) -> None:
        bucket = await node.buckets.create(global_alias=FAMILY)
        await node.buckets.set_versioning(bucket, Versioning.ENABLED)
        await node.buckets.configure(bucket, {"lifecycle": bin_document(BIN_DAYS)})
        for name, level in zip(PEOPLE, (Level.WRITE, Level.EDIT), strict=True):
            account = await accounts_of(node).create(name)
            await accounts_of(node).allow(account, bucket, "", level)
            self.principals[name] = Principal.of_user(account.id, CLIENT)
            self._authors[name] = f"/{account.id}"
        for name, owner in OWNERS.items():
            key = await node.keys.create(name, account=self.principals[owner].id)
            self.principals[name] = Principal(Kind.KEY, CLIENT, key.id)
            self._authors[name] = key.id

    @property
    def now_ms(self) -> int:
        return self.machine.clock.now_ms()

    @property
    def boots(self) -> int:
        return sum(each.boots for each in self.cluster.nodes)

    async def wait(self, seconds: int) -> None:
        """Old versions expire meanwhile. A gap of more than a week would pause that."""
        for left in range(seconds, 0, -6 * DAY):
            await suspend(min(left, 6 * DAY))
            await asyncio.sleep(5)
            await self.until_serving()

    async def on_drive(self, device: str, method: str, *paths: str, body: bytes = b"") -> None:
        self.principals[KEY] = self.principals[device]
        places = [Place(FAMILY, each) for each in paths]
        status = await self.dav(method, *places, body=body)
        if status == 409:
            for folder in Place(FAMILY, folder_of(paths[-1].rstrip("/"))).folders():
                await self.dav("MKCOL", folder)
            status = await self.dav(method, *places, body=body)
        assert status in (201, 204), f"a request fails: {method} {paths} gets {status}"
        await asyncio.sleep(0.01)

    @on_node
    async def disconnect(self, node: Node, device: str) -> None:
        await node.keys.delete(self.principals[device].id)

    # --- what users see

    async def _content(self, files: Any, key: bytes, version: str | None = None) -> int:
        async with aclosing(await files.read(await files.stat(key, version))) as stream:
            return content_of(b"".join([piece async for piece in stream]))

    @on_node
    async def listing(self, node: Node) -> Listing:
        files = self.files(store_of(node), ADMIN, FAMILY)
        page = await node.listing.versions(files.bucket.id, limit=1000)
        assert page.next is None
        current, stored = {}, set()
        for entry in page.entries:
            if entry.is_marker or entry.key.endswith(b"/"):
                continue
            if (id_ := (entry.key, entry.version_id)) not in self._read:
                self._read[id_] = await self._content(files, *id_)
            version = Stored(self._read[id_], entry.mtime_ms)
            stored.add(version)
            if entry.is_latest:
                current[entry.key.decode()] = version
        ids = [(each.key, each.version_id) for each in page.entries]
        return Listing(current, frozenset(stored), ids)

    @on_node
    async def visit(self, node: Node, folder: str) -> set[int]:
        """Return the contents that a link's visitor can download."""
        files = self.files(store_of(node), folder.rstrip("/"), FAMILY)
        found, folders = set(), [folder.encode()]
        while folders:
            page = await files.list_folder(folders.pop())
            folders += page.prefixes
            found |= {await self._content(files, each.key) for each in page.entries if each.size}
        return found

    @on_node
    async def alerts(self, node: Node) -> list[Alert]:
        names = {author: name for name, author in self._authors.items()}
        return [
            Alert(each.id, names[each.by], each.folder, hold.before_ms, each.last_ms)
            for each, hold in (await node.storage.mass_changes.latest()).items()
        ]

    @on_node
    async def call_intended(self, node: Node, alert: Alert) -> None:
        await node.storage.mass_changes.answer(alert.id)

    # --- backups and restores

    async def _services_of(self, node: Node) -> tuple[Running, BucketJobs]:
        if (boot := (self.machine.number, self.machine.boots)) not in self._services:
            running = Running(host_of(self.machine), node)
            self._services[boot] = running, await jobs_of(running)
        return self._services[boot]

    async def back_up(self) -> None:
        async def inside(node: Node) -> None:
            running, _ = await self._services_of(node)
            if not running.service.record.destinations:
                await running.service.set_schedule(FOLDER)
            await running.back_up(retention=Retention(last=100))

        self.machine = self.cluster.nodes[0]
        await self.machine.run(inside)

    async def _new_job(self, node: Node, restore: Restore, preview: bool) -> BucketJob:
        running, jobs = await self._services_of(node)
        bucket = node.catalog.resolve(FAMILY)
        undo = self._undo_options(restore)
        if restore.from_backup:
            options = {"is_one_key": False, "overwrite": False, "keeps_replaced": True} | undo
            request = FileRequest(
                FOLDER, restore.to_ms, FAMILY, restore.folder, history=True, **options
            )
            return NodeFileRestore(running.service, jobs.services, bucket.id, request, preview)
        point = RestorePoint(
            restore.folder.encode(), restore.to_ms, restore.keeps_new, True, **undo
        )
        return RestoreJob(jobs.services, bucket, point, preview=preview, by=self.principals["ann"])

    def _undo_options(self, restore: Restore) -> dict[str, Any]:
        author = self._authors.get(restore.by)
        return {"author": author, "includes_suspect": restore.includes_suspect}

    async def _continued_job(self, node: Node, job_id: str) -> BucketJob | None:
        """Do what the server does at its start."""
        running, jobs = await self._services_of(node)
        for report in jobs.of(None, NodeFileRestore.kind):
            if report.id == job_id and report.can_continue:
                return NodeFileRestore.continuing(running.service, jobs.services, report)
        for report in jobs.of(None, RestoreJob.kind):
            if report.id == job_id and report.can_continue:
                return RestoreJob.continuing(jobs.services, report)
        return None

    async def _launch(self, node: Node, job: BucketJob) -> None:
        _, jobs = await self._services_of(node)
        await node.catalog.ensure_fresh()
        jobs.start(job)

    async def _start_restore(self, restore: Restore, preview: bool) -> BucketJob:
        if restore.from_backup:
            self.machine = self.cluster.nodes[0]
        job = await self.machine.run(self._new_job, restore, preview)
        await self.machine.run(self._launch, job)
        return job

    async def _report_of(self, job: BucketJob) -> Report:
        await asyncio.wait([job.job.task], timeout=SECONDS_MAX)
        await asyncio.sleep(0.1)
        report = job.report
        # A restore from a backup refuses a folder in which it finds nothing.
        is_empty = "has no object" in (report.error or "")
        assert report.state is JobState.FINISHED or is_empty, f"a job fails: {report.error}"
        counts = Counter({name: tally.count for name, tally in report.tallies.items()})
        counts["failed"] = report.failed
        return Report(+counts, frozenset(each.code for each in report.warnings))

    async def restore(self, restore: Restore, *, preview: bool = False) -> Report:
        return await self._report_of(await self._start_restore(restore, preview))

    async def restore_with_restart(self, restore: Restore, how: str, calls: int) -> Report | None:
        """Restart the node after so many writes and syncs. Return None if no job continues."""
        job = await self._start_restore(restore, preview=False)
        await self.advance_task(job.job.task, calls)
        if job.job.task.done():
            return await self._report_of(job)
        await self.restart(how)
        job = await self.machine.run(self._continued_job, job.report.id)
        if job is None:
            return None
        await self.machine.run(self._launch, job)
        return await self._report_of(job)
