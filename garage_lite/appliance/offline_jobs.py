"""Runs the jobs that need a stopped node: the repair of its files, and their move to another disk.

A process starts its node only once. If the node is running, the request is therefore saved in
REQUEST_NAME, and the next process runs the job before it starts the node. The file is marked when
the job begins, so a job that crashes is reported and not repeated.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Final

from garage_lite.appliance.settings import SettingsFile
from garage_lite.config import Config, load
from garage_lite.config.secret_files import GlobalFlags
from garage_lite.core.block.markers import MARKER_NAME
from garage_lite.core.disk.fs.atomic import read_whole, replace_whole
from garage_lite.core.disk.fs.lock import locked
from garage_lite.core.errors import Conflict, DataDirError, GarageLiteError
from garage_lite.core.findings import Severity
from garage_lite.core.limits import KIB
from garage_lite.core.tasks import cancel_and_wait
from garage_lite.node import METALOG
from garage_lite.services.backup.host import Host
from garage_lite.web.console.state.machine import JobState, OfflineJob

if TYPE_CHECKING:
    from garage_lite.appliance.disk_move import DiskMove

log = logging.getLogger(__name__)

REQUEST_NAME: Final = "offline-job.json"
_DETAILS_MAX: Final = 100


class _Canceled(Exception):
    """Ends a job's thread."""


class JobRunner:
    """The appliance's `OfflineJobs`. `start_node` returns whether the node runs."""

    def __init__(
        self, host: Host, settings: SettingsFile, start_node: Callable[[], Awaitable[bool]]
    ) -> None:
        self._host, self._settings, self._start_node = host, settings, start_node
        self._directory = settings.path.rpartition("/")[0]
        self._request = f"{self._directory}/{REQUEST_NAME}"
        self._saving = asyncio.Lock()
        self._task: asyncio.Task[None] | None = None
        self._is_canceled = False
        self.job: OfflineJob | None = None
        self.uses_files = False
        """Whether a job works on the node's files, so that the node must not start."""

    async def request(self, job: OfflineJob) -> bool:
        if job.kind == "move":
            await asyncio.to_thread(self._plan_move, job.target)
        if self.job is not None and self.job.state is JobState.RUNNING:
            raise Conflict("Another repair or move is running.")
        async with self._saving:
            await asyncio.to_thread(self._save, job)
            self.job = job
        return self._settings.restart()

    def start(self, job: OfflineJob) -> None:
        if self.job is None or self.job.state is not JobState.RUNNING:
            job.state, self.job = JobState.RUNNING, job
            self.uses_files, self._is_canceled = True, False
            self._task = asyncio.create_task(self._run(job))

    async def start_requested(self) -> None:
        """Start the job that the previous process saved, or report that it was interrupted."""
        try:
            text = await asyncio.to_thread(read_whole, self._host.files, self._request, 64 * KIB)
            if text is None:
                return
            saved = json.loads(text)
            job = OfflineJob(saved["kind"], saved["target"])
            if saved["state"] == JobState.REQUESTED.value:
                self.start(job)
            else:
                job.state, job.results, self.job = JobState.ENDED, ["interrupted"], job
                await asyncio.to_thread(self._forget)
        except (OSError, ValueError, KeyError, TypeError) as error:
            log.error("%s can't be used: %s", self._request, error)

    def cancel(self) -> None:
        self._is_canceled = True

    async def stop(self) -> None:
        self.cancel()
        await cancel_and_wait(self._task)

    async def _run(self, job: OfflineJob) -> None:
        move = None
        try:
            await asyncio.to_thread(self._save, job)
            if job.kind == "move":
                move = await asyncio.to_thread(self._move, job)
            else:
                await asyncio.to_thread(self._repair, job)
        except _Canceled:
            job.results.append("canceled")
        except Exception as error:
            is_expected = isinstance(error, GarageLiteError | OSError)
            log.error("The %s failed: %s", job.kind, error, exc_info=not is_expected)
            job.failure = str(error) if is_expected else f"An internal error occurred: {error!r}"
        self.uses_files = False
        try:
            is_running = await self._start_node()
            if move is not None:
                job.results.append(await self._clean_up(move) if is_running else "old_kept")
            await asyncio.to_thread(self._forget)
        finally:
            job.state = JobState.ENDED

    async def _clean_up(self, move: DiskMove) -> str:
        try:
            await asyncio.to_thread(move.remove_old)
        except OSError as error:
            log.warning("The old files in %s can't be deleted: %s", move.old, error)
            return "old_left"
        return "old_deleted"

    def _save(self, job: OfflineJob) -> None:
        saved = {"kind": job.kind, "target": job.target, "state": job.state.value}
        replace_whole(self._host.files, self._directory, REQUEST_NAME, json.dumps(saved).encode())

    def _forget(self) -> None:
        try:
            if self._host.files.exists(self._request):
                self._host.files.remove(self._request)
                self._host.files.sync_directory(self._directory)
        except OSError as error:
            log.warning("%s can't be deleted: %s", self._request, error)

    def _config(self) -> Config:
        """Load the configuration. Raises DataDirError if a disk is missing, because a repair would
        take its files for lost."""
        config = load(self._settings.path, GlobalFlags())
        markers = (f"{each.path}/{MARKER_NAME}" for each in config.data_dir)
        for path in (f"{config.metadata_dir}/{METALOG}", *markers):
            if not self._host.files.exists(path):
                raise DataDirError(f"{path} is gone. Was its disk unplugged?")
        return config

    def _check_canceled(self) -> None:
        if self._is_canceled:
            raise _Canceled

    def _repair(self, job: OfflineJob) -> None:
        from garage_lite.server import doctor  # imported on first use, to save memory

        config, host = self._config(), self._host
        node = doctor.OfflineNode(
            host.files,
            host.clock,
            host.entropy,
            config.metadata_dir,
            config.data_dir,
            progress=lambda _: self._check_canceled(),
            key_paths=config.cluster_key_paths,
        )
        with locked(config.metadata_dir):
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

    def _plan_move(self, target: str) -> DiskMove:
        from garage_lite.appliance.disk_move import DiskMove  # imported on first use

        return DiskMove(self._host, self._settings.read(), target)

    def _move(self, job: OfflineJob) -> DiskMove:
        def report(percent: int) -> None:
            self._check_canceled()
            job.percent = percent

        with locked(self._config().metadata_dir):
            move, before = self._plan_move(job.target), self._settings.read()
            try:
                move.copy(report)
                self._settings.replace(move.edit(before))
            except Exception:
                # The disk may be gone. The next move to it removes an unfinished copy.
                with contextlib.suppress(OSError):
                    if self._settings.read() == before:
                        move.discard()
                raise
        job.results.append("moved")
        return move
