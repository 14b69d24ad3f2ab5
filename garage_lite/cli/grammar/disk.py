"""The `disk` commands."""

from typing import Final

from garage_lite.cli.grammar.arguments import ALL_NODES, ON_NODE
from garage_lite.cli.shell.command import Positional, command, flag, value_option

DISK: Final = Positional("DISK", "Disk: a path that `disk list` shows, or its mount point")
_JOB_OPTIONS: Final = (
    flag("--gone", "The disk is gone for good: take its data from other nodes or a backup"),
    flag("--yes", "Confirm --gone"),
    flag("--no-wait", "Return once the job has started"),
    flag("--keep-metadata", "Move only the data, even if the disk also holds the metadata"),
    flag("--accept-loss", "Go on even if parts of the metadata can be neither read nor repaired"),
)

COMMANDS: Final = (
    command(
        "disk list",
        "List the node's disks and their states",
        ALL_NODES,
        ON_NODE,
        run="remote.disks:list_disks",
        shows=True,
        examples=("--all-nodes",),
    ),
    command(
        "disk acknowledge",
        "Dismiss the warning about a failing disk until it gets worse",
        DISK,
        ON_NODE,
        run="remote.disks:acknowledge",
        examples=("/mnt/disk1",),
    ),
    command(
        "disk replace",
        "Move a disk's data and metadata to a new disk",
        Positional("OLD", DISK.about, kind="file"),
        Positional("NEW", "An existing folder on the new disk", kind="file"),
        *_JOB_OPTIONS,
        flag("--force", "Use NEW even if it is on the system disk, the old disk or a backup disk"),
        run="remote.disk_replace:replace",
        examples=("/mnt/old /mnt/new",),
    ),
    command(
        "disk remove",
        "Move a disk's data to the other disks, so that it can be unplugged",
        DISK,
        value_option("--to", "DISK", "Fill this disk first"),
        *_JOB_OPTIONS,
        flag("--force", "Go on even if the other disks hold a backup, or may be too small"),
        ON_NODE,
        run="remote.disk_replace:remove",
        examples=("/mnt/old", "/mnt/dead --gone --yes"),
    ),
    command(
        "disk cancel",
        "Use a disk again that is being emptied, or has been",
        DISK,
        flag("--go-back", "The new disk of a box is lost: use the old disk's metadata again"),
        flag("--yes", "Confirm --go-back"),
        ON_NODE,
        run="remote.disk_replace:cancel",
        examples=("/mnt/old",),
    ),
    command(
        "disk status",
        "Show the progress or the outcome of emptying a disk",
        ON_NODE,
        run="remote.disk_replace:status",
        shows=True,
    ),
)
