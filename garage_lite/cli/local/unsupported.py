"""Garage's commands on a stopped node's database: known here, and answered with why there is
nothing for them to do."""

from __future__ import annotations

from garage_lite.cli.shell.context import CommandFailed, Context


def convert_db(context: Context) -> None:
    """Always CommandFailed: there is one metadata store, and no other engine to convert."""
    raise CommandFailed(
        "There is nothing to convert: Garage Lite has one metadata store of its own and reads"
        " neither LMDB nor SQLite. To move data from Garage, run both and copy by S3, for example"
        " with `rclone sync`."
    )


def offline_repair(context: Context) -> None:
    """Says that the counters need no repair: each change is logged with what it counts."""
    if not context.values["yes"]:
        raise CommandFailed("Please add the --yes flag to launch repair operation")
    print(
        "Nothing to do: counters are written in one record with what they count, so they do not"
        " drift."
    )
