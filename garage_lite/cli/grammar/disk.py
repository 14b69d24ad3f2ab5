"""The `disk` commands."""

from typing import Final

from garage_lite.cli.grammar.arguments import ALL_NODES, ON_NODE
from garage_lite.cli.shell.command import Positional, command

DISK: Final = Positional("DISK", "Disk: a path that `disk list` shows, or its mount point")

COMMANDS: Final = (
    command(
        "disk list",
        "List the node's disks and their states",
        ALL_NODES,
        ON_NODE,
        run="remote.disks:list_disks",
    ),
    command(
        "disk acknowledge",
        "Dismiss the warning about a failing disk until it gets worse",
        DISK,
        ON_NODE,
        run="remote.disks:acknowledge",
    ),
)
