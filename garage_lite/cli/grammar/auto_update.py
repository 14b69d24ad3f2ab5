"""The `auto-update` commands."""

from typing import Final

from garage_lite.cli.shell.command import Positional, command, flag

COMMANDS: Final = (
    command(
        "auto-update status",
        "Show this node's automatic updates",
        fails_if="Garage Lite's own updates fail",
        shows=True,
        run="remote.auto_update:status",
    ),
    command(
        "auto-update set",
        "Choose whether to look for releases and install them",
        Positional("MODE", "install, notify or off"),
        flag("--all-nodes", "Set it on every node of the cluster"),
        examples=("notify", "install --all-nodes"),
        run="remote.auto_update:set_mode",
    ),
    command(
        "auto-update check", "Look for a release now", shows=True, run="remote.auto_update:check"
    ),
    command(
        "auto-update install",
        "Install the newest release as soon as the cluster allows it",
        run="remote.auto_update:install",
    ),
)
