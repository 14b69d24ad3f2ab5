"""The commands for versioning and for emptying a bucket. `grammar.py` adds them to its table."""

from __future__ import annotations

from typing import Final

from garage_lite.cli.shell.command import Option, Positional, command, flag, value_option

_BUCKET: Final = Positional("BUCKET", "Bucket: global alias, id or id prefix", kind="bucket")

VERSIONS: Final = (
    command(
        "bucket versioning",
        "Show or set versioning, and show the space that old versions take",
        _BUCKET,
        flag("--enable", "Keep the versions that are overwritten or deleted"),
        flag("--suspend", "Stop keeping them; existing versions remain"),
        run="remote.versions:versioning",
    ),
    command(
        "bucket empty",
        "Permanently delete all objects, old versions and incomplete uploads",
        _BUCKET,
        flag("--yes", "Confirm the deletion"),
        run="remote.versions:empty",
    ),
    command(
        "bucket purge-writes",
        "Permanently remove what a stolen key wrote after a given time",
        _BUCKET,
        Option(
            ("--after",), 'For example "2026-01-31 18:30" or "2 hours ago"', "TIME", required=True
        ),
        value_option("--before", "TIME", "Keep what was written after this time"),
        value_option("--key", "KEY_ID", "The id of the stolen key, which may be deleted already"),
        flag("--all-keys", "Remove every write of that period, whoever made it"),
        flag("--yes", "Remove; without this, only show a preview"),
        run="remote.bucket_restore:purge_writes",
    ),
)
