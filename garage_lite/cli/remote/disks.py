"""The commands `disk list` and `disk acknowledge`."""

from __future__ import annotations

import sys

from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.tables import format_time, print_table
from garage_lite.core.text.normalize import printable
from garage_lite.units import format_size
from garage_lite.web.admin.api import ops
lazy from garage_lite.web.admin.api.common import MultiResponse
lazy from garage_lite.web.admin.api.disks import (
    LocalListDisksResponseDisksInner,
    LocalListDisksResponseDisksInnerSmartInner,
)


async def list_disks(context: Context, api: Api) -> int:
    """The exit code is 1 if a node did not answer."""
    values = context.values
    responses = await api.on_nodes(ops.ListDisks(), values["all_nodes"], node=values["node"])
    reports = _successes(responses)
    is_one = not values["all_nodes"] and values["node"] != "*"
    context.json.show(next(iter(reports.values())) if is_one else responses)
    rows = [
        _row(report["name"], disk)
        for _, report in sorted(reports.items())
        for disk in report["disks"]
    ]
    print_table([("Node", "Path", "Holds", "Free", "Size", "State", "SMART"), *rows])
    for id, why in responses["error"].items():
        print(f"Node {id[:16]} did not answer: {printable(why)}", file=sys.stderr)
    return int(bool(responses["error"]))


async def acknowledge(context: Context, api: Api) -> int:
    call = ops.AcknowledgeDisk({"disk": context.values["disk"]})
    _successes(await api.on_nodes(call, False, node=context.values["node"]))
    print("The warning returns if the disk has another error, or if SMART reports a worse state.")
    return 0


def _successes[Response](responses: MultiResponse[Response]) -> dict[str, Response]:
    if not responses["success"]:
        raise CommandFailed(next(iter(responses["error"].values()), "No node answered."))
    return responses["success"]


def _row(node: str, disk: LocalListDisksResponseDisksInner) -> tuple[str, ...]:
    sizes = ("-" if n is None else format_size(n) for n in (disk["freeBytes"], disk["totalBytes"]))
    state = disk["state"].replace("_", " ").replace("read only", "read-only")
    if disk["state"] not in ("failing", "missing") and disk["reason"]:
        state += f" ({disk['reason']})"
    if disk["failing"]:
        state += f"{'' if disk['state'] == 'failing' else ', failing'} ({disk['failing']})"
    smart = printable("; ".join(map(_smart, disk["smart"]))) or "not read yet"
    return (node, disk["path"], ", ".join(disk["roles"]), *sizes, state, smart)


def _smart(reading: LocalListDisksResponseDisksInnerSmartInner) -> str:
    if reading["verdict"] == "asleep":
        return "not read until the disk is awake"
    if reading["verdict"] not in ("passed", "warning"):
        return f"not read: {reading['detail']}"
    drive = reading["model"] or reading["device"]
    return f"{reading['verdict']} ({drive}, {format_time(reading['time'])})"
