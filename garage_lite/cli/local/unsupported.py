"""Garage's offline database commands. They are accepted, and explain why they do not apply here."""

from __future__ import annotations

from garage_lite.cli.shell.context import CommandFailed, Context


def convert_db(context: Context) -> None:
    """Always raise CommandFailed: there is only one metadata engine, so there is nothing to
    convert."""
    raise CommandFailed(
        "There is nothing to convert: Garage Lite has its own metadata store and reads neither "
        "LMDB nor SQLite. To move data from Garage, run both and copy the objects over S3, for "
        "example with `garage-lite import`."
    )


def offline_repair(context: Context) -> None:
    """Report that the counters need no repair, because they commit together with the rows that they
    count."""
    context.require_yes("Please add the --yes flag to launch repair operation")
    print(
        "Nothing to do: counters are updated atomically with the objects that they count, so they "
        "do not drift."
    )
