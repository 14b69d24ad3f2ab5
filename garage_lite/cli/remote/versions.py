"""`bucket versioning` and `bucket empty`. Both go through the bucket in bounded requests."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from typing import Any, Final

from garage_lite.cli.remote.access import switch_setting
from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.progress import ProgressLine
from garage_lite.cli.shell.tables import print_table
from garage_lite.core.text.normalize import printable
from garage_lite.units import format_size

_EXAMPLES_MAX: Final = 10


async def versioning(context: Context, api: Api) -> None:
    bucket = await switch_setting(context, api, "SetBucketVersioning", off="suspend")
    is_change = context.values["enable"] or context.values["suspend"]
    rows = [("Versioning:", bucket.get("versioning", "off").lower())]
    if "versioning" in bucket and not is_change:
        total, _ = await _add_up(
            api, "GetBucketVersionUsage", bucket, lambda now: f"{now['oldVersions']} old versions"
        )
        rows += [
            ("Old versions:", f"{total['oldVersions']} ({format_size(total['oldBytes'])})"),
            ("Delete markers:", str(total["deleteMarkers"])),
        ]
    print_table(rows)


async def empty(context: Context, api: Api) -> None:
    bucket = await api.untyped_find_bucket(context.values["bucket"])
    if not context.values["yes"]:
        name = ", ".join(bucket["globalAliases"]) or bucket["id"]
        size = format_size(bucket["bytes"] + bucket["unfinishedMultipartUploadBytes"])
        print(
            f"This permanently deletes all objects, old versions and incomplete uploads of the"
            f" bucket {name} ({size})."
        )
        raise CommandFailed("Nothing was deleted. Add --yes to confirm.")
    total, last = await _add_up(
        api, "EmptyBucket", bucket, lambda now: f"{now['versions']} versions deleted"
    )
    print_table(
        [
            ("Deleted versions:", f"{total['versions']} ({format_size(total['bytes'])})"),
            ("Deleted markers:", str(total["deleteMarkers"])),
            ("Aborted uploads:", str(total["uploads"])),
            ("Kept versions:", f"{total['kept']} ({format_size(total['keptBytes'])})"),
        ]
    )
    for kept in last["keptExamples"]:
        print(printable(f"{kept['key']} ({kept['versionId']}): {kept['reason']}"))
    if total["kept"]:
        raise CommandFailed("The bucket is not empty, because locked versions can't be deleted.")
    if not last["empty"]:
        raise CommandFailed(
            "The bucket is not empty, because it was written to meanwhile."
            " Stop the applications that use it and run the command again."
        )


async def _add_up(
    api: Api, operation: str, bucket: dict[str, Any], progress: Callable[[Counter[str]], str]
) -> tuple[Counter[str], dict[str, Any]]:
    """Repeat an operation to the end of the bucket. Return the sums of its numbers, and the last
    response with the first examples of all responses."""
    total: Counter[str] = Counter()
    examples: list[Any] = []
    line, after = ProgressLine(), None
    try:
        while True:
            part = await api.call_by_name(operation, {"bucketId": bucket["id"], "after": after})
            total.update({name: value for name, value in part.items() if type(value) is int})
            examples = [*examples, *part.get("keptExamples", ())][:_EXAMPLES_MAX]
            if (after := part["next"]) is None:
                return total, part | {"keptExamples": examples}
            line.show(progress(total))
    finally:
        line.clear()
