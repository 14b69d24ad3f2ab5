"""`bucket restore`, `restore-status` and `purge-writes`, which follow a job on the node."""

from __future__ import annotations

import shlex
from collections.abc import Callable
from datetime import UTC, datetime
from functools import partial
from typing import Any

from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.follow import follow
from garage_lite.cli.shell.inputs import parsed
from garage_lite.cli.shell.tables import (
    Row,
    format_time,
    format_time_utc,
    print_list,
    print_section,
    print_table,
)
from garage_lite.cli.shell.terminal import print_warning
from garage_lite.cli.shell.times import parse_time
from garage_lite.core.text.normalize import printable
from garage_lite.core.text.plurals import format_count
from garage_lite.system import SystemClock
from garage_lite.units import format_size
from garage_lite.web.admin.api import Call, ops
lazy from garage_lite.web.admin.api.objects import (
    BucketJobStatus,
    BucketPurge,
    BucketRestore,
    BucketRestoreTally,
    PurgeBucketWritesRequest,
    RestoreBucketRequest,
)


async def restore(context: Context, api: Api) -> None:
    values = context.values
    to = _time("--to", values["to"])
    bucket = await api.find_bucket(values["bucket"])
    request: RestoreBucketRequest = {
        "bucketId": bucket["id"],
        "to": to,
        "prefix": values["prefix"],
        "confirm": values["yes"],
        "keepNew": values["keep_new"],
        "originals": values["originals"],
    }
    flags = [each for each in ("--keep-new", "--originals") if values[each[2:].replace("-", "_")]]
    if values["by"] is not None:
        author, includes_suspect = values["by"].strip(), values["include_suspect"]
        request |= {"by": author, "keepNew": True, "includeSuspect": includes_suspect}
        flags += ["--by", author, *(["--include-suspect"] if includes_suspect else [])]
    elif values["include_suspect"]:
        raise CommandFailed("--include-suspect needs --by.")
    try:
        job = await api.call(ops.RestoreBucket(request), named=False)
    except CommandFailed as error:
        raise CommandFailed(f"cannot restore to {format_time(to)}: {error}") from error
    job = await _follow(api, values["bucket"], job)
    context.json.show(job)
    check_outcome(job, "object", "restored")
    if not (job["restored"]["objects"] or job["deleted"]["objects"]):
        print("\nThere is nothing to change.")
    elif job["preview"]:
        words = ["bucket", "restore", values["bucket"], "--to", job["to"], *flags]
        words += [f"--prefix={job['prefix']}"] if job["prefix"] else []
        print(f"\nNothing was changed. To restore, run:\n  {_command(*words, '--yes')}")
    elif not (values["originals"] or values["by"]):
        earlier = format_time(job["startedAt"])
        print(f"\nNo version was removed. To undo this, restore to a time just before {earlier}.")


async def status(context: Context, api: Api) -> None:
    name = context.values["bucket"]
    bucket = await api.find_bucket(name)
    jobs = await api.call(ops.ListBucketRestores({"bucketId": bucket["id"]}))
    running = [job for job in jobs if job["state"] == "running"]
    if context.values["cancel"]:
        if not running:
            raise CommandFailed("No restore of this bucket is running on this node.")
        for job in running:
            await api.call(ops.CancelBucketRestore({"bucketId": bucket["id"], "id": job["id"]}))
        ended = []
        for job in running:
            ended.append(await _follow(api, name, job))
            print(f"\nState: {ended[-1]['state']}")
        context.json.show(ended)
        return
    restores = [job for job in jobs if not job["preview"]]
    if not restores:
        raise CommandFailed("This node has no report of a restore of this bucket.")
    job = await _follow(api, name, restores[0])
    context.json.show(job)
    check_outcome(job, "object", "restored")


async def _follow(api: Api, name: str, job: BucketRestore) -> BucketRestore:
    """Show a job's progress until it ends. Print its report and return its final state."""
    print(f"==== {'PREVIEW' if job['preview'] else 'RESTORE'} ====")
    rows: list[Row] = [("Bucket:", name)]
    rows += [("Prefix:", job["prefix"])] if job["prefix"] else []
    author = job.get("by")
    rows += [("Changes by:", author)] if author else []
    print_table(
        [
            *rows,
            (
                "Since:" if author else "State at:",
                f"{format_time(job['to'])} ({format_time_utc(job['to'])})",
            ),
        ]
    )

    def progress(job: BucketRestore) -> str:
        changes = job["restored"]["objects"] + job["deleted"]["objects"]
        return (
            f"{format_count(job['examined'], 'key')} examined, "
            f"{format_count(changes, 'change')}, {job['failed']} failed"
        )

    stop = _command("bucket", "restore-status", name, "--cancel")
    interrupted = f"\nThe node continues. To stop it, run: {stop}"
    listing = ops.ListBucketRestores({"bucketId": job["bucketId"]})
    job = await wait_for_job(api, listing, job, progress, interrupted=interrupted)
    _print_report(job)
    return job


async def purge_writes(context: Context, api: Api) -> None:
    values = context.values
    name, key = values["bucket"], (values["key"] or "").strip() or None
    if values["all_keys"] == bool(key) and (key or values["yes"]):
        raise CommandFailed(
            "Give either --key with the id of the stolen key, or --all-keys. A preview without"
            " them lists the keys that have written."
        )
    request: PurgeBucketWritesRequest = {
        "accessKeyId": key,
        "allKeys": values["all_keys"],
        "after": _time("--after", values["after"]),
        "before": None if values["before"] is None else _time("--before", values["before"]),
        "bucketId": (await api.find_bucket(name))["id"],
    }
    operation = ops.PurgeBucketWrites if values["yes"] else ops.PreviewBucketPurge
    job = await api.call(operation(request), named=False)
    print(f"==== {'PREVIEW' if job['preview'] else 'PURGE'} ====")
    rows: list[Row] = [("Bucket:", name), ("Written by:", key or "any key, or the console")]
    for title, time in (("After:", job["after"]), ("Before:", job["before"])):
        rows += [(title, f"{format_time(time)} ({format_time_utc(time)})")] if time else []
    print_table(rows)
    job = await wait_for_job(
        api,
        ops.ListBucketPurges({"bucketId": job["bucketId"]}),
        job,
        lambda job: f"{format_count(job['examined'], 'version')} examined",
        cancel=partial(
            api.call, ops.CancelBucketPurge({"bucketId": job["bucketId"], "id": job["id"]})
        ),
        interrupted="\nThe job was stopped. Run the command again to finish it.",
    )
    context.json.show(job)
    _print_purge(job)
    _advise_after_purge(name, job, is_chosen=bool(key or values["all_keys"]))
    check_outcome(job, "version", "removed")


def _print_purge(job: BucketPurge) -> None:
    verb = "to remove" if job["preview"] else "removed"
    tallies = [
        (f"Versions {verb}", job["versions"]),
        (f"Delete markers {verb}", job["deleteMarkers"]),
        (f"Unfinished uploads {verb}", job["uploads"]),
    ]
    print_tallies(job, tallies, [], "Cannot be removed")
    rows: list[Row] = []
    for each in job["writers"]:
        name = "(deleted)" if each["name"] is None else each["name"]
        key = (each["accessKeyId"], name) if each["accessKeyId"] else ("(not recorded)", "")
        rows.append((*key, str(each["writes"]), format_size(each["bytes"])))
    print_section("ALL WRITES IN THAT PERIOD", ("Key", "Name", "Writes", "Size"), rows)


def _advise_after_purge(name: str, job: BucketPurge, *, is_chosen: bool) -> None:
    key, writers = job["accessKeyId"], {each["accessKeyId"]: each for each in job["writers"]}
    if key and key in writers and writers[key]["name"] is not None:
        print(f"\nThe key can still write. Delete it:\n  {_command('key', 'delete', '--yes', key)}")
    if key and None in writers:
        print(
            "\nSome writes have no recorded key, and stay. They come from the console, the node"
            " itself, an anonymous request or an older release. --all-keys includes them."
        )
    if job["failed"]:
        restore = _command("bucket", "restore", name, "--to", job["after"])
        print(f"\nTo make the earlier versions current beside those that stay, run:\n  {restore}")
    if job["state"] != "finished":
        return
    if not any(each["objects"] for each in (job["versions"], job["deleteMarkers"], job["uploads"])):
        print("\nThere is nothing that can be removed.")
    elif job["preview"]:
        words = ["bucket", "purge-writes", name, "--after", job["after"]]
        before = job["before"] or (None if key else job["startedAt"])
        words += ["--before", before] if before else []
        words += ["--key", key or "KEY_ID"] if key or not is_chosen else ["--all-keys"]
        print(f"\nNothing was changed. To remove for good, run:\n  {_command(*words, '--yes')}")


def _command(*words: str) -> str:
    return printable(shlex.join(["garage-lite", *words]))


def _time(option: str, text: str) -> str:
    now = datetime.fromtimestamp(SystemClock().now_us() / 1e6, UTC)
    moment = parsed(partial(parse_time, now=now), text, f"{option}: ")
    return moment.isoformat(timespec="milliseconds")


async def wait_for_job[Job: "BucketJobStatus"](
    api: Api, listing: Call[list[Job]], job: Job, progress: Callable[[Job], str], **on_ctrl_c: Any
) -> Job:
    """Show a job's warnings, and its progress until it ends. Return its final state.

    `listing` returns the jobs of its kind. `follow` explains the other arguments.
    """
    first = job["warnings"]
    for warning in first:
        print_warning(warning["message"])
    refresh = partial(_refresh, api, listing)
    job = await follow(job, lambda job: job["state"] == "running", refresh, progress, **on_ctrl_c)
    for warning in job["warnings"][len(first) :]:
        print_warning(warning["message"])
    return job


async def _refresh[Job: "BucketJobStatus"](api: Api, listing: Call[list[Job]], job: Job) -> Job:
    for found in await api.call(listing):
        if found["id"] == job["id"]:
            return found
    raise CommandFailed("The node no longer knows this job. Run the command again.")


def _print_report(job: BucketRestore) -> None:
    titles = ("Restored", "Marked as deleted", "Not restored")
    if job["preview"]:
        titles = ("To restore", "To mark as deleted", "Cannot be restored")
    tallies = list(zip(titles, (job["restored"], job["deleted"]), strict=False))
    details = (
        ("With a numbered name", job.get("beside")),
        ("Changed by an unrecorded author", job.get("unattributed")),
        ("Left out, had another path", job.get("elsewhere")),
        ("Left out, may be damaged", job.get("suspect")),
        ("Left out, no version exists", job.get("gone")),
    )
    tallies += [(title, tally) for title, tally in details if tally and tally["objects"]]
    print_tallies(job, tallies, [("Unchanged:", str(job["unchanged"]))], titles[2])
    days: list[Row] = [
        (day["date"], str(day["deleted"]), str(day["replaced"]), day["since"])
        for day in job.get("days", ())
    ]
    if days:
        print_section("CHANGES BY DAY (UTC)", ("Day", "Deleted", "Overwritten", "--to"), days)


def print_tallies(
    job: BucketJobStatus,
    tallies: list[tuple[str, BucketRestoreTally]],
    more: list[Row],
    failed: str,
) -> None:
    rows: list[Row] = [
        (f"{title}:", f"{tally['objects']} ({format_size(tally['bytes'])})")
        for title, tally in tallies
    ]
    print()
    print_table([*rows, *more, (f"{failed}:", str(job["failed"]))])
    for title, tally in tallies:
        _print_keys(title, tally["examples"], tally["objects"])
    failures = [f"{each['key']}: {each['reason']}" for each in job["failures"]]
    _print_keys(failed, failures, job["failed"])


def _print_keys(title: str, lines: list[str], total: int) -> None:
    print_list(title.upper(), lines)
    if total > len(lines):
        print(f"... and {total - len(lines)} more")


def check_outcome(job: BucketJobStatus, noun: str, verb: str) -> None:
    """Raise CommandFailed if the job did not do all that it was asked to."""
    if job["state"] != "finished":
        reason = job["error"] or "It was canceled."
        raise CommandFailed(f"The job did not finish. {reason}")
    if job["failed"] and not job.get("preview"):
        raise CommandFailed(f"{format_count(job['failed'], noun)} could not be {verb}.")
