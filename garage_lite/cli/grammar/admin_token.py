"""The `admin-token` commands."""

from typing import Final

from garage_lite.cli.grammar.arguments import EXPIRES_IN, NEVER_EXPIRES, YES
from garage_lite.cli.shell.command import Positional, command, flag, value_option

_TOKEN: Final = Positional("TOKEN", "Token: name, id or id prefix", kind="token")
_SCOPE: Final = value_option("--scope", "NAMES", "Allowed API endpoints, separated by commas, or *")

COMMANDS: Final = (
    command(
        "admin-token list",
        "List Admin API tokens",
        shows=True,
        run="remote.admin_token:list_tokens",
    ),
    command(
        "admin-token info",
        "Show a token",
        _TOKEN,
        shows=True,
        examples=("monitoring",),
        run="remote.admin_token:info",
    ),
    command(
        "admin-token create",
        "Create a token",
        Positional("NAME", "Token name", required=False),
        EXPIRES_IN,
        _SCOPE,
        flag("--quiet", "Print only the token", "-q"),
        shows=True,
        examples=("monitoring --scope GetClusterHealth,Metrics --expires-in 365d",),
        run="remote.admin_token:create",
    ),
    command(
        "admin-token rename",
        "Rename a token",
        _TOKEN,
        Positional("NEW-NAME", "New name of the token"),
        shows=True,
        run="remote.admin_token:rename",
    ),
    command(
        "admin-token set",
        "Change a token's expiry or scope",
        _TOKEN,
        EXPIRES_IN,
        NEVER_EXPIRES,
        value_option("--scope", "NAMES", "Allowed endpoints, or +NAMES to add, -NAMES to remove"),
        shows=True,
        examples=("monitoring --scope +GetClusterStatus",),
        run="remote.admin_token:set_token",
    ),
    command("admin-token delete", "Delete a token", _TOKEN, YES, run="remote.admin_token:delete"),
    command(
        "admin-token delete-expired",
        "Delete expired tokens",
        YES,
        shows=True,
        run="remote.admin_token:delete_expired",
    ),
)
