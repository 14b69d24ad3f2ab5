"""Hands the `disk` commands to the appliance on this machine, and follows its job.

The appliance's node may not be running, so the two talk through the files that
appliance/disk_job.py describes.
"""

from __future__ import annotations

import asyncio
import json
import os
import shlex
from contextlib import suppress
from typing import Any, Final

from garage_lite.appliance.disk_job import JOB_NAME, REQUEST_NAME, last_report
from garage_lite.cli.remote import disk_jobs
from garage_lite.cli.shell.context import CommandFailed, Context
from garage_lite.cli.shell.run import with_node
from garage_lite.core.disk.fs.atomic import read_whole, replace_whole
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.fs.lock import is_locked
from garage_lite.core.errors import GarageLiteError
from garage_lite.core.records import pack
from garage_lite.core.text.normalize import printable
from garage_lite.services.backup.host import Host, is_within
from garage_lite.web.admin.api import NodeCall, ops
from garage_lite.web.console.state.disk_job import DiskJob, DiskStep
lazy from garage_lite.web.admin.api.common import MultiResponse
lazy from garage_lite.web.admin.api.disks import DiskJob as Report

_PAUSE_SECONDS: Final = 0.25
_ANSWER_POLLS: Final = 240


def _directory(source: str) -> str:
    return os.path.dirname(os.path.realpath(source))


def is_running(source: str, metadata_dir: str) -> bool:
    """Return whether an appliance runs with this configuration file. Raises OSError."""
    directory = _directory(source)
    is_own = os.path.realpath(source) == f"{directory}/garage.toml"
    return is_own and directory != os.path.realpath(metadata_dir) and is_locked(directory)


def load_job(source: str) -> DiskJob | None:
    path = f"{_directory(source)}/{JOB_NAME}.json"
    try:
        content = read_whole(LocalFiles(), path)
        return None if content is None else DiskJob.from_stored(json.loads(content))
    except (OSError, ValueError, KeyError, TypeError) as error:
        raise CommandFailed(f"can't read {path}: {error}") from error


def running_job(source: str, disk: str) -> DiskJob | None:
    """Return the appliance's job, if it is running and about the disk at this path."""
    if (job := load_job(source)) is None or not job.is_running:
        return None
    own = filter(None, (job.plan.data, job.plan.metadata))
    return job if any(is_within(path, disk) for path in own) else None


def request(context: Context, source: str, new: DiskJob) -> int:
    """Have the appliance run a job that has been checked."""
    id = Host().entropy.token(8).hex()
    consent = {"is_gone": new.is_gone, "accepts_loss": new.accepts_loss}
    _send(source, {"plan": pack(new.plan), "id": id, **consent})
    if (job := load_job(source)) is None or job.id != id:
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
        if (job := load_job(source)) is not None:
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
    job = None if source is None else load_job(source)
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
    if (job := load_job(source)) is None or not job.has_gone_back:
        raise CommandFailed((job and job.refusal) or "The appliance's log says why this failed.")
    disk_jobs.print_outcome(job)


async def ask_node[Response](context: Context, call: NodeCall[Response]) -> MultiResponse[Response]:
    """Connect anew, because garage.toml may have changed since `context` has read it."""
    fresh = Context(context.values, context.environ)
    return await with_node(lambda _, api: api.on_nodes(call, False), fresh)


async def node_reports(context: Context) -> list[Report] | None:
    """Return the node's own jobs, or None while it does not run."""
    with suppress(GarageLiteError, CommandFailed):
        for answer in (await ask_node(context, ops.GetDiskJobs()))["success"].values():
            return answer["jobs"]
    return None


async def _with_progress(context: Context, source: str) -> DiskJob:
    """Return the job with the node's latest report, which the appliance saves only at the end."""
    if (job := load_job(source)) is None:
        raise CommandFailed("The appliance no longer knows the job.")
    if job.is_running and job.step is DiskStep.EMPTY:
        reports = await node_reports(context)
        job.report = last_report(reports or [], job.plan.data)
        job.awaited = "" if reports is None else job.plan.data
    return job


def follow_job(context: Context, source: str, job: DiskJob) -> int:
    followed = disk_jobs.follow_job(
        job, lambda _: _with_progress(context, source), pause=_PAUSE_SECONDS
    )
    return disk_jobs.print_outcome(asyncio.run(followed))


def print_status(context: Context, source: str) -> dict[str, object]:
    """Return the result for --json, which is empty if the appliance has no job to report."""
    if (job := load_job(source)) is None or job.is_seen:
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
        job = asyncio.run(_with_progress(context, source))
        print(printable(f"{job.plan.verb} {job.plan.disk}: {disk_jobs.progress(job)}"))
    else:
        disk_jobs.print_outcome(job)
    _offer_going_back(context, job)
    jobs = [disk_jobs.job_of(each) for each in reports]
    for other in jobs:
        if other.is_running and not (job.is_running and other.plan.data == job.plan.data):
            disk_jobs.print_outcome(other)
    return disk_jobs.status_json(jobs) | {"applianceJob": _job_json(job)}


def _job_json(job: DiskJob) -> dict[str, object]:
    plan = job.plan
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
        "canUnplug": job.can_unplug,
        "isUnmounted": job.is_unmounted,
        "canGoBack": job.can_go_back,
        "hasGoneBack": job.has_gone_back,
    }


def _is_used_again(job: DiskJob, report: Report) -> bool:
    return report["path"] == job.plan.data and report["state"] == "canceled"
