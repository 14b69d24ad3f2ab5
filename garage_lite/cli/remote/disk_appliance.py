"""Hands the `disk` commands to the appliance on this machine, and follows its job.

The appliance's node may not be running, so the two talk through the files that
appliance/disk_job.py describes.
"""

from __future__ import annotations

import asyncio
import json
import os
import shlex
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import asdict
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from garage_lite.appliance.disk_job import JOB_NAME, REQUEST_NAME, check_plan
from garage_lite.cli.remote import disk_jobs
from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.follow import follow
from garage_lite.cli.shell.run import with_node
from garage_lite.core.disk.fs.atomic import make_directory_durably, read_whole, replace_whole
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.fs.lock import is_locked
from garage_lite.core.errors import GarageLiteError
from garage_lite.core.text.normalize import printable
from garage_lite.core.workers.runtime.job import JobState
from garage_lite.services.backup.host import Host, is_within
from garage_lite.web.admin.api import ops
from garage_lite.web.console.state.disk_job import DiskJob, DiskPlan, DiskStep

if TYPE_CHECKING:
    from garage_lite.web.admin.api.disks import DiskJob as Report

_PAUSE_SECONDS: Final = 0.25
_ANSWER_POLLS: Final = 240
LOSS_HINT: Final = (
    "If the errors stay, add --accept-loss to go on without those parts. Files may then be lost."
)


def _directory(source: str) -> str:
    return os.path.dirname(os.path.realpath(source))


def is_running(source: str, metadata_dir: str) -> bool:
    """Return whether an appliance runs with this configuration file. Raises OSError."""
    directory = _directory(source)
    is_own = os.path.realpath(source) == f"{directory}/garage.toml"
    return is_own and directory != os.path.realpath(metadata_dir) and is_locked(directory)


def _load(source: str) -> DiskJob | None:
    path = f"{_directory(source)}/{JOB_NAME}.json"
    try:
        content = read_whole(LocalFiles(), path)
        return None if content is None else DiskJob.from_stored(json.loads(content))
    except (OSError, ValueError, KeyError, TypeError) as error:
        raise CommandFailed(f"can't read {path}: {error}") from error


def running_job(source: str, disk: str) -> DiskJob | None:
    """Return the appliance's job, if it is running and about the disk at this path."""
    if (job := _load(source)) is None or not job.is_running:
        return None
    own = filter(None, (job.plan.data, job.plan.metadata))
    return job if any(is_within(path, disk) for path in own) else None


def create_directories(host: Host, plan: DiskPlan, metadata_dir: str) -> None:
    """Create the new directories for the node's user, who may not be allowed to."""
    user = host.user_for(None, [metadata_dir])
    for path in filter(None, (plan.target, plan.new_metadata)):
        make_directory_durably(host.files, path)
        if user is not None:
            host.give(path, user, recursive=False)


def request(context: Context, host: Host, source: str, text: str, plan: DiskPlan) -> int:
    if (other := _load(source)) is not None and other.is_running:
        raise CommandFailed(f"Wait for the job on {other.plan.disk} to end, or cancel it.")
    check_plan(host, text, plan)
    create_directories(host, plan, _directory(source))
    id = host.entropy.token(8).hex()
    consent = {"is_gone": context.values["gone"], "accepts_loss": context.values["accept_loss"]}
    _send(source, {"plan": asdict(plan), "id": id, **consent})
    if (job := _load(source)) is None or job.id != id:
        raise CommandFailed("The appliance has not accepted the job. Its log says why.")
    if context.values["no_wait"] and job.is_running:
        print("The job has started. `garage-lite disk status` shows the progress.")
        return 0
    return follow_job(context, source, job)


def _send(source: str, asked: dict[str, Any]) -> None:
    """Return once the appliance has taken a request."""
    host, directory = Host(), _directory(source)
    path = f"{directory}/{REQUEST_NAME}.json"

    async def wait() -> None:
        for _ in range(_ANSWER_POLLS):
            if not host.files.exists(path):
                return
            await asyncio.sleep(_PAUSE_SECONDS)
        raise CommandFailed("The appliance does not answer. Nothing was changed.")

    try:
        replace_whole(host.files, directory, f"{REQUEST_NAME}.draft", json.dumps(asked).encode())
        if (user := host.user_for(None, [directory])) is not None:
            host.give(f"{directory}/{REQUEST_NAME}.draft", user, recursive=False)
        host.files.rename(f"{directory}/{REQUEST_NAME}.draft", path)
        asyncio.run(wait())
    except OSError as error:
        raise CommandFailed(f"can't write to {directory}: {error.strerror}") from error
    finally:
        with suppress(OSError):
            host.files.remove(path)


def cancel(context: Context, source: str, disk: str) -> bool:
    """Return False unless the appliance has a job on this disk."""
    if (job := running_job(source, disk)) is None:
        if (job := _load(source)) is not None:
            _offer_going_back(context, job)
        return False
    _send(source, {})
    print("The job is being canceled. `garage-lite disk status` shows the outcome.")
    _offer_going_back(context, job)
    return True


def _offer_going_back(context: Context, job: DiskJob) -> None:
    if job.can_go_back and asyncio.run(node_reports(context)) is None:
        command = shlex.join(["garage-lite", "disk", "cancel", job.plan.disk, "--go-back"])
        print(printable(f"The node does not run. If its new disk is lost, run `{command}`."))


def go_back(context: Context, source: str | None, disk: str) -> None:
    job = None if source is None else _load(source)
    if source is None or job is None or job.rollback is None:
        raise CommandFailed(
            "No box on this machine has an old disk to go back to. For `garage-lite server`, the"
            " manual's page Disks has the steps."
        )
    old = job.rollback.metadata
    if not any(path and is_within(path, disk) for path in (old, job.plan.data)):
        raise CommandFailed(f"The old disk is {job.plan.disk}.")
    if not context.values["yes"]:
        raise CommandFailed(
            f"This starts the node on the metadata in {old}, as it was before the move. Every"
            " change made since then is lost, unless other nodes have it: new files are missing,"
            " and deleted files and keys can return. Nothing was changed. Add --yes to go on."
        )
    _send(source, {"go_back": True})
    if (job := _load(source)) is None or not job.has_gone_back:
        raise CommandFailed((job and job.refusal) or "The appliance's log says why this failed.")
    _print_outcome(job)


async def node_reports(context: Context) -> list[Report] | None:
    """Return the node's own jobs, or None while it does not run."""

    async def ask(_: Context, api: Api) -> list[Report]:
        return (await api.on_node(ops.GetDiskJobs()))["jobs"]

    try:  # garage.toml may have changed since `context` has read it.
        return await with_node(ask, Context(context.values, context.environ))
    except (GarageLiteError, CommandFailed):
        return None


class _Seen(NamedTuple):
    job: DiskJob
    has_node_answered: bool = False


async def _with_progress(context: Context, source: str) -> _Seen:
    """Return the job with the node's latest report, which the appliance saves only at the end."""
    if (job := _load(source)) is None:
        raise CommandFailed("The appliance no longer knows the job.")
    if job.is_running and job.step is DiskStep.EMPTY:
        reports = await node_reports(context)
        own = (each for each in reversed(reports or []) if each["path"] == job.plan.data)
        job.report = next(own, None)
        return _Seen(job, reports is not None)
    return _Seen(job)


def follow_job(context: Context, source: str, job: DiskJob) -> int:
    followed = follow(
        _Seen(job),
        lambda seen: seen.job.is_running,
        lambda _: _with_progress(context, source),
        _progress,
        pause=_PAUSE_SECONDS,
        logged=True,
        phase=lambda seen: (
            seen.job.step,
            disk_jobs.phase(seen.job.report) if seen.job.report else None,
        ),
        percent=lambda seen: disk_jobs.percent(seen.job.report) if seen.job.report else None,
        interrupted="The job continues. `garage-lite disk cancel` stops it.",
    )
    job = asyncio.run(followed).job
    _print_outcome(job)
    has_lost = job.lost or (job.report and job.report.get("lostFileCount"))
    return int(job.state is not JobState.FINISHED or bool(has_lost))


def print_status(context: Context, source: str) -> dict[str, object]:
    """Return the result for --json, which is empty if the appliance has no job to report."""
    if (job := _load(source)) is None or job.is_seen:
        return {}
    reports = asyncio.run(node_reports(context)) or []
    finished = [each for each in reports if each["state"] == "finished"]
    if not job.is_running and (
        any(each["error"] for each in finished)
        or (job.state == "finished" and any(_is_used_again(job, each) for each in reports))
    ):
        _offer_going_back(context, job)
        return {}  # The outcome that the appliance has saved is out of date.
    if job.is_running:
        seen = asyncio.run(_with_progress(context, source))
        job = seen.job
        print(printable(f"{job.plan.verb} {job.plan.disk}: {_progress(seen)}"))
    else:
        _print_outcome(job)
    _offer_going_back(context, job)
    for report in reports:
        if report["ended"] is None and not (job.is_running and report["path"] == job.plan.data):
            disk_jobs.print_job(disk_jobs.unamended(report))
    jobs = [disk_jobs.unamended(each) for each in reports]
    return disk_jobs.status_json(jobs) | {"applianceJob": _job_json(job)}


def _job_json(job: DiskJob) -> dict[str, object]:
    plan, is_finished = job.plan, job.state is JobState.FINISHED
    return {
        "disk": plan.disk,
        "data": plan.data or None,
        "target": plan.target or None,
        "newMetadata": plan.new_metadata or None,
        "state": job.state.value,
        "step": job.step.value,
        "error": job.failure or None,
        "gone": job.is_gone,
        "report": job.report,
        "unreadableMetadata": job.unreadable,
        "lostMetadata": job.lost,
        "unmarkedMetadata": list(job.unmarked),
        "backups": job.backups,
        "canUnplug": is_finished and not job.has_gone_back and _is_disk_free(job),
        "isUnmounted": job.is_unmounted,
        "canGoBack": job.can_go_back,
        "hasGoneBack": job.has_gone_back,
    }


def _is_disk_free(job: DiskJob) -> bool:
    return job.plan.is_whole_disk and not (job.backups or job.is_gone or job.lost)


def _is_used_again(job: DiskJob, report: Report) -> bool:
    return report["path"] == job.plan.data and report["state"] == "canceled"


def _progress(seen: _Seen) -> str:
    job = seen.job
    if job.step is DiskStep.PREPARE:
        return "the node is stopped to " + (
            "copy its metadata" if job.plan.metadata else "add a disk"
        )
    if job.step is DiskStep.RELEASE:
        return "releasing the disk"
    if job.report is not None:
        return disk_jobs.progress(job.report)
    return "waiting for the old disk" if seen.has_node_answered else "waiting for the node to start"


def _print_outcome(job: DiskJob) -> None:
    plan, lines = job.plan, []
    if job.has_gone_back:
        print(printable(f"The node has gone back to {plan.disk}, as it was before the move."))
        print("`garage-lite troubles` says whether later changes are missing.")
        return
    if plan.metadata and job.step is not DiskStep.PREPARE:
        print(printable(f"The metadata is now in {plan.new_metadata}."))
        unmarked = [old for old in job.unmarked if old == plan.metadata]
        print_warnings(job.unreadable, job.lost, unmarked)
    elif job.lost:
        print_warnings([], job.lost, [])
    if job.state is not JobState.FINISHED:
        why = f"failed: {job.failure.rstrip('.')}" if job.failure else "was canceled"
        lines = [f"The job {why}. The node keeps using {plan.disk}."]
        lines += [LOSS_HINT] if job.needs_consent else []
    else:
        if job.report is None:
            print(printable(f"The node no longer uses {plan.disk}."))
        else:
            disk_jobs.print_job(
                {**disk_jobs.unamended(job.report), "stillUsed": [], "canUnplug": False}
            )
        lines += [f"Do not unplug the disk yet: it holds the backup in {p}." for p in job.backups]
        if _is_disk_free(job):
            first = "" if job.is_unmounted else f" once you have unmounted {plan.disk}"
            lines.append(f"The disk can be unplugged{first}. Its old data is still on it.")
    for line in lines:
        print(printable(line))


def print_warnings(unreadable: Sequence[str], lost: list[str], unmarked: Sequence[str]) -> None:
    if lost:
        for line in disk_jobs.loss_lines(lost):
            print(printable(line))
    elif unreadable:
        print("The old disk could not read parts of the metadata, but they were not needed or")
        print("could be repaired.")
    for path in unmarked:
        print(
            f"{printable(path)} is out of date now, but its disk is not writable, so it could not"
            " be marked. Never start a node on it."
        )
