"""The `key` commands."""

from typing import Final

from garage_lite.cli.grammar.arguments import EXPIRES_IN, NEVER_EXPIRES, POLICY_CHANGE, YES
from garage_lite.cli.shell.command import Option, Positional, command, flag, value_option

_KEY: Final = Positional("KEY", "Access key: name, id or id prefix", kind="key")
_CREATE_BUCKET: Final = flag("--create-bucket", "Permission to create buckets through the S3 API")
_ACCOUNT: Final = value_option("--account", "NAME", "Give the key the rights of this account")

COMMANDS: Final = (
    command("key list", "List access keys", shows=True, run="remote.key:list_keys"),
    command(
        "key info",
        "Show an access key's details",
        _KEY,
        flag("--show-secret", "Also show the secret key"),
        flag("--key-id", "Print only the key id"),
        flag("--secret-key", "Print only the secret key"),
        shows=True,
        examples=("laptop --show-secret",),
        run="remote.key:info",
    ),
    command(
        "key create",
        "Create an access key",
        Positional("NAME", "Key name [Unnamed key]", required=False),
        EXPIRES_IN,
        _ACCOUNT,
        shows=True,
        examples=("laptop", "guest --expires-in 7d"),
        run="remote.key:create",
    ),
    command(
        "key policy",
        "Show, set or delete a key's identity policy",
        _KEY,
        *POLICY_CHANGE,
        examples=("laptop --set policy.json",),
        shows=True,
        run="remote.account:key_policy",
    ),
    command(
        "key rename",
        "Rename an access key",
        _KEY,
        Positional("NEW-NAME", "New name of the key"),
        shows=True,
        examples=("laptop old-laptop",),
        run="remote.key:rename",
    ),
    command(
        "key set",
        "Change a key's expiry",
        _KEY,
        EXPIRES_IN,
        NEVER_EXPIRES,
        shows=True,
        examples=("guest --expires-in 30d", "guest --never-expires"),
        run="remote.key:set_expiry",
    ),
    command(
        "key delete",
        "Delete an access key",
        _KEY,
        YES,
        examples=("old-laptop --yes",),
        run="remote.key:delete",
    ),
    command(
        "key delete-expired",
        "Delete expired keys",
        YES,
        shows=True,
        run="remote.key:delete_expired",
    ),
    command(
        "key allow",
        "Grant a key permission to create buckets",
        _KEY,
        _CREATE_BUCKET,
        shows=True,
        examples=("laptop --create-bucket",),
        run="remote.key:allow",
    ),
    command(
        "key deny",
        "Revoke a key's permission to create buckets",
        _KEY,
        _CREATE_BUCKET,
        shows=True,
        examples=("laptop --create-bucket",),
        run="remote.key:deny",
    ),
    command(
        "key import",
        "Import an existing access key",
        Positional("KEY-ID", "Access key id"),
        Positional("SECRET-KEY", "Secret key"),
        Option(("-n",), "Key name [Imported key]", "NAME"),
        _ACCOUNT,
        YES,
        shows=True,
        examples=('"$AWS_ACCESS_KEY_ID" "$AWS_SECRET_ACCESS_KEY" -n laptop --yes',),
        run="remote.key:import_key",
    ),
    command(
        "key export-env",
        "Print a key as environment variables",
        _KEY,
        value_option("--prefix", "TEXT", "Prefix of the variable names [AWS_]"),
        shows=True,
        examples=("laptop",),
        run="remote.key:export_environment",
    ),
)
