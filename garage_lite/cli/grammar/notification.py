"""The `notification` commands."""

from typing import Final

from garage_lite.cli.grammar.arguments import BUCKET
from garage_lite.cli.shell.command import Option, Positional, command, flag, value_option

_TARGET: Final = Positional("TARGET", "Name of the target")

COMMANDS: Final = (
    command(
        "notification targets",
        "List the webhooks that can receive events",
        shows=True,
        run="remote.notifications:list_targets",
    ),
    command(
        "notification set-target",
        "Define a webhook, or replace its URL and token",
        _TARGET,
        Positional("URL", "The http or https URL to post events to"),
        value_option("--token-file", "FILE", "File with a bearer token, or - for stdin"),
        shows=True,
        examples=("indexer https://indexer.example.org/events --token-file token.txt",),
        run="remote.notifications:set_target",
    ),
    command(
        "notification test-target",
        "Send a test message to a webhook",
        _TARGET,
        fails_if="the message is not accepted",
        examples=("indexer",),
        run="remote.notifications:send_test",
    ),
    command(
        "notification delete-target",
        "Delete a webhook and drop its queued events",
        flag("--yes", "Confirm the deletion"),
        _TARGET,
        run="remote.notifications:delete_target",
    ),
    command(
        "notification rules",
        "List the notification rules of a bucket",
        BUCKET,
        shows=True,
        examples=("photos",),
        run="remote.notifications:list_rules",
    ),
    command(
        "notification add-rule",
        "Send a bucket's events to a webhook",
        BUCKET,
        _TARGET,
        Option(
            ("--event",),
            "created, removed, expired or an S3 event type; may be repeated [all three]",
            "EVENT",
            many=True,
        ),
        value_option("--prefix", "TEXT", "Only keys that start with this text"),
        value_option("--suffix", "TEXT", "Only keys that end with this text"),
        value_option("--id", "ID", "Id of the rule [random]"),
        shows=True,
        examples=("photos indexer --event created --suffix .jpg",),
        run="remote.notifications:add_rule",
    ),
    command(
        "notification remove-rule",
        "Remove a notification rule from a bucket",
        BUCKET,
        Positional("ID", "Id of the rule"),
        shows=True,
        run="remote.notifications:remove_rule",
    ),
    command(
        "notification status",
        "Show the events queued for delivery on each node",
        shows=True,
        run="remote.notifications:status",
    ),
)
