"""What the `disk` commands print about a job, and what they can do through the node alone."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Hashable
from typing import Any, Final

from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.follow import follow, percent_of
from garage_lite.core.text.normalize import printable
from garage_lite.core.text.plurals import format_count
from garage_lite.core.workers.runtime.job import JobState
from garage_lite.units import format_size
from garage_lite.web.admin.api import ops
from garage_lite.web.console.state.disk_job import DiskJob, DiskPlan, DiskStep
from garage_lite.web.i18n import english
lazy from garage_lite.web.admin.api.disks import DiskJob as Report

UNREACHABLE: Final = "{}. The job continues when the node runs. See `garage-lite disk status`."
_LOSS_HINT: Final = (
    "If the errors stay, add --accept-loss to go on without those parts. Files may then be lost."
)
_FROM_BACKUP: Final = (
    "Only scheduled backups were searched. To get the files from another backup of this node, "
    "schedule it with `garage-lite backup schedule FOLDER --add`."
)
_USE_AGAIN: Final = (
    "connect it, list it in data_dir and restart the node. If `garage-lite disk list` then shows "
    "it as emptied, run `garage-lite disk cancel DISK`."
)


def job_of(report: Report) -> DiskJob:
    """Return a job of which only the node's part is known."""
    plan = DiskPlan(report["path"], report["path"], is_whole_disk=True)
    state = JobState.RUNNING if report["state"] == "waiting" else JobState(report["state"])
    failure = report["error"] if state is JobState.FAILED else None
    return DiskJob(plan, DiskStep.EMPTY, state, report=report, failure=failure or "")


def require_confirmation(context: Context) -> None:
    if context.values["gone"] and not context.values["yes"]:
        raise CommandFailed(
            "This gives up all data that is still on the disk. Files that no other node or backup "
            "has are lost. Nothing was changed. Add --yes to go on."
        )


async def remove(context: Context, api: Api) -> int:
    """The exit code is 1 if the job did not finish, or if files are lost."""
    values, node = context.values, context.values["node"]
    require_confirmation(context)
    call = ops.RemoveDisk({"disk": values["disk"], "target": values["to"], "gone": values["gone"]})
    first = await api.on_node(call, node=node)
    if (job := job_of(first)).is_running and values["no_wait"]:
        print(f"Emptying {printable(first['path'])}. `garage-lite disk status` shows the progress.")
        return 0

    async def refresh(_: DiskJob) -> DiskJob:
        for each in (await api.on_node(ops.GetDiskJobs(), node=node))["jobs"]:
            if each["disk"] == first["disk"]:
                return job_of(each)
        raise CommandFailed("The node no longer knows the job")

    return print_outcome(await follow_job(job, refresh, unreachable=UNREACHABLE))


async def follow_job(
    job: DiskJob,
    refresh: Callable[[DiskJob], Awaitable[DiskJob]] = lambda job: asyncio.sleep(0, job),
    until: Callable[[], bool] = bool,
    **options: Any,
) -> DiskJob:
    """Show the progress of a job until it ends, or `until` holds. The options are `follow`'s."""
    options.setdefault("interrupted", "The job continues. `garage-lite disk cancel` stops it.")
    options |= {"logged": True, "phase": _phase, "percent": _percent}
    return await follow(job, lambda j: j.is_running and not until(), refresh, progress, **options)


async def cancel(context: Context, api: Api) -> int:
    call = ops.CancelDiskJob({"disk": context.values["disk"]})
    await api.on_node(call, node=context.values["node"])
    print("The disk is used again. What has been copied stays on the other disks.")
    return 0


def status_json(jobs: list[DiskJob], rebalance_failure: str | None = None) -> dict[str, object]:
    """Return the result of `disk status --json`. On the node's machine, the command fills in the
    other members."""
    return {
        "jobs": [{**job.report, "lostMetadata": job.lost} for job in jobs if job.report],
        "rebalanceFailure": rebalance_failure,
        "applianceJob": None,
        "metadataLoss": None,
    }


async def status(
    context: Context, api: Api, complete: Callable[[Report], DiskJob] = job_of
) -> dict[str, object]:
    """Print the node's jobs, and return the result for --json."""
    found = await api.on_node(ops.GetDiskJobs(), node=context.values["node"])
    jobs = [complete(each) for each in found["jobs"]]
    for job in jobs:
        print_outcome(job)
    if not jobs:
        print("No disk is being emptied.")
    if failure := await _rebalance_failure(api, context.values["node"]):
        print(printable(f"The last `repair rebalance` failed: {failure}"))
    return status_json(jobs, failure)


async def _rebalance_failure(api: Api, node: str | None) -> str | None:
    workers = await api.on_node(ops.ListWorkers({}), node=node)
    runs = [each for each in workers if each["name"] == "Block rebalance worker"]
    return max(runs, key=lambda each: each["id"]).get("undone") if runs else None


def _phase(job: DiskJob) -> Hashable:
    """A job that waits is in a phase of its own, so that a log says why at once."""
    return job.step, job.report and (job.report["phase"], bool(job.report["error"]))


def _percent(job: DiskJob) -> int | None:
    if (report := job.report) is None:
        return job.percent
    if report["phase"] == "healing":
        return percent_of(report["healedBlocks"], report["unreadableBlocks"])
    return percent_of(report["bytesDone"], report["bytesTotal"])


def progress(job: DiskJob) -> str:
    if job.step is DiskStep.PREPARE:
        what = "copy its metadata" if job.plan.metadata else "add a disk"
        return f"the node is stopped to {what}" + (f": {job.percent}%" if job.percent else "")
    if job.step is DiskStep.RELEASE:
        return "releasing the disk"
    if (report := job.report) is None:
        return "waiting for the old disk" if job.awaited else "waiting for the node to start"
    text = f"{format_size(report['bytesDone'])} of {format_size(report['bytesTotal'])} copied"
    if report["phase"] == "retrying":
        text += ", reading bad areas again"
    elif report["phase"] == "healing":
        healed, unreadable = report["healedBlocks"], report["unreadableBlocks"]
        text = f"restoring {healed} of {unreadable} unreadable blocks"
    return f"{text}. Waiting: {report['error']}" if report["error"] else text


def print_lines(lines: list[str]) -> None:
    for line in lines:
        print(printable(line))


def print_outcome(job: DiskJob) -> int:
    """Return the exit code, which is 1 if the job did not finish, or if files are lost."""
    print_lines(outcome_lines(job))
    has_lost = job.lost or (job.report and job.report["lostFileCount"])
    return int(job.state is not JobState.FINISHED or bool(has_lost))


def outcome_lines(job: DiskJob) -> list[str]:
    """The first line names the disk, because `disk status` prints several jobs in a row."""
    if job.is_running:
        return [f"Emptying {job.plan.data}: {progress(job)}"]
    plan, report = job.plan, job.report
    ending = [english("replace", key, path=path) for key, path in job.ending]
    if job.has_gone_back:
        return ending
    subject = f"Emptying {plan.data}" if report else f"{plan.verb} {plan.disk}"
    if job.state is JobState.FAILED:
        first = f"{subject} failed: {job.failure.rstrip('.')}."
        return [first, *[_LOSS_HINT] * job.needs_consent, *metadata_lines(job), *ending]
    if job.state is JobState.CANCELED:
        first = f"{subject} was canceled. {(report and report['error']) or ''}".rstrip()
        return [first, *metadata_lines(job), *ending[1:]]
    lines, size = metadata_lines(job), report and format_size(report["bytesDone"])
    lines += _data_lines(report) if report else []
    if not lines and len(ending) == 1:
        return [f"The node has copied {size}. {ending[0]}"] if size else ending
    return [ending[0] + (f" It copied {size}." if size else ""), *lines, *(ending[1:] or ending)]


def metadata_lines(job: DiskJob) -> list[str]:
    plan, lines = job.plan, []
    if has_moved := plan.metadata and job.step is not DiskStep.PREPARE:
        lines.append(f"The metadata is now in {plan.new_metadata}.")
    if job.lost:
        lines += loss_lines(job.lost)
    elif job.unreadable:
        lines.append(english("replace", "replace.unreadable"))
    if has_moved and plan.metadata in job.unmarked:
        lines.append(
            f"{plan.metadata} is out of date now, but its disk is not writable, so it could not"
            " be marked. Never start a node on it."
        )
    return lines


def loss_lines(paths: list[str]) -> list[str]:
    return [
        "Parts of this metadata could not be read when it was moved, so files may be lost:",
        *(f"  {path}" for path in paths),
        "`garage-lite troubles` reports what is missing. Keep the old disk, and do not erase it.",
    ]


def _data_lines(job: Report) -> list[str]:
    lines = []
    if job["unreadableBlocks"]:
        count = format_count(job["unreadableBlocks"], "block")
        lines.append(f"{count} could not be read. Replaced from elsewhere: {job['healedBlocks']}.")
    if job["lostFileCount"]:
        lines.append(f"Lost files (at least {job['lostFileCount']}); see `garage-lite loss list`:")
        lines += [f"  {name}" for name in job["lostFiles"]]
        lines.append(_FROM_BACKUP)
        lines += [f"If this disk turns up, or an emptied one had them: {_USE_AGAIN}"] * job["gone"]
    if job["error"]:
        lines.append(f"Do not erase the disk. {job['error']} To use it again: {_USE_AGAIN}")
    return lines
