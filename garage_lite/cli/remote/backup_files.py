"""`backup browse` and `backup restore-files`, which read a scheduled destination through the
node."""

from __future__ import annotations

import sys
from functools import partial
from typing import Final

from garage_lite.cli.local.backup_location import address_of, time_ms
from garage_lite.cli.remote.bucket_restore import check_outcome, print_tallies, wait_for_job
from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.follow import percent_of
from garage_lite.cli.shell.json_output import RowWriter
from garage_lite.cli.shell.tables import Row, format_time, print_table
from garage_lite.cli.shell.terminal import print_warning
from garage_lite.core.health.backups import Progress
from garage_lite.core.text.normalize import printable
from garage_lite.core.text.plurals import format_count
from garage_lite.services.backup.time_left import amount_text
from garage_lite.units import format_size
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.protocol.fields import format_date
lazy from garage_lite.web.admin.api.backup import (
    BackupListing,
    BackupRestore,
    BrowseBackupRequest,
    RestoreFromBackupRequest,
)

_PENDING: Final = (
    "The node is still reading the backup. If it must rebuild its cache, that can take minutes."
    " Waiting."
)


def _generation(context: Context) -> BrowseBackupRequest:
    to_ms = time_ms(context.values["to"])
    to = None if to_ms is None else format_date(to_ms)
    request: BrowseBackupRequest = {"destination": address_of(context.values["dest"]), "to": to}
    return {**request, "history": True} if context.values["history"] else request


async def _listing(api: Api, request: BrowseBackupRequest) -> BackupListing:
    """Call BrowseBackup, and wait for as long as the node reads the backup."""
    found = await api.call(ops.BrowseBackup({**request, "poll": True}), named=False)
    if found.get("isPending"):
        print(_PENDING, file=sys.stderr, flush=True)
    while found.get("isPending"):
        found = await api.call(ops.BrowseBackup({**request, "poll": True}), named=False)
    return found


async def browse(context: Context, api: Api) -> None:
    bucket, prefix = context.values["bucket"], context.values["prefix"]
    request: BrowseBackupRequest = {**_generation(context), "bucket": bucket, "prefix": prefix}
    found = await _listing(api, request)
    print("State at" if "history" in request else "Generation of", format_time(found["madeAt"]))
    for warning in found.get("warnings", ()):
        print_warning(warning)
    if bucket is None:
        context.json.show(found)
        listed = sorted(
            (", ".join(each["names"]), each["id"][:16] + " (left out)" * each.get("isLeftOut", 0))
            for each in found["buckets"]
        )
        print_table([("Bucket", "ID"), *listed])
        return
    request["to"] = found["madeAt"]  # in case a run adds a generation
    with context.json.rows() as entries:
        await _print_pages(api, request, found, entries)


def _add_entries(page: BackupListing, entries: RowWriter) -> None:
    made_at = page["madeAt"]
    for name in page["folders"]:
        entries.add({"key": name, "isFolder": True, "generation": made_at})
    for each in page["objects"]:
        is_sent = each.get("isSent", True)
        entries.add({**each, "isFolder": False, "isSent": is_sent, "generation": made_at})


async def _print_pages(
    api: Api, request: BrowseBackupRequest, found: BackupListing, entries: RowWriter
) -> None:
    """Print the page `found` and all that follow it. Raises CommandFailed if some are damaged."""
    damage, not_sent = dict[str, None](), 0
    while True:
        rows: list[Row] = [("", "", name) for name in found["folders"]]
        rows += [
            (format_time(each["lastModified"]), format_size(each["size"]), each["key"])
            for each in found["objects"]
            if each.get("isSent", True)
        ]
        print_table(rows)
        _add_entries(found, entries)
        not_sent += sum(not each.get("isSent", True) for each in found["objects"])
        damage |= dict.fromkeys(found.get("damage", ()))
        if (token := found["continuationToken"]) is None:
            break
        found = await _listing(api, {**request, "continuationToken": token})
    sys.stdout.flush()
    if not_sent:
        objects = format_count(not_sent, "more object")
        print_warning(f"The first backup has not finished, and has not sent {objects} here yet.")
    for text in damage:
        print_warning(printable(text))
    if damage:
        raise CommandFailed("The backup is damaged, so the list is incomplete.")


async def restore_files(context: Context, api: Api) -> None:
    values = context.values
    if values["key"] == "" or (values["key"] and values["prefix"]):
        raise CommandFailed("Give either --key or --prefix, or neither for the whole bucket.")
    request: BrowseBackupRequest = {**_generation(context), "bucket": values["bucket"]}
    # This fails for a wrong name, before a bucket is created. The prefix keeps the listing short.
    found = await _listing(api, {**request, "prefix": chr(sys.maxunicode)})
    name = values["into"] or values["bucket"]
    target, is_new = await _target_bucket(api, name, None if values["into"] else found["bucketId"])
    origin = "as it was at" if values["history"] else "from the generation of"
    print(printable(f"Restoring into {name} {origin} {format_time(found['madeAt'])}."))
    wanted: RestoreFromBackupRequest = {
        "destination": request["destination"],
        "to": found["madeAt"],
        "bucket": values["bucket"],
        "bucketId": target,
        "key": values["key"],
        "prefix": values["prefix"],
        "overwrite": values["overwrite"],
    }
    if values["history"]:
        wanted["history"] = True
    job = await api.call(ops.RestoreFromBackup(wanted), named=False)
    job = await wait_for_job(
        api,
        ops.ListBackupRestores({"bucketId": target}),
        job,
        _progress_text,
        logged=True,
        phase=lambda job: (job.get("isPaused"), bool(job.get("waitingFor"))),
        percent=lambda job: percent_of(job.get("bytes", 0), job.get("totalBytes")),
        unreachable="{}. The node continues the restore when it is running.",
        cancel=partial(api.call, ops.CancelBackupRestore({"bucketId": target, "id": job["id"]})),
        interrupted="\nThe job was stopped. Run the command again to finish it.",
    )
    context.json.show({**job, "generation": found["madeAt"], "createdBucket": is_new})
    tallies = [("Restored", job["restored"]), ("Different here, and kept", job["kept"])]
    more: list[Row] = [("Unchanged:", str(job["unchanged"]))]
    if not_sent := job["notSent"]["objects"] if "notSent" in job else 0:
        more.append(("Not sent yet by the first backup:", str(not_sent)))
    others: BackupRestore = {**job, "failed": job["failed"] - not_sent}
    print_tallies(others, tallies, more, "Not restored")
    if names_file := job.get("namesFile"):
        print(f"\nOn the node, {printable(names_file)} names all that was skipped.")
    if job["kept"]["objects"] and all(each["code"] != "later" for each in job["warnings"]):
        print("\nTo replace the objects that were kept, add --overwrite.")
    check_outcome(job, "object", "restored")


def _progress_text(job: BackupRestore) -> str:
    if job.get("isPaused"):
        return "Paused. `garage-lite backup resume` continues it."
    if job.get("waitingFor"):
        return f"Waiting, and trying again: {job['waitingFor']}"
    sizes = job.get("bytes", 0), job.get("totalBytes", 0), job.get("secondsLeft")
    amount = amount_text(Progress("restore", 0, 0, *sizes))
    return ", ".join(filter(None, (f"{format_count(job['examined'], 'object')} examined", amount)))


async def _target_bucket(api: Api, name: str, saved_id: str | None) -> tuple[str, bool]:
    """Return the bucket that was backed up if it exists, else the one with the name, or a new
    one. Also return whether it is new."""
    buckets = await api.list_all(ops.ListBuckets)
    same = [each for each in buckets if each["id"] == saved_id]
    for each in same or [each for each in buckets if name in (each["id"], *each["globalAliases"])]:
        return each["id"], False
    created = await api.call(ops.CreateBucket({"globalAlias": name}), named=False)
    print(
        printable(f"Created the bucket {name}, with default settings. No key has access to it yet.")
    )
    return created["id"], True
