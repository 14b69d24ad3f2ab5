"""The `dynamic-dns` commands."""

from __future__ import annotations

from garage_lite.cli.shell.context import Api, Context
from garage_lite.cli.shell.follow import follow
from garage_lite.cli.shell.inputs import parse_switch, read_text
from garage_lite.cli.shell.tables import or_dash, print_table
from garage_lite.cli.shell.terminal import print_error
from garage_lite.core.text.normalize import printable
from garage_lite.web.admin.api import ops
lazy from garage_lite.web.admin.api.dynamic_dns import DynamicDnsStatus, SetDynamicDnsRequest


async def status(context: Context, api: Api) -> int:
    return _print_status(context, await api.call(ops.GetDynamicDns()))


async def set_name(context: Context, api: Api) -> int:
    """Save the settings, and wait for the first check."""
    values = context.values
    request: SetDynamicDnsRequest = {
        "name": values["name"],
        "protocol": values["protocol"],
        "server": values["server"],
        "username": values["username"],
        "checkUrl": values["check_url"],
        "ipv6": parse_switch("--ipv6", values["ipv6"]),
    }
    if values["secret_file"] is not None:
        request["secret"] = read_text(values["secret_file"])
    found = await api.call(ops.SetDynamicDns(request), named=False)
    found = await follow(
        found,
        lambda found: found["state"] == "checking",
        lambda _: api.call(ops.GetDynamicDns()),
    )
    return _print_status(context, found)


async def remove(context: Context, api: Api) -> None:
    await api.call(ops.DeleteDynamicDns())
    print("This node updates no name now. The provider keeps the last addresses.")


def _print_status(context: Context, found: DynamicDnsStatus) -> int:
    context.json.show(found)
    if found["state"] == "off":
        print("No dynamic DNS name is set. Set one with `garage-lite dynamic-dns set`.")
    else:
        again = "after `garage-lite dynamic-dns set`"
        print_table(
            [
                ("Name:", found["settings"]["name"] or ""),
                ("Server:", found["settings"]["server"] or ""),
                ("State:", found["state"]),
                ("Addresses:", " ".join(found["addresses"]) or "-"),
                ("Updated:", or_dash(found["updatedAt"])),
                ("Next check:", found["nextCheckAt"] or again),
            ]
        )
    if found["error"]:
        print_error(printable(found["error"]))
    return 1 if found["error"] else 0
