"""The `mirror` commands."""

from typing import Final

from garage_lite.cli.grammar.arguments import BUCKET
from garage_lite.cli.shell.command import Positional, command, flag, value_option

_OPTIONS: Final = (
    value_option("--every", "DURATION", "Time between runs, such as 15min or 1d [1h]"),
    flag("--delete", "Delete remote objects that are not in the bucket"),
    value_option(
        "--bandwidth", "LIMIT", 'Bytes per second, such as 2M or "2M 08:00-23:00" [0: none]'
    ),
    value_option(
        "--alert-after", "DURATION", "Age of the copy that raises an alert [0: automatic]"
    ),
    value_option("--region", "REGION", "Region of the server [detected]"),
    value_option("--addressing", "STYLE", "auto, path or virtual [auto]"),
    value_option("--ca-cert", "FILE", "PEM certificate of the server's private CA"),
)
_NAME: Final = Positional("NAME", "Name of the mirror")

COMMANDS: Final = (
    command(
        "mirror add",
        "Copy a bucket to another S3 server on a schedule",
        BUCKET,
        Positional(
            "URL",
            "https://SERVER[/BUCKET[/PREFIX]]. Its key comes from MIRROR_ACCESS_KEY_ID and"
            " MIRROR_SECRET_ACCESS_KEY, or from a prompt",
        ),
        value_option("--name", "NAME", "Name of the mirror [the bucket's]"),
        *_OPTIONS,
        shows=True,
        examples=(
            "photos https://s3.example.org/photos-copy --every 1d",
            'photos https://s3.example.org --bandwidth "500K 08:00-23:00"',
        ),
        run="remote.mirror:add",
    ),
    command(
        "mirror set",
        "Change, pause or resume a mirror",
        _NAME,
        *_OPTIONS,
        flag("--no-delete", "Keep remote objects that were deleted here"),
        flag("--credentials", "Replace the key, from the environment or a prompt"),
        flag("--pause", "Stop copying"),
        flag("--resume", "Continue copying"),
        shows=True,
        examples=("photos --every 6h", "photos --pause"),
        run="remote.mirror:change",
    ),
    command(
        "mirror run",
        "Run a mirror now and wait for it",
        _NAME,
        fails_if="the run fails",
        shows=True,
        examples=("photos",),
        run="remote.mirror:run",
    ),
    command(
        "mirror status",
        "Show this node's mirrors, or the report of one",
        Positional("NAME", "Name of a mirror", required=False),
        fails_if="a mirror failed or is behind",
        shows=True,
        run="remote.mirror:status",
    ),
    command(
        "mirror remove",
        "Remove a mirror, and keep its copy on the server",
        flag("--yes", "Confirm the removal"),
        _NAME,
        run="remote.mirror:remove",
    ),
)
