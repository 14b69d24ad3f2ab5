"""The `loss` commands."""

from typing import Final

from garage_lite.cli.shell.command import Option, command, flag, value_option

_NODE: Final = value_option("--node", "NODE", "Only this node: id or unique prefix", kind="node")

COMMANDS: Final = (
    command(
        "loss list",
        "List unaccepted losses and the affected objects",
        _NODE,
        shows=True,
        run="remote.losses:list_losses",
    ),
    command(
        "loss accept",
        "Accept losses, and release the blocks and backup kept for them",
        _NODE,
        Option(
            ("--kind",), "Only this kind, as `loss list` names it; may be repeated", "KIND", True
        ),
        flag("--yes", "Accept; without this, only show a preview"),
        shows=True,
        examples=("--kind repaired --yes",),
        run="remote.losses:accept",
    ),
)
