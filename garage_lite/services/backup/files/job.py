"""Keeps a file restore going on a running node, through pauses, outages and restarts.

Each of these ends the present attempt, and the next one continues from the job's position.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from dataclasses import replace
from typing import Final

from garage_lite.core.backoff import backoff
from garage_lite.core.disk.monitored_files import run_on_disk
from garage_lite.core.errors import ClusterKeyUnavailable, DiskFull, Unavailable
from garage_lite.core.health.backups import Progress
from garage_lite.core.ids import BlockHash, BucketId
from garage_lite.core.ports import OpenMode
from garage_lite.core.records import unpack
from garage_lite.core.tasks import cancel_and_wait
from garage_lite.core.text.normalize import printable
from garage_lite.core.workers.bucket_jobs import BucketReport, JobServices
from garage_lite.services.backup.backends.waiting import FIRST_PAUSE_SECONDS, LONGEST_PAUSE_SECONDS
from garage_lite.services.backup.files.request import FileRequest
from garage_lite.services.backup.files.restore import FileRestoreJob, Position
from garage_lite.services.backup.location import NoBackup, Waiting
from garage_lite.services.backup.opening.connect import Repository, open_repository
from garage_lite.services.backup.read_progress import counting_reads
from garage_lite.services.backup.repository.backend import DestinationUnreachable
from garage_lite.services.backup.repository.caches import with_sound_cache
from garage_lite.services.backup.service import BackupService
from garage_lite.services.backup.time_left import Meter

POLL_SECONDS: Final = 0.5
"""How soon a job notices a pause."""


class NodeFileRestore(FileRestoreJob):
    def __init__(
        self,
        backups: BackupService,
        services: JobServices,
        target: BucketId,
        request: FileRequest,
        preview: bool = False,
    ) -> None:
        super().__init__(
            services, target, request, self._browsed if preview else self._opened, preview
        )
        self._backups, self._meter = backups, Meter(Progress("connect"))
        if (schedule := backups.record.find(request.destination)) is not None:
            self.position.paused_ms = schedule.paused_ms
        self.waiting_for = ""
        """Why the job is waiting, or ""."""

    @classmethod
    def continuing(
        cls, backups: BackupService, services: JobServices, report: BucketReport
    ) -> NodeFileRestore:
        """Raises ValueError if the report is not valid."""
        request = unpack(FileRequest, report.request)
        self = cls(backups, services, BucketId(bytes.fromhex(report.bucket_id)), request)
        self.position = unpack(Position, report.position)
        self.position.confirmed = self.take_over(report, self.position.confirmed)
        return self

    @property
    def is_paused(self) -> bool:
        schedule = self._backups.record.find(self.request.destination)
        return schedule is not None and schedule.paused_ms not in (None, self.position.paused_ms)

    @property
    def seconds_left(self) -> int | None:
        return None if self.is_paused else self._meter.at(self._now_s()).seconds_left

    @property
    def shown_bytes(self) -> int:
        """With those that are on their way."""
        return max(self.amounts.size, self._meter.last.size)

    def _now_s(self) -> float:
        return self.services.clock.monotonic_us() / 1e6

    def _note_waiting(self, cause: str) -> None:
        if cause and not self.waiting_for:
            self.log.warning("%s is waiting: %s", self.name, cause)
        self.waiting_for = cause
        self.on_progress(self.amounts)

    @contextlib.asynccontextmanager
    async def _opened(self) -> AsyncIterator[Repository]:
        backups, self._meter = self._backups, Meter(Progress("connect"))
        async with backups.restoring(self.request.destination) as (location, report):

            def on_progress(progress: Progress) -> None:
                progress = progress._replace(phase="connect") if self.waiting_for else progress
                self._meter.update(progress, self._now_s())
                report(progress)

            # A folder is closed while its disk is away, so that the disk can be mounted again.
            waiting = Waiting(self._note_waiting, from_start=self._has_begun)
            location = location if location.is_folder else replace(location, waiting=waiting)
            try:
                with counting_reads(on_progress) as self.on_progress:
                    async with open_repository(backups.host, location, trust_cache=True) as found:
                        self._note_waiting("")
                        yield found
            finally:
                self.on_progress, self._meter = lambda _: None, Meter(Progress("connect"))

    @contextlib.asynccontextmanager
    async def _browsed(self) -> AsyncIterator[Repository]:
        """A preview stops no backup, and waits for no disk."""
        try:
            async with (
                self._backups.browsing(self.request.destination) as location,
                open_repository(self._backups.host, location, trust_cache=True) as found,
            ):
                yield found
        except (DestinationUnreachable, NoBackup) as error:
            self._warn("unreachable", [error.message])
            raise

    @property
    def _has_begun(self) -> bool:
        return self.position.made_ms is not None

    async def run(self) -> None:
        if self.is_preview:
            return await with_sound_cache(super().run)
        while True:
            while self.is_paused:  # noqa: ASYNC110
                await asyncio.sleep(POLL_SECONDS)
            attempt = asyncio.create_task(self._keep_trying())
            try:
                while not (attempt.done() or self.is_paused):
                    self._backups.scheduled(self.request.destination)
                    await asyncio.wait([attempt], timeout=POLL_SECONDS)
                if attempt.done():
                    return attempt.result()
            finally:
                await cancel_and_wait(attempt)
                self.waiting_for = ""
                await self._save_skipped()

    async def _keep_trying(self) -> None:
        failures, examined, restore = 0, self.report.examined, super().run
        while True:
            try:
                return await with_sound_cache(restore)
            except DiskFull, ClusterKeyUnavailable:
                raise
            except (DestinationUnreachable, NoBackup, Unavailable) as error:
                # An off-site destination raises only errors that last.
                is_folder = self.request.destination.startswith("/")
                if not (self._has_begun and (is_folder or isinstance(error, Unavailable))):
                    raise
                self._note_waiting(error.message)
            failures = failures + 1 if examined == self.report.examined else 1
            examined = self.report.examined
            await asyncio.sleep(backoff(failures, FIRST_PAUSE_SECONDS, LONGEST_PAUSE_SECONDS))

    async def _repair(self, blocks: list[BlockHash]) -> None:
        if blocks and not self.is_preview:
            await self._backups.node.workers.backups.repair_now(self.request.destination, blocks)

    async def _save_skipped(self) -> None:
        """The next restore into the same bucket that skips something replaces the file."""
        lines, self.skipped, node = self.skipped, [], self._backups.node
        files, directory = node.monitored_files, node.config.metadata_dir
        path = f"{directory}/restore-files-{self.bucket.hex()[:16]}.txt"
        text = "".join(f"{printable(line)}\n" for line in lines).encode(errors="backslashreplace")

        def append() -> None:
            if self.position.names_file is None and files.exists(path):
                files.remove(path)
            mode = OpenMode.UPDATE if files.exists(path) else OpenMode.CREATE
            with contextlib.closing(files.open(path, mode)) as file:
                file.write_at(file.size(), [text])
                file.sync()
            self.position.names_file = path

        try:
            if lines and not self.is_preview:
                await run_on_disk(files, directory, append)
        except OSError as error:
            self.log.error("%s: %s can't be written: %s", self.name, path, error)
