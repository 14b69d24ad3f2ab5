"""`bucket versioning` and `bucket empty`. Both go through the bucket in bounded requests."""

from __future__ import annotations

from typing import Final

from garage_lite.cli.remote.access import switch_setting
from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.progress import ProgressLine
from garage_lite.cli.shell.tables import print_table
from garage_lite.core.model.confirmation import LATER
from garage_lite.core.text.normalize import printable
from garage_lite.units import format_size
from garage_lite.web.admin.api import ops
lazy from garage_lite.web.admin.api.bucket_settings import (
    BucketVersionUsage,
    EmptyBucketRequest,
    EmptyBucketResponse,
    GetBucketVersionUsageParameters,
)

_EXAMPLES_MAX: Final = 10
_USAGE_SUMS: Final = (
    "currentObjects",
    "oldVersions",
    "oldBytes",
    "deleteMarkers",
    "deletedFiles",
    "deletedBytes",
)
_EMPTYING_SUMS: Final = ("versions", "bytes", "deleteMarkers", "uploads", "kept", "keptBytes")


async def versioning(context: Context, api: Api) -> None:
    bucket = await switch_setting(context, api, ops.SetBucketVersioning, off="suspend")
    is_change = context.values["enable"] or context.values["suspend"]
    rows = [("Versioning:", bucket.get("versioning", "off").lower())]
    total = None
    if "versioning" in bucket and not is_change:
        total = await _usage(api, bucket["id"])
        bin_size = format_size(total["deletedBytes"])
        rows += [
            ("Old versions:", f"{total['oldVersions']} ({format_size(total['oldBytes'])})"),
            ("Delete markers:", str(total["deleteMarkers"])),
            ("In the bin:", f"{total['deletedFiles']} of the old versions ({bin_size})"),
        ]
    context.json.show({"bucket": bucket, "usage": total})
    print_table(rows)


async def empty(context: Context, api: Api) -> None:
    bucket = await api.find_bucket(context.values["bucket"])
    if not context.values["yes"]:
        name = ", ".join(bucket["globalAliases"]) or bucket["id"]
        size = format_size(bucket["bytes"] + bucket["unfinishedMultipartUploadBytes"])
        print(
            f"This permanently deletes all objects, old versions and incomplete uploads of the"
            f" bucket {name} ({size})."
        )
        raise CommandFailed("Nothing was deleted. Add --yes to confirm.")
    total = await _delete_all(api, bucket["id"])
    context.json.show(total)
    print_table(
        [
            ("Deleted versions:", f"{total['versions']} ({format_size(total['bytes'])})"),
            ("Deleted markers:", str(total["deleteMarkers"])),
            ("Aborted uploads:", str(total["uploads"])),
            ("Kept versions:", f"{total['kept']} ({format_size(total['keptBytes'])})"),
        ]
    )
    for kept in total["keptExamples"]:
        print(printable(f"{kept['key']} ({kept['versionId']}): {kept['reason']}"))
    if any(each["reason"] != LATER for each in total["keptExamples"]):
        raise CommandFailed("The bucket is not empty, because locked versions can't be deleted.")
    if not total["empty"]:
        raise CommandFailed(
            "The bucket is not empty, because it was written to meanwhile."
            " Stop the applications that use it and run the command again."
        )


async def _usage(api: Api, bucket_id: str) -> BucketVersionUsage:
    """Return the sums of the responses for the whole bucket."""
    request: GetBucketVersionUsageParameters = {"bucketId": bucket_id}
    total, line = await api.call(ops.GetBucketVersionUsage(request)), ProgressLine()
    try:
        while (after := total["next"]) is not None:
            line.show(f"{total['oldVersions']} old versions")
            part = await api.call(ops.GetBucketVersionUsage({**request, "after": after}))
            for name in _USAGE_SUMS:
                if name in total:
                    part[name] += total[name]
            total = part
    finally:
        line.clear()
    return total


async def _delete_all(api: Api, bucket_id: str) -> EmptyBucketResponse:
    """Return the last response, with the sums and the first examples of all responses."""
    request: EmptyBucketRequest = {"bucketId": bucket_id}
    total, line = await api.call(ops.EmptyBucket(request)), ProgressLine()
    try:
        while (after := total["next"]) is not None:
            line.show(f"{total['versions']} versions deleted")
            part = await api.call(ops.EmptyBucket({**request, "after": after}))
            for name in _EMPTYING_SUMS:
                part[name] += total[name]
            part["keptExamples"] = (total["keptExamples"] + part["keptExamples"])[:_EXAMPLES_MAX]
            total = part
    finally:
        line.clear()
    return total
