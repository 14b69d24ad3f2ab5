"""The `friend` commands."""

from typing import Final

from garage_lite.cli.grammar.backup import LEAVE_OUT
from garage_lite.cli.shell.command import Positional, command, flag, value_option

_NAME: Final = Positional("NAME", "Your name for the friend")

COMMANDS: Final = (
    command(
        "friend invite",
        "Make a code with which a friend can keep a backup on this box",
        _NAME,
        value_option(
            "--space", "SIZE", "Space to offer, such as 200GB; `none` only asks for space"
        ),
        value_option("--expires-in", "DURATION", "How long the code is valid [7d]"),
        flag("--quiet", "Print only the code", "-q"),
        run="local.friend:invite",
        shows=True,
        examples=("alice --space 200GB",),
    ),
    command(
        "friend add",
        "Accept a friend's code, and back up to that box every day",
        Positional("CODE", "The friend's code, or - to read it from standard input", many=True),
        value_option("--name", "NAME", "Your name for the friend [that of the box]"),
        value_option("--space", "SIZE", "Space to offer in return [none]"),
        value_option("--bandwidth", "LIMIT", 'Bytes a second, for example "500K 08:00-23:00"'),
        LEAVE_OUT,
        flag("--no-backup", "Do not schedule a backup yet"),
        run="local.friend:add",
        shows=True,
        examples=("- --name bob --space 200GB",),
    ),
    command(
        "friend list",
        "List the friends and their space",
        run="local.friend:list_friends",
        shows=True,
    ),
    command(
        "friend remove",
        "End a friend's access, and the backups to that friend",
        _NAME,
        flag("--delete-backup", "Also delete the friend's backup on this box"),
        flag("--yes", "Confirm the removal"),
        run="local.friend:remove",
        examples=("alice --yes",),
    ),
    command(
        "friend recovery-code",
        "Show the code with which a new box reaches your backup at a friend's",
        _NAME,
        run="local.friend:recovery_code",
        shows=True,
        examples=("alice",),
    ),
    command(
        "friend history",
        "List the states of your backup that a friend's box still has",
        Positional("CODE", "The recovery code"),
        value_option("--before", "TIME", "Print a code for the backup as it was before this time"),
        run="local.friend:history",
        shows=True,
    ),
    command(
        "friend import",
        "Take a friend's first backup from a disk",
        _NAME,
        Positional("DIR", "An encrypted backup folder that the node can read", kind="file"),
        run="local.friend:import_backup",
        examples=("alice /mnt/usb/alice",),
    ),
    command(
        "friend export",
        "Put a friend's backup on a disk, to be carried home",
        _NAME,
        Positional("DIR", "A new or empty folder that the node can write to", kind="file"),
        run="local.friend:export_backup",
        examples=("alice /mnt/usb/alice",),
    ),
    command(
        "friend cancel",
        "Stop a running import or export",
        _NAME,
        run="local.friend:cancel",
        examples=("alice",),
    ),
)
