"""The `dynamic-dns` commands."""

from __future__ import annotations

from typing import Any

from garage_lite.cli.shell.context import Api, Context
from garage_lite.cli.shell.follow import follow
from garage_lite.cli.shell.inputs import parse_switch, read_text
from garage_lite.cli.shell.tables import or_dash, print_table
from garage_lite.cli.shell.terminal import print_error
from garage_lite.core.text.normalize import printable


async def status(context: Context, api: Api) -> int:
    return _print_status(await api.call_by_name("GetDynamicDns"))


async def set_name(context: Context, api: Api) -> int:
    """Save the settings, and wait for the first check."""
    values = context.values
    request = {name: values[name] for name in ("name", "protocol", "server", "username")}
    request |= {"checkUrl": values["check_url"], "ipv6": parse_switch("--ipv6", values["ipv6"])}
    if values["secret_file"] is not None:
        request["secret"] = read_text(values["secret_file"])
    found = await follow(
        await api.call_by_name("SetDynamicDns", request, named=False),
        lambda found: found["state"] == "checking",
        lambda _: api.call_by_name("GetDynamicDns"),
    )
    return _print_status(found)


async def remove(context: Context, api: Api) -> None:
    await api.call_by_name("DeleteDynamicDns")
    print("This node updates no name now. The provider keeps the last addresses.")


def _print_status(found: dict[str, Any]) -> int:
    if found["state"] == "off":
        print("No dynamic DNS name is set. Set one with `garage-lite dynamic-dns set`.")
    else:
        again = "after `garage-lite dynamic-dns set`"
        print_table(
            [
                ("Name:", found["settings"]["name"]),
                ("Server:", found["settings"]["server"]),
                ("State:", found["state"]),
                ("Addresses:", " ".join(found["addresses"]) or "-"),
                ("Updated:", or_dash(found["updatedAt"])),
                ("Next check:", found["nextCheckAt"] or again),
            ]
        )
    if found["error"]:
        print_error(printable(found["error"]))
    return 1 if found["error"] else 0
