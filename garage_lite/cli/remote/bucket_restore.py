"""`bucket restore` and `bucket restore-status`, which follow a job that runs on the node."""

from __future__ import annotations

import asyncio
import shlex
import sys
from datetime import UTC, datetime
from typing import Any, Final

from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.progress import ProgressLine
from garage_lite.cli.shell.tables import Row, format_time, format_time_utc, print_table
from garage_lite.cli.shell.terminal import print_warning, printable
from garage_lite.cli.shell.times import parse_time
from garage_lite.core.text.plurals import format_count
from garage_lite.system import SystemClock
from garage_lite.units import format_size

_POLL_SECONDS_MAX: Final = 1.0

Job = dict[str, Any]


async def restore(context: Context, api: Api) -> None:
    values = context.values
    now = datetime.fromtimestamp(SystemClock().now_us() / 1e6, UTC)
    try:
        to = parse_time(values["to"], now).isoformat(timespec="milliseconds")
    except ValueError as error:
        raise CommandFailed(f"--to: {error}") from error
    bucket = await api.call("GetBucketInfo", {"search": values["bucket"]})
    request = {"bucketId": bucket["id"], "to": to, "prefix": values["prefix"]}
    try:
        job = await api.call("RestoreBucket", {**request, "confirm": values["yes"]}, named=False)
    except CommandFailed as error:
        raise CommandFailed(f"cannot restore to {format_time(to)}: {error}") from error
    job = await _follow(api, values["bucket"], job)
    _check_outcome(job)
    if not (job["restored"]["objects"] or job["deleted"]["objects"]):
        print("\nThere is nothing to change.")
    elif job["preview"]:
        words = ["garage-lite", "bucket", "restore", values["bucket"], "--to", job["to"]]
        words += [f"--prefix={job['prefix']}"] if job["prefix"] else []
        print(f"\nNothing was changed. To restore, run:\n  {printable(shlex.join(words))} --yes")
    else:
        earlier = format_time(job["startedAt"])
        print(f"\nNo version was removed. To undo this, restore to a time just before {earlier}.")


async def status(context: Context, api: Api) -> None:
    name = context.values["bucket"]
    bucket = await api.call("GetBucketInfo", {"search": name})
    jobs = await api.call("ListBucketRestores", {"bucketId": bucket["id"]})
    running = [job for job in jobs if job["state"] == "running"]
    if context.values["cancel"]:
        if not running:
            raise CommandFailed("No restore of this bucket is running on this node.")
        for job in running:
            await api.call("CancelBucketRestore", {"bucketId": bucket["id"], "id": job["id"]})
        for job in running:
            print(f"\nState: {(await _follow(api, name, job))['state']}")
        return
    restores = [job for job in jobs if not job["preview"]]
    if not restores:
        raise CommandFailed("This node has no report of a restore of this bucket.")
    _check_outcome(await _follow(api, name, restores[0]))


async def _follow(api: Api, name: str, job: Job) -> Job:
    """Show a job's progress until it ends. Print its report and return its final state."""
    print(f"==== {'PREVIEW' if job['preview'] else 'RESTORE'} ====")
    rows: list[Row] = [("Bucket:", name)]
    rows += [("Prefix:", job["prefix"])] if job["prefix"] else []
    print_table([*rows, ("State at:", f"{format_time(job['to'])} ({format_time_utc(job['to'])})")])
    for warning in job["warnings"]:
        print_warning(warning["message"])
    sys.stdout.flush()
    line, pause = ProgressLine(), 0.02
    try:
        while job["state"] == "running":
            changes = job["restored"]["objects"] + job["deleted"]["objects"]
            line.show(
                f"{format_count(job['examined'], 'key')} examined, "
                f"{format_count(changes, 'change')}, {job['failed']} failed"
            )
            await asyncio.sleep(pause)
            pause = min(2 * pause, _POLL_SECONDS_MAX)
            job = await _refresh(api, job)
    except asyncio.CancelledError:
        line.clear()
        command = printable(shlex.join(["garage-lite", "bucket", "restore-status", name]))
        print(f"\nThe node continues. To stop it, run: {command} --cancel", file=sys.stderr)
        raise
    finally:
        line.clear()
    _print_report(job)
    return job


async def _refresh(api: Api, job: Job) -> Job:
    jobs: list[Job] = await api.call("ListBucketRestores", {"bucketId": job["bucketId"]})
    for found in jobs:
        if found["id"] == job["id"]:
            return found
    raise CommandFailed("The node no longer knows this job. Run the command again.")


def _print_report(job: Job) -> None:
    titles = ("Restored", "Marked as deleted", "Not restored")
    if job["preview"]:
        titles = ("To restore", "To mark as deleted", "Cannot be restored")
    tallies = list(zip(titles, (job["restored"], job["deleted"]), strict=False))
    rows: list[Row] = [
        (f"{title}:", f"{tally['objects']} ({format_size(tally['bytes'])})")
        for title, tally in tallies
    ]
    print()
    print_table(
        [*rows, ("Unchanged:", str(job["unchanged"])), (f"{titles[2]}:", str(job["failed"]))]
    )
    for title, tally in tallies:
        _print_keys(title, tally["examples"], tally["objects"])
    failures = [f"{each['key']}: {each['reason']}" for each in job["failures"]]
    _print_keys(titles[2], failures, job["failed"])


def _print_keys(title: str, lines: list[str], total: int) -> None:
    if lines:
        print(f"\n==== {title.upper()} ====")
        print("\n".join(map(printable, lines)))
    if total > len(lines):
        print(f"... and {total - len(lines)} more")


def _check_outcome(job: Job) -> None:
    """Raise CommandFailed if the job did not do all that it was asked to."""
    if job["state"] != "finished":
        reason = job["error"] or "It was canceled."
        raise CommandFailed(f"The job stopped before it had examined every key. {reason}")
    if job["failed"] and not job["preview"]:
        raise CommandFailed(f"{format_count(job['failed'], 'object')} could not be restored.")
