"""The `layout` commands."""

from typing import Final

from garage_lite.cli.grammar.arguments import YES
from garage_lite.cli.shell.command import Option, Positional, command, flag, value_option

_NODE: Final = Positional("NODE", "Node id, or a unique prefix", kind="node")

COMMANDS: Final = (
    command(
        "layout assign",
        "Assign a role to nodes",
        Positional("NODE", "Node ids, or unique prefixes", many=True, kind="node"),
        value_option("--zone", "ZONE", "Zone the node is in", "-z"),
        value_option("--capacity", "SIZE", "Storage capacity, for example 500G", "-c"),
        flag("--gateway", "Make the node a gateway, which stores no data", "-g"),
        Option(("-t", "--tag"), "A tag; may be repeated", "TAG", many=True),
        Option(("--replace",), "Node it replaces; may be repeated", "NODE", True, kind="node"),
        examples=(
            "563e1ac8 --zone home --capacity 2T",
            "86f0f26a -z office -c 4T --replace 563e1ac8",
        ),
        run="remote.layout:assign",
    ),
    command(
        "layout remove",
        "Remove a node's role",
        _NODE,
        examples=("563e1ac8",),
        run="remote.layout:remove",
    ),
    command(
        "layout config",
        "Set layout parameters",
        value_option(
            "--redundancy", "N|none|max", "Minimum number of zones that store each object", "-r"
        ),
        examples=("--redundancy 2",),
        run="remote.layout:configure",
    ),
    command(
        "layout show",
        "Show the layout and the staged changes",
        shows=True,
        run="remote.layout:show",
    ),
    command(
        "layout apply",
        "Apply the staged changes",
        value_option("--version", "N", "Number of the new layout version, as a safety check"),
        shows=True,
        examples=("--version 2",),
        run="remote.layout:apply",
    ),
    command("layout revert", "Discard the staged changes", YES, run="remote.layout:revert"),
    command(
        "layout history",
        "Show the history of layout versions",
        shows=True,
        run="remote.layout:history",
    ),
    command(
        "layout skip-dead-nodes",
        "Finish a layout change without nodes that are permanently offline",
        Option(("--version",), "Layout version to advance to", "N", required=True),
        flag("--allow-missing-data", "Accept the loss of data that only those nodes have"),
        shows=True,
        examples=("--version 3",),
        run="remote.layout:skip_dead_nodes",
    ),
)
