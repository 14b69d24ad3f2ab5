"""Garage's offline database commands. They are accepted, and explain why they do not apply here."""

from __future__ import annotations

from garage_lite.cli.shell.context import CommandFailed, Context


def convert_db(context: Context) -> None:
    """Always raise CommandFailed: there is only one metadata engine, so there is nothing to
    convert."""
    raise CommandFailed(
        "There is nothing to convert: Garage Lite has one metadata store of its own and reads"
        " neither LMDB nor SQLite. To move data from Garage, run both and copy by S3, for example"
        " with `rclone sync`."
    )


def offline_repair(context: Context) -> None:
    """Report that the counters need no repair, because they commit together with the rows that they
    count."""
    if not context.values["yes"]:
        raise CommandFailed("Please add the --yes flag to launch repair operation")
    print(
        "Nothing to do: counters are written in one record with what they count, so they do not"
        " drift."
    )
