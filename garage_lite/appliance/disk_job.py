"""Replaces or removes a disk, from the owner's request to the released mount.

An appliance runs `DiskJobRunner` for its console and for the command. For any other node, the
command runs it (cli/remote/disk_replace.py).

    <directory>/disk-job.json        an appliance's latest job, saved before each step
    <directory>/disk-request.json    a request of the command line, until the appliance takes it

| step    | what happens                                                                      |
|---------|-----------------------------------------------------------------------------------|
| prepare | The node stops. Its metadata is copied, and garage.toml gets the new directories. |
| empty   | The node runs, and empties the old data directory.                                |
| release | garage.toml loses that directory, and the disk is unmounted.                      |

Every step can be repeated, so the job continues after a power cut. The edit of garage.toml decides
which metadata counts: before it, a failure discards the copy, and after it nothing is undone.
Only the owner can decide to go back to the old metadata, if the new disk is lost.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
from collections.abc import AsyncIterator, Callable
from dataclasses import replace
from functools import partial
from itertools import filterfalse
from typing import Final, Protocol

from garage_lite.appliance import disk_plan
from garage_lite.appliance.data_locations import METADATA
from garage_lite.appliance.disk_checks import check_plan, unwritable
from garage_lite.core.disk.fs.atomic import make_directory_durably, replace_whole
from garage_lite.core.disk.fs.causes import explaining
from garage_lite.core.disk.losses import record_loss
from garage_lite.core.disk.moved_metadata import MOVED_NAME, mark_moved, moved_to
from garage_lite.core.errors import Conflict, DataDirError, GarageLiteError
from garage_lite.core.executor import ThreadPool
from garage_lite.core.health.disks import STALL_SECONDS, UNAVAILABLE
from garage_lite.core.health.losses import Loss, LossKind
from garage_lite.core.ports import Files
from garage_lite.core.records import unpack
from garage_lite.core.tasks import in_background, wait_for_event
from garage_lite.core.text.message import coded, said
from garage_lite.core.workers.runtime.job import JobState
from garage_lite.core.workers.runtime.job_files import JobFiles
from garage_lite.node import METALOG
from garage_lite.privileged.protocol import Refused
from garage_lite.services.backup.host import Host, is_within, parent_of
from garage_lite.web.admin.api import NodeCall, ops
from garage_lite.web.admin.protocol.errors import AdminError
from garage_lite.web.console.state.disk_job import (
    LOSS_NOTE_NAME,
    DiskJob,
    DiskPlan,
    DiskStep,
    Rollback,
)
lazy from garage_lite.appliance.metadata_copy import MetadataCopy
lazy from garage_lite.web.admin.api.disks import DiskJob as Report

log = logging.getLogger(__name__)

JOB_NAME: Final = "disk-job"
REQUEST_NAME: Final = "disk-request"
POLL_SECONDS: Final = 1.0
MOUNT_POLLS: Final = 300
"""How long the job waits for its disks, which are checked and mounted after a power cut."""
_UNMARKED_MAX: Final = 16
_NAMED_MAX: Final = 100
_ERRORS: Final = (GarageLiteError, AdminError, OSError)


class NodeControl(Protocol):
    """What the job needs from the appliance, or from the command in its place."""

    async def resume(self) -> None: ...

    async def stop_for_job(self) -> bool:
        """Stop the node and return True, or return False because the process restarts for that."""
        ...

    async def call_node[Response](self, call: NodeCall[Response]) -> Response | None:
        """Return the result of an admin operation on this node, or None while it does not run."""
        ...

    def backup_folders(self) -> list[str]: ...

    async def release_disk(self, mount: str) -> bool:
        """Unmount a disk and return True, if the appliance has mounted it. Raises Refused."""
        ...


class ConfigFile(Protocol):
    """The node's garage.toml."""

    path: str

    def read(self) -> str: ...

    async def apply(self, changes: Callable[[str], list[disk_plan.Change]]) -> None:
        """Make the changes that a blocking function returns for the file's text."""
        ...


class _Canceled(Exception):
    """The owner has canceled the job, or the process is stopping."""


class DiskJobRunner:
    """Implements `DiskJobs`. Only an appliance stores its job."""

    def __init__(
        self, host: Host, settings: ConfigFile, node: NodeControl, *, is_appliance: bool = True
    ) -> None:
        self.job: DiskJob | None = None
        self.is_repairing: Callable[[], bool] = bool
        self._host, self._settings, self._node = host, settings, node
        self._directory, self._is_appliance = parent_of(settings.path), is_appliance
        self._files = JobFiles(host.files, self._directory)
        self._changed, self._lock, self._is_stopping = asyncio.Event(), asyncio.Lock(), False
        self._is_going_back = False

    @property
    def uses_files(self) -> bool:
        """Whether the node must not start."""
        job = self.job
        is_copying = job is not None and job.is_running and job.step is DiskStep.PREPARE
        return is_copying or self._is_going_back

    async def load(self) -> None:
        try:
            if (saved := await self._files.read(JOB_NAME)) is not None:
                self.job = DiskJob.from_stored(saved)
        except (OSError, ValueError, KeyError, TypeError) as error:
            log.error("%s.json can't be used: %s", JOB_NAME, error)

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        self._is_stopping = False
        try:
            async with in_background(self._work()), in_background(self._follow_requests()):
                yield
        finally:
            self._is_stopping = True

    async def describe(self, old: str) -> DiskPlan:
        return await self._planned(disk_plan.describe_disk, old)

    async def plan(self, old: str, new: str = "", *, keep_metadata: bool = False) -> DiskPlan:
        plan_disk = partial(disk_plan.plan_disk, new=new, keep_metadata=keep_metadata)
        return await self._planned(plan_disk, old)

    async def _planned(self, make: Callable[[Host, str, str, str], DiskPlan], old: str) -> DiskPlan:
        text = await asyncio.to_thread(self._settings.read)
        work = partial(make, self._host, text, self._settings.path, old)
        plan = await _within_deadline(work, old or disk_plan.directories(text)[0])
        return replace(plan, is_missing=plan.is_missing or await self._is_away(plan.data))

    async def check_old_disk(self, plan: DiskPlan, *, is_gone: bool) -> None:
        """The part of `check` that needs no new disk, so that none is formatted in vain."""
        if self.job is not None and self.job.is_running:
            raise _busy()
        if plan.is_missing and not is_gone:
            raise DataDirError(
                coded(
                    "disk.job.unavailable",
                    t"The disk of {plan.data} can't be read. Connect it, or confirm that it is"
                    t" gone.",
                    names="path",
                )
            )
        # The node judges a disk that it is emptying.
        if is_gone and plan.data and not (plan.is_missing or await self._is_begun(plan)):
            raise DataDirError(
                coded(
                    "disk.job.not_gone",
                    t"The disk of {plan.data} is not gone. Remove it normally, which copies its"
                    t" data.",
                    names="path",
                )
            )

    async def check(self, plan: DiskPlan, *, is_gone: bool, force: bool) -> None:
        """Refuse a job that must not begin. Checks of the disks belong in `check_plan`."""
        await self.check_old_disk(plan, is_gone=is_gone)
        host, text = self._host, await asyncio.to_thread(self._settings.read)
        appliance = self._directory if self._is_appliance else ""
        work = partial(check_plan, host, text, plan, force=force, appliance=appliance)
        work = partial(work, is_begun=await self._is_begun(plan))
        await _within_deadline(work, plan.target or plan.new_metadata or plan.data)

    async def _is_begun(self, plan: DiskPlan) -> bool:
        report = last_report(await self._node_reports() or [], plan.data)
        return report is not None and report["state"] not in ("canceled", "failed")

    async def new_job(self, plan: DiskPlan, is_gone: bool, accepts_loss: bool) -> DiskJob:
        """Return a job at the first step that is left, whose new directories exist."""
        host, text = self._host, await asyncio.to_thread(self._settings.read)
        job = DiskJob(plan, DiskStep.EMPTY, is_gone=is_gone, accepts_loss=accepts_loss)
        if await asyncio.to_thread(disk_plan.changes_to_begin, host, text, plan):
            job.step, create = DiskStep.PREPARE, disk_plan.create_directories
            await _within_deadline(
                partial(create, host, text, plan), plan.target or plan.new_metadata
            )
        return job

    async def _node_reports(self) -> list[Report] | None:
        """Return the node's own jobs, or None while it does not run."""
        answer = await self._node.call_node(ops.GetDiskJobs())
        return None if answer is None else answer["jobs"]

    async def _is_away(self, data: str) -> bool:
        """Return whether the node runs, and finds a data directory missing or not responding."""
        answer = await self._node.call_node(ops.ListDisks())
        states = {each["path"]: each["state"] for each in answer["disks"]} if answer else {}
        return any(states.get(data) == each.value for each in UNAVAILABLE)

    async def create_folder(self, path: str) -> None:
        await self.mark_old_metadata(path)
        try:
            if not await _in_thread(partial(self._host.files.exists, path)):
                await _in_thread(partial(make_directory_durably, self._host.files, path))
        except OSError as error:
            raise unwritable(path, error) from error

    async def request(
        self,
        plan: DiskPlan,
        *,
        is_gone: bool = False,
        accepts_loss: bool = False,
        force: bool = False,
    ) -> DiskJob:
        await self.check(plan, is_gone=is_gone, force=force)
        return await self._begin(plan, is_gone, accepts_loss)

    async def _begin(
        self, plan: DiskPlan, is_gone: bool, accepts_loss: bool, id: str = ""
    ) -> DiskJob:
        async with self._lock:
            if (self.job is not None and self.job.is_running) or self.is_repairing():
                raise _busy()
            job = await self.new_job(plan, is_gone, accepts_loss)
            job.id, job.unmarked = id, self._unmarked(plan)
            if (
                (last := self.job)
                and last.rollback
                and last.plan.data == plan.data
                and not plan.metadata
            ):
                job.rollback, job.lost = last.rollback, last.lost  # It continues that job.
            await self._files.save(JOB_NAME, job.pack())
            self.job = job
        log.info("%s the disk of %s", plan.verb, plan.disk)
        self._changed.set()
        return job

    def _unmarked(self, plan: DiskPlan) -> dict[str, str]:
        """Return what the next job takes over of `DiskJob.unmarked`."""
        before = list(self.job.unmarked.items())[-_UNMARKED_MAX:] if self.job else []
        return {old: new for old, new in before if old != plan.new_metadata}

    async def cancel(self) -> None:
        if self.job is not None and self.job.is_running:
            self.job.is_canceled = True
            await self._save(self.job)
            self._changed.set()

    async def go_back(self) -> None:
        """Every step can be repeated, and the offer stays until the last one is done."""
        async with self._lock:
            if self.is_repairing() or self.uses_files:
                raise _busy()
            if (job := self.job) is None or (rollback := job.rollback) is None:
                raise Conflict(coded("replace.no_rollback", "There is no old disk to go back to."))
            self._is_going_back = True
            try:
                is_down = await self._node_reports() is None
                if not (is_down and await self._node.stop_for_job()):
                    raise Conflict(
                        coded(
                            "replace.running",
                            "The node runs on the new disk. If that disk has failed, unplug it"
                            " and restart the box first.",
                        )
                    )
                await self._roll_back(job, rollback)
            finally:
                self._is_going_back = False
                await self._node.resume()

    async def _roll_back(self, job: DiskJob, rollback: Rollback) -> None:
        host, old, new = self._host, rollback.metadata, rollback.new_metadata
        await _within_deadline(partial(_record_older_metadata, host, rollback), old)
        job.state, job.failure, job.is_seen = JobState.CANCELED, "", False
        await self._files.save(JOB_NAME, job.pack())
        self._changed.set()

        def unmark() -> None:
            if host.files.exists(f"{old}/{MOVED_NAME}"):
                host.files.remove(f"{old}/{MOVED_NAME}")
                host.files.sync_directory(old)

        job.unmarked.pop(old, None)
        await _within_deadline(unmark, old)
        await self._settings.apply(lambda _: rollback.settings)
        job.rollback, job.has_gone_back, job.unmarked[new] = None, True, old
        await self._save(job)
        log.warning("The node has gone back to the metadata in %s", old)

    async def dismiss(self) -> None:
        if self.job is not None and not self.job.is_running:
            self.job.is_seen = True
            await self._save(self.job)

    async def mark_old_metadata(self, folder: str) -> None:
        """Mark the metadata below a folder, if it could not be marked when it moved."""
        await self._mark(f"{folder}/{METADATA}")

    async def _mark(self, old: str) -> None:
        if (job := self.job) is None or old not in job.unmarked:
            return

        def mark(files: Files, new: str) -> None:
            if files.exists(f"{old}/{METALOG}"):
                mark_moved(files, old, new)
            elif not files.exists(parent_of(old)):
                raise FileNotFoundError(old)  # It may return. An empty folder is another disk.

        with contextlib.suppress(OSError, DataDirError):
            await _within_deadline(partial(mark, self._host.files, job.unmarked[old]), old)
            job.unmarked.pop(old, None)
            await self._save(job)

    async def _follow_requests(self) -> None:
        path = f"{self._directory}/{REQUEST_NAME}.json"
        while True:
            await asyncio.sleep(POLL_SECONDS)
            if self._host.files.exists(path):
                try:
                    await self._take_request()
                except (*_ERRORS, ValueError, KeyError, TypeError) as error:
                    log.error("%s can't be used: %s", path, error)
                with contextlib.suppress(OSError):
                    await self._files.remove(REQUEST_NAME)

    async def _take_request(self) -> None:
        """The command has checked the plan, and finds its `id` in the job if that has begun."""
        asked = await self._files.read(REQUEST_NAME)
        if asked.get("go_back") and (last := self.job) is not None:
            try:
                await self.go_back()
            except _ERRORS as error:
                last.refusal = _text(error)
                await self._save(last)
        elif "plan" not in asked:
            await self.cancel()
        elif self.job is None or self.job.id != asked["id"]:
            plan = unpack(DiskPlan, asked["plan"])
            try:
                accepts_loss = asked.get("accepts_loss", False)
                await self._begin(plan, asked["is_gone"], accepts_loss, asked["id"])
            except _ERRORS as error:
                if self.job is not None and self.job.is_running:
                    raise
                job = DiskJob(plan, DiskStep.PREPARE, JobState.FAILED, asked["id"])
                job.failure, job.unmarked = _text(error), self._unmarked(plan)
                self.job = job
                await self._save(job)

    async def _work(self) -> None:
        while True:
            if self.job is not None and self.job.is_running:
                await self.run(self.job)
            else:
                await self._changed.wait()
                self._changed.clear()

    async def run(self, job: DiskJob) -> None:
        """Take the steps that are left, and record in the job how it has ended."""
        state = JobState.FAILED
        try:
            if job.step is DiskStep.PREPARE:
                with explaining():
                    await self._prepare(job)
                await self._advance(job, DiskStep.EMPTY)
                await self._node.resume()
            if job.step is DiskStep.EMPTY:
                await self._empty(job)
                await self._advance(job, DiskStep.RELEASE)
            await self._release(job)
            state = JobState.FINISHED
        except _Canceled:
            state = JobState.CANCELED
        except Exception as error:
            job.failure = _text(error)
            is_bug = not isinstance(error, _ERRORS)
            if is_bug or self._is_appliance:  # The command prints the failure.
                log.error("%s stays in use: %s", job.plan.disk, job.failure, exc_info=is_bug)
        was_stopped, job.state = job.step is DiskStep.PREPARE, state
        await self._save(job)
        if was_stopped:
            await self._node.resume()

    async def _advance(self, job: DiskJob, step: DiskStep) -> None:
        job.step = step
        await self._save(job)

    async def _save(self, job: DiskJob) -> None:
        """A step that is not saved is repeated after a restart."""
        try:
            if self._is_appliance:
                await self._files.save(JOB_NAME, job.pack())
        except OSError as error:
            log.error("%s.json can't be saved: %s", JOB_NAME, error)

    async def _pause(self) -> None:
        await wait_for_event(self._changed, POLL_SECONDS / (1 if self._is_appliance else 4))
        self._changed.clear()

    def _check_canceled(self, job: DiskJob) -> None:
        if job.is_canceled or self._is_stopping:
            raise _Canceled

    async def _prepare(self, job: DiskJob) -> None:
        if not await self._node.stop_for_job():
            await asyncio.Event().wait()  # The next process continues.
        while self.is_repairing():
            await self._pause()
        host, plan, text = self._host, job.plan, await asyncio.to_thread(self._settings.read)
        changes = partial(disk_plan.changes_to_begin, host, plan=plan)
        if not await _in_thread(partial(changes, text)):
            return
        if not self._is_appliance and await _in_thread(partial(disk_plan.is_copied, host, plan)):
            # The owner may have started the node on that copy, so it must not be made again.
            await _in_thread(partial(disk_plan.offer_target, host, text, plan))
            return await self._settings.apply(changes)
        metadata, listed = disk_plan.directories(text)
        data = [each.path for each in listed]
        copy = MetadataCopy(host, plan, data, accepts_loss=job.accepts_loss)
        is_made = False

        def report(percent: int) -> None:
            self._check_canceled(job)
            job.percent = percent

        def make_copy() -> bool:
            with copy.locked():
                job.unreadable = copy.run(report)[:_NAMED_MAX]
                job.lost = copy.lost[:_NAMED_MAX]
                if copy.lost and not self._is_appliance:  # The command stores no job.
                    note = json.dumps({"data": plan.data, "lost": copy.lost}).encode()
                    replace_whole(host.files, plan.new_metadata or metadata, LOSS_NOTE_NAME, note)
                return copy.commit(host.user_for(None, [metadata]))

        try:
            await self._wait_for_disks(job)
            is_marked, is_made = await _in_thread(make_copy), True
            if not is_marked:
                job.unmarked[plan.metadata] = plan.new_metadata
            if plan.metadata:
                before = await _in_thread(partial(disk_plan.changes_to_undo, host, text, plan))
                job.rollback = Rollback(plan.metadata, plan.new_metadata, before)
            await self._save(job)
            await _in_thread(partial(disk_plan.offer_target, host, text, plan))
            await self._settings.apply(changes)
        except Exception:
            if not await _in_thread(lambda: changes(self._settings.read())):
                return  # The new file is in place, although its directory could not be synced.
            job.unmarked.pop(plan.metadata, None)
            job.unreadable, job.lost, job.rollback = [], [], None
            if is_made or self._is_appliance:  # Otherwise it may be another command's copy.
                with contextlib.suppress(OSError):  # The disk may be gone.
                    await _in_thread(copy.discard)
                    await _in_thread(partial(disk_plan.withdraw_offer, host, plan))
            raise

    async def _wait_for_disks(self, job: DiskJob) -> None:
        plan, exists = job.plan, self._host.files.exists
        needed = [plan.target] if plan.target else []
        if plan.metadata:
            needed += [f"{plan.metadata}/{METALOG}", parent_of(plan.new_metadata)]
        for _ in range(MOUNT_POLLS):
            self._check_canceled(job)
            job.awaited = await _in_thread(lambda: next(filterfalse(exists, needed), ""))
            if not job.awaited:
                return
            await self._pause()
        raise DataDirError(said(t"{job.awaited} is gone. Was its disk unplugged?"))

    async def _empty(self, job: DiskJob) -> None:
        """Follow the node's own job, which continues by itself after a restart."""
        while job.is_running:  # `go_back` ends it.
            if (reports := await self._node_reports()) is None:
                if not job.is_emptying:  # Otherwise the node must cancel its own job first.
                    self._check_canceled(job)
            elif not job.plan.data or await self._follow_node(job, reports):
                return
            await self._pause()
        raise _Canceled

    async def _follow_node(self, job: DiskJob, reports: list[Report]) -> bool:
        """Start or cancel the node's job as necessary. Return whether it has finished."""
        report = last_report(reports, job.plan.data)
        if report is None or not job.is_emptying:  # A report may be that of an earlier job.
            self._check_canceled(job)
            report = await self._start_emptying(job, report)
            job.is_emptying = report is not None
            if report is None:
                return False
            await self._save(job)
        job.report = report
        if report["state"] == JobState.FAILED:
            raise DataDirError(report["error"] or "")
        if report["state"] == JobState.CANCELED:
            raise _Canceled
        if job.is_canceled and report["state"] != JobState.FINISHED:
            try:
                await self._node.call_node(ops.CancelDiskJob({"disk": job.plan.data}))
            except (GarageLiteError, AdminError) as error:
                log.warning("The job can't be canceled: %s", error.message)
                job.is_canceled = False
        return report["state"] == JobState.FINISHED

    async def _start_emptying(self, job: DiskJob, last: Report | None) -> Report | None:
        """Return None while the old disk is out of reach, unless the owner has given it up.

        A disk that has returned since then is copied after all.
        """
        data, is_begun = job.plan.data, last is not None and last["ended"] is None
        is_gone = job.is_gone and (is_begun or await self._is_away(data))
        call = ops.RemoveDisk({"disk": data, "target": job.plan.target or None, "gone": is_gone})
        job.awaited = ""
        try:
            return await self._node.call_node(call)
        except GarageLiteError, AdminError:
            if is_gone or not await self._is_away(data):
                raise
        job.awaited = data
        return None

    async def _release(self, job: DiskJob) -> None:
        plan = job.plan
        await self._settings.apply(partial(disk_plan.changes_to_end, self._host, plan=plan))
        await self._mark(plan.metadata)
        if job.report is not None:
            look = partial(disk_plan.holds_config, self._host, self._settings.path, plan.data)
            with contextlib.suppress(DataDirError):  # The old disk may hang.
                if await _within_deadline(look, plan.data):
                    job.report["stillUsed"].append({"role": "config", "path": self._settings.path})
        while self._is_appliance and job.is_running and await self._node_reports() is None:
            await self._pause()  # The node knows the backups.
        if not job.is_running:
            raise _Canceled
        if self._is_appliance and plan.target and is_within(plan.data, self._directory):
            await self._node.call_node(ops.SetNodeStorageLimit({}))  # It was a share of the card.
        job.backups = [path for path in self._node.backup_folders() if is_within(path, plan.disk)]
        try:
            mount = plan.disk if plan.is_whole_disk and not job.backups else ""
            job.is_unmounted = await self._node.release_disk(mount)
        except Refused as refused:
            log.warning("%s can't be unmounted: %s", plan.disk, refused.message)
        log.info("The node no longer uses %s", plan.disk)


def last_report(reports: list[Report], data: str) -> Report | None:
    """Return the node's latest job for a data directory."""
    return next((each for each in reversed(reports) if each["path"] == data), None)


def _record_older_metadata(host: Host, rollback: Rollback) -> None:
    """Make a single node report the missing changes, and a cluster member recover them."""
    files, old = host.files, rollback.metadata
    if moved_to(files, old) in (None, "?", rollback.new_metadata) and files.exists(
        f"{old}/{METALOG}"
    ):
        detail = f"the node went back from {rollback.new_metadata} to {old}"
        try:
            return record_loss(
                files, old, Loss(LossKind.OLDER_METADATA, host.clock.now_ms(), (detail,))
            )
        except OSError as error:
            log.warning("%s can't be written to: %s", old, error)
    raise DataDirError(
        coded(
            "replace.no_old_metadata",
            t"The old metadata is not at {old}, or its disk is not writable. Connect and mount the"
            t" old disk, and try again.",
            names="path",
        )
    )


def _busy() -> Conflict:
    return Conflict(coded("replace.busy", "Another disk job or a repair is running. Wait for it."))


def _text(error: Exception) -> str:
    return error.message if isinstance(error, GarageLiteError | AdminError) else str(error)


async def _in_thread[T](work: Callable[[], T]) -> T:
    """Run a call that a disk may block for ever on a thread of its own."""
    thread = ThreadPool(1, "disk-job")
    try:
        return await asyncio.get_running_loop().run_in_executor(thread, work)
    finally:
        thread.shutdown(wait=False)


async def _within_deadline[T](work: Callable[[], T], path: str) -> T:
    try:
        async with asyncio.timeout(STALL_SECONDS):
            with explaining():
                return await _in_thread(work)
    except TimeoutError:
        raise disk_plan.no_answer(path) from None
