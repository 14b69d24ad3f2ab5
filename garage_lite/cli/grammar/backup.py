"""The `backup` commands."""

from typing import Final

from garage_lite.cli.shell.command import Option, Positional, command, flag, value_option

_DESTINATION: Final = Positional(
    "DEST", "A backup folder, https://SERVER/BUCKET/PREFIX or friend:NAME", kind="file"
)
_FORCE: Final = flag(
    "--force", "Use a folder that was on another disk before, or a backup that went back in time"
)
BANDWIDTH: Final = value_option(
    "--bandwidth", "LIMIT", 'Bytes a second, for example 2M or "500K 08:00-23:00"'
)
LEAVE_OUT: Final = Option(
    ("--leave-out",), "Do not back up this bucket there", "BUCKET", many=True, kind="bucket"
)
_SETTINGS: Final = (
    LEAVE_OUT,
    Option(("--include",), "Put a left-out bucket back", "BUCKET", many=True, kind="bucket"),
    flag("--encrypt", "Encrypt a new backup; one that is not in a folder always is"),
    value_option("--keep-last", "N", "Keep the N newest generations [3]"),
    value_option("--keep-daily", "N", "Keep one generation for each of N days [7]"),
    value_option("--keep-weekly", "N", "Keep one generation for each of N weeks [4]"),
    value_option("--keep-monthly", "N", "Keep one generation for each of N months [12]"),
    BANDWIDTH,
)

COMMANDS: Final = (
    command(
        "backup create",
        "Back up a node or a cluster, as a new generation in a destination",
        Positional("DEST", "A backup folder, or https://SERVER/BUCKET/PREFIX", kind="file"),
        *_SETTINGS,
        flag("--verify", "Also verify the data that is already there, and replace what is damaged"),
        _FORCE,
        run="local.backup:create_backup",
        shows=True,
        examples=("/mnt/usb/backup", "/mnt/usb/backup --encrypt --leave-out scratch"),
    ),
    command(
        "backup list",
        "List the generations of a backup",
        _DESTINATION,
        run="local.backup:list_generations",
        shows=True,
        examples=("/mnt/usb/backup",),
    ),
    command(
        "backup verify",
        "Check every file of a backup",
        _DESTINATION,
        BANDWIDTH,
        run="local.backup:verify_backup",
        shows=True,
        examples=("/mnt/usb/backup",),
    ),
    command(
        "backup restore",
        "Restore a backup to an empty, stopped node",
        Positional(
            "DEST", "A folder, https://SERVER/BUCKET/PREFIX or a recovery code", kind="file"
        ),
        value_option("--to", "TIME", "Restore the newest generation at or before this time"),
        value_option(
            "--into", "DIR", "Put the data in this directory instead of its old paths", kind="file"
        ),
        value_option("--directory", "DIR", "Restore for the appliance in DIR", kind="file"),
        value_option("--owner", "USER", "As root: the user who will run the node"),
        flag("--partial", "Restore even if some blocks are missing or damaged"),
        flag("--last-complete", "If the newest backup is incomplete, use the last complete one"),
        BANDWIDTH,
        flag("--trial", "Restore a copy that does nothing in the name of the original"),
        run="local.backup:restore_backup",
        shows=True,
        examples=("/mnt/usb/backup", "/mnt/usb/backup --into /srv/restored --trial"),
    ),
    command(
        "backup end-trial",
        "Make a trial restore the real node, from its next start",
        flag("--yes", "Confirm that the original is gone for good"),
        run="local.backup_schedule:end_trial",
    ),
    command(
        "backup browse",
        "List the buckets of a scheduled backup, or the files in one of them",
        _DESTINATION,
        Positional("BUCKET", "A bucket's name or id in the backup", required=False),
        Positional("PREFIX", "A folder, with its final slash", required=False),
        value_option("--to", "TIME", "Use the newest generation at or before this time"),
        flag("--history", "Take the state at exactly that time, from old versions too"),
        run="remote.backup_files:browse",
        shows=True,
        examples=("/mnt/usb/backup", "/mnt/usb/backup photos 2025/"),
    ),
    command(
        "backup restore-files",
        "Restore a file, a folder or a bucket from a scheduled backup into the running node",
        _DESTINATION,
        Positional("BUCKET", "A bucket's name or id in the backup"),
        value_option("--key", "KEY", "Restore only this object"),
        value_option("--prefix", "PREFIX", "Restore only the keys that start with this"),
        value_option("--to", "TIME", "Use the newest generation at or before this time"),
        flag("--history", "Take the state at exactly that time, from old versions too"),
        value_option("--into", "BUCKET", "Restore into this bucket, which is created if necessary"),
        flag("--overwrite", "Also replace the objects that differ from the backup"),
        run="remote.backup_files:restore_files",
        shows=True,
        examples=(
            "/mnt/usb/backup photos --prefix 2025/",
            "/mnt/usb/backup photos --key cat.jpg --overwrite",
        ),
    ),
    command(
        "backup schedule",
        "Schedule regular backups, or change a schedule",
        Positional("DEST", "A destination that the node may write to", required=False, kind="file"),
        value_option("--every", "DURATION", "The interval, for example 6h [1d]"),
        flag("--add", "Add a further destination, instead of replacing the scheduled folder"),
        *_SETTINGS,
        flag("--rotate", "This disk takes turns with others, here or in other rotated folders"),
        value_option("--rotate-with", "DIR", "Rotate with this scheduled folder", kind="file"),
        flag("--no-rotate", "Expect this disk to stay connected again"),
        flag("--off", "Turn the backups to DEST off, or all scheduled backups"),
        _FORCE,
        run="local.backup_schedule:schedule",
        shows=True,
        examples=(
            "/mnt/usb/backup --every 6h",
            "https://s3.example.com/backups/home --add --bandwidth 500K",
        ),
    ),
    command(
        "backup confirm",
        "Type a generated passphrase back, to confirm that you have it",
        _DESTINATION,
        run="local.backup_schedule:confirm",
        examples=("friend:alice",),
    ),
    command(
        "backup passphrase",
        "Change the passphrase of a backup",
        _DESTINATION,
        flag("--choose", "Type a new passphrase instead of getting a generated one"),
        run="local.backup_passphrase:change",
        shows=True,
        examples=("/mnt/usb/backup",),
    ),
    command(
        "backup run",
        "Run the scheduled backups now",
        Positional("DEST", "Only this scheduled destination", required=False, kind="file"),
        run="local.backup_schedule:run_now",
        shows=True,
        examples=("friend:alice",),
    ),
    command(
        "backup pause",
        "Pause the scheduled runs, checks and file restores",
        Positional("DEST", "Only this scheduled destination", required=False, kind="file"),
        run="local.backup_schedule:pause",
        examples=("friend:alice",),
    ),
    command(
        "backup resume",
        "Continue what was paused",
        Positional("DEST", "Only this scheduled destination", required=False, kind="file"),
        run="local.backup_schedule:resume",
        examples=("friend:alice",),
    ),
    command(
        "backup status",
        "Show the schedule and the last backup",
        fails_if="a backup failed or is overdue",
        run="local.backup_schedule:status",
        shows=True,
    ),
)
