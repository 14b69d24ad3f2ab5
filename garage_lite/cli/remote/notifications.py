"""The `notification` commands: targets, bucket rules and queues."""

from __future__ import annotations

from typing import Final

from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.inputs import read_file, text_of
from garage_lite.cli.shell.tables import Row, or_dash, print_table, short_id
from garage_lite.cli.shell.terminal import print_error
from garage_lite.core.text.normalize import printable, trim
from garage_lite.web.admin.api import ops
lazy from garage_lite.web.admin.api.notifications import (
    AddNotificationRuleRequest,
    NotificationRule,
    NotificationTarget,
)

_EVENTS: Final = {
    "created": "s3:ObjectCreated:*",
    "removed": "s3:ObjectRemoved:*",
    "expired": "s3:LifecycleExpiration:*",
}
_TOKEN_FILE_BYTES_MAX: Final = 8192


async def list_targets(context: Context, api: Api) -> None:
    targets = await api.call(ops.ListNotificationTargets())
    context.json.show(targets)
    _print_targets(targets)


def _print_targets(targets: list[NotificationTarget]) -> None:
    rows: list[Row] = [("Name", "Server", "Token", "ARN", "Buckets")]
    for each in targets:
        token, buckets = "yes" if each["hasToken"] else "no", ", ".join(each["buckets"])
        rows.append((each["name"], each["server"], token, each["arn"], buckets or "-"))
    print_table(rows)


async def set_target(context: Context, api: Api) -> None:
    values = context.values
    token = None if values["token_file"] is None else _read_token(values["token_file"])
    call = ops.SetNotificationTarget(
        {"name": values["target"], "url": values["url"], "token": token}
    )
    target = await api.call(call)
    context.json.show(target)
    _print_targets([target])


def _read_token(path: str) -> str:
    content = read_file(path, _TOKEN_FILE_BYTES_MAX, "Can't read the token from", stdin=True)
    token = trim(text_of(path, content))
    if not token:
        raise CommandFailed("The token file is empty.")
    return token


async def send_test(context: Context, api: Api) -> None:
    result = await api.call(ops.TestNotificationTarget({"name": context.values["target"]}))
    if result["error"] is not None:
        raise CommandFailed(f"The test message was not delivered: {result['error']}")
    print("The target accepted the test message.")


async def delete_target(context: Context, api: Api) -> None:
    context.require_yes("Add --yes to delete the target and drop the events queued for it.")
    await api.call(ops.DeleteNotificationTarget({"name": context.values["target"]}))
    print("The target was deleted.")


async def list_rules(context: Context, api: Api) -> None:
    bucket = await api.find_bucket(context.values["bucket"])
    _print_rules(context, await api.call(ops.ListNotificationRules({"bucketId": bucket["id"]})))


async def add_rule(context: Context, api: Api) -> None:
    values = context.values
    names = [name.strip() for each in values["event"] or _EVENTS for name in each.split(",")]
    request: AddNotificationRuleRequest = {
        "bucketId": (await api.find_bucket(values["bucket"]))["id"],
        "target": values["target"],
        "id": values["id"],
        "prefix": values["prefix"],
        "suffix": values["suffix"],
        "events": [_EVENTS.get(name.lower(), "s3:" + name.removeprefix("s3:")) for name in names],
    }
    _print_rules(context, await api.call(ops.AddNotificationRule(request)))


async def remove_rule(context: Context, api: Api) -> None:
    bucket = await api.find_bucket(context.values["bucket"])
    call = ops.RemoveNotificationRule({"bucketId": bucket["id"], "id": context.values["id"]})
    _print_rules(context, await api.call(call))


def _print_rules(context: Context, rules: list[NotificationRule]) -> None:
    context.json.show(rules)
    rows: list[Row] = [("ID", "Target", "Prefix", "Suffix", "Events")]
    for rule in rules:
        filters = rule["prefix"] or "-", rule["suffix"] or "-"
        rows.append((rule["id"], rule["target"], *filters, ", ".join(rule["events"])))
    print_table(rows)


async def status(context: Context, api: Api) -> int:
    """Print the queues of all nodes. The exit code is 1 if a node did not respond."""
    responses = await api.on_nodes(ops.GetNotificationQueues(), True)
    context.json.show(responses)
    nodes = sorted(responses["success"].items())
    rows: list[Row] = [("Node", "Target", "Queued", "Oldest", "Last error")]
    for node, response in nodes:
        for queue in response["queues"]:
            counts = str(queue["length"]), f"{queue['lagSeconds']} s"
            rows.append((short_id(node), queue["target"], *counts, or_dash(queue["error"])))
    if len(rows) > 1:
        print_table(rows)
    elif not responses["error"]:
        print("No events are waiting.")
    for node, response in nodes:
        if response["dropped"]:
            print(f"Events dropped by node {short_id(node)} so far: {response['dropped']}")
    for node, message in sorted(responses["error"].items()):
        print_error(f"Node {short_id(node)} did not report its queues: {printable(message)}")
    return 1 if responses["error"] else 0
