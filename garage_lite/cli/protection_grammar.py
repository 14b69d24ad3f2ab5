"""The commands for Object Lock and the access presets. `grammar.py` adds them to its table."""

from __future__ import annotations

from typing import Final

from garage_lite.cli.shell.command import Option, Positional, command, flag, value_option

_BUCKET: Final = Positional("BUCKET", "Bucket: global alias, id or id prefix", kind="bucket")
_KEY: Final = Option(
    ("--key",), "Access key: id, name or unique prefix", "KEY", required=True, kind="key"
)
_MODE: Final = value_option(
    "--mode", "MODE", "governance, or compliance, which can't be undone [unchanged, or governance]"
)
_YES: Final = flag("--yes", "Confirm compliance mode")

PROTECTION: Final = (
    command(
        "bucket object-lock",
        "Show or enable Object Lock, and set the default retention",
        _BUCKET,
        flag("--enable", "Enable versioning and Object Lock; neither can be turned off again"),
        value_option("--days", "N", "Lock each new version for this many days"),
        value_option("--years", "N", "Lock each new version for this many years"),
        _MODE,
        flag("--no-default-retention", "Stop locking new versions by default"),
        _YES,
        run="remote.protection:object_lock",
    ),
    command(
        "bucket max-retention",
        "Show or limit for how long access keys may lock data",
        _BUCKET,
        value_option("--days", "N", "Refuse a retention of more than this many days"),
        value_option("--years", "N", "Refuse a retention of more than this many years"),
        flag("--remove", "Remove the limit; a vault is then limited to its own days"),
        run="remote.protection:max_retention",
    ),
    command(
        "bucket vault",
        "Set up a bucket for backups, with a key that can't destroy them",
        Positional("BUCKET", "Name of a new or an existing bucket", kind="bucket"),
        value_option("--days", "N", "Days to keep deleted and overwritten data [unchanged, or 30]"),
        _MODE,
        value_option("--key", "KEY", "Use this access key instead of creating one", kind="key"),
        _YES,
        run="remote.protection:vault",
    ),
    command(
        "bucket grant-prefix",
        "Limit a key to a prefix of a bucket",
        _BUCKET,
        Positional("PREFIX", "A folder such as alice/, or the start of a name such as 'log-*'"),
        _KEY,
        flag("--read", "List and read objects there"),
        flag("--write", "Also write and delete objects there"),
        run="remote.protection:allow_prefix",
    ),
    command(
        "bucket remove-preset",
        "Revoke what `bucket grant-prefix` or `bucket vault` gave a key",
        _BUCKET,
        _KEY,
        value_option("--prefix", "PREFIX", "Revoke only this prefix"),
        run="remote.protection:remove_preset",
    ),
)
