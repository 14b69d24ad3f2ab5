"""The `notification` commands: targets, bucket rules and queues."""

from __future__ import annotations

from typing import Any, Final

from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.inputs import read_file
from garage_lite.cli.shell.tables import Row, or_dash, print_table, short_id
from garage_lite.cli.shell.terminal import print_error
from garage_lite.core.text.normalize import decode_or_guess, printable, trim

_EVENTS: Final = {
    "created": "s3:ObjectCreated:*",
    "removed": "s3:ObjectRemoved:*",
    "expired": "s3:LifecycleExpiration:*",
}
_TOKEN_FILE_BYTES_MAX: Final = 8192


async def list_targets(context: Context, api: Api) -> None:
    _print_targets(await api.call_by_name("ListNotificationTargets"))


def _print_targets(targets: list[dict[str, Any]]) -> None:
    rows: list[Row] = [("Name", "Server", "Token", "ARN", "Buckets")]
    for each in targets:
        token, buckets = "yes" if each["hasToken"] else "no", ", ".join(each["buckets"])
        rows.append((each["name"], each["server"], token, each["arn"], buckets or "-"))
    print_table(rows)


async def set_target(context: Context, api: Api) -> None:
    values = context.values
    token = None if values["token_file"] is None else _read_token(values["token_file"])
    target = {"name": values["target"], "url": values["url"], "token": token}
    _print_targets([await api.call_by_name("SetNotificationTarget", target)])


def _read_token(path: str) -> str:
    content = read_file(path, _TOKEN_FILE_BYTES_MAX, "Can't read the token from", stdin=True)
    token = trim(decode_or_guess(content)[0])
    if not token:
        raise CommandFailed("The token file is empty.")
    return token


async def send_test(context: Context, api: Api) -> None:
    result = await api.call_by_name("TestNotificationTarget", {"name": context.values["target"]})
    if result["error"] is not None:
        raise CommandFailed(f"The test message was not delivered: {result['error']}")
    print("The target accepted the test message.")


async def delete_target(context: Context, api: Api) -> None:
    context.require_yes("Add --yes to delete the target and drop the events queued for it.")
    await api.call_by_name("DeleteNotificationTarget", {"name": context.values["target"]})
    print("The target was deleted.")


async def list_rules(context: Context, api: Api) -> None:
    await _call_on_bucket(context, api, "ListNotificationRules", {})


async def add_rule(context: Context, api: Api) -> None:
    values = context.values
    names = [name.strip() for each in values["event"] or _EVENTS for name in each.split(",")]
    events = [_EVENTS.get(name.lower(), "s3:" + name.removeprefix("s3:")) for name in names]
    rule = {name: values[name] for name in ("target", "id", "prefix", "suffix")}
    await _call_on_bucket(context, api, "AddNotificationRule", {**rule, "events": events})


async def remove_rule(context: Context, api: Api) -> None:
    await _call_on_bucket(context, api, "RemoveNotificationRule", {"id": context.values["id"]})


async def _call_on_bucket(context: Context, api: Api, name: str, fields: dict[str, Any]) -> None:
    """Call an operation on the bucket's rules, and print the rules that it returns."""
    bucket = await api.untyped_find_bucket(context.values["bucket"])
    rows: list[Row] = [("ID", "Target", "Prefix", "Suffix", "Events")]
    for rule in await api.call_by_name(name, {"bucketId": bucket["id"], **fields}):
        filters = rule["prefix"] or "-", rule["suffix"] or "-"
        rows.append((rule["id"], rule["target"], *filters, ", ".join(rule["events"])))
    print_table(rows)


async def status(context: Context, api: Api) -> int:
    """Print the queues of all nodes. The exit code is 1 if a node did not respond."""
    responses = await api.untyped_on_nodes("GetNotificationQueues", True)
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
