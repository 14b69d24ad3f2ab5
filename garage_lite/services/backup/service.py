"""The running node's part in backups: it serves as a source, and it runs the schedule.

One backup runs at a time. From before its snapshot until its end, no block is deleted.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import logging
from collections.abc import AsyncIterator
from dataclasses import replace
from functools import partial
from typing import Final

from garage_lite.core.block.format import StoredBlock
from garage_lite.core.disk.lsm.recovery import remove_snapshot
from garage_lite.core.errors import (
    DiskFull,
    GarageLiteError,
    InvalidArgument,
    NotAllowedHere,
    StorageFailed,
)
from garage_lite.core.health.backups import (
    INTERVAL_SECONDS_MAX,
    INTERVAL_SECONDS_MIN,
    STATE_NAME,
    BackupRecord,
    FailedRun,
    Progress,
    Verification,
)
from garage_lite.core.ids import BlockHash
from garage_lite.core.workers.runtime.job import Job, JobState
from garage_lite.core.workers.runtime.scheduler import POLL_SECONDS, Scheduler
from garage_lite.node import Node
from garage_lite.services.backup.create import create
from garage_lite.services.backup.folder import Claimant, Folder, claim
from garage_lite.services.backup.format import INDEX, BackupFailed
from garage_lite.services.backup.history import NodeHistory
from garage_lite.services.backup.host import Host, threads
from garage_lite.services.backup.mounts import remember_mount
from garage_lite.services.backup.source import (
    Change,
    LocalSource,
    Metadata,
    NodeParts,
    check_single_node,
)
from garage_lite.services.backup.verify import verify

log = logging.getLogger(__name__)

SNAPSHOT_NAME: Final = "backup-snapshot"
"""The running backup's snapshot, in the metadata directory so that its SSTables are links."""
BUSY_SECONDS: Final = 5.0
"""How long a backup waits for the previous one to end."""
_MESSAGE_CHARS_MAX: Final = 1000
_DAMAGE_NOTED: Final = (
    "A verification has found damage in the backup. The next backup repairs it. To start one now,"
    " run `garage-lite backup run`."
)
_RIGHTS_ADVICE: Final = (
    " The user who runs the node must be able to write there. The packaged service runs as"
    " garage-lite, and can write only below /srv, /mnt and /media."
)


class BackupService:
    """The backups of one running node. Run `run_schedule` in a task."""

    def __init__(self, host: Host, node: Node, hostname: str, console_directory: str) -> None:
        self._host, self._node = host, node
        self._store = node.storage.blocks.store
        directories = self._store.files.directories
        history = NodeHistory(
            node.state.get,
            lambda: node.metadata.position[1],
            lambda: node.losses.open,
            node.losses.record,
        )
        self._parts = NodeParts(
            host,
            node.config,
            node.key,
            hostname,
            console_directory,
            directories,
            history,
            self._read_block,
        )
        self.record = BackupRecord.decode(node.state.get(STATE_NAME))
        self.progress: Progress | None = None
        """The progress of the scheduled run, or None if there is none."""
        self.verification: Verification | None = None
        """The last verification of the scheduled folder since the node started."""
        self.directories = [node.config.metadata_dir, *(d.path for d in node.config.data_dir)]
        self._is_verifying = False
        self._was_missing = True  # the disk may have returned while the node was off
        self._exclusive = asyncio.Lock()
        self._recording = asyncio.Lock()
        self._is_requested = False
        # The rest lets blocks be deleted between runs that take longer than their interval.
        self._scheduler = Scheduler(node.workers.runner, self._next_job, POLL_SECONDS)

    @property
    def is_running(self) -> bool:
        """Whether a backup runs or is about to, for the schedule or for a command."""
        return self._exclusive.locked() or self._is_requested or self.progress is not None

    @property
    def refusal(self) -> str | None:
        """The reason why this node can't be backed up, or None."""
        try:
            check_single_node(self._node.layout.history, self._node.key)
        except BackupFailed as error:
            return error.message
        return None

    async def _read_block(self, block: BlockHash) -> StoredBlock:
        blocks = self._store.files
        try:
            return await blocks.get_stored(block)
        except StorageFailed as error:
            if blocks.is_indexing:  # it may not be lost
                raise BackupFailed(
                    "The node is still indexing its pack files. Try again when it has finished;"
                    " `garage-lite worker list` shows the progress."
                ) from error
            raise

    async def _claimant(self) -> Claimant:
        return await asyncio.to_thread(self._parts.claimant, self._node.metadata.position[0])

    async def _note(self, change: Change) -> None:
        """Change the record. A node whose metadata takes no writes must still be backed up, so
        the change then lasts only until the node stops."""
        async with self._recording:
            before, self.record = self.record, change(self.record)
            if self.record is before:
                return
            try:
                await self._node.state.set(STATE_NAME, self.record.encode())
            except GarageLiteError as error:
                log.warning("The record of backups can't be saved: %s", error.message)

    def _remove_snapshot(self) -> None:
        path = f"{self._node.config.metadata_dir}/{SNAPSHOT_NAME}"
        try:
            if self._host.files.exists(path):
                remove_snapshot(self._host.files, path)
        except OSError as error:
            log.warning("%s can't be removed: %s", path, error)

    @contextlib.asynccontextmanager
    async def source(self) -> AsyncIterator[LocalSource]:
        """Serve as the source of one backup. Raises BackupFailed."""
        node = self._node
        check_single_node(node.layout.history, node.key)
        try:
            async with asyncio.timeout(BUSY_SECONDS):
                await self._exclusive.acquire()
        except TimeoutError:
            raise BackupFailed(
                "Another backup of this node is running. Try again when it has finished."
            ) from None
        async with contextlib.AsyncExitStack() as end:
            end.callback(self._exclusive.release)
            run, stack = await end.enter_async_context(threads(1))
            stack.callback(self._remove_snapshot)
            end.enter_context(self._store.leases.hold_all_blocks())

            async def open_metadata() -> Metadata:
                await run(self._remove_snapshot)
                try:
                    path = await node.metadata.snapshot(SNAPSHOT_NAME, node.config.metadata_dir)
                except DiskFull as error:
                    raise BackupFailed(
                        f"The disk of {node.config.metadata_dir} has no room for a snapshot. Free"
                        " some space, or stop the node and back it up then."
                    ) from error
                return await run(Metadata, self._host, path, stack)

            claimant, mark_saved = await self._claimant(), node.storage.keyring.mark_saved
            yield LocalSource(self._parts, claimant, run, open_metadata, self._note, mark_saved)

    # --- the schedule

    async def set_schedule(self, path: str, interval_s: int, force: bool) -> None:
        """Check and prepare the folder, then store the schedule. Raises GarageLiteError."""
        if not INTERVAL_SECONDS_MIN <= interval_s <= INTERVAL_SECONDS_MAX:
            raise InvalidArgument("The interval must be between one minute and 366 days.")
        if not path.startswith("/") or "\0" in path or ".." in path.split("/"):
            raise InvalidArgument("The folder must be an absolute path, such as /mnt/disk/backup.")
        path = "/" + "/".join(part for part in path.split("/") if part not in ("", "."))
        folder, schedule = Folder(self._host.files, path), self.record.schedule
        is_same = schedule is not None and schedule.folder == path
        found: int | None = 0
        try:
            check_single_node(self._node.layout.history, self._node.key)
            async with threads(1) as (run, locks):
                with folder.explaining_errors():
                    if not (is_same and self.progress is not None):  # the run has claimed it
                        claimant = await self._claimant()
                        found = (await run(claim, self._host, folder, claimant, locks, force)).run
                    mount = await run(self._host.mount_point, path)
                await run(remember_mount, self._host, self._node.config.metadata_dir, path, mount)
        except BackupFailed as error:
            is_denied = getattr(error.__cause__, "errno", None) in (errno.EACCES, errno.EROFS)
            raise InvalidArgument(error.message + _RIGHTS_ADVICE * is_denied) from error
        now_ms = self._host.clock.now_ms()
        await self._store_schedule(lambda record: record.scheduled(path, interval_s, now_ms, found))
        if not is_same:
            self._cancel_run()

    async def clear_schedule(self) -> None:
        """Remove the schedule and cancel its run. The folder keeps its backup."""
        await self._store_schedule(lambda record: replace(record, schedule=None, failure=None))
        self._is_requested = False
        self._cancel_run()

    async def _store_schedule(self, change: Change) -> None:
        async with self._recording:
            changed = change(self.record)
            await self._node.state.set(STATE_NAME, changed.encode())
            self.record = changed
        self._scheduler.wake()

    def _cancel_run(self) -> None:
        self.verification = None
        if self._scheduler.job is not None:
            self._scheduler.job.cancel()

    def run_now(self) -> None:
        """Start a run into the scheduled folder, unless one is running. Raises NotAllowedHere."""
        if self.record.schedule is None:
            raise NotAllowedHere(
                "No backup folder is set. Set one with `garage-lite backup schedule`."
            )
        self._is_requested = self.progress is None or self._is_verifying
        self._scheduler.wake()

    def verify_now(self) -> None:
        """Start to verify the scheduled folder, which delays runs. Raises NotAllowedHere."""
        if self.record.schedule is None:
            raise NotAllowedHere("No backup folder is set.")
        if self.is_running and not self._is_verifying:
            raise NotAllowedHere("A backup is running. Verify it when it has finished.")
        if not self._is_verifying:
            self._is_verifying, self.verification, self.progress = True, None, Progress("verify")
            self._scheduler.wake()

    async def run_schedule(self) -> None:
        """Run the backups that are due, until cancelled."""
        async with self._exclusive:
            await asyncio.to_thread(self._remove_snapshot)  # left by a crash
        await self._scheduler.run()

    async def _next_job(self, now_ms: int | None) -> Job | float:
        if not self._is_verifying:
            await self._notice_damage()
            await self._notice_returned_disk()
        if self.record.schedule is None:
            self._is_verifying, self.progress = False, None
            return POLL_SECONDS
        path = self.record.schedule.folder
        if self._is_verifying:
            work, finish = partial(self._verify, path), partial(self._end_verification, path)
            return Job("Backup verification", work, finish, progress=self._progress_text)
        is_due = self._is_requested or (now_ms is not None and self.record.is_due(now_ms))
        if not is_due or self._exclusive.locked():
            return POLL_SECONDS
        self._is_requested, self.progress = False, Progress("snapshot")
        work, finish = partial(self._back_up, path), partial(self._end_backup, path)
        return Job("Backup", work, finish, progress=self._progress_text)

    async def _notice_returned_disk(self) -> None:
        """After a failure, request a run as soon as a missing folder is there again."""
        schedule = self.record.schedule
        if schedule is None or self.record.failure is None:
            self._was_missing = False
            return
        is_there = await asyncio.to_thread(self._host.files.exists, f"{schedule.folder}/{INDEX}")
        self._is_requested |= is_there and self._was_missing
        self._was_missing = not is_there

    async def _notice_damage(self) -> None:
        """Count damage that the command `backup verify` has noted in the folder as a failed run."""
        before = self.record
        if before.schedule is None or before.failure is not None or self._exclusive.locked():
            return
        folder = Folder(self._host.files, before.schedule.folder)
        if await asyncio.to_thread(lambda: folder.damage_found):
            failure = FailedRun(self._host.clock.now_ms(), _DAMAGE_NOTED)
            await self._note(
                lambda record: record.failed(folder.path, failure) if record is before else record
            )

    def _report(self, progress: Progress) -> None:
        self.progress = progress

    def _progress_text(self) -> str:
        return f"{found.done}/{found.total}" if (found := self.progress) and found.total else ""

    async def _note_failure(self, path: str, message: str) -> None:
        failure = FailedRun(self._host.clock.now_ms(), message[:_MESSAGE_CHARS_MAX])
        await self._note(lambda record: record.failed(path, failure))

    async def _verify(self, path: str) -> None:
        """Damage counts as a failed run, so that it is alerted and a run soon repairs it."""
        found = await verify(self._host, path, self._report)
        if found.damage.count:
            then = "The next backup repairs it." if found.is_noted else "Check its disk."
            message = f"The backup is damaged (files affected: {found.damage.count}). {then}"
            await self._note_failure(path, message)
            raise BackupFailed(message)
        if found.problems:
            raise BackupFailed(f"The backup is incomplete. {found.problems[0]}.")

    async def _end_verification(self, path: str, state: JobState, error: str | None) -> None:
        if error is not None:
            log.error("The verification of %s failed: %s", path, error)
        if state is not JobState.CANCELED:
            self.verification = Verification(self._host.clock.now_ms(), error)
        self._is_verifying, self.progress = False, None

    async def _end_backup(self, path: str, _: JobState, error: str | None) -> None:
        if error is not None:
            log.error("The backup into %s failed: %s", path, error)
            await self._note_failure(path, error)
        self.progress = None
        await self._notice_returned_disk()

    async def _back_up(self, path: str) -> None:
        folder = Folder(self._host.files, path)
        with folder.explaining_errors():
            index = await asyncio.to_thread(folder.read_index)
        if index is None:
            raise BackupFailed(
                f"The backup folder {path} is missing or empty. Connect and mount its disk."
                " For a new disk, set the schedule again."
            )
        async with self.source() as source:
            created = await create(self._host, source, path, self._report)
        if not created.generation.is_complete:
            # The message is shortened, so the advice goes before the names of the objects.
            found = created.generation.problems
            problems = "; ".join(sorted(found, key=lambda each: each.startswith("Incomplete obj")))
            raise BackupFailed(f"The backup is incomplete. {problems}")
        if self.verification is not None and self.verification.error is not None:
            self.verification = None  # it describes the folder before this run
        log.info("Backed up into %s; %d bytes were copied", path, created.copied_bytes)
