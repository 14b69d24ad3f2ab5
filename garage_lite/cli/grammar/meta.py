"""The `meta` commands."""

from typing import Final

from garage_lite.cli.grammar.arguments import ON_NODE
from garage_lite.cli.shell.command import command, flag

_ALL: Final = flag("--all", "Run on all nodes of the cluster", "-a")

COMMANDS: Final = (
    command(
        "meta snapshot",
        "Take a snapshot of the metadata",
        _ALL,
        ON_NODE,
        shows=True,
        examples=("--all",),
        run="remote.maintenance:snapshot",
    ),
    command(
        "meta compact",
        "Free the space of deleted metadata",
        _ALL,
        ON_NODE,
        shows=True,
        run="remote.maintenance:compact",
    ),
)
