"""The `recovery-kit` commands."""

from typing import Final

from garage_lite.cli.shell.command import Positional, command, value_option

COMMANDS: Final = (
    command(
        "recovery-kit create",
        "Save this node's identity in an encrypted file; not a backup",
        value_option("--output", "FILE", "File to write the recovery kit to", "-o"),
        run="local.recovery:create",
        shows=True,
        examples=("--output kit.txt",),
    ),
    command(
        "recovery-kit restore",
        "Restore a stopped node's identity, but not its files",
        Positional("FILE", "Recovery kit file", kind="file"),
        run="local.recovery:restore",
        examples=("kit.txt",),
    ),
)
