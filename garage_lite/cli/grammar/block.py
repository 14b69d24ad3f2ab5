"""The `block` commands."""

from typing import Final

from garage_lite.cli.grammar.arguments import ON_NODE, YES
from garage_lite.cli.shell.command import Positional, command, flag

COMMANDS: Final = (
    command(
        "block list-errors",
        "List blocks that failed to resync",
        ON_NODE,
        shows=True,
        run="remote.blocks:block_errors",
    ),
    command(
        "block info",
        "Show a block's references",
        Positional("HASH", "Block hash, or a unique prefix of at least 4 digits"),
        shows=True,
        examples=("9c4d07e1",),
        run="remote.blocks:block_info",
    ),
    command(
        "block retry-now",
        "Retry the resync of blocks now",
        flag("--all", "Retry all blocks with errors"),
        ON_NODE,
        Positional("HASH", "Block hashes", required=False, many=True),
        shows=True,
        examples=("--all",),
        run="remote.blocks:block_retry",
    ),
    command(
        "block purge",
        "Permanently delete all objects that use these blocks",
        YES,
        Positional("HASH", "Block hashes", many=True),
        shows=True,
        run="remote.blocks:block_purge",
    ),
)
