"""The `account` commands."""

from typing import Final

from garage_lite.cli.grammar.arguments import KEEP_VERSIONS, POLICY_CHANGE, YES
from garage_lite.cli.shell.command import Positional, command, flag, value_option

_NAME: Final = Positional("NAME", "The account's name")
_ADMIN: Final = flag("--admin", "The role of administrator")
_QUOTA: Final = value_option("--quota", "SIZE", "Let it create buckets up to this total size")
_RIGHTS: Final = (
    _NAME,
    Positional("PATH", "BUCKET or BUCKET/FOLDER", required=False, kind="bucket"),
    flag("--read", "List, download and share files"),
    flag("--write", "Also upload and delete files"),
    flag("--owner", "Also change the bucket's website and settings, and delete it"),
    flag("--create-bucket", "Create buckets within the account's quota"),
    _ADMIN,
)

COMMANDS: Final = (
    command("account list", "List accounts", shows=True, run="remote.account:list_accounts"),
    command(
        "account info",
        "Show an account's details",
        _NAME,
        shows=True,
        examples=("alice",),
        run="remote.account:info",
    ),
    command(
        "account create",
        "Create an account, and print the link that sets its password",
        _NAME,
        _ADMIN,
        _QUOTA,
        value_option("--space", "BUCKET", "Create its private bucket, which --quota can limit"),
        KEEP_VERSIONS,
        shows=True,
        examples=("alice --space alice-files --quota 200GB", "bob --admin"),
        run="remote.account:create",
    ),
    command(
        "account allow",
        "Give an account rights",
        *_RIGHTS,
        _QUOTA,
        KEEP_VERSIONS,
        shows=True,
        examples=("alice photos/holidays --read", "alice --create-bucket --quota 50GB"),
        run="remote.account:allow",
    ),
    command(
        "account deny",
        "Take rights from an account",
        *_RIGHTS,
        shows=True,
        examples=("alice photos --write",),
        run="remote.account:deny",
    ),
    command(
        "account policy",
        "Show, set or delete an account's identity policy",
        _NAME,
        *POLICY_CHANGE,
        shows=True,
        examples=("alice --set policy.json",),
        run="remote.account:policy",
    ),
    command(
        "account reset",
        "Remove an account's password and second factor, and print a new link",
        _NAME,
        shows=True,
        examples=("alice",),
        run="remote.account:reset",
    ),
    command(
        "account log-out",
        "End an account's console logins on every node",
        _NAME,
        run="remote.account:log_out",
    ),
    command(
        "account disable",
        "End an account's logins, and stop its keys and share links",
        _NAME,
        shows=True,
        run="remote.account:disable",
    ),
    command(
        "account enable",
        "Enable a disabled account",
        _NAME,
        shows=True,
        run="remote.account:enable",
    ),
    command(
        "account delete",
        "Delete an account with its keys and share links",
        _NAME,
        YES,
        examples=("alice --yes",),
        run="remote.account:delete",
    ),
)
