"""The commands `disk remove`, `disk cancel` and `disk status`."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.follow import follow, percent_of
from garage_lite.core.text.normalize import printable
from garage_lite.core.text.plurals import format_count
from garage_lite.units import format_size
from garage_lite.web.admin.api import ops

if TYPE_CHECKING:
    from garage_lite.web.admin.api.disks import (
        DiskJob,
        LocalCancelDiskJobRequest,
        LocalRemoveDiskRequest,
    )

    class Outcome(DiskJob):
        """A node's report, with what only the node's machine knows."""

        lostMetadata: list[str]

    Amend = Callable[[DiskJob], Outcome]

_REMEDIES: Final = {
    "metadata": "the metadata in {}. Run `garage-lite disk remove` for that on its machine",
    "data": "the data directory {}. Remove that too",
    "backup": "the backup in {}. Choose another destination",
    "config": "{}. Move that file, and start the node with its new path",
}
_FROM_BACKUP: Final = (
    "Only scheduled backups were searched. To get the files from another backup, run "
    "`garage-lite backup restore FOLDER --into DIR`, copy them out with "
    "`garage-lite -c DIR/garage.toml export --offline BUCKET TARGET`, and upload them again."
)
_USE_AGAIN: Final = (
    "connect it, list it in data_dir and restart the node. If `garage-lite disk list` then shows "
    "it as emptied, run `garage-lite disk cancel DISK`."
)


def unamended(job: DiskJob) -> Outcome:
    return {**job, "lostMetadata": []}


def require_confirmation(context: Context) -> None:
    if context.values["gone"] and not context.values["yes"]:
        raise CommandFailed(
            "This gives up all data that is still on the disk. Files that no other node or backup "
            "has are lost. Nothing was changed. Add --yes to go on."
        )


async def remove(context: Context, api: Api) -> int:
    """The exit code is 1 if the job did not finish, or if files are lost."""
    values = context.values
    require_confirmation(context)
    body: LocalRemoveDiskRequest = {
        "disk": values["disk"],
        "target": values["to"],
        "gone": values["gone"],
    }
    job = await api.on_node(ops.RemoveDisk(body), node=values["node"])
    if values["no_wait"] and _is_running(job):
        print(f"Emptying {printable(job['path'])}. `garage-lite disk status` shows the progress.")
        return 0
    return await follow_job(api, job, values["node"])


async def follow_job(api: Api, job: DiskJob, node: str | None, amend: Amend = unamended) -> int:
    """Wait for the end of a job, print its outcome and return the exit code."""

    async def refresh(last: DiskJob) -> DiskJob:
        jobs = (await api.on_node(ops.GetDiskJobs(), node=node))["jobs"]
        if (found := next((each for each in jobs if each["disk"] == last["disk"]), None)) is None:
            raise CommandFailed("The node no longer knows the job")
        return found

    job = await follow(
        job,
        _is_running,
        refresh,
        progress,
        logged=True,
        phase=phase,
        percent=percent,
        interrupted="The job continues on the node. `garage-lite disk cancel` stops it.",
        unreachable="{}. The job continues when the node runs. See `garage-lite disk status`.",
    )
    print_job(outcome := amend(job))
    return exit_code(outcome)


def exit_code(job: Outcome) -> int:
    return int(job["state"] != "finished" or bool(job["lostFileCount"] or job.get("lostMetadata")))


async def cancel(context: Context, api: Api) -> int:
    body: LocalCancelDiskJobRequest = {"disk": context.values["disk"]}
    await api.on_node(ops.CancelDiskJob(body), node=context.values["node"])
    print("The disk is used again. What has been copied stays on the other disks.")
    return 0


def status_json(jobs: list[Outcome], rebalance_failure: str | None = None) -> dict[str, object]:
    """Return the result of `disk status --json`. On the node's machine, the command fills in the
    other members."""
    return {
        "jobs": jobs,
        "rebalanceFailure": rebalance_failure,
        "applianceJob": None,
        "metadataLoss": None,
    }


async def status(context: Context, api: Api, amend: Amend = unamended) -> dict[str, object]:
    """Print the node's jobs, and return the result for --json."""
    found = await api.on_node(ops.GetDiskJobs(), node=context.values["node"])
    jobs = [amend(each) for each in found["jobs"]]
    for job in jobs:
        print_job(job)
    if not jobs:
        print("No disk is being emptied.")
    if failure := await _rebalance_failure(api, context.values["node"]):
        print(printable(f"The last `repair rebalance` failed: {failure}"))
    return status_json(jobs, failure)


async def _rebalance_failure(api: Api, node: str | None) -> str | None:
    workers = await api.on_node(ops.ListWorkers({}), node=node)
    runs = [each for each in workers if each["name"] == "Block rebalance worker"]
    return max(runs, key=lambda each: each["id"]).get("undone") if runs else None


def _is_running(job: DiskJob) -> bool:
    return job["state"] in ("running", "waiting")


def phase(job: DiskJob) -> tuple[str | None, bool]:
    """A job that waits is in a phase of its own, so that a log says why at once."""
    return job["phase"], bool(job["error"])


def percent(job: DiskJob) -> int | None:
    if job["phase"] == "healing":
        return percent_of(job["healedBlocks"], job["unreadableBlocks"])
    return percent_of(job["bytesDone"], job["bytesTotal"])


def progress(job: DiskJob) -> str:
    text = f"{format_size(job['bytesDone'])} of {format_size(job['bytesTotal'])} copied"
    if job["phase"] == "retrying":
        text += ", reading bad areas again"
    elif job["phase"] == "healing":
        text = f"{job['healedBlocks']} of {job['unreadableBlocks']} unreadable blocks replaced"
    return f"{text}. Waiting: {job['error']}" if job["error"] else text


def print_job(job: Outcome) -> None:
    for line in _outcome(job):
        print(printable(line))


def loss_lines(paths: list[str]) -> list[str]:
    return [
        "Parts of this metadata could not be read when it was moved, so files may be lost:",
        *(f"  {path}" for path in paths),
        "`garage-lite troubles` reports what is missing. Keep the old disk, and do not erase it.",
    ]


def _outcome(job: Outcome) -> list[str]:
    path = job["path"]
    if _is_running(job):
        return [f"Emptying {path}: {progress(job)}"]
    if job["state"] == "canceled":
        return [f"Emptying {path} was canceled. {job['error'] or ''}".rstrip()]
    if job["state"] != "finished":
        return [f"Emptying {path} failed: {job['error']}"]
    lines = [f"The node no longer uses {path}. It copied {format_size(job['bytesDone'])}."]
    if job["unreadableBlocks"]:
        count = format_count(job["unreadableBlocks"], "block")
        lines.append(f"{count} could not be read. Replaced from elsewhere: {job['healedBlocks']}.")
    if job["lostFileCount"]:
        lines.append(f"Lost files (at least {job['lostFileCount']}); see `garage-lite loss list`:")
        lines += [f"  {name}" for name in job["lostFiles"]]
        lines.append(_FROM_BACKUP)
        lines += [f"If this disk turns up, or an emptied one had them: {_USE_AGAIN}"] * job["gone"]
    if job.get("error"):
        lines.append(f"Do not erase the disk. {job['error']} To use it again: {_USE_AGAIN}")
    for each in job["stillUsed"]:
        remedy = _REMEDIES[each["role"]].format(each["path"])
        lines.append(f"Do not unplug the disk yet: it also holds {remedy}.")
    if job.get("lostMetadata"):
        lines += loss_lines(job["lostMetadata"])
    elif job["canUnplug"] and not job["gone"]:
        lines.append("The disk can be unplugged. Its old data is still on it.")
    return lines
