"""What the `backup` and `friend` commands say about space, left-out buckets and rotated disks."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.tables import Row, format_time
from garage_lite.cli.shell.terminal import print_warning
from garage_lite.core.text.normalize import printable
from garage_lite.core.text.plurals import format_count
from garage_lite.units import format_size
from garage_lite.web.admin.api import ops
lazy from garage_lite.web.admin.api.backup import (
    BackupDestination,
    BackupEstimate,
    BackupNamedBucket,
    BackupOldVersions,
    BackupShortage,
    SetBackupScheduleRequest,
)


def given_buckets(context: Context) -> SetBackupScheduleRequest:
    """Return the fields of SetBackupSchedule for --leave-out and --include."""
    fields: SetBackupScheduleRequest = {}
    if names := context.values["leave_out"]:
        fields["leaveOut"] = list(names)
    if names := context.values.get("include"):
        fields["include"] = list(names)
    return fields


def names_of(buckets: Iterable[BackupNamedBucket]) -> str:
    return printable(", ".join(each["name"] for each in buckets))


def versions_text(found: BackupOldVersions) -> str:
    days = format_count(found["days"], "day")
    if found["problem"] is None:
        return f"The bucket has versioning. A lifecycle rule removes deleted files after {days}."
    return printable(
        "The bucket has versioning, so deleted files may take space for ever. No lifecycle rule was"
        f" added: {found['problem']} Have old versions in the backup's prefix expire after {days},"
        f" with this rule beside the bucket's others: {found['rule']}"
    )


def print_versions(found: BackupOldVersions | None) -> None:
    if found is not None:
        (print if found["problem"] is None else print_warning)(versions_text(found))


def _shortage_text(found: BackupShortage) -> str:
    return (
        f"The next run has about {format_size(found['neededBytes'])} to send before compression,"
        f" but only {format_size(found['freeBytes'])} are free there. Leave buckets out with"
        " --leave-out, or get more space."
    )


def print_plan(destination: BackupDestination) -> None:
    """Print what the owner should know about a destination that was just scheduled."""
    if buckets := destination["leftOut"]:
        print(f"It leaves out these buckets: {names_of(buckets)}.")
    if rotation := destination["rotation"]:
        print(f"Its disk is rotated, and may stay away for {rotation['awayDaysMax']} days.")
    print_versions(destination["oldVersions"])
    if shortage := destination["shortage"]:
        print_warning(_shortage_text(shortage))


def space_rows(destination: BackupDestination) -> list[Row]:
    """Return the rows of `backup status`."""
    rows: list[Row] = []
    if buckets := destination["leftOut"]:
        rows.append(("Left out:", names_of(buckets)))
    if rotation := destination["rotation"]:
        text = "yes; its disk is away" if rotation["isAway"] else "yes"
        if rotation["isAwayTooLong"]:
            text += (
                f"; connect the disk that was last used {format_time(rotation['oldestBackupAt'])}"
            )
        rows.append(("Rotated:", text))
    if versions := destination["oldVersions"]:
        rows.append(("Old versions:", versions_text(versions)))
    if (shortage := destination["shortage"]) and destination["lastError"] is None:
        rows.append(("Space:", _shortage_text(shortage)))
    return rows


def is_away(destination: BackupDestination) -> bool:
    rotation = destination["rotation"]
    return rotation is not None and rotation["isAway"]


async def estimate(api: Api, leave_out: Sequence[str] = ()) -> BackupEstimate | None:
    """Return None if the node's cluster can't count now, since this is only advice.
    With buckets to leave out, raise CommandFailed instead, as for an unknown name."""
    try:
        return await api.call(ops.GetBackupEstimate({"leaveOut": [*leave_out]}), named=False)
    except CommandFailed as error:
        if leave_out:
            raise
        print_warning(f"The space that a backup needs can't be estimated. {error}")
        return None


def offer_text(found: BackupEstimate, space: int) -> str:
    """Say what an offer of space is enough for."""
    factor = found["spaceFactor"]
    rule = f"With its history, a backup needs about {factor} times the size of its files"
    return f"{rule}, so {format_size(space)} suit {format_size(int(space / factor))} of files."


def need_text(found: BackupEstimate) -> str:
    return (
        f"This box has {format_size(found['bytes'])} to back up, for which a friend should offer"
        f" about {format_size(found['spaceAtFriend'])}."
    )


def warn_of_small_offer(found: BackupEstimate, space: int) -> None:
    if space < found["spaceAtFriend"]:
        effect = "the first backup" if space < found["bytes"] else "its history"
        print_warning(
            f"{format_size(space)} may be too little for {effect}. {need_text(found)} Ask for more,"
            " or see --leave-out and --keep-monthly in `garage-lite backup schedule --help`."
        )
