"""The `cluster-key` commands."""

from typing import Final

from garage_lite.cli.grammar.arguments import YES
from garage_lite.cli.shell.command import Positional, command

COMMANDS: Final = (
    command(
        "cluster-key list",
        "List the cluster keys used for SSE-S3",
        fails_if="a key is missing or the key file can't be used",
        run="local.cluster_key:list_keys",
        shows=True,
    ),
    command(
        "cluster-key rotate",
        "Use a new key for new objects",
        run="local.cluster_key:rotate",
        shows=True,
    ),
    command(
        "cluster-key import",
        "Restore lost cluster keys on a running node",
        Positional("FILE", "A recovery kit, a backup folder or a key file", kind="file"),
        run="local.cluster_key:import_keys",
        shows=True,
        examples=("kit.txt", "/mnt/usb/backup"),
    ),
    command(
        "cluster-key give-up",
        "Stop reporting a key that is permanently lost",
        Positional("ID", "The key's id"),
        YES,
        run="local.cluster_key:give_up",
    ),
)
