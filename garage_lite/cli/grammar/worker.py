"""`stats` and the `worker` commands."""

from typing import Final

from garage_lite.cli.grammar.arguments import ALL_NODES, ON_NODE
from garage_lite.cli.shell.command import Positional, command, flag

COMMANDS: Final = (
    command(
        "stats",
        "Show statistics of the node and the cluster",
        ALL_NODES,
        ON_NODE,
        shows=True,
        examples=("--all-nodes",),
        run="remote.status:stats",
    ),
    command(
        "worker list",
        "List background workers",
        flag("--busy", "Show only busy workers", "-b"),
        flag("--errors", "Show only workers with errors", "-e"),
        ON_NODE,
        shows=True,
        examples=("--busy",),
        run="remote.maintenance:worker_list",
    ),
    command(
        "worker info",
        "Show a worker's details",
        Positional("TID", "Task id", kind="worker"),
        ON_NODE,
        shows=True,
        examples=("3",),
        run="remote.maintenance:worker_info",
    ),
    command(
        "worker get",
        "Show the workers' variables",
        ALL_NODES,
        ON_NODE,
        Positional(
            "VARIABLE", "Variable name; all variables if omitted", required=False, kind="variable"
        ),
        shows=True,
        examples=("--all-nodes resync-tranquility",),
        run="remote.maintenance:worker_get",
    ),
    command(
        "worker set",
        "Set a worker variable",
        ALL_NODES,
        ON_NODE,
        Positional("VARIABLE", "Variable name", kind="variable"),
        Positional("VALUE", "New value"),
        shows=True,
        examples=("resync-tranquility 0",),
        run="remote.maintenance:worker_set",
    ),
)
