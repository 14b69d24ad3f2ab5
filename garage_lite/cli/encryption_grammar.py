"""The commands that configure default encryption. `grammar.py` adds them to its table."""

from __future__ import annotations

from typing import Final

from garage_lite.cli.shell.command import Positional, command, flag

ENCRYPTION: Final = (
    command(
        "bucket encryption",
        "Show or set whether new objects are encrypted",
        flag("--enable", "Encrypt new objects with the cluster key (SSE-S3)"),
        flag("--disable", "Encrypt only the objects whose upload asks for it"),
        flag("--new-buckets", "Show or set the default for buckets that are created later"),
        Positional("BUCKET", "Bucket: global alias, id or id prefix", False, kind="bucket"),
        run="remote.bucket:encryption",
    ),
)
