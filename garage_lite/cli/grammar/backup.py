"""The `backup` commands."""

from typing import Final

from garage_lite.cli.shell.command import Positional, command, flag, value_option

_BACKUP_FOLDER: Final = Positional("DIR", "Backup folder", kind="file")
_FORCE_FOLDER: Final = flag("--force", "Use an empty folder even if it was on another disk before")

COMMANDS: Final = (
    command(
        "backup create",
        "Back up a single node into a folder, or update the backup there",
        _BACKUP_FOLDER,
        flag("--verify", "Also verify the blocks already in the folder, and replace damaged ones"),
        _FORCE_FOLDER,
        run="local.backup:create_backup",
    ),
    command(
        "backup verify",
        "Check every file of a backup",
        _BACKUP_FOLDER,
        run="local.backup:verify_backup",
    ),
    command(
        "backup restore",
        "Restore a backup to an empty, stopped node",
        _BACKUP_FOLDER,
        value_option(
            "--into", "DIR", "Restore to this directory instead of the original paths", kind="file"
        ),
        value_option("--directory", "DIR", "Restore for the appliance in DIR", kind="file"),
        value_option("--owner", "USER", "As root: the user who will run the node"),
        flag("--partial", "Restore even if some blocks are missing or damaged"),
        flag("--last-complete", "If the newest backup is incomplete, use the last complete one"),
        run="local.backup:restore_backup",
    ),
    command(
        "backup schedule",
        "Schedule regular backups",
        Positional("DIR", "A folder that the node may write to", required=False, kind="file"),
        value_option("--every", "DURATION", "The interval, for example 6h [1d]"),
        flag("--off", "Turn scheduled backups off"),
        _FORCE_FOLDER,
        run="local.backup:schedule",
    ),
    command("backup run", "Run the scheduled backup now", run="local.backup:run_now"),
    command("backup status", "Show the schedule and the last backup", run="local.backup:status"),
)
