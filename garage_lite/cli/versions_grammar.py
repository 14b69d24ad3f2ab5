"""The commands for versioning and for emptying a bucket. `grammar.py` adds them to its table."""

from __future__ import annotations

from typing import Final

from garage_lite.cli.shell.command import Positional, command, flag

_BUCKET: Final = Positional("BUCKET", "Bucket: global alias, id or id prefix", kind="bucket")

VERSIONS: Final = (
    command(
        "bucket versioning",
        "Show or set versioning, and show the space that old versions take",
        _BUCKET,
        flag("--enable", "Keep the versions that are overwritten or deleted"),
        flag("--suspend", "Stop keeping them; existing versions remain"),
        run="remote.versions.commands:versioning",
    ),
    command(
        "bucket empty",
        "Permanently delete all objects, old versions and incomplete uploads",
        _BUCKET,
        flag("--yes", "Confirm the deletion"),
        run="remote.versions.commands:empty",
    ),
)
