"""The membership commands: `node connect`, `invite`, `invitations`, `revoke`, `admit` and
`remove`. Also `node limit`, `open-port`, `close-port` and `acknowledge-undervoltage`.
"""

from __future__ import annotations

import sys
from typing import Final

from garage_lite.cli.remote.layout import match_node
from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.inputs import parsed, typed_size
from garage_lite.cli.shell.tables import Row, format_time, print_table, short_id
from garage_lite.core.ids import NODE_ID_BYTES, SHORT_ID_DIGITS
from garage_lite.core.text.normalize import printable
from garage_lite.units import format_size, parse_duration_ms
from garage_lite.web.admin.api import ops
from garage_lite.web.i18n import translate
lazy from garage_lite.web.admin.api.cluster import InviteClusterNodeRequest, StorageLimit
lazy from garage_lite.web.admin.api.common import MultiResponse
lazy from garage_lite.web.admin.api.node import (
    LocalGetNodeInfoResponse,
    LocalSetNodeStorageLimitResponse,
)

_SCOPE_WARNINGS: Final = {"local": "network.local_only", "ipv6": "network.ipv6_only"}


async def connect(context: Context, api: Api) -> None:
    """Connect the node to a peer and print `Success.`, as Garage does."""
    (result,) = await api.call(ops.ConnectClusterNodes([context.values["peer"]]))
    if not result["success"]:
        raise CommandFailed(f"Failure: {result['error']}")
    print("Success.")


async def invite(context: Context, api: Api) -> None:
    """Create an invitation and print it on a separate line, with instructions."""
    if context.values["quiet"] and context.json.is_wanted:
        raise CommandFailed("Please specify only --quiet or --json")
    duration = context.values["expires_in"]
    body: InviteClusterNodeRequest = {}
    if duration is not None:
        body["expiresInSecs"] = parsed(parse_duration_ms, duration, "--expires-in: ") // 1000
    invitation = await api.call(ops.InviteClusterNode(body))
    context.json.show(invitation)
    if warning := _SCOPE_WARNINGS.get(invitation.get("addressScope", "")):
        text = translate("en", warning, addresses=", ".join(invitation["addresses"]))
        advice = "For another home, run `garage-lite node open-port` and invite again."
        print(f"Warning: {text} {advice}", file=sys.stderr)
    if context.values["quiet"]:
        print(invitation["joinString"])
        return
    print(f"{translate('en', 'network.members_see')}\n")
    print("On the new node, before it is started for the first time, run:")
    print(f"\n    garage-lite node join {invitation['joinString']}\n")
    print(f"It will look for this node at {', '.join(invitation['addresses'])}.")
    print("Anyone who has this line can use it to join once, so send it securely. To revoke it:")
    print(f"\n    garage-lite node revoke {invitation['id']}")


async def open_port(context: Context, api: Api) -> int:
    """The exit code is 1 if the router opened the port, but not on a public address."""
    port = await api.call(ops.SetRouterPort({"open": True}))
    if port is None:
        raise CommandFailed("The router has not opened the port.")
    context.json.show(port)
    if error := port.get("ipv4Error"):
        print(translate("en", "network.no_ipv4", reason=printable(error["message"])))
    else:
        text = "network.port_open" if port.get("isPublic", True) else "network.port_private"
        print(translate("en", text, host=port["host"] or "?", port=port["port"]))
    if port.get("pinhole"):
        print(translate("en", "network.pinhole", pinhole=port["pinhole"]))
    return 0 if port.get("isPublic", True) or port.get("pinhole") else 1


async def close_port(context: Context, api: Api) -> None:
    await api.call(ops.SetRouterPort({"open": False}))
    print("The node no longer asks the router to keep its port open.")


async def acknowledge_undervoltage(context: Context, api: Api) -> None:
    done = await api.on_nodes(ops.AcknowledgeUndervoltage(), False, node=context.values["node"])
    if done["error"]:
        raise CommandFailed(next(iter(done["error"].values())))
    print("The warning ends within a minute, and returns if the voltage is too low again.")


async def invitations(context: Context, api: Api) -> None:
    found = await api.call(ops.ListClusterInvitations())
    context.json.show(found)
    if not found:
        print("This node has no open invitations.")
        return
    rows: list[Row] = [("ID", "Expires", "Used by")]
    rows += [
        (each["id"], format_time(each["expiration"]), short_id(each["joinedBy"] or "-"))
        for each in found
    ]
    print_table(rows)


async def revoke(context: Context, api: Api) -> None:
    revoked = await api.call(ops.RevokeClusterInvitation({"id": context.values["id"]}))
    print("Success.")
    if revoked["joinedBy"] is not None:
        print(
            f"Node {revoked['joinedBy']} has already joined with it and remains a member. To "
            "remove it, use `garage-lite node remove`."
        )


async def admit(context: Context, api: Api) -> None:
    await api.call(ops.AdmitClusterNode({"id": context.values["id"]}))
    print("Success.")


async def remove(context: Context, api: Api) -> None:
    context.require_yes(
        "The node will be removed from the cluster, even if it still holds data. If it is "
        "only offline, switch it on again instead. Add --yes to confirm."
    )
    node = context.values["id"]
    if len(node) != 2 * NODE_ID_BYTES:
        status = await api.call(ops.GetClusterStatus({}))
        listed = [each["id"] for each in status["nodes"]]
        # The server also knows the short ids of the former members that the status leaves out.
        is_unlisted = len(node) == SHORT_ID_DIGITS and node.lower() not in map(short_id, listed)
        if not is_unlisted:
            node = match_node(listed, node)
    await api.call(ops.RemoveClusterNode({"id": node}))
    print(
        f"Success. To admit it again: garage-lite node admit {node}\n"
        'The node still knows the rpc_secret. Unless the cluster has rpc_admission = "explicit", '
        "change the secret on the other nodes, or the node could rejoin with a new key."
    )


async def limit(context: Context, api: Api) -> None:
    """Show the storage limit of the selected nodes, after setting it if a size is given."""
    values = context.values
    all_nodes, selected = values["all_nodes"], values["node"]
    if values["size"] is None:
        responses = _limits(await api.on_nodes(ops.GetNodeInfo(), all_nodes, node=selected))
    else:
        call = ops.SetNodeStorageLimit({"limit": _limit_bytes(values["size"])})
        responses = await api.on_nodes(call, all_nodes, node=selected)
    context.json.show(responses)
    rows = [
        (short_id(node), *_limit_cells(response.get("storageLimit")))
        for node, response in responses["success"].items()
    ]
    if rows:
        print_table([("ID", "Limit", "Used"), *rows])
    sys.stdout.flush()
    if errors := responses["error"]:
        raise CommandFailed("; ".join(f"{short_id(n)}: {printable(errors[n])}" for n in errors))


def _limits(
    found: MultiResponse[LocalGetNodeInfoResponse],
) -> MultiResponse[LocalSetNodeStorageLimitResponse]:
    """Keep only the storage limits, so that showing and setting them have one result."""
    return {
        "success": {
            node: {"storageLimit": info["storageLimit"]} if "storageLimit" in info else {}
            for node, info in found["success"].items()
        },
        "error": found["error"],
    }


def _limit_bytes(text: str) -> int | None:
    if text.strip().lower() in ("none", "off", "unlimited"):
        return None
    return parsed(typed_size, text, suffix=", or `none` for no limit")


def _limit_cells(shown: StorageLimit | None) -> tuple[str, str]:
    if shown is None:
        return "none", "-"
    used = format_size(shown["used"])
    if not shown["counted"]:
        used += " (still counting)"
    elif shown["used"] >= shown["limit"]:
        used += " (writes are refused)"
    return format_size(shown["limit"]), used
