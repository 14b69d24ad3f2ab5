"""Runs the repair of the node's files, which needs a stopped node.

A process starts its node only once. If the node is running, the request is therefore saved in
a job file, and the next process runs the job before it starts the node. The file is marked when
the job begins, so a job that crashes is reported and not repeated.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

from garage_lite.appliance.disk_job import DiskJobRunner
from garage_lite.appliance.settings import SettingsFile, appliance_flags
from garage_lite.config import Config, load
from garage_lite.core.block.markers import MARKER_NAME
from garage_lite.core.disk.fs.lock import locked
from garage_lite.core.errors import Conflict, DataDirError
from garage_lite.core.findings import Severity
from garage_lite.core.records import stored
from garage_lite.core.text.message import said
from garage_lite.core.workers.runtime.job import Job, JobState
from garage_lite.core.workers.runtime.job_files import JobFiles, JobStore
from garage_lite.core.workers.runtime.runner import WorkerRunner
from garage_lite.node import METALOG
from garage_lite.server.volumes import require_access
from garage_lite.services.backup.host import Host
from garage_lite.web.console.state.machine import OfflineJob
lazy from garage_lite.server import doctor

log = logging.getLogger(__name__)

REQUEST_NAME: Final = "offline-job"
_DETAILS_MAX: Final = 100
_STOP_SECONDS: Final = 1.0


@stored("target")
@dataclass(frozen=True, slots=True)
class OfflineRequest:
    kind: str
    """ "repair", or "move" in a file that was stored before moves became disk jobs."""
    state: str
    """ "requested", or "running" once the job has begun."""
    target: str = ""
    """Unused. 0.6.0 takes a request without it for damaged, and would skip the repair."""


class JobRunner:
    """The appliance's `OfflineJobs`."""

    def __init__(
        self,
        host: Host,
        settings: SettingsFile,
        start_node: Callable[[], Awaitable[None]],
        disk_jobs: DiskJobRunner,
    ) -> None:
        self._host, self._settings, self._start_node = host, settings, start_node
        self._disk_jobs, disk_jobs.is_repairing = disk_jobs, lambda: self.uses_files
        self._store = JobStore(
            OfflineRequest, JobFiles(host.files, settings.path.rpartition("/")[0])
        )
        self._runner = WorkerRunner(host.clock, clock_is_sane=bool)  # Nothing is scheduled.
        self.running: Job | None = None
        self.job: OfflineJob | None = None
        self.uses_files = False
        """Whether a job works on the node's files, so that the node must not start."""

    async def request(self, job: OfflineJob) -> bool:
        if self.job is not None and self.job.state is JobState.RUNNING:
            raise Conflict("Another repair or move is running.")
        await self._store.save(REQUEST_NAME, OfflineRequest(job.kind, "requested"))
        self.job = job
        return self._settings.restart()

    def start(self, job: OfflineJob) -> None:
        is_free = self.job is None or self.job.state is not JobState.RUNNING
        if is_free and not self._disk_jobs.uses_files:
            job.state, self.job = JobState.RUNNING, job
            self.uses_files = True
            work, finish = partial(self._work, job), partial(self._finish, job)
            self.running = Job(job.kind, work, finish, expected=(OSError,), is_cooperative=True)
            self._runner.start_job(self.running)

    async def start_requested(self) -> None:
        """Start the repair that the previous process requested. Report any other job that it left
        as interrupted."""
        try:
            if (saved := await self._store.read(REQUEST_NAME)) is None:
                return
            job = OfflineJob(saved.kind)
            if (job.kind, saved.state) == ("repair", "requested"):
                self.start(job)
                return
            # A disk job may have taken the move over, and then reports the outcome itself.
            if job.kind == "repair" or self._disk_jobs.job is None:
                job.state, job.results, self.job = JobState.FAILED, ["interrupted"], job
            await self._store.remove(REQUEST_NAME)
        except (OSError, ValueError) as error:
            log.error("%s.json can't be used: %s", REQUEST_NAME, error)

    async def stop(self) -> None:
        await self._runner.stop(_STOP_SECONDS)

    async def _work(self, job: OfflineJob) -> None:
        assert self.running is not None
        await self._store.save(REQUEST_NAME, OfflineRequest(job.kind, "running"))
        await asyncio.to_thread(self._repair, job, self.running.check_canceled)

    async def _finish(self, job: OfflineJob, state: JobState, error: str | None) -> None:
        if error is not None:
            log.error("The %s failed: %s", job.kind, error)
        job.failure, self.uses_files = error or "", False
        try:
            await self._start_node()
            await self._store.remove(REQUEST_NAME)
        finally:
            job.state = state

    def _config(self) -> Config:
        """Load the configuration. Raises DataDirError if a disk is missing, because a repair would
        take its files for lost."""
        config = load(self._settings.path, appliance_flags())
        job, files = self._disk_jobs.job, self._host.files
        new = "" if job is None or job.is_emptying else job.plan.target
        if new and files.exists(new) and not files.names(new):  # The node has yet to start on it.
            config = replace(config, data_dir=tuple(d for d in config.data_dir if d.path != new))
        markers = (f"{each.path}/{MARKER_NAME}" for each in config.data_dir)
        for path in (f"{config.metadata_dir}/{METALOG}", *markers):
            if not self._host.files.exists(path):
                raise DataDirError(said(t"{path} is gone. Was its disk unplugged?"))
        return config

    def _repair(self, job: OfflineJob, check_canceled: Callable[[], None]) -> None:
        config, host = self._config(), self._host
        node = doctor.OfflineNode(
            host.files,
            host.clock,
            host.entropy,
            config.metadata_dir,
            config.data_dir,
            progress=lambda _: check_canceled(),
            key_paths=config.cluster_key_paths,
        )
        with locked(config.metadata_dir):
            require_access(config.metadata_dir, config.data_dir, to_write=True, all_blocks=True)
            result = doctor.examine_node(node, with_repair=True)
        damage = [each for each in result.findings.reported if each.severity is Severity.DAMAGE]
        lines = [f"{each.check}: {each.where}: {each.text}" for each in damage]
        job.details = [*result.lost, *lines][:_DETAILS_MAX] + result.warnings + result.repairs
        for line in job.details:
            log.warning("Repair: %r", line)
        checks = result.damaged_checks
        fixed = checks - doctor.MANUAL_CHECKS - {doctor.CLUSTER_KEY_CHECK, doctor.LAYOUT_CHECK}
        if fixed:
            job.results.append("repaired")
        if result.has_lost_data or (result.open_losses and not result.has_other_copies):
            job.results.append("other_copies" if result.has_other_copies else "no_copies")
        if checks - fixed:
            job.results.append("unrepairable")
        if not checks:
            job.results.append("maybe_lost" if result.warnings else "sound")
