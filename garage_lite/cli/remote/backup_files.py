"""`backup browse` and `backup restore-files`, which read a scheduled destination through the
node."""

from __future__ import annotations

from functools import partial
from typing import Any

from garage_lite.cli.local.backup_location import address_of, time_ms
from garage_lite.cli.remote.bucket_restore import check_outcome, print_tallies, wait_for_job
from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.tables import Row, format_time, print_table
from garage_lite.core.text.normalize import printable
from garage_lite.core.text.plurals import format_count
from garage_lite.units import format_size
from garage_lite.web.admin.protocol.fields import format_date


def _generation(context: Context) -> dict[str, Any]:
    to_ms = time_ms(context.values["to"])
    to = None if to_ms is None else format_date(to_ms)
    return {"destination": address_of(context.values["dest"]), "to": to}


async def browse(context: Context, api: Api) -> None:
    bucket, prefix = context.values["bucket"], context.values["prefix"]
    request = {**_generation(context), "bucket": bucket, "prefix": prefix}
    found = await api.call("BrowseBackup", request, named=False)
    print(f"Generation of {format_time(found['madeAt'])}")
    if bucket is None:
        listed = sorted(
            (", ".join(each["names"]), each["id"][:16] + " (left out)" * each.get("isLeftOut", 0))
            for each in found["buckets"]
        )
        print_table([("Bucket", "ID"), *listed])
        return
    request["to"] = found["madeAt"]  # in case a run adds a generation
    while True:
        rows: list[Row] = [("", "", name) for name in found["folders"]]
        rows += [
            (format_time(each["lastModified"]), format_size(each["size"]), each["key"])
            for each in found["objects"]
        ]
        print_table(rows)
        if (token := found["continuationToken"]) is None:
            return
        found = await api.call("BrowseBackup", {**request, "continuationToken": token}, named=False)


async def restore_files(context: Context, api: Api) -> None:
    values = context.values
    if values["key"] == "" or (values["key"] and values["prefix"]):
        raise CommandFailed("Give either --key or --prefix, or neither for the whole bucket.")
    request = {**_generation(context), "bucket": values["bucket"]}
    # This fails for a wrong name, before a bucket is created.
    found = await api.call("BrowseBackup", request, named=False)
    name = values["into"] or values["bucket"]
    target = await _target_bucket(api, name, None if values["into"] else found["bucketId"])
    print(
        printable(f"Restoring into {name} from the generation of {format_time(found['madeAt'])}.")
    )
    request |= {"to": found["madeAt"], "bucketId": target}
    request |= {option: values[option] for option in ("key", "prefix", "overwrite")}
    job = await api.call("RestoreFromBackup", request, named=False)
    job = await wait_for_job(
        api,
        "ListBackupRestores",
        job,
        lambda job: f"{format_count(job['examined'], 'object')} examined",
        cancel=partial(api.call, "CancelBackupRestore", {"bucketId": target, "id": job["id"]}),
        interrupted="\nThe job was stopped. Run the command again to finish it.",
    )
    tallies = [("Restored", job["restored"]), ("Different here, and kept", job["kept"])]
    print_tallies(job, tallies, [("Unchanged:", str(job["unchanged"]))], "Not restored")
    if job["kept"]["objects"]:
        print("\nTo replace the objects that were kept, add --overwrite.")
    check_outcome(job, "object", "restored")


async def _target_bucket(api: Api, name: str, saved_id: str | None) -> str:
    """Return the bucket that was backed up if it exists, else the one with the name, or a new
    one."""
    buckets = await api.call("ListBuckets")
    same = [each for each in buckets if each["id"] == saved_id]
    for each in same or [each for each in buckets if name in (each["id"], *each["globalAliases"])]:
        return str(each["id"])
    created = await api.call("CreateBucket", {"globalAlias": name}, named=False)
    print(
        printable(f"Created the bucket {name}, with default settings. No key has access to it yet.")
    )
    return str(created["id"])
