"""`import` and `import-status`, which follow a job that runs on the node.

For `import --users`, the command applies the archive itself, so the node never stores that file.
"""

from __future__ import annotations

import asyncio
import getpass
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from itertools import groupby
from typing import Final, TypedDict

from garage_lite.cli.remote.import_folder import (
    FOR_SERVERS,
    names_folder,
    require_own_bucket,
    start_reader,
)
from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.follow import follow, percent_of
from garage_lite.cli.shell.inputs import ask, read_certificate, read_file
from garage_lite.cli.shell.run import with_node
from garage_lite.cli.shell.tables import Row, age, format_time, print_list, print_table
from garage_lite.core.errors import InvalidArgument
from garage_lite.core.text.normalize import printable, trim
from garage_lite.core.text.plurals import format_count
from garage_lite.core.wire.mux import PeerFailed
from garage_lite.services.provisioning.applying import Applier
from garage_lite.services.provisioning.declaration import Declaration
from garage_lite.services.provisioning.minio_archive import ARCHIVE_BYTES_MAX, read_archive
from garage_lite.units import format_size
from garage_lite.web.admin.api import Call, ops
lazy from garage_lite.web.admin.api.imports import (
    ImportReport,
    ImportSummary,
    ListImportSourceBucketsRequest,
    StartImportRequest,
    StartSetAsideImportRequest,
)

_FOLLOW: Final = "garage-lite import-status"
_RETRY: Final = (
    "Run the same import again to copy what is missing. If an object fails again, resolve the"
    " cause that the report names."
)
_RESOLVE: Final = "Resolve the causes named above before you repeat the import."
_NOT_FOR_SET_ASIDE: Final = (*FOR_SERVERS, "bucket", "overwrite", "check", "recheck")


def start(context: Context) -> None:
    """The prompts come before the event loop starts, so that Ctrl-C interrupts them."""
    values = context.values
    if values["set_aside"] is not None:
        return asyncio.run(
            with_node(partial(_start_set_aside, _set_aside_request(context)), context)
        )
    if values["source"] is None:
        raise CommandFailed("Name a folder or an S3 server as SOURCE, or give --set-aside NAME.")
    if values["separate"]:
        raise CommandFailed("--separate needs --set-aside.")
    if names_folder(context):
        return _start_folder(context)
    if values["check"] or values["keep_both"]:
        raise CommandFailed("--check and --keep-both apply only to a folder, not to an S3 server.")
    request: StartImportRequest = {
        "url": values["source"],
        "caCertificate": read_certificate(values["ca_cert"], "--ca-cert: ", "cannot read"),
        "accessKeyId": _credential(context, "SOURCE_ACCESS_KEY_ID", "access key ID", shown=True),
        "secretAccessKey": _credential(context, "SOURCE_SECRET_ACCESS_KEY", "secret access key"),
        "region": values["region"],
        "buckets": list(values["bucket"] or ()),
        "versions": values["versions"],
        "overwrite": values["overwrite"],
        "ignoreEtags": values["ignore_etags"],
        "recheck": values["recheck"],
    }
    if token := context.environ.get("SOURCE_SESSION_TOKEN"):
        request["sessionToken"] = token
    if values["garage_admin"]:
        request["garageAdminUrl"] = values["garage_admin"]
        request["garageAdminToken"] = _credential(context, "SOURCE_ADMIN_TOKEN", "admin token")
    asyncio.run(with_node(partial(_start, request), context))


def _start_folder(context: Context) -> None:
    request, end_reader = start_reader(context)

    async def run(context: Context, api: Api) -> None:
        with _refusals():
            if not (context.values["bucket"] or request["check"]):
                await require_own_bucket(api, request)
            job = await api.call(ops.StartFolderImport(request), named=False)
        unstarted.pop_all()
        await _show(context, api, job, None, pause=0.25)

    with ExitStack() as unstarted:
        unstarted.callback(end_reader)
        asyncio.run(with_node(run, context))


def _set_aside_request(context: Context) -> StartSetAsideImportRequest:
    values = context.values
    if values["source"] is not None:
        raise CommandFailed("--set-aside can't be combined with a SOURCE.")
    for name in filter(values.get, _NOT_FOR_SET_ASIDE):
        raise CommandFailed(f"--{name.replace('_', '-')} does not apply to --set-aside.")
    return {"name": values["set_aside"], "separate": values["separate"]}


async def _start_set_aside(request: StartSetAsideImportRequest, context: Context, api: Api) -> None:
    with _refusals():
        job = await api.call(ops.StartSetAsideImport(request), named=False)
    await _show(context, api, job, None)


@contextmanager
def _refusals() -> Iterator[None]:
    try:
        yield
    except CommandFailed as error:
        cause = str(error).removeprefix("InvalidRequest (400): ")
        raise CommandFailed(f"The import was not started. {cause}") from error


async def _start(request: StartImportRequest, context: Context, api: Api) -> None:
    path = context.values["users"]
    with _refusals():
        users = None if path is None else await import_users(api, path, request)
        job = await api.call(ops.StartImport(request), named=False)
    await _show(context, api, job, users)


async def _show(
    context: Context, api: Api, job: ImportReport, users: ImportedUsers | None, pause: float = 0.02
) -> None:
    _print_header(job)
    if context.values["detach"]:
        print(f"\nThe node runs the import. To follow it, run: {_FOLLOW}")
    else:
        job = await _follow(api, job, pause)
    context.json.show(job if users is None else {**job, "users": users})
    if not context.values["detach"]:
        _check_outcome(job)
    if users is not None and users["problems"]:
        raise CommandFailed("Some users or policies differ from the source's. See the list above.")


async def status(context: Context, api: Api) -> None:
    """List the imports, or follow, cancel or print the full list of one of them."""
    values = context.values
    _check_status_options(context)
    jobs = await api.call(ops.ListImports())
    if values["list"]:
        context.json.show(jobs)
        return _print_jobs(jobs)
    chosen = _choose_job(jobs, values["id"])
    if values["full"]:
        return await _print_full_list(api, chosen["id"])
    if values["cancel"] and chosen["state"] != "running":
        raise CommandFailed("That import is not running.")
    operation = ops.CancelImport if values["cancel"] else ops.GetImport
    job = await api.call(operation({"id": chosen["id"]}))
    _print_header(job)
    job = await _follow(api, job)
    context.json.show(job)
    if job["state"] == "canceled" and values["cancel"]:
        print("\nThe import was canceled. The objects already copied are kept.")
    else:
        _check_outcome(job)


def _check_status_options(context: Context) -> None:
    values = context.values
    if values["list"] and (values["cancel"] or values["id"]):
        raise CommandFailed("--list takes neither an id nor --cancel.")
    if values["full"] and (values["list"] or values["cancel"] or context.json.is_wanted):
        raise CommandFailed("--full can't be combined with --list, --cancel or --json.")


def _choose_job(jobs: list[ImportSummary], id_prefix: str | None) -> ImportSummary:
    """Return the one import whose id has the prefix. Without a prefix, return the first listed."""
    if not id_prefix:
        if not jobs:
            raise CommandFailed("This node has no import.")
        return jobs[0]
    matching = [job for job in jobs if job["id"].startswith(id_prefix)]
    if not matching:
        raise CommandFailed("This node has no such import.")
    if len(matching) > 1:
        raise CommandFailed("Several imports have an id with that prefix.")
    return matching[0]


def _print_jobs(jobs: list[ImportSummary]) -> None:
    rows = [
        (job["id"], format_time(job["startedAt"]), job["url"], _state(job), _progress(job))
        for job in jobs
    ]
    print_table([("ID", "Started", "Source", "State", "Progress"), *rows])


async def _print_full_list(api: Api, id: str, offset: int | None = 0) -> None:
    while offset is not None:
        job = await api.call(ops.GetImport({"id": id, "listOffset": offset}))
        if job["state"] == "running":
            raise CommandFailed("The import is still running. Its list is ready when it ends.")
        print(job["listText"], end="")
        offset = job["listNext"]


def _credential(context: Context, variable: str, what: str, *, shown: bool = False) -> str:
    if value := context.environ.get(variable):
        return value
    if not sys.stdin.isatty():
        raise CommandFailed(f"Set {variable} to the source's {what}.")
    try:
        return (ask if shown else getpass.getpass)(f"The source's {what}: ")
    except EOFError:
        raise CommandFailed(f"No {what} was given.") from None


def _print_header(job: ImportReport) -> None:
    print("==== IMPORT ====")
    print_table(
        [
            ("ID:", job["id"]),
            ("Source:", job["url"]),
            ("Buckets:", str(len(job["buckets"]) or "all")),
            ("Started:", format_time(job["startedAt"])),
        ]
    )


async def _follow(api: Api, first: ImportReport, pause: float = 0.02) -> ImportReport:
    """Show an import's progress until it ends. Print its report and return its final state."""

    async def refresh(job: ImportReport) -> ImportReport:
        for found in await api.call(ops.ListImports()):
            if found["id"] != job["id"]:
                continue
            if found["state"] != "running":
                return await api.call(ops.GetImport({"id": job["id"]}))
            return {**job, **found}  # The list omits the report.
        raise CommandFailed("The node no longer knows this import.")

    job = await follow(
        first,
        lambda job: job["state"] == "running",
        refresh,
        lambda job: _progress(job) + (f". Retrying: {job['retrying']}" if job["retrying"] else ""),
        pause=pause,
        logged=True,
        phase=lambda job: bool(job["retrying"]),
        percent=lambda job: percent_of(job["counts"]["done"], job["counts"]["total"]),
        interrupted=f"\nThe node continues. To stop it, run: {_FOLLOW} --cancel",
        unreachable="The import cannot be followed: {}. A node that restarts resumes it."
        f" To see its state, run: {_FOLLOW}",
    )
    _print_report(job)
    return job


def _state(job: ImportSummary) -> str:
    return "incomplete" if job["state"] == "finished" and not job["complete"] else job["state"]


def _progress(job: ImportSummary) -> str:
    counts = job["counts"]
    parts = [f"{format_count(counts['done'], 'object')}", format_size(counts["doneBytes"])]
    if counts["total"] is not None:
        parts[0] = f"{counts['done']} of {format_count(counts['total'], 'object')}"
        parts[1] += f" of {format_size(counts['totalBytes'] or 0)}"
    if missed := counts["failed"] + counts["conflicts"]:
        parts.append(f"{missed} not copied")
    if job["bytesPerSecond"] is not None:
        parts.append(f"{format_size(job['bytesPerSecond'])}/s")
    if job["secondsLeft"]:
        parts.append(f"about {age(job['secondsLeft'], ' left')}")
    return ", ".join(parts)


def _print_report(job: ImportReport) -> None:
    rows: list[Row] = [("Bucket", "State", "Copied", "Size", "Unchanged", "Conflicts", "Failed")]
    for bucket in job["buckets"]:
        counts = bucket["counts"]
        state = "not started" if bucket["state"] == "waiting" else bucket["state"]
        others = map(str, (counts["unchanged"], counts["conflicts"], counts["failed"]))
        size = format_size(counts["copiedBytes"])
        rows.append((bucket["name"], state, str(counts["copied"]), size, *others))
    print()
    print_table(rows)
    settings = [
        f"{bucket['name']}: {note['message']}"
        for bucket in job["buckets"]
        for note in bucket["settings"]
    ]
    print_list("SETTINGS", settings + [note["message"] for note in job["keys"]])
    notes = [
        f"{note['bucket']}/{note['key']}"
        + (f" and {note['count'] - 1} more" if note["count"] > 1 else "")
        + f": {note['message']}"
        for note in job["notes"]
    ]
    counts = job["counts"]
    if counts["gone"]:
        notes.append(
            f"{format_count(counts['gone'], 'object')} disappeared from the source during the "
            "import."
        )
    print_list("NOTES", notes)
    missed = [f"{each['name']}: {each['error']}" for each in job["buckets"] if each["error"]]
    missed += [f"{each['bucket']}/{each['key']}: {each['message']}" for each in job["failures"]]
    if more := counts["failed"] + counts["conflicts"] - len(job["failures"]):
        missed.append(f"... and {more} more")
    print_list("NOT COPIED", missed)
    lines = []
    for message, group in groupby(job.get("causes", ()), lambda each: each["message"]):
        places = {f"{each['bucket']}/{each['key']}": each["count"] for each in group}
        lines.append(f"{message} ({sum(places.values())})")
        lines += [f"{count:8}  {path}" for path, count in places.items()]
    print_list("BY CAUSE AND FOLDER", lines and [*lines, f"All: {_FOLLOW} {job['id']} --full"])
    if advice := job.get("advice"):
        print(f"\n{advice}")


def _check_outcome(job: ImportReport) -> None:
    """Raise CommandFailed if anything was not copied."""
    counts = job["counts"]
    if job.get("check"):
        if not job["complete"]:
            raise CommandFailed(f"The check has not passed: {job['error'] or _progress(job)}")
        return
    if job["complete"]:
        copied = (
            f"{format_count(counts['copied'], 'object')} copied "
            f"({format_size(counts['copiedBytes'])})"
        )
        print(f"\nThe import is complete: {copied}, {counts['unchanged']} unchanged.")
        return
    if job["state"] == "finished":
        cause = (
            f"{format_count(counts['failed'] + counts['conflicts'], 'object')} could not be copied."
        )
        if job["failures"]:
            first = job["failures"][0]
            cause += f" The first is {printable(first['bucket'] + '/' + first['key'])}:"
            cause += f" {first['message']}"
    else:
        cause = job["error"] or "It was canceled."
    advice = _RETRY if job.get("retryable", True) else _RESOLVE
    raise CommandFailed(f"The import is incomplete. {cause}\n{advice}")


class ImportedUsers(TypedDict):
    """The member `users` of `import --json`."""

    changes: list[str]
    notes: list[str]
    warnings: list[str]
    """What was left as it was."""
    problems: list[str]
    """The users and policies that differ from the source's."""


def _read(path: str, request: StartImportRequest) -> Declaration:
    content = read_file(path, ARCHIVE_BYTES_MAX + 1, "--users: cannot read", stdin=True)
    key = trim(request["accessKeyId"]), trim(request["secretAccessKey"])
    try:
        return read_archive(content, None if request.get("sessionToken") else key)
    except InvalidArgument as error:
        raise CommandFailed(f"--users: {error.message}") from error


async def _source_buckets(api: Api, request: StartImportRequest) -> list[str]:
    source: ListImportSourceBucketsRequest = {
        "url": request["url"],
        "caCertificate": request["caCertificate"],
        "accessKeyId": request["accessKeyId"],
        "secretAccessKey": request["secretAccessKey"],
        "region": request["region"],
    }
    if "sessionToken" in request:
        source["sessionToken"] = request["sessionToken"]
    names = (await api.call(ops.ListImportSourceBuckets(source), named=False))["buckets"]
    if unknown := [each for each in request["buckets"] or () if each not in names]:
        raise CommandFailed(f"The source does not list the bucket {printable(unknown[0])}.")
    return names


async def import_users(api: Api, path: str, request: StartImportRequest) -> ImportedUsers:
    """Print and return what was done."""
    wanted = _read(path, request)
    applier = Applier(partial(_call, api), await _source_buckets(api, request))
    await applier.run(wanted)
    notes = []
    if wanted.keys:
        notes.append(
            f"{wanted.keys[0].id} is not in the archive, so it counts as MinIO's root user."
        )
    if applier.withheld:
        names = ", ".join(sorted(applier.withheld))
        notes.append(f"A Deny keeps them out of the buckets that the source does not have: {names}")
    if any("admin:" in str(user.policy) for user in wanted.users):
        notes.append(
            "MinIO's admin: actions have no effect. To make an administrator, run"
            " `garage-lite account allow NAME --admin`."
        )
    print_list("USERS", (applier.changes or ["Nothing was changed."]) + notes)
    print_list("LEFT AS IT WAS", applier.warnings)
    print_list("USERS AND POLICIES THAT DIFFER", applier.problems)
    print()
    return {
        "changes": applier.changes,
        "notes": notes,
        "warnings": applier.warnings,
        "problems": applier.problems,
    }


async def _call[Response](api: Api, call: Call[Response]) -> Response:
    try:
        return await api.call(call)
    except CommandFailed as error:
        if isinstance(cause := error.__cause__, PeerFailed) and cause.status in (400, 409):
            raise InvalidArgument(cause.message) from error
        raise
